//! Manages a systemd service and its configuration files.
//!
//! The configuration is validated before the service starts. A healthy service is left alone unless its files
//! change. After a change, the service is reloaded, or restarted if a reload cannot apply the change.

use std::path::PathBuf;
use std::time::Duration;

use super::files::RESTART_TIMEOUT;
use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::files;
use crate::system::leftovers::Leftover;
use crate::system::systemd::{self, Action};
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Command, CommandError, Host, read_text, readable_text};
use model::file_spec::FileSpec;
use model::paths::RUN_FOLDER;

#[derive(Debug, Clone, PartialEq)]
pub struct Service {
    pub unit: &'static str,
    /// The service's configuration files. The first file is the main configuration file, and may refer to the other
    /// files. Only the first file is passed to the validation command, `checker`.
    pub files: Vec<FileSpec>,
    /// The command that validates the service's main configuration file. The path of the file to validate is appended
    /// as the last argument.
    pub checker: Option<Vec<&'static str>>,
    /// A command that succeeds if the service is responding.
    pub probe: Option<Vec<&'static str>>,
    /// The name of a plugin that the `probe` command must report as healthy, such as containerd's `cri` plugin.
    ///
    /// The probe's output must contain a line of the form `TYPE NAME ... ok`, as `ctr plugins ls` prints.
    pub part: Option<&'static str>,
    /// The systemd units that conflict with this service, and are therefore stopped and disabled. The agent may have
    /// enabled them when it applied a previous role file.
    pub instead_of: Off,
    /// The path of a marker file. While that file exists, this step does not start the service, and reports the file's
    /// content as the reason.
    pub unless: Option<&'static str>,
    /// Stale files to remove from the service's configuration directories. The agent may have written them when it
    /// applied a previous role file.
    pub leftovers: Vec<Leftover>,
    /// The sections of the main configuration file that a reload cannot apply, so that changing them restarts the
    /// service. Each section is identified by its first keyword, such as keepalived's `global_defs`.
    ///
    /// Any other change only reloads the service. If this field is `None`, every change restarts the service.
    pub restarted_for: Option<Vec<&'static str>>,
}

/// Extracts the configuration sections of `text` that begin with one of the keywords in `words`.
///
/// A section is the keyword's line and the lines indented below it. Comments and blank lines are skipped.
fn parts<'t>(text: &'t str, words: &[&str]) -> Vec<&'t str> {
    let depth = |line: &str| line.len() - line.trim_start().len();
    let mut outer = None;
    let lines = text.lines().filter(|line| !line.trim().is_empty() && !line.trim_start().starts_with('#'));
    let is_part = |line: &&str| {
        if outer.is_some_and(|outer| depth(line) > outer) {
            return true;
        }
        let begins = line.split_whitespace().next().is_some_and(|word| words.contains(&word));
        outer = begins.then(|| depth(line));
        begins
    };
    lines.filter(is_part).collect()
}

/// A step that stops and disables the listed systemd units. Units that are not enabled are skipped.
#[derive(Debug, Clone, PartialEq)]
pub struct Off(pub Vec<&'static str>);

impl Reconcile for Off {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let on = self.0.iter().find(|unit| systemd::is_enabled(cx.host, unit));
        Ok(on.map_or(CheckResult::matches(), |unit| CheckResult::Differs(format!("{unit} is enabled"))))
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        for unit in self.0.iter().filter(|unit| systemd::is_enabled(cx.host, unit)) {
            cx.host.run(&systemd::command(Action::DisableAndStop, unit).timeout(RESTART_TIMEOUT))?;
        }
        Ok(None)
    }

    fn commands(&self) -> Vec<String> {
        vec![format!("systemctl disable --now {}", self.0.join(" "))]
    }
}

impl Service {
    pub fn new(unit: &'static str, files: Vec<FileSpec>) -> Self {
        Self {
            unit,
            files,
            checker: None,
            probe: None,
            part: None,
            instead_of: Off(Vec::new()),
            unless: None,
            leftovers: Vec::new(),
            restarted_for: None,
        }
    }

    pub fn checked_by(mut self, program: &'static str, args: &[&'static str]) -> Self {
        self.checker = Some([&[program], args].concat());
        self
    }

    pub fn probed_by(mut self, program: &'static str, args: &[&'static str]) -> Self {
        self.probe = Some([&[program], args].concat());
        self
    }

    pub fn instead_of(mut self, units: &[&'static str]) -> Self {
        self.instead_of.0.extend(units);
        self
    }

    pub fn without(mut self, leftover: Leftover) -> Self {
        self.leftovers.push(leftover);
        self
    }

    pub fn left_over(&self, host: &dyn Host) -> Result<Vec<PathBuf>, StepError> {
        let mut all = Vec::new();
        for leftover in &self.leftovers {
            all.extend(leftover.found(host, &self.files)?);
        }
        Ok(all)
    }

    pub fn unless(mut self, file: &'static str) -> Self {
        self.unless = Some(file);
        self
    }

    /// Makes the service apply configuration changes with a reload instead of a restart.
    ///
    /// A change to a section listed in `parts` still restarts the service. Each entry is the first keyword of a
    /// configuration section, such as keepalived's `global_defs`.
    pub fn reloaded_except_for(mut self, parts: &[&'static str]) -> Self {
        self.restarted_for = Some(parts.to_vec());
        self
    }

    /// Requires the service's health probe to report the plugin named `part` as healthy. A response alone is not
    /// enough, because a service such as containerd responds even if a plugin failed to load.
    pub fn requiring_plugin(mut self, part: &'static str) -> Self {
        self.part = Some(part);
        self
    }

    /// Waits until the service's unit has finished starting or reloading, and returns the unit's state, such as
    /// `active`. During boot, systemd may still be starting the unit when the agent checks it.
    fn settled_state(&self, cx: &mut Context<'_>) -> String {
        let (host, unit) = (cx.host, self.unit);
        let state = || systemd::active_state(host, unit);
        let settled = wait(
            host,
            RetryPolicy {
                longest: Duration::from_secs(1),
                ..RetryPolicy::seconds(RESTART_TIMEOUT.as_secs())
            },
            cx.waiting,
            || match state() {
                state if state == "activating" => Attempt::not_yet(format!("{unit} is starting")),
                state if state == "reloading" => {
                    Attempt::not_yet(format!("{unit} is reloading its configuration"))
                }
                state => Attempt::Ready(state),
            },
            "",
        );
        settled.unwrap_or_else(|_| "still starting".to_owned())
    }

    /// Whether a reload can apply the differences between the main configuration file on disk and the new one.
    pub fn can_reload(&self, host: &dyn Host) -> bool {
        self.restarted_for.as_ref().zip(self.files.first()).is_some_and(|(words, file)| {
            parts(&readable_text(host, &file.path).unwrap_or_default(), words) == parts(&file.content, words)
        })
    }

    /// Decides whether to reload or restart the service. The decision compares the new configuration with the file on
    /// disk, so call this function before overwriting that file.
    ///
    /// A reload is preferred: HAProxy and nginx then keep their open connections, and keepalived keeps the VIP.
    fn activation(&self, cx: &mut Context<'_>) -> Result<Action, StepError> {
        // After an interrupted run, the daemon may be using an older configuration than the one on disk.
        if cx.interrupted || !self.can_reload(cx.host) || self.settled_state(cx) != "active" {
            return Ok(Action::Restart);
        }
        if !systemd::needs_daemon_reload(cx.host, self.unit)? {
            return Ok(Action::Reload);
        }
        // A drop-in has changed. Applying it takes a daemon-reload followed by a restart.
        cx.host.run(&systemd::daemon_reload())?;
        Ok(Action::Restart)
    }

    /// Validates the new main configuration file by running the `checker` command on a temporary copy. The file that
    /// the service currently uses is not changed.
    fn check_candidate(&self, host: &dyn Host) -> Result<(), StepError> {
        let (Some(checker), Some(file)) = (&self.checker, self.files.first()) else { return Ok(()) };
        let name = file.path.file_name().unwrap_or_default();
        let candidate = PathBuf::from(RUN_FOLDER).join(name);
        host.write(&candidate, file.content.as_bytes(), 0o600)
            .map_err(|e| StepError::file("write", &candidate, &e))?;
        let mut args: Vec<String> = checker[1..].iter().map(|a| (*a).to_owned()).collect();
        args.push(candidate.display().to_string());
        let result = host.run(&Command::query(checker[0], args));
        files::remove(host, &candidate)?;
        result.map(|_| ()).map_err(|error| match error {
            CommandError::Failed { .. } => StepError::permanent(
                format!("the new configuration for {} failed validation: {error}", self.unit),
                "report this error to the Kindling project. Either Kindling generated an invalid configuration, or Kindling does not support this version of the service. The new configuration was not applied",
            ),
            // The checker did not run to completion, so the configuration may be valid.
            other => other.into(),
        })
    }

    /// Runs the service's health probe, and returns an error message if it fails. Returns `None` if the probe
    /// succeeds or the service has no probe.
    fn probe_failure(&self, host: &dyn Host) -> Option<String> {
        let probe = self.probe.as_ref()?;
        let command = Command::query(probe[0], probe[1..].iter().copied()).timeout(Duration::from_secs(10));
        match host.run(&command) {
            Err(error) => Some(format!("{} is not responding: {error}", self.unit)),
            Ok(output) => {
                let part = self.part?;
                let is_healthy = |line: &str| {
                    let words: Vec<&str> = line.split_whitespace().collect();
                    words.get(1) == Some(&part) && words.last() == Some(&"ok")
                };
                let what = format!("{} is running, but its `{part}` plugin is not loaded", self.unit);
                (!output.stdout.lines().any(is_healthy)).then_some(what)
            }
        }
    }

    fn wait_for_probe(&self, cx: &mut Context<'_>) -> Result<(), StepError> {
        let (host, unit) = (cx.host, self.unit);
        wait(
            host,
            RetryPolicy::seconds(60),
            cx.waiting,
            || self.probe_failure(host).map_or(Attempt::Ready(()), Attempt::not_yet),
            &format!("run `kindling node logs {} --unit {unit}` to read the service's log", cx.spec.name),
        )
    }
}

impl Reconcile for Service {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        if let Some(file) = self.unless
            && let Some(why) = read_text(cx.host, file)?
        {
            return Ok(CheckResult::Matches(Some(format!("not started: {}", why.trim()))));
        }
        let list = files::differing(cx.host, &self.files)?;
        if !list.is_empty() {
            return Ok(CheckResult::Differs(list.join(", ")));
        }
        if let Some(path) = self.left_over(cx.host)?.last() {
            return Ok(CheckResult::Differs(format!(
                "{} is no longer specified by the role file",
                path.display()
            )));
        }
        // An interrupted run may have written the new files without reloading or restarting the daemon.
        if cx.interrupted {
            return Ok(CheckResult::Differs("a previous run was interrupted during this step".into()));
        }
        let others = self.instead_of.check(cx)?;
        if matches!(others, CheckResult::Differs(_)) {
            return Ok(others);
        }
        if !systemd::is_enabled(cx.host, self.unit) {
            return Ok(CheckResult::Differs(format!("{} is not enabled", self.unit)));
        }
        let state = self.settled_state(cx);
        if state != "active" {
            return Ok(CheckResult::Differs(format!("{} is {state}", self.unit)));
        }
        // Wait instead of probing once, because a service that was frozen recovers without a restart.
        if let Err(error) = self.wait_for_probe(cx) {
            return Ok(CheckResult::Differs(error.cause));
        }
        Ok(CheckResult::matches())
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let action = self.activation(cx)?;
        // Write the referenced files first, because the checker needs them to validate the main configuration.
        for file in self.files.iter().skip(1) {
            files::write(cx.host, file)?;
        }
        self.check_candidate(cx.host)?;
        if let Some(file) = self.files.first() {
            files::write(cx.host, file)?;
        }
        // The order matters: a registry's CA file is removed before its hosts.toml. After an interruption, the next
        // run needs hosts.toml to recognize that Kindling wrote the CA file.
        for path in self.left_over(cx.host)? {
            files::remove(cx.host, &path)?;
        }
        self.instead_of.act(cx)?;
        if !systemd::is_enabled(cx.host, self.unit) {
            cx.host.run(&systemd::command(Action::Enable, self.unit))?;
        }
        // `systemctl restart` also starts a stopped unit.
        cx.host.run(&systemd::command(action, self.unit).timeout(RESTART_TIMEOUT)).map_err(|error| {
            let log = cx
                .host
                .run(&Command::query("journalctl", ["-b", "-o", "cat", "-n", "8", "-u", self.unit]))
                .map(|o| o.stdout)
                .unwrap_or_default();
            StepError::transient(
                format!("{error}\n{log}"),
                format!("check the log excerpt in the error message. To read the full log, run `kindling node logs {} --unit {}`", cx.spec.name, self.unit),
            )
        })?;
        self.wait_for_probe(cx)?;
        Ok(None)
    }

    fn files(&self) -> Vec<&FileSpec> {
        self.files.iter().collect()
    }

    fn commands(&self) -> Vec<String> {
        vec![format!("systemctl enable --now {}", self.unit)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_include_the_lines_indented_below_a_match() {
        let text = "global_defs {\n    # why\n    router_id a\n\n    vrrp_version 3\n}\nvrrp_instance b {\n    priority 1\n}\n";
        assert_eq!(parts(text, &["global_defs"]), ["global_defs {", "    router_id a", "    vrrp_version 3"]);
        let text = "frontend a\n    bind :1\n    option b\nfrontend c\n    bind :2\n";
        assert_eq!(parts(text, &["bind"]), ["    bind :1", "    bind :2"]);
    }
}
