//! Controls and queries systemd units with `systemctl`.

use host::{Command, CommandError, Host};

/// An operation that `systemctl` performs on a unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Start,
    Stop,
    /// Restarts the unit, or starts it if it is stopped.
    Restart,
    RestartIfRunning,
    Reload,
    /// Starts the unit without waiting for the start to finish.
    QueueStart,
    /// Restarts the unit without waiting for the restart to finish.
    QueueRestart,
    Enable,
    EnableAndStart,
    DisableAndStop,
    Mask,
    /// Also sets the number of automatic restarts to zero.
    ResetFailed,
}

impl Action {
    fn arguments(self) -> &'static [&'static str] {
        match self {
            Self::Start => &["start"],
            Self::Stop => &["stop"],
            Self::Restart => &["restart"],
            Self::RestartIfRunning => &["try-restart"],
            Self::Reload => &["reload"],
            Self::QueueStart => &["start", "--no-block"],
            Self::QueueRestart => &["restart", "--no-block"],
            Self::Enable => &["enable"],
            Self::EnableAndStart => &["enable", "--now"],
            Self::DisableAndStop => &["disable", "--now"],
            Self::Mask => &["mask"],
            Self::ResetFailed => &["reset-failed"],
        }
    }
}

pub fn command(action: Action, unit: &str) -> Command {
    Command::new("systemctl", action.arguments().iter().copied().chain([unit]))
}

pub fn daemon_reload() -> Command {
    Command::new("systemctl", ["daemon-reload"])
}

pub fn reboot() -> Command {
    Command::new("systemctl", ["reboot"])
}

pub fn power_off() -> Command {
    Command::new("systemctl", ["poweroff"])
}

pub fn is_active(host: &dyn Host, unit: &str) -> bool {
    host.run(&Command::query("systemctl", ["is-active", "--quiet", unit])).is_ok()
}

/// Whether the unit is starting. A oneshot unit is in this state while it runs and between its retries.
pub fn is_activating(host: &dyn Host, unit: &str) -> bool {
    active_state(host, unit) == "activating"
}

pub fn is_enabled(host: &dyn Host, unit: &str) -> bool {
    host.run(&Command::query("systemctl", ["is-enabled", "--quiet", unit])).is_ok()
}

/// Returns the unit's ActiveState, such as `active` or `failed`, or an empty string if systemctl cannot run.
pub fn active_state(host: &dyn Host, unit: &str) -> String {
    // systemctl prints the state, and exits with an error unless the unit is active.
    let result = host.run(&Command::query("systemctl", ["is-active", unit]));
    let output = result.as_ref().map_or_else(CommandError::output, Some);
    output.map(|output| output.stdout.trim().to_owned()).unwrap_or_default()
}

/// Returns whether the unit's files have changed since systemd loaded them.
pub fn needs_daemon_reload(host: &dyn Host, unit: &str) -> Result<bool, CommandError> {
    let show = Command::query("systemctl", ["show", "--property=NeedDaemonReload", "--value", unit]);
    Ok(host.run(&show)?.stdout.trim() == "yes")
}
