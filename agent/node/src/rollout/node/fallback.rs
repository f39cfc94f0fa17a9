//! Saves a worker's kubelet configuration before an upgrade, and restores it if the node boots the previous image again.
//!
//! Both A/B image slots share /var, where the kubelet's flags and checkpoints are stored. A kubelet exits if those
//! files were written for another Kubernetes version (<https://github.com/kubernetes/kubernetes/issues/139069>). If the
//! configuration were not restored, the previous image's kubelet could not start after an automatic rollback.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::role_version::{record_version, recorded_version};
use crate::system::files;
use crate::system::image::running;
use crate::system::systemd::{self, Action};
use host::error::StepError;
use host::{Host, read_text};
use model::file_spec::FileSpec;
use model::paths::{KUBEADM_FLAGS, KUBELET_CONFIG, KUBELET_INSTANCE_CONFIG, SLOT_KEPT, unit};
use model::role::types::KubernetesVersion;

/// The names of the kubelet's checkpoint files for pod resources. The files are in the same directory as the kubelet's
/// configuration file.
///
/// A rollback deletes these files. This is safe because the node was drained and the kubelet recreates them.
const CHECKPOINTS: [&str; 7] = [
    "actuated_pods_state",
    "allocated_pods_state",
    "cpu_manager_state",
    "dra_health_state",
    "dra_manager_state",
    "memory_manager_state",
    "pod_status_manager_state",
];

/// The kubelet's configuration files and the Kubernetes version, saved before an upgrade reboot. Stored as JSON at
/// [`SLOT_KEPT`].
#[derive(Serialize, Deserialize)]
struct SavedKubeletState {
    image: Option<String>,
    /// The Kubernetes version that the role file specified before the upgrade.
    kubernetes: KubernetesVersion,
    files: BTreeMap<String, String>,
}

fn image(host: &dyn Host) -> Option<String> {
    running(host).map(|image| image.version)
}

/// Returns the kubelet state that [`save`] stored before an upgrade reboot. Returns `None` if no state is stored, or if
/// the state was saved while a different OS image was running.
fn load(host: &dyn Host) -> Result<Option<SavedKubeletState>, StepError> {
    let saved =
        read_text(host, SLOT_KEPT)?.map(|text| serde_json::from_str::<SavedKubeletState>(&text)).transpose();
    let saved = saved.map_err(|error| {
        StepError::permanent(
            format!("cannot parse {SLOT_KEPT}: {error}"),
            "run `kindling node dmesg NODE` to check for disk errors. Then replace the node's disk with a fresh copy of the image, and boot the node with a seed from `kindling render --node NODE`",
        )
    })?;
    Ok(saved.filter(|saved| saved.image == image(host)))
}

/// Saves the kubelet's configuration files and the current Kubernetes version, so that a rollback can restore them.
/// Called before a reboot into an image with another Kubernetes version.
///
/// A retry does not overwrite the state that the first attempt saved.
pub fn save(host: &dyn Host) -> Result<(), StepError> {
    if load(host)?.is_some() {
        return Ok(());
    }
    let mut files = BTreeMap::new();
    for path in [KUBELET_CONFIG, KUBELET_INSTANCE_CONFIG, KUBEADM_FLAGS] {
        files.extend(read_text(host, path)?.map(|text| (path.to_owned(), text)));
    }
    let saved = SavedKubeletState { image: image(host), kubernetes: recorded_version(host)?, files };
    let text = serde_json::to_string(&saved).expect("the saved kubelet state should serialize to JSON");
    files::write(host, &FileSpec::secret(SLOT_KEPT, text)).map(|_| ())
}

/// Restores the kubelet configuration that was saved before an upgrade, if the node is running the previous image
/// again.
///
/// The agent calls this at startup, before it reads the role file.
pub fn restore_slot(host: &dyn Host) -> Result<(), StepError> {
    let Some(saved) = load(host)? else { return Ok(()) };
    log::info!("the previous image is running again: restoring its kubelet configuration");
    host.run(&systemd::command(Action::Stop, unit::KUBELET))?;
    let restored = restore(host, saved);
    host.run(&systemd::command(Action::Start, unit::KUBELET))?;
    restored
}

fn restore(host: &dyn Host, saved: SavedKubeletState) -> Result<(), StepError> {
    for (path, text) in saved.files {
        replace(host, &path, text)?;
    }
    remove_checkpoints(host)?;
    record_version(host, saved.kubernetes)?;
    files::remove(host, SLOT_KEPT)
}

pub(super) fn remove_checkpoints(host: &dyn Host) -> Result<(), StepError> {
    CHECKPOINTS
        .iter()
        .try_for_each(|name| files::remove(host, Path::new(KUBELET_CONFIG).with_file_name(name)))
}

/// Replaces the contents of one of the kubelet's files, and keeps its mode.
pub(super) fn replace(host: &dyn Host, path: &str, text: String) -> Result<(), StepError> {
    let path = Path::new(path);
    let mode = host.mode(path).map_err(|error| StepError::file("read", path, &error))?;
    files::write(host, &FileSpec { mode: mode.unwrap_or(0o600), ..FileSpec::secret(path, text) }).map(drop)
}
