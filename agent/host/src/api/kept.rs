//! Backs up the ConfigMaps that `kubeadm upgrade` overwrites, and restores them during a rollback.

use std::collections::BTreeMap;

use super::admin_client::AdminClient;
use super::cluster_configuration::{self, ClusterConfiguration};
use super::objects::{ConfigMap, Metadata, Patch};
use super::paths::KUBE_SYSTEM;
use super::read::Reader;
use super::write::Writer;
use crate::kube::KubeError;
use model::role::types::KubernetesVersion;

const NAME: &str = "kindling-before-upgrade";
/// In restore order. `kubeadm-config` is last because its Kubernetes version marks the restore as complete.
const KUBEADM_CONFIG_MAPS: [&str; 2] = ["kubelet-config", "kubeadm-config"];

/// Backs up kubeadm's ConfigMaps, replacing any earlier backup.
pub fn keep(api: &AdminClient<'_>) -> Result<(), KubeError> {
    let mut data = BTreeMap::new();
    for name in KUBEADM_CONFIG_MAPS {
        let map = api.config_map(KUBE_SYSTEM, name)?;
        let text = serde_json::to_string(&map.data).expect("a string map serializes to JSON");
        data.insert(name.to_owned(), Some(text));
    }
    api.create_if_absent(&ConfigMap {
        metadata: Metadata::new(Some(KUBE_SYSTEM), NAME),
        data: BTreeMap::new(),
    })?;
    write(api, NAME, data)
}

/// Restores kubeadm's ConfigMaps from the backup, unless `kubeadm-config` already specifies `version`.
///
/// Returns `false` if a restore is needed but there is no backup for `version`.
pub fn restore(api: &AdminClient<'_>, version: KubernetesVersion) -> Result<bool, KubeError> {
    let Some(copies) = to_restore(api, version)? else { return Ok(false) };
    for (name, map) in copies {
        write(api, name, map.data.into_iter().map(|(key, text)| (key, Some(text))).collect())?;
    }
    Ok(true)
}

/// Predicts the result of [`restore`].
pub fn can_restore(api: &impl Reader, version: KubernetesVersion) -> Result<bool, KubeError> {
    Ok(to_restore(api, version)?.is_some())
}

fn to_restore(
    api: &impl Reader,
    version: KubernetesVersion,
) -> Result<Option<Vec<(&'static str, ConfigMap)>>, KubeError> {
    let is_of = |map: &ConfigMap| ClusterConfiguration::of(map).and_then(|it| it.version()) == Some(version);
    if is_of(&cluster_configuration::read(api)?) {
        return Ok(Some(Vec::new()));
    }
    let Some(kept) = api.find_config_map(KUBE_SYSTEM, NAME)? else { return Ok(None) };
    let copy = |name| {
        let data = serde_json::from_str(kept.data.get(name)?).ok()?;
        Some((name, ConfigMap { metadata: Metadata::new(None, name), data }))
    };
    let copies: Option<Vec<_>> = KUBEADM_CONFIG_MAPS.into_iter().map(copy).collect();
    Ok(copies.filter(|copies| copies.last().is_some_and(|(_, map)| is_of(map))))
}

fn write(api: &AdminClient<'_>, name: &str, data: BTreeMap<String, Option<String>>) -> Result<(), KubeError> {
    api.patch_config_map(KUBE_SYSTEM, name, &Patch { data, ..Patch::default() })
}
