//! The role file and the node spec. The file is checked as a whole and becomes a new type, so that nothing can be
//! planned from a file that was not validated.

pub mod components;
pub mod emulated;
pub mod encryption;
pub mod etcd_version;
pub mod file;
mod first_shape;
pub mod host;
pub mod keys;
pub mod manifest;
mod mask;
mod read;
pub mod setup;
pub mod shared;
pub mod types;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use crate::pki::Pair;
pub use file::{ControlPlane, Network, Proxy, RoleFile, Vrrp};
pub use first_shape::Shape;
pub use mask::Mask;
pub use shared::{
    Arguments, ControlPlaneSettings, Deadlines, Endpoint, Flannel, Images, KubeletSettings, Networking,
    NodeSettings, Registry, S3, Snapshots, Time, VrrpSettings, WebProxies,
};
use types::*;
pub use types::{NEWEST_MINOR, OLDEST_KUBERNETES};

/// A validated role file. Only [`NodeSpec::parse`] makes one.
#[derive(Debug, Clone, PartialEq)]
pub struct NodeSpec {
    pub cluster: ClusterName,
    pub name: DnsName,
    pub network: Network,
    /// The current address of a node that uses DHCP. It is read from the host, not from the role file.
    pub lease: Option<Ipv4Addr>,
    pub endpoint: Endpoint,
    pub hosts: BTreeMap<DnsName, Ipv4Addr>,
    pub deadlines: Deadlines,
    /// Snapshots of the etcd member on this machine.
    pub snapshots: Snapshots,
    /// The cluster's CA certificate, PEM: every role verifies the API server with it.
    /// Like the other CAs and the service account's public key, it is a bundle of two during a rotation.
    pub ca: Certificate,
    /// The issuers of an intermediate CA.
    pub ca_chain: Option<Certificates>,
    pub role: Role,
    /// See [`RoleFile::adopted`].
    pub adopted: bool,
    /// Whether the machine has joined: the token is then gone, and the keys are only in kubeadm's folder.
    pub scrubbed: bool,
}

/// A machine's role, with only what this role needs.
#[derive(Debug, Clone, PartialEq)]
pub enum Role {
    ControlPlane(Box<ControlPlaneRole>),
    Worker(Box<Kubernetes>),
    LoadBalancer(Box<LoadBalancerRole>),
    Etcd(Box<EtcdRole>),
}

/// The settings of every machine with a kubelet.
#[derive(Debug, Clone, PartialEq)]
pub struct Kubernetes {
    pub version: KubernetesVersion,
    pub runtime: RuntimeName,
    pub networking: Networking,
    pub images: Images,
    pub flannel: Flannel,
    pub registries: Vec<Registry>,
    /// Settings that all kubelets of the cluster share.
    pub kubelet: KubeletSettings,
    pub node: NodeSettings,
    pub host: host::HostSettings,
    pub token: BootstrapToken,
    /// When the bootstrap token ends; `None` if it never does.
    pub token_expires: Option<Timestamp>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct ControlPlaneRole {
    pub kubernetes: Kubernetes,
    /// The cluster was up when the seed was rendered, so this machine forms none.
    pub joins: bool,
    pub peers: Vec<Ipv4Addr>,
    pub settings: ControlPlaneSettings,
    /// Flags of the control plane's components; with an external etcd there are none for etcd.
    pub arguments: Arguments,
    pub setup: setup::Setup,
    pub pki: ControlPlanePki,
    /// VRRP, if this machine may hold the VIP (`stacked`).
    pub vrrp: Option<Vrrp>,
    pub proxy: Option<Proxy>,
    /// The members of an external etcd cluster; `None` where etcd runs on the control planes.
    pub etcd: Option<BTreeMap<DnsName, Ipv4Addr>>,
}

/// The CAs and the service-account keys that all control planes share, PEM.
#[derive(Debug, Clone, PartialEq)]
pub struct ControlPlanePki {
    pub ca_key: PrivateKey,
    pub front_proxy_ca: Certificate,
    pub front_proxy_ca_key: PrivateKey,
    pub etcd_ca: Certificate,
    pub etcd_ca_key: PrivateKey,
    pub sa_public: PublicKey,
    pub sa_key: PrivateKey,
}

#[derive(Debug, Clone, PartialEq)]
pub struct LoadBalancerRole {
    pub vrrp: Vrrp,
    pub proxy: Proxy,
}

/// A member of an external etcd cluster. It issues its own certificates, as kubeadm does for a local etcd.
#[derive(Debug, Clone, PartialEq)]
pub struct EtcdRole {
    /// The version of the cluster that uses this etcd: kubeadm refuses an etcd that is too old for it.
    pub kubernetes: KubernetesVersion,
    /// All members, this one among them.
    pub members: BTreeMap<DnsName, Ipv4Addr>,
    /// The operator's own flags for this member.
    pub args: BTreeMap<String, String>,
    pub ca: Certificate,
    pub ca_key: PrivateKey,
}

impl ControlPlanePki {
    /// etcd's CA.
    pub fn etcd_authority(&self) -> Pair {
        Pair { certificate: self.etcd_ca.clone(), key: self.etcd_ca_key.clone() }
    }
}

impl EtcdRole {
    /// etcd's CA.
    pub fn authority(&self) -> Pair {
        Pair { certificate: self.ca.clone(), key: self.ca_key.clone() }
    }
}

impl NodeSpec {
    /// The cluster's CA with its key, which only control planes have.
    pub fn authority(&self, role: &ControlPlaneRole) -> Pair {
        Pair { certificate: self.ca.clone(), key: role.pki.ca_key.clone() }
    }

    /// Returns the CAs that verify the cluster's servers. OpenSSL needs the chain up to a root.
    pub fn server_trust(&self) -> String {
        format!("{}{}", self.ca, self.ca_chain.as_deref().unwrap_or_default())
    }

    pub fn role_name(&self) -> RoleName {
        match self.role {
            Role::ControlPlane(_) => RoleName::ControlPlane,
            Role::Worker(_) => RoleName::Worker,
            Role::LoadBalancer(_) => RoleName::LoadBalancer,
            Role::Etcd(_) => RoleName::Etcd,
        }
    }

    pub fn kubernetes(&self) -> Option<&Kubernetes> {
        match &self.role {
            Role::ControlPlane(role) => Some(&role.kubernetes),
            Role::Worker(role) => Some(role),
            Role::LoadBalancer(_) | Role::Etcd(_) => None,
        }
    }

    pub fn etcd(&self) -> Option<&EtcdRole> {
        match &self.role {
            Role::Etcd(role) => Some(role),
            _ => None,
        }
    }

    /// Whether a member of etcd runs on this machine.
    pub fn has_etcd(&self) -> bool {
        match &self.role {
            Role::Etcd(_) => true,
            Role::ControlPlane(role) => role.etcd.is_none(),
            Role::Worker(_) | Role::LoadBalancer(_) => false,
        }
    }

    pub fn control_plane(&self) -> Option<&ControlPlaneRole> {
        match &self.role {
            Role::ControlPlane(role) => Some(role),
            _ => None,
        }
    }

    pub fn vrrp(&self) -> Option<&Vrrp> {
        match &self.role {
            Role::ControlPlane(role) => role.vrrp.as_ref(),
            Role::Worker(_) | Role::Etcd(_) => None,
            Role::LoadBalancer(role) => Some(&role.vrrp),
        }
    }

    /// Whether another host may own the VIP: a VRRP peer, or the previous keepalived of an adopted cluster.
    pub fn shares_vip(&self) -> bool {
        self.vrrp().is_some_and(|vrrp| self.adopted || !vrrp.peers.is_empty())
    }

    pub fn proxy(&self) -> Option<&Proxy> {
        match &self.role {
            Role::ControlPlane(role) => role.proxy.as_ref(),
            Role::Worker(_) | Role::Etcd(_) => None,
            Role::LoadBalancer(role) => Some(&role.proxy),
        }
    }

    /// Returns 0.0.0.0 while a node that uses DHCP has no lease.
    pub fn address(&self) -> Ipv4Addr {
        self.lease.unwrap_or(self.network.address.ip())
    }

    /// Returns the value of the kubelet's `--node-ip`.
    pub fn node_ips(&self) -> String {
        let ipv6 = self.network.address6.map(|address| format!(",{}", address.ip()));
        format!("{}{}", self.address(), ipv6.unwrap_or_default())
    }

    /// `host:port`, as kubeadm's `controlPlaneEndpoint` wants it.
    pub fn control_plane_endpoint(&self) -> String {
        format!("{}:{}", self.endpoint.host, self.endpoint.port)
    }
}
