//! Reboots this node into another image, and detects an automatic rollback after that reboot.

use std::path::Path;

use super::{NodeUpgrader, fallback, kubeadm, traffic};
use crate::system::containers;
use crate::system::events;
use crate::system::static_pods::stop_control_plane;
use crate::system::systemd::{self, Action};
use host::error::StepError;
use host::{Host, read_text};
use model::paths::{UPGRADE_BOOTED, unit};
use model::role::{NodeSpec, Role};
use model::upgrade::{Assignment, Plan, UpgradeSpec};

impl NodeUpgrader<'_> {
    /// Reboots this node into the target image of the upgrade or rollback.
    pub(super) fn boot(&self, upgrade_spec: &UpgradeSpec) -> Result<(), StepError> {
        let plan = &upgrade_spec.plan;
        self.with_node_lock(plan, || {
            if plan.changes_kubernetes() && self.spec.kubernetes().is_some() {
                fallback::save(self.host)?;
            }
            // Control plane nodes have already run kubeadm in `Task::Kubeadm`.
            if plan.changes_kubernetes() && matches!(self.spec.role, Role::Worker(_)) {
                if plan.downgrades_kubernetes() {
                    // A worker is rolled back only within a minor version, so its kubelet configuration stays valid.
                    kubeadm::record_version(self.host, plan.kubernetes)?;
                } else {
                    kubeadm::upgrade(self.host, self.spec, self.facts, plan)?;
                }
            }
            if plan.is_rollback {
                self.slot(&["back", &plan.image])?
            } else {
                self.slot(&["arm"])?
            }
            // Write the boot marker file after selecting the slot. In the reverse order, a power cut between the two
            // steps would look like an automatic rollback.
            let path = Path::new(UPGRADE_BOOTED);
            self.host
                .write(path, boot_marker(upgrade_spec).as_bytes(), 0o644)
                .map_err(|error| StepError::file("write", path, &error))?;
            self.reboot(&plan.image)
        })
    }

    /// Reboots this node into the image that it ran before the upgrade. At that boot, [`fallback::restore_slot`] restores
    /// the kubelet's previous configuration.
    pub(super) fn revert(&self, plan: &Plan, assignment: &Assignment) -> Result<(), StepError> {
        let Some(baseline) = &assignment.baseline else {
            return Err(StepError::permanent(
                "cannot return to the previous image: the task assignment does not specify its version",
                "run `kindling upgrade rollback`",
            ));
        };
        self.with_node_lock(plan, || {
            self.slot(&["back", &baseline.image])?;
            self.reboot(&baseline.image)
        })
    }

    fn reboot(&self, image: &str) -> Result<(), StepError> {
        log::info!("rebooting into image {image}");
        events::record(self.host, self.spec, "Rebooting", &format!("rebooting into image {image}"));
        stop_for_reboot(self.host, self.spec);
        self.host.run(&systemd::reboot())?;
        Ok(())
    }

    /// Returns whether this node was rolled back automatically in the current upgrade attempt.
    ///
    /// Call this only while the previous image is running. The function checks only whether this attempt has already
    /// rebooted the node, so it also returns `true` after a successful boot of the new image.
    pub(super) fn was_rolled_back(&self, upgrade_spec: &UpgradeSpec) -> Result<bool, StepError> {
        Ok(read_text(self.host, UPGRADE_BOOTED)?.is_some_and(|text| text == boot_marker(upgrade_spec)))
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
