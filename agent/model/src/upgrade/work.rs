//! Defines the kinds of work that the coordinator rolls out.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::config::change::{Class, NodeEdit, Outage};
use crate::role::types::KubernetesVersion;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Work {
    Upgrade(Upgrade),
    Rollback(Rollback),
    Stage(Stage),
    Apply(Apply),
    /// `kindling reboot`.
    Reboot(Targets),
}

/// `kindling upgrade`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Upgrade {
    pub update: Update,
    /// The cluster's Kubernetes version before the upgrade.
    pub from: KubernetesVersion,
    /// The image that the nodes ran before the upgrade; `None` if their images differed.
    pub before: Option<String>,
    /// Whether that image has an agent that cannot sign assignments. No rollback can return to it.
    pub leaves_unsigned_release: bool,
}

/// `kindling upgrade rollback`. The previous image is still in each node's inactive slot, so nothing is downloaded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rollback {
    /// The image to return to.
    pub image: String,
    /// The image to leave, and its Kubernetes version.
    pub faulty: String,
    pub from: KubernetesVersion,
}

/// `kindling upgrade --stage-only`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stage {
    pub update: Update,
    /// See [`Upgrade::before`].
    pub before: Option<String>,
    pub nodes: BTreeSet<String>,
}

/// `kindling apply`, or a phase of a key rotation. The configuration itself is staged on the nodes, and never stored in
/// etcd.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Apply {
    pub targets: Targets,
    pub follow_up: Option<FollowUp>,
    /// The phase of a key rotation. Such a change leaves the settings as they are, and confirms no generation.
    pub rotation: Option<String>,
    /// Whether all targets change at the same time. An API server reloads its encryption keys only once a minute, so
    /// waiting for each in turn would take minutes.
    pub concurrent: bool,
}

/// The image that the nodes download.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Update {
    /// The image's version.
    pub image: String,
    pub source: Source,
    /// The publisher's signature of the image (the file SHA256SUMS.gpg) in base64, if the update has that file.
    pub publisher_signature: Option<String>,
    /// The etcd patch release (a container image tag) that every member must run before Kubernetes is upgraded. Some
    /// upgrades to a new etcd minor version are supported only from a minimum patch release.
    pub etcd: Option<String>,
}

/// The location from which nodes download the image.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The URL of the directory that `kindling image build --update` has written.
    pub url: String,
    /// The SHA-256 digest, in hexadecimal, of the SHA256SUMS file at `url`. Every download is verified against that
    /// file.
    pub sums: String,
}

impl Upgrade {
    /// Creates an upgrade to an unsigned image, which needs no etcd patch release.
    pub fn new(image: &str, source: Source, from: KubernetesVersion) -> Self {
        let update = Update { image: image.to_owned(), source, publisher_signature: None, etcd: None };
        Self { update, from, before: None, leaves_unsigned_release: false }
    }
}

/// The name of a [`Work`] in a stored plan and in JSON output. Both call a rollback an upgrade.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    #[default]
    Upgrade,
    Apply,
    Reboot,
    Stage,
}

impl Kind {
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
