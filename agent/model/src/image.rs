//! The image that a node runs.

use serde::{Deserialize, Serialize};

/// Label of a Node, so that `kubectl get nodes -L kindling/image` shows it.
pub const VERSION_LABEL: &str = "kindling/image";
/// Annotation of a Node; a label holds 63 characters, and a SHA-256 has 64.
pub const ROOT_ANNOTATION: &str = "kindling/root-hash";
/// The Node annotation that shows that the node's agent signs and verifies orders ([`crate::order`]).
///
/// Its value is the image version. It therefore stops matching [`VERSION_LABEL`] if the node is rolled back to an agent
/// that does not write the annotation.
pub const SIGNING_ANNOTATION: &str = "kindling/signs-orders";
/// The Node annotation that shows that the agent's drains leave pods without a controller on their node. Like that of
/// [`SIGNING_ANNOTATION`], its value is the image version.
pub const KEEPS_PODS_ANNOTATION: &str = "kindling/keeps-pods";

/// The version of the image that has this os-release(5); `None` where no bake gave it one.
pub fn version(os_release: &str) -> Option<&str> {
    Some(os_release.lines().find_map(|line| line.strip_prefix("IMAGE_VERSION="))?.trim_matches('"'))
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    pub version: String,
    /// `sha256:...`, the top of the hash tree by which dm-verity verifies the root file system; `None` where the root is
    /// not sealed: in a system container, and on a system that was not baked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root_hash: Option<String>,
}
