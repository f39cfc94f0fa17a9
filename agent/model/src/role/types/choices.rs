//! Values with a few allowed words, as enums.

use std::fmt;

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum RoleName {
    /// Runs the API server, the controller manager and the scheduler, and etcd unless etcd is external.
    ControlPlane,
    /// Runs the workloads.
    Worker,
    /// Owns the VIP and forwards traffic to the API servers. Not a Kubernetes Node.
    LoadBalancer,
    /// Runs a member of an external etcd cluster, which replaces etcd on the control plane nodes. Not a Kubernetes
    /// Node.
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
    /// containerd, with preloaded container images.
    Containerd,
    /// Docker Engine, with preloaded container images. It needs cri-dockerd in the node image, and does not support
    /// image volumes. The kubelet may delete preloaded images when the disk fills up, so the nodes need a registry to
    /// pull them from.
    Docker,
    /// CRI-O, if the node image was baked with it. The Kubernetes container images are pulled from a registry.
    Crio,
}

/// What serves the endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum EndpointBy {
    /// Hosts with the `load-balancer` role own the VIP and run a proxy that forwards traffic to the API servers.
    LoadBalancer,
    /// The control plane nodes own the VIP.
    Stacked,
    /// An address that Kindling does not manage: an existing load balancer, or a single control plane node.
    External,
}

/// The proxy between the VIP and the API servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum ProxyKind {
    /// HAProxy, which health-checks every API server and has a stats page.
    Haproxy,
    /// nginx with its stream module. It has no health checks and no stats page, so it detects an unresponsive API
    /// server only when connections fail.
    Nginx,
    /// No proxy: traffic to the VIP goes to the API server on the node that owns the VIP.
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
