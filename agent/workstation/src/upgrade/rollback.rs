//! Decides whether the cluster can be rolled back, and plans the rollback.
//!
//! The nodes' slots decide which image is the previous one. The last upgrade's plan adds what they cannot show: the
//! progress of an unfinished upgrade, and the images of nodes that do not respond.

use std::collections::{BTreeMap, BTreeSet};

use time::OffsetDateTime;

use super::slots::Slots;
use super::source::kubernetes_of;
use crate::client::rollout::seconds;
use host::api::upgrade::UpgradeState;
use host::error::StepError;
use model::role::components::etcd_minor;
use model::role::types::{KubernetesVersion, RoleName, Timestamp};
use model::text::output::short_list;
use model::upgrade::{
    DesiredState, Done, Machine, NO_ROLLBACK_REMEDY, NodeStatus, Phase, Plan, Rollback, State, Task,
    UpgradeSpec, Work,
};

/// The state of the cluster before a rollback.
pub struct Observation<'a> {
    /// The last upgrade or rollback. A restore may have removed it.
    pub last: Option<&'a UpgradeState>,
    pub members: &'a [NodeStatus],
    /// The slots of the members that have responded.
    pub slots: &'a BTreeMap<String, Slots>,
    /// The hosts without a Node object that take part.
    pub machines: &'a BTreeMap<String, Machine>,
    /// The Kubernetes version in `kubeadm-config`.
    pub configured: Option<KubernetesVersion>,
}

#[derive(Debug, PartialEq)]
pub enum Decision {
    Start(Box<UpgradeSpec>),
    /// The unfinished upgrade has changed no node, so an abort is enough.
    Abort,
    /// Holds the reason why there is nothing to roll back.
    Nothing(String),
}

struct Images {
    faulty: String,
    previous: String,
}

/// Fails if a rollback is not possible.
///
/// Nodes may still be working on a task. The coordinator lets them finish before it starts the rollback.
pub fn plan_rollback(cluster: &Observation<'_>, now: OffsetDateTime) -> Result<Decision, StepError> {
    let ineffective = cluster.last.filter(|last| !cluster.has_effect(last));
    if ineffective.is_some_and(|last| last.phase != Phase::Done) {
        return Ok(Decision::Abort);
    }
    let images = match (cluster.images_in_slots(), ineffective) {
        (Some(images), _) => images,
        (None, None) => cluster.recorded_images().ok_or_else(|| cluster.no_previous_image())?,
        (None, Some(last)) => {
            let image = last.upgrade_spec.plan.image().unwrap_or_default();
            return Ok(Decision::Nothing(format!("the upgrade to image {image} has changed no node")));
        }
    };
    let plan = cluster.plan(&images, now).ok_or_else(|| cluster.no_previous_image())?;
    if cluster.has_finished_rollback() && cluster.members.iter().all(|it| cluster.runs(it, &images.previous))
    {
        return Ok(Decision::Nothing(format!(
            "all nodes have been rolled back to image {}",
            images.previous
        )));
    }
    if let Some(why) = cluster.downgrade_blocker(&plan, &images.faulty) {
        return Err(StepError::permanent(
            why,
            "if you need the previous version, restore a pre-upgrade etcd snapshot with `kindling restore`. Otherwise, continue the upgrade with `kindling rollout resume`",
        ));
    }
    let lacking = cluster
        .names(|member, slots| member.is_critical() && slots.is_some_and(|it| !it.has(&images.previous)));
    if !lacking.is_empty() {
        return Err(StepError::permanent(
            format!(
                "cannot roll back: image {} is in neither slot of {}; nothing was changed",
                images.previous,
                short_list(&lacking)
            ),
            NO_ROLLBACK_REMEDY,
        ));
    }
    let spec = UpgradeSpec { plan, desired_state: DesiredState::Run, attempt: 1, since: seconds(now) };
    Ok(Decision::Start(Box::new(spec)))
}

impl Observation<'_> {
    /// Names the nodes that the rollback `plan` will leave behind, and those for which that is unknown.
    pub fn warnings(&self, plan: &Plan) -> Vec<String> {
        let image = plan.image().unwrap_or_default();
        let is_due = |member: &NodeStatus| !member.is_skipped(plan) && !self.runs(member, image);
        let lacking = self.names(|member, slots| is_due(member) && slots.is_some_and(|it| !it.has(image)));
        let unknown = self.names(|member, slots| is_due(member) && slots.is_none());
        let warn =
            |names: &[String], text| (!names.is_empty()).then(|| format!("{text}: {}", short_list(names)));
        let unchecked = format!(
            "the node API did not report the slots of these nodes, so they check for image {image} after the start"
        );
        let left = format!("these nodes lack image {image}, and will not be rolled back");
        warn(&lacking, left).into_iter().chain(warn(&unknown, unchecked)).collect()
    }

    fn names(&self, is_wanted: impl Fn(&NodeStatus, Option<&Slots>) -> bool) -> Vec<String> {
        let wanted = self.members.iter().filter(|it| is_wanted(it, self.slots.get(&it.name)));
        wanted.map(|it| it.name.clone()).collect()
    }

    fn with_role(&self, role: RoleName) -> impl Iterator<Item = &NodeStatus> {
        self.members.iter().filter(move |it| it.role == role)
    }

    fn control_plane_slots(&self) -> impl Iterator<Item = &Slots> {
        self.with_role(RoleName::ControlPlane).filter_map(|it| self.slots.get(&it.name))
    }

    fn runs(&self, member: &NodeStatus, image: &str) -> bool {
        self.slots
            .get(&member.name)
            .map(|it| &it.running)
            .or(member.image.as_ref())
            .is_some_and(|it| it == image)
    }

    fn has_finished_rollback(&self) -> bool {
        self.last.is_some_and(|last| last.upgrade_spec.plan.is_rollback() && last.state() == State::Done)
    }

    /// Whether `last` is a rollback, or an upgrade whose image or Kubernetes version has reached a node.
    fn has_effect(&self, last: &UpgradeState) -> bool {
        let plan = &last.upgrade_spec.plan;
        // A task that failed partway may have left partial changes.
        let has_changed = |member: &NodeStatus| {
            let has_begun = member.assignment(plan).is_some_and(|it| it.task != Task::Stage);
            plan.image().is_some_and(|it| self.runs(member, it))
                || member.done(plan) > Done::Staged
                || has_begun
        };
        plan.is_rollback()
            || self.members.iter().any(has_changed)
            || (plan.changes_kubernetes() && self.configured == Some(plan.kubernetes))
    }

    /// All nodes stage an image before the first one boots it. A node that has a previous image therefore runs the newest.
    fn images_in_slots(&self) -> Option<Images> {
        self.control_plane_slots()
            .find_map(|it| Some(Images { faulty: it.running.clone(), previous: it.previous.clone()? }))
    }

    fn recorded_images(&self) -> Option<Images> {
        let plan = &self.last?.upgrade_spec.plan;
        let image = plan.image()?.to_owned();
        let before = match &plan.work {
            Work::Rollback(it) => Some(it.faulty.clone()),
            Work::Upgrade(it) => it.before.clone(),
            _ => None,
        };
        let mut running = self.with_role(RoleName::ControlPlane).filter_map(|it| it.image.clone());
        let before = before.or_else(|| running.find(|it| *it != image))?;
        // A rollback is repeated in its own direction, unless that leads to an image that a node has left.
        let is_faulty =
            !plan.is_rollback() || self.control_plane_slots().any(|it| it.failed.as_ref() == Some(&image));
        let (faulty, previous) = if is_faulty { (image, before) } else { (before, image) };
        Some(Images { faulty, previous })
    }

    fn no_previous_image(&self) -> StepError {
        if self.control_plane_slots().next().is_some() {
            let cause = "cannot roll back: no control plane node has a previous image; nothing was changed";
            return StepError::permanent(cause, NO_ROLLBACK_REMEDY);
        }
        StepError::permanent(
            "cannot roll back: the cluster has no record of a previous image, and no control plane node has reported its slots",
            "pass the cluster file with --cluster, and check that `kindling node slots` works. To undo a configuration change, restore the previous cluster file and run `kindling apply`",
        )
    }

    /// Keeps the pace of the last upgrade. Returns `None` if an image's version does not start with a Kubernetes version.
    fn plan(&self, images: &Images, now: OffsetDateTime) -> Option<Plan> {
        let (from, to) = (kubernetes_of(&images.faulty).ok()?, kubernetes_of(&images.previous).ok()?);
        let work =
            Work::Rollback(Rollback { image: images.previous.clone(), faulty: images.faulty.clone(), from });
        let last =
            self.last.map_or_else(|| Plan::new("", to, work.clone()), |last| last.upgrade_spec.plan.clone());
        Some(Plan {
            id: Timestamp(now).in_a_name(),
            kubernetes: to,
            work,
            machines: self.machines.clone(),
            // A faulty image cannot wait for a maintenance window.
            windows: Vec::new(),
            // Permission to ignore disruption budgets applies only to the rollout for which the operator gave it.
            force_drain: BTreeSet::new(),
            // A finished rollback is repeated for the workers that it has left behind.
            skip: if self.has_finished_rollback() { BTreeSet::new() } else { last.skip.clone() },
            ..last
        })
    }

    /// Returns the reason why `rollback` cannot return to the previous Kubernetes minor version, if there is one.
    ///
    /// Once all API servers or all etcd members run the new version, they may write data that the previous version cannot
    /// read.
    fn downgrade_blocker(&self, rollback: &Plan, faulty: &str) -> Option<String> {
        let (new, old) = (rollback.from(), rollback.kubernetes);
        if (new.major, new.minor) == (old.major, old.minor) {
            return None;
        }
        let upgrade = self.last.filter(|last| last.upgrade_spec.plan.image() == Some(faulty));
        // A task in progress may finish before the rollback starts.
        let is_running = |member: &NodeStatus, task: Task| {
            upgrade.is_some_and(|it| {
                it.phase == Phase::Running
                    && member.assignment(&it.upgrade_spec.plan).is_some_and(|it| it.task == task)
            })
        };
        let all = |role: RoleName, is_new: &dyn Fn(&NodeStatus) -> bool| {
            self.with_role(role).next().is_some()
                && self.with_role(role).all(|member| self.runs(member, faulty) || is_new(member))
        };
        // Agents of release 0.5.0 run kubeadm before the reboot.
        let has_new_api = |member: &NodeStatus| {
            upgrade.is_some_and(|it| member.done(&it.upgrade_spec.plan) >= Done::Kubeadm)
                || is_running(member, Task::Kubeadm)
                || is_running(member, Task::Boot)
        };
        if all(RoleName::ControlPlane, &has_new_api) {
            return Some(format!(
                "cannot roll back: all control plane nodes already run {new}, and Kubernetes does not support downgrading a fully upgraded control plane"
            ));
        }
        (etcd_minor(new) != etcd_minor(old) && all(RoleName::Etcd, &|member| is_running(member, Task::Boot)))
            .then(|| format!("cannot roll back: all etcd members already run image {faulty}, and a fully upgraded etcd cluster cannot be downgraded"))
    }
}
