//! The role file's `[setup]` table: what control plane nodes provide to their components and to the cluster.

use std::collections::BTreeMap;

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::encryption::Encryption;
use super::manifest::Manifest;
use super::shared::KubeProxy;
use super::types::{DnsName, Encoded, FileName, KubeletAddresses};
use crate::file_spec::FileSpec;
use crate::paths::COMPONENT_FILES;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Setup {
    /// Whether a bootstrap token is deleted once its nodes have joined.
    pub delete_bootstrap_tokens: bool,
    /// Whether kube-proxy serves its metrics on all addresses.
    pub kube_proxy_metrics: bool,
    pub kube_proxy: KubeProxy,
    /// The addresses of each node that runs a kubelet. Empty unless serving certificates or token deletion need it.
    pub kubelets: BTreeMap<DnsName, KubeletAddresses>,
    pub encryption: Encryption,
    /// The files for the control plane components.
    pub files: Vec<File>,
    /// The manifests, in the order in which they are applied.
    pub manifests: Vec<Manifest>,
}

/// A file for a control plane component or for containerd.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct File {
    /// The file name.
    pub name: FileName,
    /// Whether the content comes from the secrets file.
    pub secret: bool,
    /// The content.
    pub encoded: Encoded,
}

impl File {
    pub fn path(&self) -> String {
        format!("{COMPONENT_FILES}/{}", self.name)
    }
}

impl Setup {
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Whether the node runs kindling-controller.service.
    pub fn needs_controller(&self) -> bool {
        !self.kubelets.is_empty() || !self.manifests.is_empty()
    }

    pub fn component_files(&self) -> Vec<FileSpec> {
        self.files.iter().map(|file| FileSpec::secret(file.path(), file.encoded.expose())).collect()
    }
}

/// Whether one of a component's flags refers to a file in `directory`.
pub fn refers_to(flags: &BTreeMap<String, String>, directory: &str) -> bool {
    flags.values().any(|value| value.contains(&format!("{directory}/")))
}
