//! Reboots this node into another image, and detects an automatic rollback after that reboot.

use std::path::Path;

use super::{NodeUpgrader, Outcome, kubelet_guard, traffic};
use crate::system::containers;
use crate::system::events;
use crate::system::static_pods::stop_control_plane;
use crate::system::systemd::{self, Action};
use host::error::StepError;
use host::{Host, read_text};
use model::paths::{UPGRADE_BOOTED, unit};
use model::role::NodeSpec;
use model::upgrade::{Assignment, Plan, UpgradeSpec};

impl NodeUpgrader<'_> {
    /// Reboots this node into `image`, the target of the upgrade or rollback. `select` chooses it for the next boot.
    pub(super) fn boot(
        &self,
        upgrade_spec: &UpgradeSpec,
        image: &str,
        select: impl FnOnce() -> Result<(), StepError>,
    ) -> Result<Outcome, StepError> {
        self.with_node_lock(&upgrade_spec.plan, || {
            select()?;
            // Write the boot marker file after selecting the slot. In the reverse order, a power cut between the two
            // steps would look like an automatic rollback.
            let path = Path::new(UPGRADE_BOOTED);
            self.host
                .write(path, boot_marker(upgrade_spec).as_bytes(), 0o644)
                .map_err(|error| StepError::file("write", path, &error))?;
            self.reboot(&format!("into image {image}"))
        })?;
        Ok(Outcome::Rebooting)
    }

    /// Reboots this node into the image that it ran before the upgrade. That boot restores the node's previous
    /// version.
    pub(super) fn revert(&self, plan: &Plan, assignment: &Assignment) -> Result<Outcome, StepError> {
        let Some(baseline) = &assignment.baseline else {
            return Err(StepError::permanent(
                "cannot return to the previous image: the task assignment does not specify its version",
                "run `kindling upgrade rollback`",
            ));
        };
        self.with_node_lock(plan, || {
            self.slot(&["back", &baseline.image])?;
            self.reboot(&format!("into image {}", baseline.image))
        })?;
        Ok(Outcome::Rebooting)
    }

    pub(super) fn reboot(&self, purpose: &str) -> Result<(), StepError> {
        let message = format!("rebooting {purpose}");
        log::info!("{message}");
        events::record(self.host, self.spec, "Rebooting", &message);
        kubelet_guard::guard(self.host, || {
            stop_for_reboot(self.host, self.spec);
            Ok(self.host.run(&systemd::reboot()).map(drop)?)
        })
    }

    /// Fails if this attempt has already rebooted the node into `image`. Call this only while another image is running.
    pub(super) fn check_no_fallback(&self, upgrade_spec: &UpgradeSpec, image: &str) -> Result<(), StepError> {
        if read_text(self.host, UPGRADE_BOOTED)? != Some(boot_marker(upgrade_spec)) {
            return Ok(());
        }
        Err(StepError::permanent(
            format!(
                "this node did not become Ready in three boots of image {image}, and was rolled back automatically"
            ),
            "check the node's console for the cause. To read the log of the last failed boot, run `kindling node logs NODE --unit kindling`",
        ))
    }
}

/// Returns the text that is written to [`UPGRADE_BOOTED`] before an upgrade reboot: the plan ID and the attempt number.
///
/// If the file contains this text while the node is running the previous image, the node was rolled back automatically.
fn boot_marker(upgrade_spec: &UpgradeSpec) -> String {
    format!("{} {}\n", upgrade_spec.plan.id, upgrade_spec.attempt)
}

/// Moves API traffic off this node, and stops its containers. Failures are only logged.
pub fn stop_for_reboot(host: &dyn Host, spec: &NodeSpec) {
    // Move traffic away first, while this node's services still respond.
    traffic::leave(host, spec);
    if spec.kubernetes().is_some() {
        // Stop the control plane in order: the API server can finish its requests only while etcd is
        // still up. The reboot kills anything that fails to stop here.
        let stopped = host.run(&systemd::command(Action::Stop, unit::KUBELET));
        let stopped = stopped.map_err(StepError::from).and_then(|_| stop_control_plane(host));
        if let Err(error) = stopped.and_then(|()| containers::stop_all(host)) {
            log::warn!("{error}");
        }
    }
}
