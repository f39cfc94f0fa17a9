//! Stores a rollout plan in a ConfigMap by compare-and-swap, and creates the RBAC rules that let nodes read it.

use host::api::objects::{ConfigMap, Metadata, Patch, Reference, readers};
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::api::upgrade::{LAST_UPGRADE, NAME, StoredPlan, UpgradeState, config_map, read, start, update};
use host::api::write::Writer;
use host::kube::{Kube, KubeError};
use model::ledger::history::Origin;
use model::upgrade::{Phase, UpgradeSpec};

/// The RBAC group that kubeadm's bootstrap tokens belong to.
///
/// A joining node authenticates with such a token. The node reads the upgrade plan to decide whether it must wait for a
/// running upgrade to finish before it joins.
const BOOTSTRAP_GROUP: &str = "system:bootstrappers:kubeadm:default-node-token";
/// The coordinator's status updates also cause conflicts.
const WRITE_ATTEMPTS: usize = 20;

/// The rollout that the cluster had when a command made its plan.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Base {
    pub id: Option<String>,
    pub is_running: bool,
}

impl Base {
    pub fn of(state: Option<&UpgradeState>) -> Self {
        Self {
            id: state.map(|it| it.upgrade_spec.plan.id.clone()),
            is_running: state.is_some_and(|it| it.phase == Phase::Running),
        }
    }

    /// Whether no rollout has been started or resumed since then.
    pub fn holds(&self, current: Option<&UpgradeState>) -> bool {
        let current = Self::of(current);
        current.id == self.id && (self.is_running || !current.is_running)
    }

    /// Calls `write` with the current state until it has no conflict. Returns `false` if the base no longer holds.
    fn swap(
        &self,
        kube: &Kube,
        write: impl Fn(Option<&UpgradeState>) -> Result<(), KubeError>,
    ) -> Result<bool, KubeError> {
        let attempt = || {
            let current = read(kube)?;
            self.holds(current.as_ref()).then(|| write(current.as_ref())).transpose().map(|it| it.is_some())
        };
        (1..WRITE_ATTEMPTS).fold(attempt(), |result, _| match result {
            Err(error) if error.is_conflict() => attempt(),
            result => result,
        })
    }
}

/// Creates the RBAC rules that let nodes read the plan, and the admission policy for their Nodes. Then writes the plan
/// to its ConfigMap. Returns `false` if another rollout has come first.
pub fn write(
    kube: &Kube,
    upgrade_spec: &UpgradeSpec,
    plan: &StoredPlan,
    origin: &Origin,
    base: &Base,
) -> Result<bool, KubeError> {
    let groups = ["system:nodes", BOOTSTRAP_GROUP].map(|group| Reference::to("Group", group));
    let (role, binding) = readers(KUBE_SYSTEM, NAME, groups.into());
    kube.create_or_replace(&role)?;
    kube.create_or_replace(&binding)?;
    super::node_policy::install(kube)?;
    base.swap(kube, |last| {
        if let Some(last) =
            last.filter(|it| it.upgrade_spec.plan.changes_image() && !upgrade_spec.plan.changes_image())
        {
            let ConfigMap { metadata, data } = kube.config_map(KUBE_SYSTEM, NAME)?;
            // Otherwise the write below fails too.
            if metadata.resource_version == last.resource_version {
                kube.create_or_replace(&ConfigMap {
                    metadata: Metadata::new(Some(KUBE_SYSTEM), LAST_UPGRADE),
                    data,
                })?;
            }
        }
        start(kube, config_map(upgrade_spec, plan), origin, last)
    })
}

/// Patches the rollout `base`. Returns `false` if another rollout has replaced it.
pub fn patch(kube: &Kube, patch: &Patch, base: &Base) -> Result<bool, KubeError> {
    base.swap(kube, |current| {
        let mut patch = patch.clone();
        patch.metadata.resource_version = current.and_then(|it| it.resource_version.clone());
        update(kube, &patch)
    })
}
