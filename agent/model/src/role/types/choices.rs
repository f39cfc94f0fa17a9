//! Values with a few allowed words, as enums.

use std::fmt;

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum RoleName {
    /// Runs an API server, its controllers, and etcd unless that has machines of its own.
    ControlPlane,
    /// Runs the workloads.
    Worker,
    /// Holds the VIP and leads to the control planes' API servers; no Node of the cluster.
    LoadBalancer,
    /// A member of an external etcd, which keeps the cluster's state instead of the control planes; no Node of the
    /// cluster.
    Etcd,
}

impl RoleName {
    /// Whether the machine is a Node of the cluster.
    pub fn runs_kubelet(self) -> bool {
        matches!(self, Self::ControlPlane | Self::Worker)
    }
}

impl fmt::Display for RoleName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ControlPlane => "control-plane",
            Self::Worker => "worker",
            Self::LoadBalancer => "load-balancer",
            Self::Etcd => "etcd",
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum RuntimeName {
    /// containerd, with the images that are baked in.
    Containerd,
    /// Docker Engine, with the same images. It needs cri-dockerd in the image, and has no image volumes. The kubelet may
    /// delete preloaded images when the disk fills up, so the nodes need a registry to pull them from.
    Docker,
    /// CRI-O, if the image was baked with it. Kubernetes' images are then pulled.
    Crio,
}

/// What answers at the endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum EndpointBy {
    /// Machines with the role `load-balancer` hold the VIP, and a proxy on them leads to the API servers.
    LoadBalancer,
    /// The control planes themselves hold the VIP.
    Stacked,
    /// An address outside Kindling's care: an existing load balancer, or a single control plane.
    External,
}

/// The proxy between the VIP and the API servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum ProxyKind {
    /// haproxy, which checks the health of every API server and has a statistics page.
    Haproxy,
    /// nginx with its stream module. It has no health checks and no statistics, so only failed connections show that
    /// an API server hangs.
    Nginx,
    /// No proxy: the VIP leads to the API server of the machine that holds it.
    None,
}

impl fmt::Display for ProxyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Haproxy => "haproxy",
            Self::Nginx => "nginx",
            Self::None => "none",
        })
    }
}
