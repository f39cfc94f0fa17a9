//! ConfigMaps in `kube-public` that every client may read, without any credentials.

use std::collections::BTreeMap;

use super::admin_client::AdminClient;
use super::objects::{ConfigMap, Metadata, Patch, Reference, readers};
use super::paths::KUBE_PUBLIC;
use super::write::Writer;
use crate::kube::KubeError;

/// Changes these entries of a ConfigMap; the others stay. `None` removes one. Where there is no such ConfigMap it is created, unless
/// nothing would be in it.
pub fn change(
    api: &AdminClient<'_>,
    name: &'static str,
    data: BTreeMap<String, Option<String>>,
) -> Result<(), KubeError> {
    let is_empty = data.values().all(Option::is_none);
    let patch = Patch { data, ..Patch::default() };
    match api.patch_config_map(KUBE_PUBLIC, name, &patch) {
        Err(error) if error.is_not_found() && is_empty => Ok(()),
        Err(error) if error.is_not_found() => {
            create(api, name)?;
            api.patch_config_map(KUBE_PUBLIC, name, &patch)
        }
        result => result,
    }
}

/// Creates the ConfigMap, and before it the rules by which every client may read it. Any of the three may exist:
/// another control plane creates them at the same time, or the power was cut in between.
fn create(api: &AdminClient<'_>, name: &'static str) -> Result<(), KubeError> {
    let (role, binding) = readers(KUBE_PUBLIC, name, vec![Reference::to("User", "system:anonymous")]);
    api.create_if_absent(&role)?;
    api.create_if_absent(&binding)?;
    let metadata = Metadata::new(Some(KUBE_PUBLIC), name);
    api.create_if_absent(&ConfigMap { metadata, data: BTreeMap::new() })
}
