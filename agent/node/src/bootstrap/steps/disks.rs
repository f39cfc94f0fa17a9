//! Formats the blank data disks, and mounts all data disks.

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::data_disks;
use host::error::StepError;
use host::retry::{Attempt, Reason, RetryPolicy, wait};
use model::role::shared::Disk;

/// How long to wait for the kernel to detect a disk.
const DETECTION_TIMEOUT_SECS: u64 = 60;

#[derive(Debug, Clone, PartialEq)]
pub struct Disks(pub Vec<Disk>);

impl Reconcile for Disks {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let missing = self.0.iter().filter(|disk| !data_disks::is_mounted(cx.host, disk));
        Ok(CheckResult::differing(&Vec::from_iter(
            missing.map(|disk| format!("{} is not mounted", disk.mount)),
        )))
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let host = cx.host;
        for disk in &self.0 {
            let attempt = || match data_disks::mount(host, disk, true) {
                Ok(()) => Attempt::Ready(()),
                Err(error) if error.retry => Attempt::NotYet(Reason::new(error.cause, error.remedy)),
                Err(error) => Attempt::Never(error),
            };
            wait(host, RetryPolicy::seconds(DETECTION_TIMEOUT_SECS), cx.waiting, attempt, "")?;
        }
        Ok(None)
    }

    fn commands(&self) -> Vec<String> {
        self.0
            .iter()
            .map(|disk| {
                format!("systemd-mount --type={} DEVICE {}  # {disk}", disk.filesystem.name(), disk.mount)
            })
            .collect()
    }
}
