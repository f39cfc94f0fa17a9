//! Checks that a snapshot belongs to this cluster, and that this node's API server version can read its data.

use std::path::Path;

use crate::system::snapshots::contents::keyring;
use crate::system::snapshots::list::record;
use host::Host;
use host::api::cluster_configuration::ClusterConfiguration;
use host::error::StepError;
use model::role::NodeSpec;
use model::role::types::KubernetesVersion;
use model::text::hidden::shown;

/// kubeadm's default `clusterName`. An adopted cluster may keep it in `kubeadm-config`, whatever its name in the cluster file.
const DEFAULT_NAME: &str = "kubernetes";

struct Origin {
    cluster: String,
    kubernetes: Option<KubernetesVersion>,
}

/// Reads the origin from the metadata in the directory `snapshot`, or else from the database `data`.
fn read(host: &dyn Host, spec: &NodeSpec, snapshot: &Path, data: &str) -> Result<Option<Origin>, StepError> {
    if let Some(record) = record(host, snapshot)? {
        return Ok(Some(Origin { cluster: record.cluster, kubernetes: record.kubernetes.parse().ok() }));
    }
    let found =
        keyring(host, spec)?.system_config_maps(host, data.as_ref(), ["kubeadm-config", "kube-root-ca.crt"]);
    // The checks of the restore refuse an unreadable database, with a more precise error.
    let Ok([kubeadm, root_ca]) = found else { return Ok(None) };
    let has_own_ca = root_ca.data.values().any(|pem| pem.contains(spec.ca.trim()));
    Ok(ClusterConfiguration::of(&kubeadm).map(|config| {
        let name = config.cluster_name.as_deref().unwrap_or(DEFAULT_NAME);
        let cluster = if name == DEFAULT_NAME && has_own_ca { spec.cluster.as_str() } else { name };
        Origin { cluster: cluster.to_owned(), kubernetes: config.version() }
    }))
}

/// Returns false if the snapshot does not specify its origin.
pub fn check(host: &dyn Host, spec: &NodeSpec, snapshot: &Path, data: &str) -> Result<bool, StepError> {
    const OVERRIDE: &str = "To restore this snapshot anyway, pass --force to `kindling restore`";
    let Some(Origin { cluster, kubernetes }) = read(host, spec, snapshot, data)? else { return Ok(false) };
    if cluster != spec.cluster.as_str() {
        return Err(StepError::permanent(
            format!(
                "snapshot {data} belongs to cluster {}, but this node belongs to cluster {}",
                shown(&cluster),
                spec.cluster
            ),
            format!("choose a snapshot of this cluster. {OVERRIDE}"),
        ));
    }
    match spec.kubernetes().map(|own| own.version).zip(kubernetes) {
        Some((own, taken)) if !own.reads_data_of(taken) => Err(StepError::permanent(
            format!(
                "snapshot {data} was taken with Kubernetes {taken}, and Kubernetes {own} on this node may be unable to read its data"
            ),
            format!(
                "boot the nodes with new disks and a Kubernetes {taken} image to bootstrap a new cluster, then run the restore again. {OVERRIDE}"
            ),
        )),
        _ => Ok(true),
    }
}
