//! Renders the settings of `deploy.sh` and `define.sh`, which call `kindling deploy` with the inputs of the render.

use std::path::{Path, PathBuf, absolute};

use super::shared::text;
use super::vm::Target;
use crate::project::cluster_file::Cluster;
use crate::project::directory::CLUSTER_FILE;
use crate::project::seeds::Output;
use model::text::shell::quoted;

/// The command line of a render, as far as `kindling deploy` needs it.
#[derive(Debug, Default)]
pub struct Origin {
    /// The script prefers this binary to the one in PATH.
    pub program: Option<PathBuf>,
    /// Flags with their files. Without any, the cluster file is beside the seeds directory.
    pub files: Vec<(&'static str, PathBuf)>,
    pub skips_endpoint_check: bool,
    pub is_new_cluster: bool,
}

impl Origin {
    /// `files` are flags, each with its file if the command has one.
    pub fn new(files: &[(&'static str, Option<&Path>)]) -> Self {
        Self {
            program: std::env::current_exe().ok(),
            files: files.iter().filter_map(|(flag, path)| Some((*flag, (*path)?.to_owned()))).collect(),
            ..Self::default()
        }
    }
}

/// Returns `None` for Proxmox, whose script creates the VMs itself.
pub fn settings(
    cluster: &Cluster,
    only: Option<&str>,
    target: Target,
    seeds: &Path,
    origin: &Origin,
) -> Option<Output> {
    let path = match target {
        Target::Vsphere => "vsphere/settings",
        Target::Libvirt => "libvirt/settings",
        Target::Proxmox => return None,
    };
    let full = |path: &Path| absolute(path).unwrap_or_else(|_| path.to_owned());
    let (seeds, default) = (full(seeds), [("--cluster", full(seeds).with_file_name(CLUSTER_FILE))]);
    // A file in the cluster directory is still found after that directory has been moved.
    let word = |path: &Path| match seeds.parent().and_then(|parent| path.strip_prefix(parent).ok()) {
        Some(relative) => format!("\"${{here%/*/*}}\"/{}", quoted(&relative.to_string_lossy())),
        None => quoted(&path.to_string_lossy()),
    };
    let files = if origin.files.is_empty() { &default[..] } else { &origin.files };
    let mut options =
        Vec::from_iter(files.iter().map(|(flag, path)| format!("{flag} {}", word(&full(path)))));
    options.extend(origin.skips_endpoint_check.then(|| "--no-endpoint-check".into()));
    let lines = [
        "# Written by `kindling render`, read by the script in this directory.".into(),
        format!("program={}", quoted(&origin.program.clone().unwrap_or_default().to_string_lossy())),
        format!("options=({})", options.join(" ")),
        format!("new_cluster={}", if origin.is_new_cluster { "yes" } else { "" }),
        // An adopted cluster gets one VM at a time.
        format!("nodes=({})", only.filter(|_| cluster.adopted).map(quoted).unwrap_or_default()),
    ];
    Some(text(path, lines.join("\n") + "\n"))
}
