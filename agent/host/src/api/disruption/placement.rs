//! Estimates on which nodes a pod can run.
//!
//! The estimate covers taints, node selectors, required node affinity and pod anti-affinity, the node affinity of
//! volumes, host ports and resource requests. It ignores pod affinity and topology spread constraints, so it may find
//! room that the scheduler does not.

use std::collections::{BTreeMap, BTreeSet};

use super::snapshot::{Snapshot, Workload};
use crate::api::objects::{Node, Pod, Port, Quantities, Taint};

/// The prefix of the taints that Kubernetes derives from a node's conditions and from its cordon.
const CONDITION_TAINT: &str = "node.kubernetes.io/";

/// The pods on one node.
#[derive(Default)]
struct Load<'a> {
    pods: Vec<&'a Pod>,
    requests_by_priority: BTreeMap<i32, Quantities>,
}

impl<'a> Load<'a> {
    fn add(&mut self, pod: &'a Pod) {
        self.pods.push(pod);
        self.requests_by_priority.entry(pod.spec.priority).or_default().add(&pod.total(|it| &it.requests));
    }
}

/// The free capacity of a [`Snapshot`], and of the drains that are being simulated.
pub struct Placement<'a> {
    pub(super) snapshot: &'a Snapshot,
    running: BTreeMap<&'a str, Load<'a>>,
    /// The nodes that the simulation has cordoned.
    cordoned: BTreeSet<&'a str>,
    /// The UIDs of the pods that the simulation has evicted, and their replacements by node.
    evicted: BTreeSet<&'a str>,
    replacements: BTreeMap<&'a str, Load<'a>>,
}

impl<'a> Placement<'a> {
    pub fn new(snapshot: &'a Snapshot) -> Self {
        let mut running = BTreeMap::<_, Load<'_>>::new();
        for (node, pod) in snapshot.pods().filter_map(|pod| Some((pod.node()?, pod))) {
            running.entry(node).or_default().add(pod);
        }
        Self {
            snapshot,
            running,
            cordoned: BTreeSet::new(),
            evicted: BTreeSet::new(),
            replacements: BTreeMap::new(),
        }
    }

    /// Ends the previous simulation, and starts one in which these nodes are cordoned.
    pub(super) fn simulate(&mut self, cordoned: BTreeSet<&'a str>) {
        (self.cordoned, self.evicted, self.replacements) = (cordoned, BTreeSet::new(), BTreeMap::new());
    }

    /// Simulates the pod's eviction. Returns whether another node has room for its replacement.
    pub(super) fn relocate(&mut self, pod: &'a Pod) -> bool {
        self.evicted.insert(&pod.metadata.uid);
        let found = self.first_fit(pod, self.other_open_nodes(pod), pod.spec.priority);
        found.map(|node| self.replacements.entry(node.name()).or_default().add(pod)).is_some()
    }

    pub(super) fn pods_on(&self, node: &str) -> &[&'a Pod] {
        self.running.get(node).map_or(&[], |it| &it.pods)
    }

    /// Whether the cluster needs `node` to be schedulable: it is the only node for ordinary pods, or it has room for a
    /// pod for which the scheduler has found no node.
    pub fn is_needed(&self, node: &Node) -> bool {
        let ordinary =
            &Pod { metadata: Default::default(), spec: Default::default(), status: Default::default() };
        let mut others = self.other_open_nodes(ordinary).filter(|it| it.name() != node.name());
        (self.admits(node, ordinary) && !others.any(|it| self.admits(it, ordinary)))
            || self.snapshot.pods().any(|pod| pod.has_no_place() && self.fits(node, pod))
    }

    /// Whether the pod's constraints allow another node that is schedulable, whatever runs there.
    pub(super) fn can_move(&self, pod: &Pod) -> bool {
        self.other_open_nodes(pod).any(|node| self.admits(node, pod))
    }

    /// Whether a replacement can run after the pod has terminated, on any node.
    pub(super) fn can_replace(&self, pod: &Pod) -> bool {
        let own = pod.node().and_then(|it| self.snapshot.node(it));
        let keeps_node = self.fixed_node(pod).is_some()
            || own.is_none_or(|node| self.is_open(node, pod) && self.admits(node, pod));
        self.is_within_quota(pod, 0)
            && (keeps_node || self.first_fit(pod, self.other_open_nodes(pod), pod.spec.priority).is_some())
    }

    /// Whether a second pod can run before the pod has terminated, without preempting others.
    pub(super) fn can_duplicate(&self, pod: &Pod) -> bool {
        let open = self.snapshot.nodes.iter().filter(|node| self.is_open(node, pod));
        self.is_within_quota(pod, 1) && self.first_fit(pod, open, i32::MIN).is_some()
    }

    /// Whether the unschedulable `pod` will not start as long as the other pods on `node` are left alone.
    ///
    /// A pod that could start on another node after that node's return is worth waiting for.
    pub(super) fn depends_on(&self, node: &Node, pod: &Pod) -> bool {
        let closed = self.snapshot.nodes.iter().filter(|it| !self.is_open(it, pod));
        self.fits(node, pod)
            || (self.admits(node, pod) && self.first_fit(pod, closed, pod.spec.priority).is_none())
    }

    fn other_open_nodes(&self, pod: &Pod) -> impl Iterator<Item = &'a Node> {
        self.snapshot
            .nodes
            .iter()
            .filter(move |node| Some(node.name()) != pod.node() && self.is_open(node, pod))
    }

    /// Whether the node's present state lets the scheduler use it.
    fn is_open(&self, node: &Node, pod: &Pod) -> bool {
        let cordon = || Taint {
            key: format!("{CONDITION_TAINT}unschedulable"),
            value: None,
            effect: "NoSchedule".into(),
        };
        let is_cordoned = node.spec.unschedulable || self.cordoned.contains(node.name());
        node.is_ready()
            && (!is_cordoned || pod.tolerates(&cordon()))
            && node.spec.taints.iter().all(|it| !it.key.starts_with(CONDITION_TAINT) || pod.tolerates(it))
    }

    fn fixed_node(&self, pod: &Pod) -> Option<&'a str> {
        let controller = self.snapshot.workloads.get(&Workload::of(pod))?.controller.as_ref()?;
        controller.spec.template.spec.node_name.as_deref()
    }

    /// Whether the pod's constraints allow the node, if the node is healthy, uncordoned and empty.
    fn admits(&self, node: &Node, pod: &Pod) -> bool {
        let affinity = pod.spec.affinity.node_affinity.as_ref().and_then(|it| it.required.as_ref());
        let claims = pod.spec.volumes.iter().filter_map(|it| it.persistent_volume_claim.as_ref());
        let volumes = claims
            .filter_map(|it| self.snapshot.claims.get(&format!("{}/{}", pod.namespace(), it.claim_name)));
        node.spec.taints.iter().all(|it| it.key.starts_with(CONDITION_TAINT) || pod.tolerates(it))
            && pod.spec.node_selector.iter().all(|(key, value)| node.metadata.is_labelled(key, value))
            && volumes.chain(affinity).all(|it| it.matches(node))
            && self.fixed_node(pod).is_none_or(|name| name == node.name())
    }

    fn fits(&self, node: &Node, pod: &Pod) -> bool {
        self.first_fit(pod, [node].into_iter(), pod.spec.priority).is_some()
    }

    /// Returns the first of `nodes` that has room for the pod, which may preempt the pods below `priority`.
    fn first_fit<'n>(
        &self,
        pod: &Pod,
        mut nodes: impl Iterator<Item = &'n Node>,
        priority: i32,
    ) -> Option<&'n Node> {
        let (requests, avoided) = (pod.total(|it| &it.requests), self.avoided_labels(pod));
        nodes.find(|node| {
            let has_room = |(name, amount): (&str, i64)| {
                let used = self.loads(node).flat_map(|it| it.requests_by_priority.range(priority..));
                let used = used.fold(amount, |sum, (_, it)| sum.saturating_add(it.get(name)));
                amount == 0 || used <= node.status.allocatable.get(name)
            };
            let is_taken = |port: &Port| {
                let mut taken = self.neighbors(node).flat_map(Pod::host_ports);
                taken.any(|it| (it.host_port, &it.protocol) == (port.host_port, &port.protocol))
            };
            requests.iter().all(has_room)
                && self.admits(node, pod)
                && !pod.host_ports().any(is_taken)
                && !avoided.iter().any(|(key, value)| node.metadata.is_labelled(key, value))
        })
    }

    fn loads(&self, node: &Node) -> impl Iterator<Item = &Load<'a>> {
        self.running.get(node.name()).into_iter().chain(self.replacements.get(node.name()))
    }

    fn neighbors(&self, node: &Node) -> impl Iterator<Item = &'a Pod> {
        let running =
            self.pods_on(node.name()).iter().filter(|it| !self.evicted.contains(it.metadata.uid.as_str()));
        running.chain(self.replacements.get(node.name()).into_iter().flat_map(|it| &it.pods)).copied()
    }

    /// Returns the node labels of the topology domains that the pod's anti-affinity excludes.
    fn avoided_labels(&self, pod: &Pod) -> BTreeSet<(&'a String, &'a String)> {
        let mut avoided = BTreeSet::new();
        for term in pod.spec.affinity.pod_anti_affinity.iter().flat_map(|it| &it.required).flatten() {
            let repels = |other: &Pod| {
                let is_in_scope = match &term.namespaces[..] {
                    [] => other.namespace() == pod.namespace(),
                    listed => listed.iter().any(|it| it == other.namespace()),
                };
                is_in_scope
                    && term.label_selector.as_ref().is_some_and(|it| it.matches(&other.metadata.labels))
            };
            let occupied = self.snapshot.nodes.iter().filter(|node| self.neighbors(node).any(repels));
            avoided
                .extend(occupied.filter_map(|node| node.metadata.labels.get_key_value(&term.topology_key)));
        }
        avoided
    }

    /// Whether the quotas of the pod's namespace allow the present pods and `extra` copies of this pod.
    fn is_within_quota(&self, pod: &Pod, extra: i64) -> bool {
        let (requests, limits) = (pod.total(|it| &it.requests), pod.total(|it| &it.limits));
        let charge = |name: &str| match name.strip_prefix("limits.") {
            Some(name) => limits.get(name),
            None => requests.get(name.trim_start_matches("requests.").trim_start_matches("count/")),
        };
        let quotas = self.snapshot.quotas.iter();
        quotas.filter(|it| it.metadata.namespace == pod.metadata.namespace && !it.is_scoped()).all(|quota| {
            let mut charged = quota.status.hard.iter().filter(|(name, _)| charge(name) > 0);
            charged
                .all(|(name, hard)| quota.status.used.get(name).saturating_add(extra * charge(name)) <= hard)
        })
    }
}
