//! Ensures that the kubelet does not stay stopped if the upgrade agent is killed in the middle of a task.
//!
//! With one control plane node, the API would otherwise stay down, and nothing could assign the task again.

use crate::system::files;
use crate::system::systemd::{self, Action};
use host::Host;
use host::error::StepError;
use model::file_spec::FileSpec;
use model::paths::{ROLLOUT_STOPS_KUBELET, unit};

/// Runs `work`, which stops the kubelet, and then starts it or reboots the node.
pub(super) fn guard(host: &dyn Host, work: impl FnOnce() -> Result<(), StepError>) -> Result<(), StepError> {
    files::write(host, &FileSpec::public(ROLLOUT_STOPS_KUBELET, ""))?;
    work()?;
    files::remove(host, ROLLOUT_STOPS_KUBELET)
}

/// Starts the kubelet if guarded work has not finished. systemd refuses the start if the node is shutting down.
pub fn recover(host: &dyn Host) -> Result<(), StepError> {
    if host::exists(host, ROLLOUT_STOPS_KUBELET)? {
        log::warn!("a rollout task was interrupted: starting the kubelet");
        host.run(&systemd::command(Action::QueueStart, unit::KUBELET))?;
        files::remove(host, ROLLOUT_STOPS_KUBELET)?;
    }
    Ok(())
}
