//! Defines how `kindling apply` describes a node's configuration and the changes to it.

pub mod change;
pub mod key_change;
pub mod keys;
pub mod network;
pub mod passes;
pub mod rules;
pub mod trial;
mod version;

use serde::{Deserialize, Serialize};

use crate::role::RoleFile;
use crate::role::types::Secret;
use network::NodeNetwork;
pub use version::{FirstVersion, UnknownVersion, VersionedSet};

/// The size limit of a request that contains a [`NodeConfig`].
pub const MAX_CONFIG_BYTES: usize = 4 << 20;
/// Precedes the time of rendering in the instance ID of a seed from `kindling render --rescue`.
pub const RESCUE_MARKER: &str = "_rescue_";
/// Replaces each password in a [`NodeConfig`] that was rendered without the secrets file.
pub const UNKNOWN_PASSWORD: &str = "unknownpassword";

/// What the cluster file specifies for one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeConfig {
    /// The role file, without the bootstrap token and without any private key.
    pub role: Secret,
    pub network: NodeNetwork,
    /// Limits the configuration to what this pass may change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pass: Option<passes::Pass>,
    /// If set, the node takes only the `[pki]` table from `role`, which then includes the private keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<key_change::KeyChange>,
}

impl NodeConfig {
    pub fn new(role: RoleFile, network: NodeNetwork) -> Self {
        let mut role = role.scrub();
        role.pki.etcd_ca_key = None;
        Self { role: Secret::new(role.to_toml()), network, pass: None, keys: None }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CompareRequest {
    pub config: NodeConfig,
    pub scope: Scope,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scope {
    /// The change is applied without the Kubernetes API, so the node keeps its labels and taints.
    pub direct: bool,
    /// The passwords are placeholders, and are not compared.
    pub without_secrets: bool,
    /// A control plane node also compares the cluster-wide ConfigMaps.
    pub cluster_objects: bool,
}

/// A configuration that a node stores until it is told to activate it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Staged {
    pub version: FirstVersion,
    /// The ID of the rollout plan, or a random ID with `--direct`.
    pub revision: String,
    /// The workstation's clock, in seconds since the epoch.
    pub issued: u64,
    pub config: NodeConfig,
    pub direct: bool,
    /// The changes that the operator has seen. The node refuses to make any other change.
    pub approved: Vec<change::Change>,
}

impl RoleFile {
    /// Returns these settings with the token and the keys of `other`.
    pub fn with_credentials_of(mut self, other: &Self) -> Self {
        if let Some((own, other)) = self.vrrp.as_mut().zip(other.vrrp.as_ref()) {
            own.password = other.password.clone();
        }
        if let Some((own, other)) = self.control_plane.as_mut().zip(other.control_plane.as_ref()) {
            own.joins = other.joins;
        }
        Self {
            scrubbed: other.scrubbed,
            token: other.token.clone(),
            token_expires: other.token_expires,
            pki: other.pki.clone(),
            ..self
        }
    }

    /// Replaces each password for which `other` has a counterpart.
    pub fn with_passwords_of(mut self, other: &Self) -> Self {
        let copy = |own: &mut Option<Secret>, other: Option<&Secret>| {
            if let Some((own, other)) = own.as_mut().zip(other) {
                own.clone_from(other);
            }
        };
        copy(&mut self.network.proxies.proxy_password, other.network.proxies.proxy_password.as_ref());
        for registry in &mut self.registries {
            let same = other.registries.iter().find(|it| it.host == registry.host);
            copy(&mut registry.password, same.and_then(|it| it.password.as_ref()));
        }
        if let Some((own, other)) = self.proxy.as_mut().zip(other.proxy.as_ref()) {
            copy(&mut own.stats_password, other.stats_password.as_ref());
        }
        if let Some((own, other)) = self.snapshots.s3.as_mut().zip(other.snapshots.s3.as_ref()) {
            copy(&mut own.secret_key, other.secret_key.as_ref());
        }
        for file in self.setup.files.iter_mut().filter(|it| it.secret) {
            if let Some(same) = other.setup.files.iter().find(|it| it.name == file.name) {
                file.encoded.clone_from(&same.encoded);
            }
        }
        if self.setup.encryption.encrypts && !other.setup.encryption.keys.is_empty() {
            self.setup.encryption.keys.clone_from(&other.setup.encryption.keys);
        }
        self
    }
}
