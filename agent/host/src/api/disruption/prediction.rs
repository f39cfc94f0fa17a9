//! Predicts what drains and restarts do to the workloads, by applying the rule to a snapshot.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::snapshot::{DEPLOYMENT, STATEFUL_SET};
use super::{Caution, Hold, Occasion, Placement, Restart, Snapshot, Step, Verdict, Workload};
use crate::api::objects::{Node, Pod, PodDisruptionBudget, Taint};
use model::image::{KEEPS_PODS_ANNOTATION, VERSION_LABEL};
use model::text::output::short_list;

/// For how long a drained node is away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Absence {
    /// For a reboot or a change of its settings.
    Brief,
    Shutdown,
    Removal,
}

/// One node's drain.
#[derive(Debug, Clone)]
pub struct Departure {
    pub node: String,
    pub absence: Absence,
    pub caution: Caution,
    /// The taints that the node has after its return, and does not have yet.
    pub new_taints: Vec<Taint>,
    /// Whether the drain begins only after all control plane nodes have been upgraded.
    pub follows_upgrade: bool,
}

impl Departure {
    pub fn new(node: &str, absence: Absence, caution: Caution) -> Self {
        Self { node: node.to_owned(), absence, caution, new_taints: Vec::new(), follows_upgrade: false }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reason {
    BlockingDisruptionBudget,
    DegradedWorkload,
    NoRoom,
    PodDeleted,
    PodWithoutController,
    WorkloadDown,
    FewerReplicas,
    WorkloadInterrupted,
    EmptyDirData,
}

impl Reason {
    /// Whether the operation waits for the cause to be fixed.
    pub fn blocks(self) -> bool {
        matches!(self, Self::BlockingDisruptionBudget | Self::DegradedWorkload | Self::NoRoom)
    }
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Effect {
    pub reason: Reason,
    /// Each as `KIND NAMESPACE/NAME`.
    pub objects: BTreeSet<String>,
    /// The nodes whose drain has this effect; empty for a restart.
    pub nodes: BTreeSet<String>,
    /// Whether the drain cannot finish, so that it must not start.
    pub refused: bool,
    pub message: String,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(transparent)]
pub struct Prediction {
    pub effects: Vec<Effect>,
}

/// Stands for the nodes and for the objects of an effect in its message. Neither can be part of a name.
const NODES: &str = "<nodes>";
const OBJECTS: &str = "<objects>";

/// Merges the effects that have the same reason and message.
#[derive(Default)]
struct Effects(BTreeMap<(Reason, String), Effect>);

impl Effects {
    fn add(
        &mut self,
        reason: Reason,
        object: impl ToString,
        node: Option<&str>,
        message: String,
    ) -> &mut Effect {
        let effect = self.0.entry((reason, message.clone())).or_insert_with(|| Effect {
            reason,
            objects: BTreeSet::new(),
            nodes: BTreeSet::new(),
            refused: false,
            message,
        });
        effect.objects.insert(object.to_string());
        effect.nodes.extend(node.map(str::to_owned));
        effect
    }

    fn add_empty_dir(&mut self, pod: &Pod, node: Option<&str>) {
        if pod.spec.volumes.iter().any(|it| it.empty_dir.is_some()) {
            let message = format!("the data in the emptyDir volumes of these pods is deleted: {OBJECTS}");
            self.add(Reason::EmptyDirData, format!("Pod {}", pod.metadata.full_name()), node, message);
        }
    }

    fn add_interruption(&mut self, workload: &Workload, node: Option<&str>) {
        let message = format!("these workloads are down until a new pod is ready: {OBJECTS}");
        self.add(Reason::WorkloadInterrupted, workload, node, message);
    }

    fn finish(self) -> Prediction {
        let list = |names: &BTreeSet<String>| short_list(&Vec::from_iter(names.iter().cloned()));
        let effects = self.0.into_values().map(|it| Effect {
            message: it.message.replace(NODES, &list(&it.nodes)).replace(OBJECTS, &list(&it.objects)),
            ..it
        });
        Prediction { effects: effects.collect() }
    }
}

/// A pod on a drained node.
struct Affected<'a> {
    pod: &'a Pod,
    departure: &'a Departure,
    /// Whether a replacement runs on another node.
    moves: bool,
    /// Whether the agent that drains the node evicts even the pods that nothing recreates.
    has_old_drain: bool,
}

impl Affected<'_> {
    /// Whether the pod's node can run it again.
    fn can_return(&self) -> bool {
        self.departure.absence != Absence::Removal
            && self.departure.new_taints.iter().all(|it| it.effect != "NoExecute" || self.pod.tolerates(it))
    }

    fn node(&self) -> Option<&str> {
        Some(&self.departure.node)
    }
}

impl Snapshot {
    /// Predicts the drains. The nodes of one round are away at the same time, and each round starts from this snapshot.
    pub fn predict_drains(&self, rounds: &[Vec<Departure>]) -> Prediction {
        let (mut placement, mut effects) = (Placement::new(self), Effects::default());
        let has_old_agent = self.nodes.iter().any(|it| it.is_control_plane() && evicts_all_pods(it));
        for round in rounds {
            placement.simulate(round.iter().map(|it| it.node.as_str()).collect());
            let mut decided = Vec::new();
            for departure in round {
                let pods = placement.pods_on(&departure.node).iter().copied();
                let pods = Vec::from_iter(pods.filter(|pod| !pod.stays() && !pod.is_terminating()));
                let Departure { absence, caution, .. } = *departure;
                let occasion =
                    Occasion::Drain { is_removal: absence == Absence::Removal, caution, began: None };
                decided.extend(placement.decide(occasion, &pods).into_iter().map(|it| (departure, it)));
            }
            let mut affected = Vec::new();
            for (departure, (pod, verdict)) in decided {
                let is_recreated = pod.has_controller()
                    && !matches!(verdict, Verdict::Stay | Verdict::Wait(Hold::Predecessor(_)));
                let moves = is_recreated && placement.relocate(pod);
                let has_old_drain = has_old_agent && !departure.follows_upgrade;
                let it = Affected { pod, departure, moves, has_old_drain };
                effects.add_pod(&it, &verdict);
                if is_recreated || has_old_drain || !it.can_return() {
                    effects.add_empty_dir(pod, it.node());
                }
                affected.push(it);
            }
            effects.add_outages(self, &affected);
            // Of several nodes that return, the first one may make room for the pods of the others.
            let is_certain = round.len() == 1 || round.iter().all(|it| it.absence != Absence::Brief);
            affected.retain(|it| it.departure.caution >= Caution::Budgets);
            effects.add_budgets(&placement, &affected, is_certain);
        }
        effects.finish()
    }
}

fn evicts_all_pods(node: &Node) -> bool {
    node.metadata.annotations.get(KEEPS_PODS_ANNOTATION) != node.metadata.labels.get(VERSION_LABEL)
}

impl Effects {
    fn add_pod(&mut self, affected: &Affected<'_>, verdict: &Verdict) {
        let (Affected { pod, departure, .. }, workload) = (affected, Workload::of(affected.pod));
        if let Verdict::Wait(hold @ (Hold::Degraded { .. } | Hold::Predecessor(_))) = verdict {
            let message = format!("the drain of {NODES} waits for {workload}: {hold}");
            self.add(Reason::DegradedWorkload, &workload, affected.node(), message).refused |=
                matches!(hold, Hold::Predecessor(_));
        }
        if pod.has_controller() {
            return;
        }
        let (reason, fate) = match departure.absence {
            _ if !affected.can_return() => {
                (Reason::PodDeleted, "is deleted from <nodes>, and nothing recreates it")
            }
            _ if affected.has_old_drain => (
                Reason::PodDeleted,
                "is deleted from <nodes>, because a control plane node has an agent of release 0.5.0 or older",
            ),
            Absence::Shutdown => (
                Reason::PodWithoutController,
                "stays on <nodes>. By default, Kubernetes deletes it if the node is off for five minutes",
            ),
            _ if pod.spec.restart_policy == "Never" => (
                Reason::PodWithoutController,
                "stays on <nodes>. A reboot ends it, because its restartPolicy is Never",
            ),
            _ => (Reason::PodWithoutController, "stays on <nodes>, and is down during a reboot"),
        };
        let message = format!("pod {} has no controller: it {fate}", pod.metadata.full_name());
        self.add(reason, workload, affected.node(), message);
    }

    fn add_outages(&mut self, snapshot: &Snapshot, affected: &[Affected<'_>]) {
        let mut groups = BTreeMap::<_, Vec<&Affected<'_>>>::new();
        for it in affected.iter().filter(|it| it.pod.has_controller() && it.pod.is_available()) {
            groups.entry(Workload::of(it.pod)).or_default().push(it);
        }
        for (workload, group) in groups {
            let replicas = &snapshot.workloads[&workload];
            let available = replicas.pods.iter().filter(|pod| pod.is_available()).count();
            let stranded = Vec::from_iter(group.iter().filter(|it| !it.moves));
            for it in &stranded {
                let (reason, state) = if stranded.len() == available {
                    (Reason::WorkloadDown, "is down")
                } else {
                    (Reason::FewerReplicas, "has fewer replicas")
                };
                let time = if it.can_return() { "during the absence of" } else { "after the drain of" };
                let message =
                    format!("{workload} {state} {time} {NODES}: its pods cannot start on another node");
                self.add(reason, &workload, it.node(), message);
            }
            // The rule keeps the last of several pods only for the controllers that it knows.
            if stranded.is_empty()
                && group.len() == available
                && (available == 1 || replicas.controller.is_none())
            {
                group.iter().for_each(|it| self.add_interruption(&workload, it.node()));
            }
        }
    }

    fn add_budgets(&mut self, placement: &Placement<'_>, affected: &[Affected<'_>], is_certain: bool) {
        for budget in &placement.snapshot.budgets {
            let protected = Vec::from_iter(affected.iter().filter(|it| budget.protects(it.pod)));
            let stranded = Vec::from_iter(protected.iter().filter(|it| !it.moves).map(|it| it.pod));
            let (name, allowed) = (budget.metadata.full_name(), budget.status.disruptions_allowed);
            let is_refused = is_certain && can_never_allow(budget, &stranded);
            let lacks_room = || {
                let count = stranded.len();
                format!(
                    "PodDisruptionBudget {name} allows {allowed} disruption(s), and {count} of its pods cannot start on another node"
                )
            };
            let message = match protected.iter().find_map(|it| placement.budget_hold(it.pod, &[])) {
                _ if is_refused => format!("the drain of {NODES} cannot finish: {}", lacks_room()),
                Some(hold) => format!("{hold}: the drain of {NODES} waits until that changes"),
                None if protected.len() > allowed && stranded.len() >= allowed => {
                    format!("{}: the drain of {NODES} may not finish", lacks_room())
                }
                None => continue,
            };
            for it in protected {
                let object = format!("PodDisruptionBudget {name}");
                self.add(Reason::BlockingDisruptionBudget, object, it.node(), message.clone()).refused |=
                    is_refused;
            }
        }
    }
}

/// Whether the budget forbids the loss of the `stranded` pods, even if all its other pods are healthy.
///
/// Operators change their budgets when a node is cordoned, as those of Longhorn, Rook and PostgreSQL do. Such a budget
/// has an owner, selects pods of a custom controller, or forbids every eviction of a pod with a volume.
fn can_never_allow(budget: &PodDisruptionBudget, stranded: &[&Pod]) -> bool {
    let status = &budget.status;
    let most = status.expected_pods.saturating_sub(status.desired_healthy).max(status.disruptions_allowed);
    let is_ordinary = |pod: &&Pod| {
        [DEPLOYMENT, STATEFUL_SET].contains(&pod.workload().0) && (most > 0 || pod.claims() == 0)
    };
    stranded.len() > most && budget.metadata.owner_references.is_empty() && stranded.iter().all(is_ordinary)
}

impl Placement<'_> {
    /// Predicts the restarts, which include the workloads without stale pods that may hold up their namespace.
    pub fn predict_restarts(&self, restarts: &[Restart<'_>]) -> Prediction {
        let mut effects = Effects::default();
        let busy = BTreeSet::from_iter(
            restarts.iter().filter(|it| !it.stale.is_empty()).map(|it| &it.workload.namespace),
        );
        for restart in restarts.iter().filter(|it| busy.contains(&it.workload.namespace)) {
            let Restart { workload, replicas, stale, .. } = restart;
            if let Some(hold @ Hold::Degraded { .. }) = self.namespace_hold(restart) {
                let message = format!("the restarts in its namespace wait for {workload}: {hold}");
                effects.add(Reason::DegradedWorkload, workload, None, message);
            }
            let step = if stale.is_empty() { Step::Manual } else { self.next_step(restart) };
            if step == Step::Manual {
                continue;
            }
            stale.iter().for_each(|pod| effects.add_empty_dir(pod, None));
            if step == Step::Roll {
                continue;
            }
            let available = Vec::from_iter(stale.iter().filter(|pod| pod.is_available()));
            if step == Step::Wait(Hold::NoRoom) {
                effects.add(
                    Reason::NoRoom,
                    workload,
                    None,
                    format!("cannot restart {workload}: {}", Hold::NoRoom),
                );
            } else if let Some(hold) = available.iter().find_map(|pod| self.budget_hold(pod, &[])) {
                effects.add(
                    Reason::BlockingDisruptionBudget,
                    workload,
                    None,
                    format!("cannot restart {workload}: {hold}"),
                );
            } else if matches!(step, Step::Evict(_)) && available.len() == 1 && replicas.available() == 1 {
                effects.add_interruption(workload, None);
            }
        }
        effects.finish()
    }
}
