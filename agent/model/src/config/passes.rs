//! Splits a change into several rollouts if nodes with the previous and with the new settings could not work together.
//!
//! - An API server may write with a key only after all API servers can read with it.
//! - A key may be removed only after all Secrets have been rewritten with another key.
//! - An API server may verify kubelets only while all kubelets have signed certificates.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::role::RoleFile;

/// The API server's flag that makes it verify the kubelets' serving certificates.
pub const KUBELET_CA_FLAG: &str = "kubelet-certificate-authority";

/// A rollout that precedes the one with the complete configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Pass {
    /// Distributes new keys and certificates, without depending on them.
    Prepare,
    /// Uses the new key and rewrites the Secrets, but keeps the previous keys.
    Rewrite,
}

impl Pass {
    /// Returns the passes that one node needs. All nodes then take part in them.
    pub fn needed(current: &RoleFile, wanted: &RoleFile) -> BTreeSet<Self> {
        let (old, new) = (&current.setup.encryption, &wanted.setup.encryption);
        let prepares = new.write_key().is_some_and(|name| !old.has(&name))
            || current.host.kubelet_certificates != wanted.host.kubelet_certificates;
        let rewrites = old.keys.iter().any(|key| !new.keys.contains(key));
        [prepares.then_some(Self::Prepare), rewrites.then_some(Self::Rewrite)].into_iter().flatten().collect()
    }

    /// Removes from `wanted` what this pass must not change yet.
    pub fn limit(self, current: &RoleFile, wanted: &mut RoleFile) {
        let (old, new) = (&current.setup.encryption, &mut wanted.setup.encryption);
        if self == Self::Rewrite {
            *new = new.also_reading(old);
            return;
        }
        *new = old.also_reading(new);
        if current.host.kubelet_certificates && !wanted.host.kubelet_certificates {
            wanted.host.kubelet_certificates = true;
            wanted.setup.kubelets.clone_from(&current.setup.kubelets);
        }
        if let Some((old, new)) = current.control_plane.as_ref().zip(wanted.control_plane.as_mut())
            && !old.arguments.api_server_args.contains_key(KUBELET_CA_FLAG)
        {
            new.arguments.api_server_args.remove(KUBELET_CA_FLAG);
        }
    }

    pub fn purpose(self) -> &'static str {
        match self {
            Self::Prepare => "prepare all nodes for the new encryption key or kubelet certificates",
            Self::Rewrite => "rewrite all Secrets before an encryption key is removed",
        }
    }
}
