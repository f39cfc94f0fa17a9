//! Defines the kinds of work that the coordinator rolls out.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::config::change::{Class, NodeEdit, Outage};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Work {
    /// `kindling upgrade`, or its rollback.
    #[default]
    Upgrade,
    /// `kindling apply`. The configuration itself is staged on the nodes, and never stored in etcd.
    Apply,
    /// `kindling reboot`.
    Reboot,
    /// `kindling upgrade --stage-only`.
    Stage,
}

impl Work {
    pub fn is_upgrade(&self) -> bool {
        *self == Self::Upgrade
    }

    pub fn has_image(self) -> bool {
        matches!(self, Self::Upgrade | Self::Stage)
    }

    pub fn noun(self) -> &'static str {
        match self {
            Self::Upgrade => "upgrade",
            Self::Apply => "configuration change",
            Self::Reboot => "rolling reboot",
            Self::Stage => "staging",
        }
    }
}

/// What a configuration change or a rolling reboot does to one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    pub class: Class,
    pub outage: Outage,
    #[serde(flatten)]
    pub edit: NodeEdit,
}

pub type Targets = BTreeMap<String, Target>;

/// Starts a status message that concerns no node, so that a watching command prints it.
pub const CLUSTER_STEP: &str = "cluster: ";

/// What the coordinator does after the last node of a configuration change, besides updating kubeadm's ConfigMaps.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct FollowUp {
    pub install_addons: Vec<String>,
    pub restart_dns: bool,
    /// Rewrites all Secrets, even if the cluster's record shows the current encryption key.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub rewrite_secrets: bool,
    /// Set if the nodes gain their first DNS server (`true`) or lose their last one (`false`).
    pub dns_forwarding: Option<bool>,
}
