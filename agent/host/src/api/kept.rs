//! What kubeadm keeps in the cluster, and writes over when it upgrades: a copy of it is a part of the way back.

use std::collections::BTreeMap;

use super::admin_client::AdminClient;
use super::cluster_configuration::{self, ClusterConfiguration};
use super::objects::{ConfigMap, Metadata, Patch};
use super::read::Reader;
use super::upgrade::FOLDER;
use crate::kube::{KubeError, Method};
use model::role::types::KubernetesVersion;

const NAME: &str = "kindling-before-upgrade";
/// kubeadm's ConfigMaps. The one with the cluster's version comes last: it says that the others are back, too.
const THEIRS: [&str; 2] = ["kubelet-config", "kubeadm-config"];

fn path(name: &str) -> String {
    format!("{FOLDER}/{name}")
}

/// Makes the copy anew.
pub fn keep(api: &AdminClient<'_>) -> Result<(), KubeError> {
    let mut data = BTreeMap::new();
    for name in THEIRS {
        let map: ConfigMap = api.read(&path(name))?;
        let text = serde_json::to_string(&map.data).expect("texts are JSON");
        data.insert(name.to_owned(), Some(text));
    }
    api.create(
        FOLDER,
        &ConfigMap { metadata: Metadata::new(Some("kube-system"), NAME), data: BTreeMap::new() },
    )?;
    write(api, NAME, data)
}

/// Gives the cluster the copy, unless it has this version; returns whether there is one of this version.
pub fn restore(api: &AdminClient<'_>, version: KubernetesVersion) -> Result<bool, KubeError> {
    let is_of = |map: &ConfigMap| ClusterConfiguration::of(map).and_then(|it| it.version()) == Some(version);
    if is_of(&api.read(cluster_configuration::PATH)?) {
        return Ok(true);
    }
    let Some(kept) = api.find::<ConfigMap>(&path(NAME))? else { return Ok(false) };
    let mut copies = Vec::new();
    for name in THEIRS {
        let Some(data) = kept.data.get(name).and_then(|text| serde_json::from_str(text).ok()) else {
            return Ok(false);
        };
        copies.push((name, ConfigMap { metadata: Metadata::new(None, name), data }));
    }
    if !copies.last().is_some_and(|(_, map)| is_of(map)) {
        return Ok(false);
    }
    for (name, map) in copies {
        write(api, name, map.data.into_iter().map(|(key, text)| (key, Some(text))).collect())?;
    }
    Ok(true)
}

fn write(api: &AdminClient<'_>, name: &str, data: BTreeMap<String, Option<String>>) -> Result<(), KubeError> {
    api.send(Method::Patch, &path(name), Some(&Patch { data, ..Patch::default() }.body()))
}
