//! Saves the kubelet's configuration before an upgrade, and restores it if the node boots the previous image again.
//!
//! Both slots share /var, and a kubelet exits if it finds flags or checkpoints from another version
//! (<https://github.com/kubernetes/kubernetes/issues/139069>). Without the restore, a node would have no working
//! kubelet in either image after an automatic rollback.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::kubeadm::{note, noted};
use crate::system::files;
use crate::system::image::running;
use crate::system::systemd::{self, Action};
use host::error::StepError;
use host::{Host, read_text};
use model::file_spec::FileSpec;
use model::paths::{KUBEADM_FLAGS, KUBELET_CONFIG, KUBELET_INSTANCE_CONFIG, SLOT_KEPT, unit};
use model::role::types::KubernetesVersion;

/// The kubelet's checkpoint files for pod resources, stored in the same directory as its configuration.
/// Deleting them is safe because the node was drained and the kubelet recreates them.
const CHECKPOINTS: [&str; 7] = [
    "actuated_pods_state",
    "allocated_pods_state",
    "cpu_manager_state",
    "dra_health_state",
    "dra_manager_state",
    "memory_manager_state",
    "pod_status_manager_state",
];

/// The content of [`SLOT_KEPT`].
#[derive(Serialize, Deserialize)]
struct Kept {
    image: Option<String>,
    /// The Kubernetes version in the role file.
    kubernetes: KubernetesVersion,
    files: BTreeMap<String, String>,
}

fn image(host: &dyn Host) -> Option<String> {
    running(host).map(|image| image.version)
}

/// The saved state, if it belongs to the running image.
fn kept(host: &dyn Host) -> Result<Option<Kept>, StepError> {
    let kept = read_text(host, SLOT_KEPT)?.map(|text| serde_json::from_str::<Kept>(&text)).transpose();
    let kept = kept.map_err(|error| {
        StepError::permanent(
            format!("cannot parse {SLOT_KEPT}: {error}"),
            "with a shell on the node: delete that file",
        )
    })?;
    Ok(kept.filter(|kept| kept.image == image(host)))
}

/// Saves the kubelet's configuration and the role file's version before a reboot into another Kubernetes version.
///
/// A retry does not overwrite the state that the first attempt saved.
pub fn keep(host: &dyn Host) -> Result<(), StepError> {
    if kept(host)?.is_some() {
        return Ok(());
    }
    let mut kept = Kept { image: image(host), kubernetes: noted(host)?, files: BTreeMap::new() };
    for path in [KUBELET_CONFIG, KUBELET_INSTANCE_CONFIG, KUBEADM_FLAGS] {
        kept.files.extend(read_text(host, path)?.map(|text| (path.to_owned(), text)));
    }
    let text = serde_json::to_string(&kept).expect("the saved state serializes to JSON");
    files::write(host, &FileSpec::secret(SLOT_KEPT, text)).map(|_| ())
}

/// Restores the saved state if the image that saved it is running again.
///
/// The agent calls this at startup, before it reads the role file.
pub fn restore_slot(host: &dyn Host) -> Result<(), StepError> {
    let Some(kept) = kept(host)? else { return Ok(()) };
    log::info!("the previous image is running again: restoring its kubelet configuration");
    host.run(&systemd::command(Action::Stop, unit::KUBELET))?;
    let restored = write(host, kept);
    host.run(&systemd::command(Action::Start, unit::KUBELET))?;
    restored
}

fn write(host: &dyn Host, kept: Kept) -> Result<(), StepError> {
    for (path, text) in kept.files {
        let path = Path::new(&path);
        let mode = host.mode(path).map_err(|error| StepError::file("read", path, &error))?;
        files::write(host, &FileSpec { mode: mode.unwrap_or(0o600), ..FileSpec::secret(path, text) })?;
    }
    for name in CHECKPOINTS {
        files::remove(host, Path::new(KUBELET_CONFIG).with_file_name(name))?;
    }
    note(host, kept.kubernetes)?;
    files::remove(host, SLOT_KEPT)
}
