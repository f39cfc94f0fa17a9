//! Decides whether an upgrade can still be rolled back, and plans the rollback.

use std::collections::BTreeSet;

use crate::client::rollout::seconds;
use host::api::upgrade::UpgradeState;
use host::error::StepError;
use model::role::components::etcd_minor;
use model::role::types::{RoleName, Timestamp};
use model::upgrade::{DesiredState, Done, NodeStatus, PLAN_VERSION, Phase, Plan, Task, UpgradeSpec};
use time::OffsetDateTime;

/// Builds the upgrade spec that returns all nodes to the previous image.
///
/// Returns `None` if the upgrade has not changed any node yet. Fails if a rollback is not possible.
///
/// Nodes may still be working on a task. The coordinator lets them finish before it starts the rollback.
pub fn plan_rollback(
    upgrade_state: &UpgradeState,
    members: &[NodeStatus],
    now: OffsetDateTime,
) -> Result<Option<UpgradeSpec>, StepError> {
    let plan = &upgrade_state.upgrade_spec.plan;
    // A task that failed partway may have left partial changes.
    let changed = |member: &NodeStatus| {
        let begun = member.assignment(plan).is_some_and(|assignment| assignment.task != Task::Stage);
        member.runs_target_image(plan) || member.done(plan) > Done::Staged || begun
    };
    if !members.iter().any(changed) {
        return Ok(None);
    }
    if let Some(why) = rollback_blocker(upgrade_state, members) {
        return Err(StepError::permanent(
            why,
            "if you need the previous version, restore a pre-upgrade etcd snapshot with `kindling restore`. Otherwise, continue the upgrade with `kindling rollout resume`",
        ));
    }
    let Some(image) = plan.before.clone() else {
        return Err(StepError::permanent(
            "cannot roll back: the nodes ran different images before the upgrade",
            "run `kindling upgrade SOURCE` to move all nodes to the same image",
        ));
    };
    let unsigned = plan.version == 1 || plan.unsigned_rollback;
    let plan = Plan {
        version: PLAN_VERSION,
        unsigned_assignments: unsigned,
        unsigned_rollback: unsigned,
        id: Timestamp(now).in_a_name(),
        before: Some(plan.image.clone()),
        image,
        from: plan.kubernetes,
        kubernetes: plan.from,
        etcd: None,
        is_rollback: true,
        // Permission to ignore disruption budgets applies only to the upgrade for which the operator gave it.
        force_drain: BTreeSet::new(),
        ..plan.clone()
    };
    Ok(Some(UpgradeSpec { plan, desired_state: DesiredState::Run, attempt: 1, since: seconds(now) }))
}

/// Returns the reason why an upgrade to a new Kubernetes minor version can no longer be rolled back. Returns `None` if
/// nothing blocks the rollback.
///
/// Once all API servers or all etcd members run the new version, they may write data that the previous version cannot
/// read.
fn rollback_blocker(upgrade_state: &UpgradeState, members: &[NodeStatus]) -> Option<String> {
    let plan = &upgrade_state.upgrade_spec.plan;
    // A task in progress may finish before the rollback starts.
    let is_running = |member: &NodeStatus, task: Task| {
        upgrade_state.phase == Phase::Running && member.assignment(plan).is_some_and(|it| it.task == task)
    };
    if (plan.from.major, plan.from.minor) == (plan.kubernetes.major, plan.kubernetes.minor) {
        return None;
    }
    let all = |role: RoleName, is_new: &dyn Fn(&NodeStatus) -> bool| {
        let mut with_role = members.iter().filter(|member| member.role == role).peekable();
        with_role.peek().is_some() && with_role.all(is_new)
    };
    if all(RoleName::ControlPlane, &|member| member.has_new_api(plan) || is_running(member, Task::Kubeadm)) {
        return Some(format!(
            "cannot roll back: all control plane nodes already run {}, and Kubernetes does not support downgrading a fully upgraded control plane",
            plan.kubernetes
        ));
    }
    let changes_etcd = etcd_minor(plan.from) != etcd_minor(plan.kubernetes);
    (changes_etcd && all(RoleName::Etcd, &|member| member.runs_target_image(plan) || is_running(member, Task::Boot)))
        .then(|| format!("cannot roll back: all etcd members already run image {}, and a fully upgraded etcd cluster cannot be downgraded", plan.image))
}
