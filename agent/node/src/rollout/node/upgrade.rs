//! Performs this node's tasks in an upgrade, and in the staging of an image:
//!
//! 1. Stage the new image: download it and write it to the inactive slot.
//! 2. Upgrade etcd to a newer patch version.
//! 3. Reboot into the new image. A control plane node changes its version during that boot ([`version_switch`]).
//! 4. Reboot into the previous image, if the node fails its health checks.
//! 5. On a control plane node, run `kubeadm upgrade`.

use super::{
    NodeUpgrader, Outcome, api_server, etcd, etcd_service, fallback, kubeadm, stage, traffic, version_switch,
};
use crate::system::snapshots::retention;
use crate::system::snapshots::take::Snapshotter;
use crate::system::update_files;
use host::error::StepError;
use model::role::Role;
use model::upgrade::{Assignment, Done, NodeStatus, Plan, Task, Update, Upgrade, UpgradeSpec};

impl NodeUpgrader<'_> {
    /// Performs the next step of the assigned task.
    pub(super) fn upgrade(
        &self,
        upgrade_spec: &UpgradeSpec,
        Upgrade { update, .. }: &Upgrade,
        member: &NodeStatus,
        assignment: &Assignment,
    ) -> Result<Outcome, StepError> {
        let (plan, task) = (&upgrade_spec.plan, assignment.task);
        if member.runs_target_image(plan) {
            return match task {
                Task::Revert => self.revert(plan, assignment),
                Task::Kubeadm => self
                    .with_node_lock(plan, || {
                        kubeadm::upgrade_control_plane(self.host, self.spec, self.facts, plan)
                    })
                    .map(|()| Outcome::Reached(Done::Kubeadm)),
                _ => Ok(Outcome::Idle),
            };
        }
        self.check_no_fallback(upgrade_spec, &update.image)?;
        self.stage(update)?;
        let done = member.done(plan);
        let restore_images = || stage::restore_images(self.host, update);
        match task {
            _ if done < Done::Staged => restore_images()
                .and_then(|()| self.take_snapshot(plan))
                .map(|()| Outcome::Reached(Done::Staged)),
            Task::Etcd if done < Done::Etcd => restore_images()
                .and_then(|()| self.patch_etcd(plan, update))
                .map(|()| Outcome::Reached(Done::Etcd)),
            Task::Boot => {
                restore_images()?;
                self.record_faults(plan);
                self.update_check(member, self.pending_check(plan))?;
                self.boot(upgrade_spec, &update.image, || {
                    self.prepare_version_change(plan, &update.image).and_then(|()| self.slot(&["arm"]))
                })
            }
            Task::Kubeadm => Err(StepError::permanent(
                format!("cannot run kubeadm, because this node does not run image {} yet", update.image),
                "run `kindling rollout resume`. If the error persists, abort the upgrade and start it again",
            )),
            _ => Ok(Outcome::Idle),
        }
    }

    pub(super) fn stage_only(&self, update: &Update, is_running: bool) -> Result<Outcome, StepError> {
        if !is_running {
            self.stage(update)?;
            stage::restore_images(self.host, update)?;
        }
        Ok(Outcome::Reached(Done::Staged))
    }

    /// Does nothing if the image is already staged.
    fn stage(&self, update: &Update) -> Result<(), StepError> {
        let Update { image, source, .. } = update;
        if update_files::is_staged(self.host, image)? {
            return Ok(());
        }
        log::info!("downloading image {image} from {}", source.url);
        stage::stage(self.host, self.spec, update)?;
        if update_files::is_staged(self.host, image)? {
            return Ok(());
        }
        Err(StepError::permanent(
            format!("the image update at {} does not contain the expected image {image}", source.url),
            "check whether the files at that URL were replaced after the upgrade started. To upgrade to the image that is there now, run `kindling upgrade SOURCE` again",
        ))
    }

    /// Takes an etcd snapshot before the upgrade can change etcd's data, and keeps it until the next upgrade.
    fn take_snapshot(&self, plan: &Plan) -> Result<(), StepError> {
        if !self.spec.has_etcd() {
            return Ok(());
        }
        let snapshotter = Snapshotter { host: self.host, spec: self.spec };
        self.with_node_lock(plan, || retention::pin(self.host, &snapshotter.take()?))?;
        // Record the snapshot on the Node now. The snapshot timer will not record it, because the timer will find that
        // no snapshot is due.
        if let Err(error) = snapshotter.annotate_node() {
            log::warn!("cannot record the etcd snapshot in this Node's annotations: {error}");
        }
        Ok(())
    }

    fn patch_etcd(&self, plan: &Plan, update: &Update) -> Result<(), StepError> {
        self.with_node_lock(plan, || match (self.spec.control_plane(), &update.etcd) {
            (Some(role), Some(tag)) => traffic::with_traffic_shifted(self.host, self.spec, || {
                etcd::upgrade(self.host, self.spec, role, tag)?;
                // The proxies route to this API server again as soon as the task is complete.
                api_server::wait_until_ready(self.host, self.spec, role)
            }),
            _ => etcd_service::upgrade(self.host, self.spec, update),
        })
    }

    fn prepare_version_change(&self, plan: &Plan, image: &str) -> Result<(), StepError> {
        match self.spec.role {
            _ if !plan.changes_kubernetes() => Ok(()),
            Role::ControlPlane(_) => {
                // kubeadm runs only when the upgrade can no longer be rolled back.
                kubeadm::check_disk_space(self.host, self.spec)?;
                version_switch::prepare(self.host, image, plan.kubernetes)
            }
            Role::Worker(_) => {
                fallback::save(self.host)?;
                kubeadm::upgrade_worker(self.host, self.spec, self.facts, plan.kubernetes)
            }
            _ => Ok(()),
        }
    }
}
