//! Stores the upgrade plan in a ConfigMap, and creates the RBAC rules that let nodes read it.

use host::api::objects::{Reference, readers};
use host::api::paths::KUBE_SYSTEM;
use host::api::upgrade::{NAME, config_map};
use host::api::write::Writer;
use host::kube::{Kube, KubeError};
use model::upgrade::UpgradeSpec;

/// The RBAC group that kubeadm's bootstrap tokens belong to.
///
/// A joining node authenticates with such a token. The node must be able to read the upgrade plan, to decide whether to
/// wait for a running upgrade before it joins.
const BOOTSTRAP_GROUP: &str = "system:bootstrappers:kubeadm:default-node-token";

/// Writes the RBAC rules that let nodes read the plan, then the plan itself.
pub fn write(kube: &Kube, upgrade_spec: &UpgradeSpec) -> Result<(), KubeError> {
    let groups = ["system:nodes", BOOTSTRAP_GROUP].map(|group| Reference::to("Group", group));
    let (role, binding) = readers(KUBE_SYSTEM, NAME, groups.into());
    kube.create_or_replace(&role)?;
    kube.create_or_replace(&binding)?;
    kube.create_or_replace(&config_map(upgrade_spec))
}
