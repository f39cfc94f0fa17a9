//! Decides for each pod whether it is evicted, stays or waits.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use super::placement::Placement;
use super::snapshot::{DAEMON_SET, DEPLOYMENT, Replicas, STATEFUL_SET, Workload};
use crate::api::objects::{Node, Pod, PodDisruptionBudget, Time};

/// Why pods are disrupted.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Occasion {
    /// The pods are replaced, and their nodes keep running.
    Restart,
    /// The pods' node is drained.
    Drain {
        /// Whether the node leaves the cluster.
        is_removal: bool,
        caution: Caution,
        /// When the drain began; `None` in a prediction.
        began: Option<Time>,
    },
}

/// What a drain waits for. Each level includes the previous ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Caution {
    Nothing,
    Budgets,
    /// The replicas of a StatefulSet, and those of a Deployment that were unavailable before the drain.
    DegradedWorkloads,
    /// The replacement of a Deployment's pod. It may depend on the drain's end, as through a shared volume.
    Replacements,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Verdict {
    Evict,
    /// The pod goes down and comes back with its node.
    Stay,
    Wait(Hold),
}

/// Why a pod cannot be disrupted at present.
#[derive(Debug, Clone, PartialEq)]
pub enum Hold {
    /// Another pod of the workload is being replaced.
    Replacement,
    Degraded {
        available: usize,
        desired: usize,
    },
    /// The StatefulSet would not recreate the pod before this one is ready.
    Predecessor(String),
    NoRoom,
    /// The message names the budget.
    Budget(String),
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replacement => f.write_str("another replica is being replaced"),
            Self::Degraded { available, desired } => {
                write!(f, "only {available} of {desired} replicas are available")
            }
            Self::Predecessor(name) => write!(f, "no later replica is recreated while {name} is not ready"),
            Self::NoRoom => f.write_str("no node or quota has room for a new pod"),
            Self::Budget(message) => f.write_str(message),
        }
    }
}

impl Placement<'_> {
    /// Decides what happens to `pods` now. Returns each workload's pods in the order of their eviction.
    ///
    /// For a drain, `pods` are on one node, and include no static pod and no DaemonSet pod.
    pub fn decide<'p>(&self, occasion: Occasion, pods: &[&'p Pod]) -> Vec<(&'p Pod, Verdict)> {
        let mut groups = BTreeMap::<_, Vec<&Pod>>::new();
        pods.iter().for_each(|pod| groups.entry(Workload::of(pod)).or_default().push(pod));
        let (unknown, mut disrupted, mut verdicts) = (Replicas::default(), Vec::new(), Vec::new());
        for (workload, mut pods) in groups {
            let replicas = self.snapshot.workloads.get(&workload).unwrap_or(&unknown);
            let mut judge = Judge::new(self, occasion, &workload, replicas);
            // Failing pods cost nothing. A StatefulSet recreates no pod while one with a lower ordinal is missing.
            pods.sort_by_key(|pod| (pod.is_available(), Reverse((ordinal(pod), pod.name()))));
            for pod in pods {
                let verdict = judge.decide(pod, &disrupted);
                disrupted.extend((!matches!(verdict, Verdict::Wait(_))).then_some(pod));
                verdicts.push((pod, verdict));
            }
        }
        verdicts
    }

    /// Returns why the budgets forbid the pod's disruption, after that of the pods in `disrupted`.
    pub(super) fn budget_hold(&self, pod: &Pod, disrupted: &[&Pod]) -> Option<Hold> {
        let is_spent = |budget: &PodDisruptionBudget| {
            disrupted.iter().filter(|it| budget.protects(it)).count() >= budget.status.disruptions_allowed
        };
        let message = match self.snapshot.budgets_of(pod)[..] {
            // The API server refuses such an eviction (Kubernetes, pkg/registry/core/pod/storage/eviction.go).
            [first, second, ..] => format!(
                "more than one PodDisruptionBudget selects the same pods: {} and {}",
                first.metadata.full_name(),
                second.metadata.full_name()
            ),
            [only] if only.protects(pod) && is_spent(only) => {
                format!("PodDisruptionBudget {} allows no disruption", only.metadata.full_name())
            }
            _ => return None,
        };
        Some(Hold::Budget(message))
    }
}

/// Applies the rule to the pods of one workload, one at a time.
pub(super) struct Judge<'j> {
    placement: &'j Placement<'j>,
    occasion: Occasion,
    workload: &'j Workload,
    replicas: &'j Replicas,
    /// The number of available pods that this decision disrupts, and whose replacements are worth waiting for.
    taken: usize,
    /// The number of unavailable pods that this decision restarts.
    failing: usize,
}

impl<'j> Judge<'j> {
    pub(super) fn new(
        placement: &'j Placement<'j>,
        occasion: Occasion,
        workload: &'j Workload,
        replicas: &'j Replicas,
    ) -> Self {
        Self { placement, occasion, workload, replicas, taken: 0, failing: 0 }
    }

    fn decide(&mut self, pod: &Pod, disrupted: &[&Pod]) -> Verdict {
        if pod.is_terminating() || pod.is_over() {
            return Verdict::Evict;
        }
        if let Some(hold) = self.availability_hold(pod) {
            return Verdict::Wait(hold);
        }
        let verdict = match (self.occasion, self.unready_predecessor(pod)) {
            (Occasion::Drain { is_removal: false, caution, .. }, predecessor)
                if predecessor.is_some() || !pod.has_controller() =>
            {
                // The API server does not see this disruption.
                let hold = self.placement.budget_hold(pod, disrupted).filter(|_| caution >= Caution::Budgets);
                hold.map_or(Verdict::Stay, Verdict::Wait)
            }
            (Occasion::Drain { caution, .. }, _) if caution < Caution::DegradedWorkloads => Verdict::Evict,
            (_, Some(name)) => Verdict::Wait(Hold::Predecessor(name)),
            (Occasion::Restart, None) if pod.is_available() && !self.can_replace(pod) => {
                Verdict::Wait(Hold::NoRoom)
            }
            (_, None) => Verdict::Evict,
        };
        let is_awaited =
            self.occasion == Occasion::Restart || (verdict == Verdict::Evict && self.placement.can_move(pod));
        if !matches!(verdict, Verdict::Wait(_)) && is_awaited {
            *if pod.is_available() { &mut self.taken } else { &mut self.failing } += 1;
        }
        verdict
    }

    fn can_replace(&self, pod: &Pod) -> bool {
        self.workload.kind == DAEMON_SET || self.placement.can_replace(pod)
    }

    /// Returns how many replicas may be unavailable at the same time.
    fn tolerance(&self) -> usize {
        let desired = self.replicas.desired;
        match self.occasion {
            _ if self.workload.kind == STATEFUL_SET => 1,
            Occasion::Restart => desired.div_ceil(10).max(1),
            // A drain has a timeout, so it keeps only a Deployment's last pod.
            Occasion::Drain { .. } => desired.saturating_sub(1).max(1),
        }
    }

    fn availability_hold(&self, pod: &Pod) -> Option<Hold> {
        let Replicas { pods, controller, desired } = self.replicas;
        controller.as_ref()?;
        let (caution, began) = match self.occasion {
            Occasion::Restart if !pod.is_available() => {
                let terminating =
                    pods.iter().filter(|it| it.is_terminating() && it.node() == pod.node()).count();
                return (self.failing + terminating >= self.tolerance()).then_some(Hold::Replacement);
            }
            // Failing pods go first, and alone: their replacements show whether new pods work.
            Occasion::Restart if self.failing > 0 => return Some(Hold::Replacement),
            Occasion::Restart => (Caution::Replacements, None),
            // With a budget, the workload's owner has decided what it tolerates.
            Occasion::Drain { .. } if !pod.is_available() || self.placement.snapshot.has_budget(pod) => {
                return None;
            }
            Occasion::Drain { caution, began, .. } => (caution, began),
        };
        let node = pod.node().and_then(|it| self.placement.snapshot.node(it));
        let (lacking, awaited) = self.lacking(node);
        if caution < Caution::DegradedWorkloads || lacking + self.taken < self.tolerance() {
            return None;
        }
        let is_strict = self.occasion == Occasion::Restart || self.workload.kind != DEPLOYMENT;
        let has_failed_before = |it: &&Pod| {
            it.node() != pod.node()
                && !it.is_terminating()
                && began.is_none_or(|began| it.metadata.creation_timestamp < Some(began))
        };
        if lacking >= self.tolerance() && (is_strict || awaited.iter().any(has_failed_before)) {
            return Some(Hold::Degraded { available: self.replicas.available(), desired: *desired });
        }
        (is_strict || caution == Caution::Replacements).then_some(Hold::Replacement)
    }

    /// Returns the number of missing or unavailable replicas that are worth waiting for before a pod on `node` is
    /// disrupted, and the pods among them.
    pub(super) fn lacking(&self, node: Option<&Node>) -> (usize, Vec<&Pod>) {
        let Replicas { pods, desired, .. } = self.replicas;
        let is_hopeless = |pod: &&Pod| {
            node.is_some_and(|node| match self.occasion {
                Occasion::Restart if self.workload.kind != DEPLOYMENT => false,
                _ if pod.has_no_place() => self.placement.depends_on(node, pod),
                Occasion::Restart => false,
                Occasion::Drain { .. } => pod.node() == Some(node.name()) && !self.placement.can_move(pod),
            })
        };
        let (hopeless, awaited): (Vec<&Pod>, Vec<&Pod>) =
            pods.iter().filter(|pod| !pod.is_available()).partition(is_hopeless);
        // A StatefulSet creates its missing pods only after the earlier ones.
        let blocked = if hopeless.is_empty() { 0 } else { desired.saturating_sub(pods.len()) };
        (desired.saturating_sub(self.replicas.available() + hopeless.len() + blocked), awaited)
    }

    /// Returns the pod that keeps a StatefulSet from recreating `pod` (Kubernetes,
    /// pkg/controller/statefulset/stateful_set_control.go).
    fn unready_predecessor(&self, pod: &Pod) -> Option<String> {
        let spec = &self.replicas.controller.as_ref()?.spec;
        if self.workload.kind != STATEFUL_SET || spec.pod_management_policy == "Parallel" {
            return None;
        }
        let is_ready = |n| self.replicas.pods.iter().any(|it| ordinal(it) == Some(n) && it.is_available());
        let first = (spec.ordinals.start..ordinal(pod)?).find(|n| !is_ready(*n))?;
        Some(format!("{}-{first}", self.workload.name))
    }
}

fn ordinal(pod: &Pod) -> Option<usize> {
    pod.name().rsplit_once('-')?.1.parse().ok()
}
