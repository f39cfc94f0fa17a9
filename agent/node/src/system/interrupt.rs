//! Takes the node lock for urgent work, such as a restore.

use super::lock::{await_lock, lock_at};
use super::systemd::{self, Action};
use host::Host;
use host::error::StepError;
use host::file_lock::FileLock;
use model::paths::{LOCK, unit};

/// If the lock is held, first stops the units that may hold it. The caller must restart the agent afterwards.
///
/// Without etcd quorum, those units wait for the cluster indefinitely. Each of them is safe to interrupt.
pub fn take_lock(
    host: &dyn Host,
    command: &str,
    report: &mut dyn FnMut(&str),
) -> Result<FileLock, StepError> {
    if let Ok(lock) = lock_at(LOCK.as_ref(), command) {
        return Ok(lock);
    }
    report(
        "another command holds the node lock: stopping the agent, the snapshot, the certificate renewal and the upgrade",
    );
    for unit in [unit::AGENT, unit::SNAPSHOT, unit::CERTS, unit::UPGRADE] {
        host.run(&systemd::command(Action::Stop, unit))?;
    }
    await_lock(host, LOCK.as_ref(), command, report)
}
