//! Defines two bootstrap steps that write files with fixed content. [`Files`] only writes the files. [`UnitFiles`] also
//! restarts the systemd unit that reads them.

use std::time::Duration;

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::files::{differing, write_all};
use crate::system::systemd::{self, Action};
use host::Command;
use host::error::StepError;
use model::file_spec::FileSpec;

/// The timeout for `systemctl restart`. It is longer than containerd's five-minute start timeout, so that systemd
/// times out first.
pub const RESTART_TIMEOUT: Duration = Duration::from_secs(330);

#[derive(Debug, Clone, PartialEq)]
pub struct Files(pub Vec<FileSpec>);

impl Reconcile for Files {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        Ok(CheckResult::differing(&differing(cx.host, &self.0)?))
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        write_all(cx.host, &self.0)?;
        Ok(None)
    }

    fn files(&self) -> Vec<&FileSpec> {
        self.0.iter().collect()
    }
}

/// Writes configuration files for a systemd unit, such as drop-ins, and restarts the unit if it is running.
#[derive(Debug, Clone, PartialEq)]
pub struct UnitFiles {
    pub files: Vec<FileSpec>,
    pub unit: &'static str,
}

impl UnitFiles {
    /// Returns the commands that reload systemd and restart the unit. A stopped unit stays stopped.
    fn restart_commands(&self) -> [Command; 2] {
        let restart = systemd::command(Action::RestartIfRunning, self.unit).timeout(RESTART_TIMEOUT);
        [systemd::daemon_reload(), restart]
    }
}

impl Reconcile for UnitFiles {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        // An interrupted run may have written the files without reloading systemd.
        if cx.interrupted {
            return Ok(CheckResult::Differs("a previous run was interrupted during this step".into()));
        }
        Ok(CheckResult::differing(&differing(cx.host, &self.files)?))
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        write_all(cx.host, &self.files)?;
        for command in self.restart_commands() {
            cx.host.run(&command)?;
        }
        Ok(None)
    }

    fn files(&self) -> Vec<&FileSpec> {
        self.files.iter().collect()
    }

    fn commands(&self) -> Vec<String> {
        self.restart_commands().map(|command| command.to_string()).into()
    }
}
