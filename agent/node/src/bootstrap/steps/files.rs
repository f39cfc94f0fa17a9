//! Steps that write whole files.

use std::time::Duration;

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::files::{differing, write_all};
use crate::system::systemd::{self, Action};
use host::error::StepError;
use host::{Command, Host};
use model::file_spec::FileSpec;

/// The longest that `systemctl restart` takes: systemd itself ends what takes longer, and containerd has five minutes.
pub const RESTARTED_WITHIN: Duration = Duration::from_secs(330);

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

/// Files that a unit reads besides its own, such as drop-ins; a unit that runs is restarted.
#[derive(Debug, Clone, PartialEq)]
pub struct Reread {
    pub files: Vec<FileSpec>,
    pub unit: &'static str,
}

impl Reread {
    /// Restarts the unit where it runs, and starts nothing.
    fn reread(&self) -> [Command; 2] {
        let restart = systemd::command(Action::RestartIfRunning, self.unit).timeout(RESTARTED_WITHIN);
        [systemd::daemon_reload(), restart]
    }
}

impl Reconcile for Reread {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        // The files may be new, and systemd may not have read them.
        if cx.interrupted {
            return Ok(CheckResult::Differs("an earlier run was interrupted here".into()));
        }
        Ok(CheckResult::differing(&differing(cx.host, &self.files)?))
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        write_all(cx.host, &self.files)?;
        for command in self.reread() {
            cx.host.run(&command)?;
        }
        Ok(None)
    }

    fn files(&self) -> Vec<&FileSpec> {
        self.files.iter().collect()
    }

    fn commands(&self) -> Vec<String> {
        self.reread().map(|command| command.to_string()).into()
    }
}
