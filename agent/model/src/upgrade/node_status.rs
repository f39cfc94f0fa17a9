//! The progress of one node in a rollout.

use super::{Assignment, Check, Done, Machine, Plan, Report, Task, UpgradeSpec, Work};
use crate::config::change::Outage;
use crate::role::types::RoleName;
use serde::{Deserialize, Serialize};

/// The upgrade status of one node, read from its Node object. A load balancer or external etcd node has no Node object,
/// and reports its status directly to the upgrade coordinator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub name: String,
    pub role: RoleName,
    /// Whether the Node is Ready. A host without a Node object is ready if its Kindling agent reports that the host's
    /// services are running.
    pub ready: bool,
    /// Whether this host is known to own the VIP.
    #[serde(default)]
    pub has_vip: bool,
    /// The Node's `topology.kubernetes.io/zone` label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The version of the image that the node runs; `None` if unknown.
    pub image: Option<String>,
    /// When the node joined the cluster, in seconds since the epoch; 0 if unknown.
    #[serde(default)]
    pub since: u64,
    #[serde(rename = "turn")]
    pub assignment: Option<Assignment>,
    pub report: Option<Report>,
    /// Whether the coordinator has found the node's API server or etcd member failing. Set only during a rollback.
    #[serde(skip)]
    pub has_failing_server: bool,
}

impl NodeStatus {
    /// Creates the initial status for a host that has no Node object and has not reported its progress yet.
    pub fn unreported(name: &str, machine: &Machine) -> Self {
        Self {
            name: name.to_owned(),
            role: machine.role,
            ready: false,
            has_vip: false,
            zone: None,
            image: None,
            since: 0,
            assignment: None,
            report: None,
            has_failing_server: false,
        }
    }

    /// Whether the node has finished the plan's main task. For an upgrade, the node then runs the target image.
    pub fn has_changed(&self, plan: &Plan) -> bool {
        let last_step = match plan.work {
            Work::Upgrade(_) | Work::Rollback(_) => return self.runs_target_image(plan),
            Work::Stage(_) => Done::Staged,
            Work::Apply(_) => Done::Confirmed,
            Work::Reboot(_) => Done::Applied,
        };
        !plan.includes(&self.name) || self.done(plan) >= last_step
    }

    /// Whether the node has the plan's image. In a rollback, each node must report that.
    pub fn is_staged(&self, plan: &Plan) -> bool {
        self.done(plan) >= Done::Staged
            || (matches!(plan.work, Work::Upgrade(_)) && self.runs_target_image(plan))
    }

    /// Whether the node runs the upgrade plan's target image.
    pub fn runs_target_image(&self, plan: &Plan) -> bool {
        self.image.is_some() && self.image.as_deref() == plan.image()
    }

    /// Returns the last step of the upgrade plan that the node has completed.
    pub fn done(&self, plan: &Plan) -> Done {
        self.report(plan).map_or(Done::Nothing, |report| report.done)
    }

    /// Returns the error that the node reported in the current upgrade attempt. Errors from before the operator last
    /// resumed the upgrade are ignored.
    pub fn failed(&self, upgrade_spec: &UpgradeSpec) -> Option<&str> {
        self.report(&upgrade_spec.plan)
            .filter(|report| report.attempt == upgrade_spec.attempt)?
            .failed
            .as_deref()
    }

    /// Whether the operator has excluded this node from the upgrade. Only a worker can be excluded.
    pub fn is_skipped(&self, plan: &Plan) -> bool {
        self.role == RoleName::Worker && plan.skip.contains(&self.name)
    }

    pub fn assignment(&self, plan: &Plan) -> Option<&Assignment> {
        self.assignment.as_ref().filter(|assignment| assignment.plan == plan.id)
    }

    pub fn check(&self, plan: &Plan) -> Option<&Check> {
        self.report(plan)?.check.as_ref()
    }

    /// Whether the node has carried out its step, and the coordinator needs its new faults to accept or reject it.
    pub fn awaits_verdict(&self, plan: &Plan) -> bool {
        self.check(plan).is_some()
            && self.assignment(plan).is_some_and(|it| it.task == plan.main_task())
            && (self.has_changed(plan) || self.done(plan) >= Done::Applied)
    }

    /// Whether the node failed its health checks after the upgrade, and runs its previous image again.
    pub fn is_reverted(&self, plan: &Plan) -> bool {
        plan.changes_image()
            && self.assignment(plan).is_some_and(|it| it.task == Task::Revert)
            && !self.runs_target_image(plan)
    }

    /// Whether this is a control plane node whose assigned task stops its API server, or whose drain leads to such a task.
    pub fn stops_api_server(&self, plan: &Plan) -> bool {
        let stops = |assignment: &Assignment| {
            let task = if assignment.task == Task::Drain { plan.main_task() } else { assignment.task };
            plan.outage(&self.name, task) != Outage::None
        };
        self.role == RoleName::ControlPlane && self.assignment(plan).is_some_and(stops)
    }

    /// Whether the node has completed [`Task::Kubeadm`], or does not need it.
    pub fn has_run_kubeadm(&self, plan: &Plan) -> bool {
        self.role != RoleName::ControlPlane || !plan.changes_kubernetes() || self.done(plan) >= Done::Kubeadm
    }

    /// Whether the plan has nothing left to change on the node.
    pub fn is_upgraded(&self, plan: &Plan) -> bool {
        self.has_changed(plan) && self.has_run_kubeadm(plan)
    }

    /// Returns the node's last progress report if the report belongs to `plan`. The report may be from an earlier
    /// attempt, before the operator last resumed the upgrade.
    pub(super) fn report(&self, plan: &Plan) -> Option<&Report> {
        self.report.as_ref().filter(|report| report.plan == plan.id)
    }
}
