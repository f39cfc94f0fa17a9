//! Compares a cluster with its cluster file. Each node compares itself, and this module combines the results.

pub mod etcd_quota;
mod node_edit;
mod text;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use serde::Serialize;
use serde_json::json;

use crate::client::connector;
use crate::client::node_api::{Cause, Fleet, NodeError};
use crate::project::cluster_file::placement::OwnSize;
use crate::project::cluster_file::{Cluster, Node};
use crate::project::seeds::node_config;
use host::api::objects;
use host::route::Failure;
use model::config::change::{Change, Class, Comparison, Difference, NodeEdit, Outage};
use model::config::keys::NODES;
use model::config::passes::Pass;
use model::config::rules::REPLACE_NODE;
use model::config::{CompareRequest, NodeConfig, Scope};
use model::node_api::call::Call;
use model::role::RoleFile;
use model::role::types::{DnsName, RoleName};

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Default, Serialize)]
pub struct Diff {
    /// The nodes that differ, in the order of the cluster file.
    pub nodes: Vec<NodeDiff>,
    /// The cluster-wide objects that differ.
    pub cluster: Vec<Change>,
    /// The nodes of the file that have not joined the cluster.
    pub new_nodes: Vec<String>,
    pub missing_from_file: Vec<Missing>,
    /// The nodes that could not be compared, by name.
    pub errors: BTreeMap<String, NodeError>,
    pub notes: Vec<String>,
    /// The objects, mounts and files that the change would remove.
    pub removals: BTreeSet<String>,
    /// The rollouts that precede the one with the complete configuration.
    pub passes: BTreeSet<Pass>,
    /// Whether any node needs the nodes to change one after another.
    #[serde(skip)]
    pub is_serial: bool,
}

#[derive(Debug, Clone, Serialize)]
pub struct NodeDiff {
    pub name: String,
    pub class: Class,
    pub changes: Vec<Change>,
    pub actions: Vec<String>,
    #[serde(skip)]
    pub outage: Outage,
    #[serde(skip)]
    pub edit: NodeEdit,
}

#[derive(Debug, Clone, Serialize)]
pub struct Missing {
    pub name: String,
    /// Without this node, the other nodes would drop it from their VRRP peers, proxies or etcd endpoints.
    pub blocks_apply: bool,
}

impl Diff {
    /// Starts with a note for each table that no node can compare.
    pub fn new(cluster: &Cluster) -> Self {
        let replace = "`kindling deploy --dry-run` compares their sizes, and `kindling node replace NODE` creates one again";
        let tables = [
            ("vsphere", cluster.vsphere.is_some(), replace),
            ("libvirt", cluster.libvirt.is_some(), replace),
            (
                "proxmox",
                cluster.proxmox.is_some(),
                "change them in the hypervisor, after `kindling node shutdown NODE`",
            ),
        ];
        let tables = tables.into_iter().filter(|(_, is_set, _)| *is_set);
        let notes =
            tables.map(|(table, _, remedy)| format!("[{table}] is not applied to existing VMs: {remedy}"));
        let has_links = cluster.network.subnets.iter().any(|it| it.link.is_some() || it.vlan.is_some());
        let describes_vm = |node: &Node| {
            node.size != OwnSize::default()
                || node.cards.iter().any(|it| it.keys.link.is_some())
                || node.disks.iter().any(|it| it.size_gb.is_some())
        };
        let others = [
            (has_links, "a subnet's `link` and `vlan` are not applied to existing VMs"),
            (
                cluster.nodes.iter().any(describes_vm),
                "sizes, NICs and data disks are created only with a new VM: change an existing VM in the hypervisor first",
            ),
        ];
        let notes =
            notes.chain(others.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| note.into()));
        Self { notes: notes.collect(), ..Self::default() }
    }

    pub fn changes(&self) -> impl Iterator<Item = &Change> {
        self.nodes.iter().flat_map(|node| &node.changes).chain(&self.cluster)
    }

    pub fn differs(&self) -> bool {
        self.changes().next().is_some() || !self.new_nodes.is_empty() || !self.missing_from_file.is_empty()
    }

    pub fn add(&mut self, node: &Node, comparison: Comparison, live: Option<&objects::Node>) {
        let Comparison {
            mut changes,
            class,
            outage,
            actions,
            notes,
            cluster,
            passes,
            removals,
            concurrent,
            joined: _,
        } = comparison;
        self.passes.extend(passes);
        self.removals.extend(removals);
        let (edit, drift) = live.map(|live| node_edit::plan(node, live, &changes)).unwrap_or_default();
        let class = drift.as_ref().map_or(class, |drift| class.max(drift.class));
        self.is_serial |= !concurrent || drift.is_some();
        changes.extend(drift);
        self.cluster.extend(cluster);
        self.notes.extend(notes.iter().map(|note| format!("{}: {note}", node.name)));
        if !changes.is_empty() {
            self.nodes.push(NodeDiff { name: node.name.to_string(), class, changes, actions, outage, edit });
        }
    }
}

/// Renders each node's configuration, and compares the cluster with it.
pub struct Comparer<'a> {
    fleet: &'a Fleet,
    role_file: &'a (dyn Fn(&Node) -> RoleFile + Sync),
    live: BTreeMap<&'a str, &'a objects::Node>,
    /// The Nodes that the cluster file does not list. They keep their entries in /etc/hosts.
    unlisted: Vec<&'a objects::Node>,
    pub pass: Option<Pass>,
}

impl<'a> Comparer<'a> {
    pub fn new(
        fleet: &'a Fleet,
        role_file: &'a (dyn Fn(&Node) -> RoleFile + Sync),
        live: &'a [objects::Node],
    ) -> Self {
        let unlisted = live.iter().filter(|it| fleet.cluster.node(it.name()).is_none()).collect();
        Self { fleet, role_file, live: live.iter().map(|it| (it.name(), it)).collect(), unlisted, pass: None }
    }

    pub fn config(&self, node: &Node) -> NodeConfig {
        let mut role = (self.role_file)(node);
        role.hosts.extend(
            self.unlisted.iter().filter_map(|it| it.name().parse::<DnsName>().ok().zip(it.address())),
        );
        NodeConfig { pass: self.pass, ..node_config(&self.fleet.cluster, node, role) }
    }

    pub fn compare_node(&self, node: &Node, scope: Scope) -> Result<Comparison, NodeError> {
        let request = CompareRequest { config: self.config(node), scope };
        let mut comparison = self.fleet.call(node, &Call::Compare(Box::new(request)))?;
        etcd_quota::check(self.fleet, node, &mut comparison);
        Ok(comparison)
    }

    fn live(&self, node: &Node) -> Option<&'a objects::Node> {
        self.live.get(node.name.as_str()).copied()
    }

    pub fn compare(&self, nodes: &[&Node], without_secrets: bool) -> Diff {
        let first =
            nodes.iter().find(|node| node.role == RoleName::ControlPlane && self.live(node).is_some());
        let results = self.fleet.each(nodes, |node| {
            let cluster_objects = first.is_some_and(|it| it.name == node.name);
            self.compare_node(node, Scope { direct: false, without_secrets, cluster_objects })
        });
        // The address that the nodes have for each host whose line has changed. `None` marks a new host.
        let changes =
            results.iter().filter_map(|(_, result)| result.as_ref().ok()).flat_map(|it| &it.changes);
        let known: BTreeMap<String, Option<Ipv4Addr>> = changes
            .filter_map(|it| {
                Some((
                    it.key.strip_prefix(NODES)?.into(),
                    it.values()?.0.as_str().and_then(|at| at.parse().ok()),
                ))
            })
            .collect();
        let mut diff = Diff { missing_from_file: self.missing(&known), ..Diff::new(&self.fleet.cluster) };
        for (node, result) in results {
            let (name, live) = (node.name.to_string(), self.live(node));
            let has_no_node = node.role.runs_kubelet() && live.is_none();
            let address = live.map_or_else(|| known.get(&name).copied().flatten(), objects::Node::address);
            let expected = self.fleet.cluster.network.dhcp_range_of(node).unwrap_or(node.address.ip().into());
            let has_moved = !has_no_node && address.is_some_and(|it| !expected.contains(it));
            match result {
                Ok(it) if it.joined && (!has_no_node || it.class == Class::NotPossible) => {
                    diff.add(node, it, live)
                }
                Ok(it) if it.joined => drop(diff.errors.insert(name, NodeError::failed(node, "the node has joined, but the cluster has no Node for it", "run `kindling node status NODE`, and follow its remedy. If it reports no fault, run `kindling node restart kubelet NODE`"))),
                Ok(_) => diff.new_nodes.push(name),
                Err(error) if has_moved && error.reason != Cause::NoRoute => diff.add(node, address_change(address, node), None),
                Err(error)
                    if error.is_unreachable()
                        && live.is_none()
                        && (has_no_node || known.contains_key(&name)) =>
                {
                    diff.new_nodes.push(name)
                }
                Err(error) => drop(diff.errors.insert(name, error)),
            }
        }
        diff
    }

    /// A load balancer or an etcd node has no Node object, so it counts as present while its node API is reachable.
    fn missing(&self, known: &BTreeMap<String, Option<Ipv4Addr>>) -> Vec<Missing> {
        let cluster = &self.fleet.cluster;
        let is_running = |address: Ipv4Addr| {
            cluster.nodes.iter().all(|node| node.address.ip() != address)
                && !matches!(
                    connector::check_listening((address, cluster.node_api_port()).into(), PROBE_TIMEOUT),
                    Err(Failure::Target(_))
                )
        };
        let dropped = known
            .iter()
            .filter(|(name, _)| cluster.node(name).is_none() && !self.live.contains_key(name.as_str()));
        let hosts = dropped
            .filter(|(_, address)| address.is_some_and(is_running))
            .map(|(name, _)| (name.as_str(), true));
        let nodes = self.unlisted.iter().map(|it| (it.name(), it.is_control_plane()));
        nodes.chain(hosts).map(|(name, blocks_apply)| Missing { name: name.into(), blocks_apply }).collect()
    }
}

/// The node cannot report this change itself, because it does not respond at the new address.
fn address_change(current: Option<Ipv4Addr>, node: &Node) -> Comparison {
    let (class, difference) =
        (Class::NotPossible, Difference::Value { from: json!(current), to: json!(node.address.label()) });
    let change = Change { key: "address".into(), class, difference, note: Some(REPLACE_NODE.into()) };
    Comparison { class, changes: vec![change], ..Comparison::default() }
}
