//! Decides how the pods of one workload are replaced while their nodes keep running.

use super::placement::Placement;
use super::snapshot::{DEPLOYMENT, Replicas, Workload};
use super::verdict::{Hold, Judge, Occasion, Verdict};
use crate::api::objects::{Controller, Pod};

/// The annotation of a pod template whose change starts a rolling update. Its value is [`Restart::change`].
pub const ROLL_ANNOTATION: &str = "kindling/cluster-ca";
/// The annotation of a Deployment whose rolling update for this change was undone.
pub const EVICT_ANNOTATION: &str = "kindling/restart-by-eviction";

/// The restart of one workload.
pub struct Restart<'a> {
    pub workload: &'a Workload,
    pub replicas: &'a Replicas,
    /// The pods that must be replaced.
    pub stale: Vec<&'a Pod>,
    /// Identifies the change that the pods must load; `None` while a new pod would not load it yet.
    pub change: Option<String>,
}

#[derive(Debug, PartialEq)]
pub enum Step<'a> {
    /// Only the owner can replace the pods, or has reserved that with the strategy `OnDelete`.
    Manual,
    /// Start a rolling update, which starts the new pods first.
    Roll,
    /// The rolling update has no room for its first pod. Restore this value of [`ROLL_ANNOTATION`].
    Unroll(Option<&'a str>),
    Evict(Vec<&'a Pod>),
    Wait(Hold),
}

impl Restart<'_> {
    fn is_updated(&self, pod: &Pod) -> bool {
        self.change.is_some() && pod.metadata.annotations.get(ROLL_ANNOTATION) == self.change.as_ref()
    }

    fn is_rolling(&self, controller: &Controller) -> bool {
        self.change.is_some()
            && !controller.spec.paused
            && controller.spec.template.metadata.annotations.get(ROLL_ANNOTATION) == self.change.as_ref()
            && self.stale.iter().any(|pod| !self.is_updated(pod))
    }
}

impl Placement<'_> {
    /// Returns what can be done now for a restart that has stale pods.
    pub fn next_step<'r>(&self, restart: &Restart<'r>) -> Step<'r> {
        let Restart { replicas, stale, .. } = restart;
        let Some(controller) =
            replicas.controller.as_ref().filter(|it| it.spec.update_strategy.kind != "OnDelete")
        else {
            return Step::Manual;
        };
        if restart.is_rolling(controller) {
            let mut updated = replicas.pods.iter().filter(|pod| restart.is_updated(pod));
            // A pod that fails for any other reason would fail after an eviction too.
            let lacks_room = controller.exceeds_quota() || updated.clone().any(Pod::has_no_place);
            if !lacks_room || stale.iter().any(|pod| pod.is_terminating()) {
                return Step::Wait(Hold::Replacement);
            }
            if !updated.any(Pod::is_available) {
                return Step::Unroll(stale[0].metadata.annotations.get(ROLL_ANNOTATION).map(String::as_str));
            }
        } else if self.can_roll(restart, controller) {
            return Step::Roll;
        }
        let running = Vec::from_iter(stale.iter().copied().filter(|pod| !pod.is_terminating()));
        let (mut due, mut hold) = (Vec::new(), None);
        for (pod, verdict) in self.decide(Occasion::Restart, &running) {
            match verdict {
                Verdict::Wait(why) => hold = hold.or(Some(why)),
                Verdict::Evict | Verdict::Stay => due.push(pod),
            }
        }
        if due.is_empty() { Step::Wait(hold.unwrap_or(Hold::Replacement)) } else { Step::Evict(due) }
    }

    fn can_roll(&self, restart: &Restart<'_>, controller: &Controller) -> bool {
        // Two pods cannot safely share a volume or a port of their node.
        let is_exclusive = |pod: &Pod| {
            pod.claims() > 0
                || pod.spec.host_network
                || pod.host_ports().next().is_some()
                || pod.spec.volumes.iter().any(|it| it.host_path.is_some())
        };
        let was_undone = restart.change.is_some()
            && controller.metadata.annotations.get(EVICT_ANNOTATION) == restart.change.as_ref();
        restart.workload.kind == DEPLOYMENT
            && controller.spec.strategy.kind == "RollingUpdate"
            && !controller.spec.paused
            && !was_undone
            && restart.replicas.available() >= restart.replicas.desired
            // A rolling update would ignore a budget.
            && restart.stale.iter().all(|pod| !is_exclusive(pod) && !restart.is_updated(pod) && !self.snapshot.has_budget(pod))
            && restart.stale.first().is_some_and(|pod| self.can_duplicate(pod))
    }

    /// Returns why the other workloads of the namespace must keep their available pods.
    ///
    /// Several workloads may form one service, as Ceph's monitors do.
    pub fn namespace_hold(&self, restart: &Restart<'_>) -> Option<Hold> {
        let Restart { workload, replicas, stale, .. } = restart;
        let controller = replicas.controller.as_ref()?;
        let judge = Judge::new(self, Occasion::Restart, workload, replicas);
        let node = replicas
            .pods
            .iter()
            .find(|pod| pod.is_available())
            .and_then(|pod| self.snapshot.node(pod.node()?));
        if judge.lacking(node).0 > 0 {
            return Some(Hold::Degraded { available: replicas.available(), desired: replicas.desired });
        }
        (restart.is_rolling(controller) || stale.iter().any(|pod| pod.is_terminating()))
            .then_some(Hold::Replacement)
    }
}
