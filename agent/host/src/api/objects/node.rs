//! A Node of the API.

use std::net::Ipv4Addr;

use serde::Deserialize;

use super::{Condition, Metadata, Quantities, condition, is_true, or_default};

/// Conditions of a Node that should not be true (<https://kubernetes.io/docs/reference/node/node-status/#condition>).
pub const PRESSURES: [&str; 4] = ["MemoryPressure", "DiskPressure", "PIDPressure", "NetworkUnavailable"];
const ROLE: &str = "node-role.kubernetes.io/";

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Node {
    pub metadata: Metadata,
    #[serde(default)]
    pub spec: Spec,
    #[serde(default)]
    pub status: Status,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Spec {
    #[serde(rename = "podCIDR")]
    pub pod_cidr: Option<String>,
    pub unschedulable: bool,
    #[serde(deserialize_with = "or_default")]
    pub taints: Vec<Taint>,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Taint {
    pub key: String,
    #[serde(default)]
    pub value: Option<String>,
    pub effect: String,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Status {
    #[serde(deserialize_with = "or_default")]
    pub conditions: Vec<Condition>,
    #[serde(deserialize_with = "or_default")]
    pub addresses: Vec<Address>,
    pub allocatable: Quantities,
    pub node_info: NodeInfo,
    #[serde(deserialize_with = "or_default")]
    pub volumes_attached: Vec<AttachedVolume>,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct AttachedVolume {
    pub name: String,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Address {
    #[serde(rename = "type")]
    pub kind: String,
    pub address: String,
}

/// The kubelet's report on its machine; empty before the first one.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeInfo {
    #[serde(rename = "machineID")]
    pub machine_id: String,
    #[serde(rename = "systemUUID")]
    pub system_uuid: String,
    #[serde(rename = "bootID")]
    pub boot_id: String,
    pub kubelet_version: String,
    pub container_runtime_version: String,
}

impl Node {
    pub fn name(&self) -> &str {
        &self.metadata.name
    }

    pub fn condition(&self, kind: &str) -> Option<&Condition> {
        condition(&self.status.conditions, kind)
    }

    pub fn is_ready(&self) -> bool {
        self.is("Ready")
    }

    /// Whether the Node has a condition of this type that is true.
    pub fn is(&self, kind: &str) -> bool {
        is_true(&self.status.conditions, kind)
    }

    /// The Node's roles, by the labels of kubeadm or an operator.
    pub fn roles(&self) -> impl Iterator<Item = &str> {
        self.metadata.labels.keys().filter_map(|label| label.strip_prefix(ROLE))
    }

    pub fn is_control_plane(&self) -> bool {
        self.roles().any(|role| role == "control-plane")
    }

    /// The internal address, IPv4 or IPv6.
    pub fn internal_ip(&self) -> Option<&str> {
        let address = self.status.addresses.iter().find(|address| address.kind == "InternalIP")?;
        Some(&address.address)
    }

    pub fn address(&self) -> Option<Ipv4Addr> {
        self.internal_ip()?.parse().ok()
    }
}
