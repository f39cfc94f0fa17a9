//! Finds what uses the space in /var and on the data disks.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use serde::Serialize;
use serde_json::Value;

use crate::api::load_spec;
use crate::system::health::file_systems;
use crate::system::query::query;
use host::error::StepError;
use host::{Command, CommandError, Host};
use model::health::VAR;
use model::paths::{
    ARCHIVES, AUDIT_LOGS, ETCD_BEFORE, ETCD_DATA, FETCHED, REPLACED, SNAPSHOTS, UPLOADED_UPDATE, UPLOADS,
};

/// Shorter than the client's timeout.
const TIMEOUT: Duration = Duration::from_secs(30);
/// For each file system.
const MAX_ROWS: usize = 20;
const MIN_BYTES: u64 = 1 << 20;
const MIN_FILES: u64 = 10;
/// Has a directory NAMESPACE_NAME_UID for each pod.
const POD_LOGS: &str = "/var/log/pods";
const IMAGES: &str = "container images and the containers' own files";
const REPLACED_DATA: &str = "etcd's data from before a restore or a rejoin";
const CONTENTS: [(&str, &str); 13] = [
    ("/var/lib/containerd", IMAGES),
    ("/var/lib/docker", IMAGES),
    ("/var/lib/containers", IMAGES),
    ("/var/log/journal", "the journal"),
    (AUDIT_LOGS, "the audit log"),
    (ETCD_DATA, "etcd's data"),
    (REPLACED, REPLACED_DATA),
    (ETCD_BEFORE, REPLACED_DATA),
    (SNAPSHOTS, "etcd snapshots"),
    (UPLOADS, "uploaded etcd snapshots"),
    (ARCHIVES, "container image archives"),
    (FETCHED, "a downloaded update"),
    (UPLOADED_UPDATE, "an uploaded update"),
];

#[derive(Debug, PartialEq, Serialize)]
pub struct Usage {
    path: String,
    bytes: u64,
    content: String,
}

/// Returns the largest users of each file system first. If one lacks inodes, also returns the users of those.
pub fn list(host: &dyn Host) -> Result<Vec<Usage>, StepError> {
    let file_systems = file_systems::list(host, load_spec(host).ok().as_ref())?;
    let (pods, deadline) = (host.list(POD_LOGS.as_ref()).unwrap_or_default(), host.now() + TIMEOUT);
    let mut rows = Vec::new();
    for (index, file_system) in file_systems.iter().enumerate() {
        let (mount, Some(space)) = (&file_system.mount, file_system.space) else { continue };
        // In a system container, the data disks are on the same file system as /var.
        let others = file_systems.iter().filter(|it| it.mount != *mount && it.mount != VAR);
        let mut args = Vec::from_iter(others.map(|it| format!("--exclude={}", it.mount)));
        args.extend(["--one-file-system", "--max-depth=4", &format!("{mount}/")].map(str::to_owned));
        // One large file system must leave time for the others.
        let share = deadline.saturating_sub(host.now()) / (file_systems.len() - index) as u32;
        let timeout = if space.lacks_inodes() { share / 2 } else { share };
        let mut is_complete = true;
        let mut count = |unit: &str, least: u64| {
            let args = args.iter().cloned().chain([unit.to_owned(), format!("--threshold={least}")]);
            let text = match host.run(&Command::query("du", args).timeout(timeout)) {
                Ok(output) => output.stdout,
                // du fails if a file disappears while it runs.
                Err(CommandError::Failed { output, .. }) if !output.stdout.is_empty() => output.stdout,
                Err(CommandError::Timeout { output, .. }) => {
                    is_complete = false;
                    output.stdout
                }
                Err(error) => return Err(StepError::from(error)),
            };
            Ok(attribute(&text, &pods, least))
        };
        let mut users = count("--block-size=1", MIN_BYTES)?;
        if users.iter().any(|it| it.content == IMAGES) {
            split_off_containers(
                &mut users,
                &query(host, "crictl", &["stats", "--all", "--output=json"]).unwrap_or_default(),
            );
        }
        rows.extend(users);
        if space.lacks_inodes() {
            let files =
                |it: Usage| Usage { content: format!("{} inodes: {}", it.bytes, it.content), bytes: 0, ..it };
            rows.extend(count("--inodes", MIN_FILES)?.into_iter().map(files));
        }
        let content = format!("the list is incomplete: counting stopped after {} s", timeout.as_secs());
        rows.extend((!is_complete).then(|| Usage { path: mount.clone(), bytes: 0, content }));
    }
    Ok(rows)
}

/// Lists the files that containers have written to their root file systems separately from the images.
fn split_off_containers(rows: &mut Vec<Usage>, stats: &str) {
    let Some(store) = rows.iter().position(|it| it.content == IMAGES) else { return };
    let stats: Value = serde_json::from_str(stats).unwrap_or_default();
    for item in stats["stats"].as_array().into_iter().flatten() {
        let bytes = item["writableLayer"]["usedBytes"]["value"].as_str().and_then(|it| it.parse().ok());
        let Some(bytes) = bytes.filter(|it| *it >= MIN_BYTES) else { continue };
        let label = |key: &str| item["attributes"]["labels"][format!("io.kubernetes.pod.{key}")].as_str();
        let Some((namespace, name)) = label("namespace").zip(label("name")) else { continue };
        let content = format!("a container's root file system in the pod {namespace}/{name}");
        rows[store].bytes = rows[store].bytes.saturating_sub(bytes);
        rows.push(Usage { path: rows[store].path.clone(), bytes, content });
    }
    rows.sort_by_key(|row| Reverse(row.bytes));
    rows.truncate(MAX_ROWS);
}

fn describe(path: &Path, pods: &[String]) -> Option<String> {
    let (parent, name) = (path.parent()?, path.file_name()?.to_str()?);
    let pod =
        |directory: &str| directory.rsplit_once('_').map_or(directory, |(pod, _)| pod).replacen('_', "/", 1);
    if parent == Path::new(POD_LOGS) {
        return Some(format!("logs of the pod {}", pod(name)));
    }
    if parent == Path::new("/var/lib/kubelet/pods") {
        let directory = pods.iter().find(|it| it.ends_with(name));
        return Some(format!("emptyDir volumes of the pod {}", directory.map_or(name.into(), |it| pod(it))));
    }
    // local-path-provisioner names a volume's directory VOLUME_NAMESPACE_CLAIM.
    if let Some((_, claim)) = name.split_once('_').filter(|_| name.starts_with("pvc-")) {
        return Some(format!("the volume of the claim {}", claim.replacen('_', "/", 1)));
    }
    CONTENTS.iter().find(|(known, _)| path == Path::new(known)).map(|(_, content)| (*content).into())
}

/// Counts each byte in the output of `du` once: for a known directory, or else for the deepest listed one.
fn attribute(du: &str, pods: &[String], least: u64) -> Vec<Usage> {
    let sizes = du.lines().filter_map(|line| line.split_once('\t'));
    let mut sizes = BTreeMap::from_iter(
        sizes.filter_map(|(bytes, path)| Some((Path::new(path), bytes.parse::<u64>().ok()?))),
    );
    sizes.retain(|path, _| path.ancestors().skip(1).all(|above| describe(above, pods).is_none()));
    let mut own = sizes.clone();
    for (path, bytes) in &sizes {
        if let Some(parent) = path.parent().and_then(|it| own.get_mut(it)) {
            *parent = parent.saturating_sub(*bytes);
        }
    }
    let mut rows =
        Vec::from_iter(own.into_iter().filter(|(_, bytes)| *bytes >= least).map(|(path, bytes)| Usage {
            path: path.display().to_string(),
            bytes,
            content: describe(path, pods).unwrap_or_else(|| "other files".into()),
        }));
    rows.sort_by_key(|row| Reverse(row.bytes));
    rows.truncate(MAX_ROWS);
    rows
}

#[cfg(test)]
mod tests {
    use super::{attribute, split_off_containers};

    #[test]
    fn pod_that_fills_its_root_file_system_is_named() {
        let mut rows = attribute(&format!("{}\t/var/lib/containerd\n", 50 << 20), &[], 1 << 20);
        let labels =
            serde_json::json!({ "io.kubernetes.pod.namespace": "shop", "io.kubernetes.pod.name": "web" });
        let layer = serde_json::json!({ "usedBytes": { "value": (40 << 20).to_string() } });
        let stats =
            serde_json::json!({ "stats": [{ "attributes": { "labels": labels }, "writableLayer": layer }] });
        split_off_containers(&mut rows, &stats.to_string());
        assert_eq!(
            Vec::from_iter(rows.iter().map(|it| (it.bytes >> 20, it.content.as_str()))),
            [(40, "a container's root file system in the pod shop/web"), (10, super::IMAGES)]
        );
    }

    #[test]
    fn each_byte_is_counted_once_and_pods_and_volumes_are_named() {
        let du = [
            (40, "lib/containerd/a"),
            (50, "lib/containerd"),
            (90, "lib/kubelet/pods/u-1"),
            (90, "lib/kubelet/pods"),
            (90, "lib/kubelet"),
            (140, "lib"),
            (7, "opt/local-path"),
            (7, "opt"),
            (20, "mnt/data/pvc-1_shop_orders/wal"),
            (30, "mnt/data/pvc-1_shop_orders"),
            (30, "mnt/data"),
            (30, "mnt"),
            (180, ""),
        ];
        let du = String::from_iter(du.map(|(mib, path)| format!("{}\t/var/{path}\n", mib << 20)));
        let rows = attribute(&du, &["shop_db-0_u-1".into()], 1 << 20);
        assert_eq!(
            Vec::from_iter(rows.iter().map(|it| (it.bytes >> 20, it.content.as_str(), it.path.as_str()))),
            [
                (90, "emptyDir volumes of the pod shop/db-0", "/var/lib/kubelet/pods/u-1"),
                (50, super::IMAGES, "/var/lib/containerd"),
                (30, "the volume of the claim shop/orders", "/var/mnt/data/pvc-1_shop_orders"),
                (7, "other files", "/var/opt/local-path"),
                (3, "other files", "/var/"),
            ]
        );
    }
}
