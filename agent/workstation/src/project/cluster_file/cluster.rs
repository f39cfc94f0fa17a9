//! The validated cluster file.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use super::draft::Draft;
use super::network::Network;
use super::node::Node;
use super::placement::{Libvirt, Proxmox, Vsphere};
use model::error::{Diagnostic, Exit};
use model::ports::{NODE_API, NODE_API_ALTERNATE};
use model::role::host::HostSettings;
use model::role::setup::Setup;
use model::role::shared::{
    Arguments, ControlPlaneSettings, Deadlines, Endpoint, Flannel, Images, KubeletSettings, Networking,
    Registry, Snapshots, VrrpSettings,
};
use model::role::types::*;
use model::text::suggest;

/// A validated cluster file.
#[derive(Debug, Clone)]
pub struct Cluster {
    pub name: ClusterName,
    pub kubernetes: KubernetesVersion,
    /// Whether the cluster still has nodes or settings from before `kindling adopt`.
    pub adopted: bool,
    pub runtime: RuntimeName,
    pub networking: Networking,
    pub images: Images,
    pub control_plane: ControlPlaneSettings,
    pub arguments: Arguments,
    /// Settings that all kubelets share.
    pub kubelet: KubeletSettings,
    /// The operating system settings that all nodes with a kubelet share.
    pub host: HostSettings,
    /// Has placeholders for the encryption keys and the secret files.
    pub setup: Setup,
    /// The namespaces that Pod Security does not check. `None` if `security.pod_security` is off.
    pub pod_security_exempt: Option<BTreeSet<String>>,
    pub ignore_network_policies: bool,
    /// The names of the manifests whose mode is "once" only by default.
    pub manifests_without_mode: BTreeSet<String>,
    pub endpoint: Endpoint,
    pub vrrp: VrrpSettings,
    pub network: Network,
    pub flannel: Flannel,
    pub deadlines: Deadlines,
    pub snapshots: Snapshots,
    /// Registries without their passwords, which are in secrets.toml.
    pub registries: Vec<Registry>,
    pub vsphere: Option<Vsphere>,
    pub libvirt: Option<Libvirt>,
    pub proxmox: Option<Proxmox>,
    /// The nodes in the order of the file, followed by the workers of the pools.
    pub nodes: Vec<Node>,
    /// Not a key of the file: the time of `kindling render --rescue`, in seconds since the epoch.
    pub rescue: Option<u64>,
    /// Not a key of the file: the members of the applied configuration, if the file may be outdated.
    pub applied_hosts: Option<BTreeMap<DnsName, Ipv4Addr>>,
    /// Not a key of the file: whether the cluster is known to run, so that no seed may bootstrap it again.
    pub is_running: bool,
    _validated: Validated,
}

/// Keeps the struct literal to this file, so that every [`Cluster`] is a validated one.
#[derive(Debug, Clone)]
struct Validated;

/// The error for an unknown node name.
#[derive(Debug, thiserror::Error)]
#[error("node `{name}` not found in the cluster file")]
pub struct NoSuchNode {
    name: String,
    remedy: String,
}

impl Diagnostic for NoSuchNode {
    fn remedy(&self) -> Option<String> {
        Some(self.remedy.clone())
    }

    fn exit(&self) -> Exit {
        Exit::Config
    }
}

impl Cluster {
    /// Builds the cluster from a valid draft, and fills in the defaults. `None` only if a problem has been reported.
    pub(super) fn of(draft: Draft) -> Option<Self> {
        let main = draft.main_subnet()?;
        let network = draft.network?.whole(main);
        let name = draft.name?;
        let nodes = draft.nodes?.into_iter().map(|node| node.whole(main)).collect::<Option<Vec<_>>>()?;
        Some(Self {
            pod_security_exempt: Some(&draft.features.security)
                .filter(|it| it.pod_security)
                .map(|it| it.exempt_namespaces()),
            ignore_network_policies: draft.features.security.ignore_network_policies,
            manifests_without_mode: draft.features.manifest_facts.without_mode.clone(),
            host: draft.features.host_settings(),
            setup: draft.features.into_setup(&nodes, &network),
            nodes,
            kubernetes: draft.kubernetes?,
            adopted: draft.adopted,
            runtime: draft.runtime.unwrap_or(RuntimeName::Containerd),
            networking: draft.networking,
            images: draft.images,
            control_plane: draft.control_plane,
            arguments: draft.arguments,
            kubelet: draft.kubelet,
            endpoint: draft.endpoint?.whole()?,
            vrrp: draft.vrrp.unwrap_or_else(|| VrrpSettings::of(&name)),
            network,
            flannel: draft.flannel,
            deadlines: draft.deadlines,
            snapshots: draft.snapshots,
            registries: draft.registries,
            vsphere: draft.vsphere,
            libvirt: draft.libvirt,
            proxmox: draft.proxmox,
            rescue: None,
            applied_hosts: None,
            is_running: false,
            name,
            _validated: Validated,
        })
    }

    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.name.as_str() == name)
    }

    /// The node of a name that the operator typed, or an error that suggests the nearest name.
    pub fn named(&self, name: &str) -> Result<&Node, NoSuchNode> {
        self.node(name).ok_or_else(|| NoSuchNode {
            name: name.to_owned(),
            remedy: suggest::choose(name, self.nodes.iter().map(|node| node.name.as_str())),
        })
    }

    pub fn with_role(&self, role: RoleName) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(move |node| node.role == role)
    }

    /// Returns the role of the nodes that run an etcd member.
    pub fn etcd_role(&self) -> RoleName {
        let is_external = self.with_role(RoleName::Etcd).next().is_some();
        if is_external { RoleName::Etcd } else { RoleName::ControlPlane }
    }

    /// Returns the nodes that may own the VIP, by descending priority.
    pub fn vip_holders(&self) -> impl Iterator<Item = &Node> {
        let holder = match self.endpoint.by {
            EndpointBy::LoadBalancer => Some(RoleName::LoadBalancer),
            EndpointBy::Stacked => Some(RoleName::ControlPlane),
            EndpointBy::External => None,
        };
        self.nodes.iter().filter(move |node| Some(node.role) == holder)
    }

    /// The node API yields its port to an endpoint that uses it.
    pub fn node_api_port(&self) -> u16 {
        if self.endpoint.port == NODE_API { NODE_API_ALTERNATE } else { NODE_API }
    }
}
