//! Backs up the control plane's static pod manifests and kubelet configuration before `kubeadm upgrade` changes them.
//!
//! The backup is used for a rollback, and to recover from a power cut during the upgrade.

use std::path::{Path, PathBuf};

use super::kubelet_files;
use crate::system::config::preview::Preview;
use crate::system::config::static_pod;
use crate::system::facts::Facts;
use crate::system::kubeadm::environment;
use crate::system::kubeadm_files::COMPONENTS;
use crate::system::{files, manifest};
use host::error::StepError;
use host::{Host, exists, read_text};
use model::file_spec::FileSpec;
use model::paths::{KUBELET_CONFIG, MANIFESTS, MANIFESTS_KEPT, MANIFESTS_OUTDATED, UPGRADING};
use model::role::NodeSpec;
use model::role::components::Component;
use model::role::types::KubernetesVersion;

/// The name of a file in the backup of the static pod manifests. The file contains the Kubernetes version of those
/// manifests. It is written last, so its presence shows that the backup is complete.
const VERSION: &str = "version";

fn path_in(directory: &str, component: &str) -> PathBuf {
    Path::new(directory).join(format!("{component}.yaml"))
}

fn kubelet_backup_path(path: &str) -> PathBuf {
    Path::new(MANIFESTS_KEPT).join(Path::new(path).file_name().unwrap_or_default())
}

/// Returns the path of the static pod manifest from which the kubelet runs `component`.
pub fn live_path(component: &str) -> PathBuf {
    path_in(MANIFESTS, component)
}

/// Backs up the manifests and the kubelet's files, unless an upgrade has already started to change them.
pub fn back_up(host: &dyn Host, version: KubernetesVersion) -> Result<(), StepError> {
    if exists(host, UPGRADING)? {
        return Ok(());
    }
    files::remove(host, MANIFESTS_KEPT)?;
    for component in COMPONENTS {
        // There is no etcd manifest if etcd is external.
        if let Some(text) = read_text(host, live_path(component))? {
            files::write(host, &FileSpec::secret(path_in(MANIFESTS_KEPT, component), text))?;
        }
    }
    for (path, text) in kubelet_files::read(host)? {
        files::write(host, &FileSpec::secret(kubelet_backup_path(&path), text))?;
    }
    let version_file = Path::new(MANIFESTS_KEPT).join(VERSION);
    files::write(host, &FileSpec::public(version_file, version.to_string())).map(|_| ())
}

/// Returns the Kubernetes version of the backed-up manifests, or `None` if there is no complete backup.
pub fn version(host: &dyn Host) -> Result<Option<KubernetesVersion>, StepError> {
    let text = read_text(host, Path::new(MANIFESTS_KEPT).join(VERSION))?;
    Ok(text.and_then(|text| text.parse().ok()))
}

pub fn read_backup(host: &dyn Host, component: &str) -> Result<Option<String>, StepError> {
    Ok(read_text(host, path_in(MANIFESTS_KEPT, component))?.filter(|text| manifest::is_complete(text)))
}

/// Applies the node's current settings to the backup, if they have changed since the upgrade. `spec` has the Kubernetes
/// version of the backup.
pub fn update_backup(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    let Some(kubernetes) = spec.kubernetes().filter(|_| host::may_exist(host, MANIFESTS_OUTDATED)) else {
        return Ok(());
    };
    let facts = Facts { emulated: host::emulated::here(), ..Facts::of_system(spec, host) };
    let preview = Preview::generate(host, spec, kubernetes, &environment(spec, kubernetes, &facts))?;
    for component in COMPONENTS {
        let Some(backup) = read_backup(host, component)? else { continue };
        let (text, fields) =
            static_pod::updated(component, &backup, preview.manifest(component)?, &mut Vec::new())?;
        if !fields.is_empty() {
            files::write(host, &FileSpec::secret(path_in(MANIFESTS_KEPT, component), text))?;
        }
    }
    let path = kubelet_backup_path(KUBELET_CONFIG);
    if let Some(backup) = read_text(host, &path)? {
        files::write(host, &FileSpec::secret(path, preview.kubelet(&backup)?))?;
    }
    files::remove(host, MANIFESTS_OUTDATED)
}

pub fn restore_kubelet_files(host: &dyn Host) -> Result<(), StepError> {
    for path in kubelet_files::PATHS {
        if let Some(text) = read_text(host, kubelet_backup_path(path))? {
            kubelet_files::restore(host, path, text)?;
        }
    }
    Ok(())
}

/// Restores the manifests of all components except etcd, whose data may already be too new for its previous version.
pub fn restore_kubernetes_components(host: &dyn Host) -> Result<(), StepError> {
    for component in COMPONENTS.into_iter().filter(|name| *name != Component::Etcd.name()) {
        if let Some(text) = read_backup(host, component)? {
            files::write(host, &FileSpec::secret(live_path(component), text))?;
        }
    }
    Ok(())
}

/// Restores each static pod manifest that an interrupted upgrade left missing or incomplete, using the copy that
/// [`back_up`] saved.
///
/// kubeadm moves the old manifest away before it installs the new manifest, so a power cut can leave the node with no
/// manifest. Without its API server manifest, this node could not read its upgrade task, and kubeadm would treat the
/// node as a worker.
pub fn restore_manifests(host: &dyn Host) -> Result<(), StepError> {
    if !exists(host, UPGRADING)? {
        return Ok(());
    }
    for component in COMPONENTS {
        let path = live_path(component);
        if read_text(host, &path)?.is_some_and(|text| manifest::is_complete(&text)) {
            continue;
        }
        if let Some(text) = read_backup(host, component)? {
            log::info!(
                "{} is missing or incomplete: restoring the manifest from before the upgrade",
                path.display()
            );
            files::write(host, &FileSpec::secret(path, text))?;
        }
    }
    Ok(())
}
