//! Describes what each operation must achieve.

use std::collections::{BTreeMap, BTreeSet};

use crate::health::Reason;
use crate::project::cluster_file::Node;
use model::paths::unit;

/// A node, or its name.
pub trait Named {
    fn node_name(&self) -> &str;
}

impl Named for Node {
    fn node_name(&self) -> &str {
        self.name.as_str()
    }
}

impl Named for str {
    fn node_name(&self) -> &str {
        self
    }
}

impl Named for String {
    fn node_name(&self) -> &str {
        self
    }
}

impl<T: Named + ?Sized> Named for &T {
    fn node_name(&self) -> &str {
        (**self).node_name()
    }
}

pub(super) fn names(nodes: impl IntoIterator<Item = impl Named>) -> BTreeSet<String> {
    nodes.into_iter().map(|it| it.node_name().to_owned()).collect()
}

/// What an operation must achieve, even if it was already wrong before.
///
/// The default is part of every expectation: there is no new finding, the API's view of the nodes is current, Kindling's
/// workloads have rolled out, and whatever has started stays up.
#[derive(Debug, Clone, Default)]
pub struct Expectation {
    pub(super) nodes: BTreeMap<String, Goal>,
    /// Whether the operation affects the whole cluster. The API must then serve, if there is a kubeconfig.
    pub(super) is_cluster_wide: bool,
    pub(super) findings: Findings,
    /// Whether etcd's data was replaced, so that every status in the API is from the snapshot.
    pub(super) is_restore: bool,
    /// Whether the operation repairs the control plane.
    pub(super) is_recovery: bool,
    pub(super) allowed: BTreeSet<(Reason, String)>,
    pub(super) excused: BTreeSet<String>,
}

/// Which findings keep an operation from being done.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Findings {
    None,
    #[default]
    New,
    All,
}

/// What one node must achieve, besides responding through its node API.
#[derive(Debug, Clone, Default)]
pub(super) struct Goal {
    /// The agent has finished, the kubelet stays up, and the Node is Ready.
    pub is_ready: bool,
    /// Whether an agent that had failed before must finish too. A rollout does not run it again on every node.
    pub runs_agent: bool,
    pub is_rebooted: bool,
    pub has_healthy_etcd: bool,
    /// The units and static pods that have a new run, and stay up.
    pub restarted: BTreeSet<String>,
    /// When the node was powered on, in seconds since the epoch.
    pub powered_on: Option<i64>,
}

impl Goal {
    fn ready() -> Self {
        Self { is_ready: true, runs_agent: true, ..Self::default() }
    }

    fn restarted(name: String) -> Self {
        Self { restarted: [name].into(), ..Self::default() }
    }

    /// Whether this unit or static pod must run, whatever its earlier state.
    pub fn needs(&self, process: &str) -> bool {
        self.restarted.contains(process)
            || (self.is_ready && process == unit::KUBELET)
            || (self.has_healthy_etcd && ["etcd", unit::ETCD].contains(&process))
    }
}

impl Expectation {
    fn each(nodes: impl IntoIterator<Item = impl Named>, goal: &Goal) -> Self {
        Self { nodes: names(nodes).into_iter().map(|name| (name, goal.clone())).collect(), ..Self::default() }
    }

    /// The nodes respond through the node API.
    pub fn responds(nodes: impl IntoIterator<Item = impl Named>) -> Self {
        Self::each(nodes, &Goal::default())
    }

    /// Each node's agent has finished, its kubelet stays up, and its Node is Ready in the current boot.
    pub fn ready(nodes: impl IntoIterator<Item = impl Named>) -> Self {
        Self::each(nodes, &Goal::ready())
    }

    /// The nodes are ready, and have another boot ID than before.
    pub fn reboot(nodes: impl IntoIterator<Item = impl Named>) -> Self {
        Self::each(nodes, &Goal { is_rebooted: true, ..Goal::ready() })
    }

    /// The unit has a new invocation, and stays up. `.service` may be left out.
    pub fn restart_unit(node: impl Named, unit: &str) -> Self {
        let unit = if unit.contains('.') { unit.to_owned() } else { format!("{unit}.service") };
        Self::each([node], &Goal::restarted(unit))
    }

    /// The static pod has a new container, which stays up.
    pub fn restart_container(node: impl Named, name: &str) -> Self {
        Self::each([node], &Goal::restarted(name.to_owned()))
    }

    /// The etcd members run, have quorum, and have no alarm.
    pub fn defrag(members: impl IntoIterator<Item = impl Named>) -> Self {
        Self::each(members, &Goal { has_healthy_etcd: true, ..Goal::default() })
    }

    /// An apply, an upgrade, a rollback or a rotation: the nodes that it has changed are ready, and the API serves.
    pub fn rollout(nodes: impl IntoIterator<Item = impl Named>) -> Self {
        Self { is_cluster_wide: true, ..Self::each(nodes, &Goal { runs_agent: false, ..Goal::ready() }) }
    }

    /// For a wait within an operation: the nodes are ready and the API serves. Findings and workloads are not judged.
    pub fn resumable(nodes: impl IntoIterator<Item = impl Named>) -> Self {
        Self { is_cluster_wide: true, ..Self::ready(nodes) }.without_findings()
    }

    /// Keeps only what the nodes and the API must achieve.
    pub fn without_findings(self) -> Self {
        Self { findings: Findings::None, is_restore: false, ..self }
    }

    /// The nodes are ready, and the control plane works.
    pub fn recovery(nodes: impl IntoIterator<Item = impl Named>) -> Self {
        Self { is_cluster_wide: true, is_recovery: true, ..Self::ready(nodes) }
    }

    /// A recovery in which each pod also gets its volumes. The observer must list all pods.
    pub fn restore(nodes: impl IntoIterator<Item = impl Named>) -> Self {
        Self { is_restore: true, ..Self::recovery(nodes) }
    }

    /// `kindling up`: the nodes are ready, and the API serves. Each has the time at which it was powered on.
    pub fn up(nodes: impl IntoIterator<Item = (String, Option<i64>)>) -> Self {
        let nodes = nodes.into_iter().map(|(name, powered_on)| (name, Goal { powered_on, ..Goal::ready() }));
        Self { nodes: nodes.collect(), is_cluster_wide: true, ..Self::default() }
    }

    /// `kindling status --watch`: the nodes are ready, and there is no finding at all.
    pub fn healthy(nodes: impl IntoIterator<Item = impl Named>) -> Self {
        Self { is_cluster_wide: true, findings: Findings::All, ..Self::ready(nodes) }
    }

    /// Both expectations hold.
    pub fn and(mut self, other: Self) -> Self {
        for (name, more) in other.nodes {
            let goal = self.nodes.entry(name).or_default();
            goal.is_ready |= more.is_ready;
            goal.runs_agent |= more.runs_agent;
            goal.is_rebooted |= more.is_rebooted;
            goal.has_healthy_etcd |= more.has_healthy_etcd;
            goal.restarted.extend(more.restarted);
            goal.powered_on = goal.powered_on.max(more.powered_on);
        }
        self.is_cluster_wide |= other.is_cluster_wide;
        self.findings = self.findings.max(other.findings);
        self.is_restore |= other.is_restore;
        self.is_recovery |= other.is_recovery;
        self.allowed.extend(other.allowed);
        self.excused.extend(other.excused);
        self
    }

    /// Accepts a finding that the user has asked for.
    pub fn allowing(mut self, reason: Reason, node: impl Named) -> Self {
        self.allowed.insert((reason, node.node_name().to_owned()));
        self
    }

    /// Expects nothing of a node, and accepts every finding on it.
    pub fn excusing(mut self, node: impl Named) -> Self {
        self.excused.insert(node.node_name().to_owned());
        self
    }

    pub(super) fn goal(&self, node: &str) -> Option<&Goal> {
        self.nodes.get(node).filter(|_| !self.excused.contains(node))
    }

    pub(super) fn goals(&self) -> impl Iterator<Item = (&str, &Goal)> {
        let nodes = self.nodes.iter().filter(|(name, _)| !self.excused.contains(*name));
        nodes.map(|(name, goal)| (name.as_str(), goal))
    }
}
