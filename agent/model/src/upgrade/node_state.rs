//! Derives the state of one node in an upgrade, as an enum value for scripts and as a sentence for operators.

use serde::Serialize;

use super::{Done, Kind, NodeStatus, Plan, Task, UpgradeSpec};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeState {
    WaitingForAgent,
    CheckingPreviousImage,
    WaitingToDownload,
    Downloading,
    Staged,
    UpgradingEtcd,
    WaitingForKubeadm,
    UpgradingControlPlane,
    RollingBackControlPlane,
    WaitingToDrain,
    Draining,
    Rebooting,
    RetryingReboot,
    WaitingForReady,
    CheckingHealth,
    Reverting,
    Reverted,
    NotResponding,
    Upgraded,
    Skipped,
    Failed,
    /// This and the following states occur only in work other than an upgrade.
    Waiting,
    Applying,
    Confirming,
    Done,
    Unchanged,
}

impl NodeStatus {
    pub fn node_state(&self, upgrade_spec: &UpgradeSpec) -> NodeState {
        let plan = &upgrade_spec.plan;
        if self.is_skipped(plan) && !self.is_upgraded(plan) {
            return NodeState::Skipped;
        }
        if self.is_reverted(plan) {
            return NodeState::Reverted;
        }
        if self.failed(upgrade_spec).is_some() {
            return NodeState::Failed;
        }
        if !plan.changes_image() {
            return self.state_in_other_work(plan);
        }
        let has_baseline = self.assignment(plan).is_some_and(|assignment| assignment.baseline.is_some());
        match (self.assignment(plan).map(|assignment| assignment.task), self.done(plan)) {
            (Some(Task::Stage), _) => NodeState::Downloading,
            (Some(Task::Etcd), _) => NodeState::UpgradingEtcd,
            (Some(Task::Kubeadm), _) if plan.is_rollback() => NodeState::RollingBackControlPlane,
            (Some(Task::Kubeadm), _) => NodeState::UpgradingControlPlane,
            (Some(Task::Drain), _) => NodeState::Draining,
            (Some(Task::Revert), _) => NodeState::Reverting,
            (Some(Task::Boot), _) if self.runs_target_image(plan) && self.ready && has_baseline => {
                NodeState::CheckingHealth
            }
            (Some(Task::Boot), _) if self.runs_target_image(plan) => NodeState::WaitingForReady,
            // After an automatic rollback the slot is rewritten, which takes longer than the reboot.
            (Some(Task::Boot), _) if self.report(plan).is_some_and(|it| it.failed.is_some()) => {
                NodeState::RetryingReboot
            }
            (Some(Task::Boot | Task::Apply | Task::Confirm), _) => NodeState::Rebooting,
            (None, _) if self.is_upgraded(plan) => NodeState::Upgraded,
            // The node has joined with the new version.
            (None, _) if self.runs_target_image(plan) && self.since > upgrade_spec.since => {
                NodeState::Upgraded
            }
            (None, _) if self.runs_target_image(plan) && !plan.is_rollback() => NodeState::WaitingForKubeadm,
            (None, Done::Nothing) if !self.role.runs_kubelet() && self.image.is_none() => {
                NodeState::WaitingForAgent
            }
            (None, Done::Nothing) if plan.is_rollback() && !self.ready => NodeState::NotResponding,
            (None, Done::Nothing) if plan.is_rollback() => NodeState::CheckingPreviousImage,
            (None, Done::Nothing) => NodeState::WaitingToDownload,
            (None, Done::Staged | Done::Etcd) => NodeState::Staged,
            (None, Done::Kubeadm | Done::Applied | Done::Confirmed) => NodeState::WaitingToDrain,
        }
    }

    fn state_in_other_work(&self, plan: &Plan) -> NodeState {
        match self.assignment(plan).map(|assignment| assignment.task) {
            Some(Task::Drain) => NodeState::Draining,
            Some(Task::Revert) => NodeState::Reverting,
            Some(Task::Stage) => NodeState::Downloading,
            Some(Task::Confirm) => NodeState::Confirming,
            Some(_) if self.done(plan) >= Done::Applied => NodeState::CheckingHealth,
            Some(task) if plan.reboots(&self.name, task) => NodeState::Rebooting,
            Some(_) => NodeState::Applying,
            None if !plan.includes(&self.name) => NodeState::Unchanged,
            None if self.has_changed(plan) => NodeState::Done,
            None => NodeState::Waiting,
        }
    }

    /// Describes the node's current upgrade state for the operator.
    pub fn state(&self, upgrade_spec: &UpgradeSpec) -> String {
        let (is_rollback, work) = (upgrade_spec.plan.is_rollback(), upgrade_spec.plan.kind());
        let text = match self.node_state(upgrade_spec) {
            NodeState::Rebooting if work == Kind::Apply => "rebooting with the new configuration",
            NodeState::Rebooting if work == Kind::Reboot => "rebooting",
            NodeState::CheckingHealth if work != Kind::Upgrade => "waiting for the health checks",
            NodeState::Reverting if work != Kind::Upgrade => "failed the health checks, reverting the change",
            NodeState::Waiting => "waiting",
            NodeState::Applying => "applying the new configuration",
            NodeState::Confirming => "healthy, committing the change",
            NodeState::Done if work == Kind::Stage => "image staged",
            NodeState::Done => "done",
            NodeState::Unchanged => "no change",
            NodeState::Staged if is_rollback => "waiting to be rolled back",
            NodeState::WaitingToDrain if is_rollback => "waiting to drain and reboot",
            NodeState::Rebooting if is_rollback => "rebooting into the previous image",
            NodeState::RetryingReboot if is_rollback => "retrying the reboot into the previous image",
            NodeState::WaitingForReady if is_rollback => "running the previous image, not Ready yet",
            NodeState::Upgraded if is_rollback => "rolled back",
            NodeState::WaitingForAgent => "waiting for the agent to report",
            NodeState::CheckingPreviousImage => "checking that the previous image is still on disk",
            NodeState::WaitingToDownload => "waiting to download the image",
            NodeState::Downloading => "downloading the image",
            NodeState::Staged => "image staged, waiting to be upgraded",
            NodeState::UpgradingEtcd => "upgrading etcd to a newer patch version",
            NodeState::WaitingForKubeadm => "running the new image, waiting to run kubeadm",
            NodeState::UpgradingControlPlane => "running kubeadm upgrade",
            NodeState::RollingBackControlPlane => "rolling back the control plane to the previous version",
            NodeState::WaitingToDrain => "control plane upgraded, waiting to drain and reboot",
            NodeState::Draining => "draining",
            NodeState::Rebooting => "rebooting into the new image",
            NodeState::RetryingReboot => {
                "retrying the reboot into the new image (the node may first download the image again)"
            }
            NodeState::WaitingForReady => "running the new image, not Ready yet",
            NodeState::CheckingHealth => "running the new image, waiting for the health checks",
            NodeState::Reverting => "failed the health checks, rebooting into the previous image",
            NodeState::Reverted => "failed the health checks, running the previous image again",
            NodeState::NotResponding => "not rolled back: the node is not responding",
            NodeState::Upgraded => "upgraded",
            NodeState::Skipped => "skipped",
            NodeState::Failed => return format!("failed: {}", self.failed(upgrade_spec).unwrap_or_default()),
        };
        text.to_owned()
    }
}
