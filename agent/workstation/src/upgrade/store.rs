//! Stores the upgrade plan in a ConfigMap, and creates the RBAC rules that let nodes read it.

use host::api::objects::{ConfigMap, Metadata, Reference, readers};
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::api::upgrade::{LAST_UPGRADE, NAME, StoredPlan, config_map, read};
use host::api::write::Writer;
use host::kube::{Kube, KubeError};
use model::upgrade::UpgradeSpec;

/// The RBAC group that kubeadm's bootstrap tokens belong to.
///
/// A joining node authenticates with such a token. The node reads the upgrade plan to decide whether it must wait for a
/// running upgrade to finish before it joins.
const BOOTSTRAP_GROUP: &str = "system:bootstrappers:kubeadm:default-node-token";

/// Creates the RBAC rules that let nodes read the upgrade plan, and the admission policy for their Nodes. Then writes
/// the plan to its ConfigMap.
pub fn write(kube: &Kube, upgrade_spec: &UpgradeSpec, plan: &StoredPlan) -> Result<(), KubeError> {
    let groups = ["system:nodes", BOOTSTRAP_GROUP].map(|group| Reference::to("Group", group));
    let (role, binding) = readers(KUBE_SYSTEM, NAME, groups.into());
    kube.create_or_replace(&role)?;
    kube.create_or_replace(&binding)?;
    super::node_policy::install(kube)?;
    if !upgrade_spec.plan.work.is_upgrade()
        && read(kube)?.is_some_and(|it| it.upgrade_spec.plan.work.is_upgrade())
    {
        let data = kube.config_map(KUBE_SYSTEM, NAME)?.data;
        kube.create_or_replace(&ConfigMap {
            metadata: Metadata::new(Some(KUBE_SYSTEM), LAST_UPGRADE),
            data,
        })?;
    }
    kube.create_or_replace(&config_map(upgrade_spec, plan))
}
