//! Lists the data that is stored on a node's own disks, and is lost when that node is replaced.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use serde::Serialize;
use serde_json::Value;

use super::json::{entries, text};
use host::api::paths;
use host::api::read::Reader;
use host::api::volumes::{PersistentVolume, host_path, is_static};
use host::kube::KubeError;
use model::text::hidden::shown;

/// These directories are read-only in the node image.
const IMAGE_DIRECTORIES: [&str; 5] = ["/bin", "/lib", "/lib64", "/sbin", "/usr"];

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct LocalData {
    /// Empty for a PersistentVolume that names no node.
    pub node: String,
    /// `pod NAMESPACE/NAME`, or `PersistentVolume NAME` if no running pod uses that volume.
    pub object: String,
    pub volumes: Vec<String>,
}

impl fmt::Display for LocalData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = if self.node.is_empty() { "an unknown node" } else { &self.node };
        f.write_str(&shown(&format!("{} on {node}: {}", self.object, self.volumes.join(", "))))
    }
}

/// Looks at one pod at a time, because all pods of a large cluster need gigabytes of memory.
#[derive(Default)]
pub struct Finder {
    /// The local PersistentVolumes that no pod has used so far, by name.
    unused: BTreeMap<String, LocalData>,
    /// The name and the place of the local PersistentVolume of each claim, by `NAMESPACE/NAME`.
    claims: BTreeMap<String, (String, String)>,
    found: Vec<LocalData>,
}

impl Finder {
    /// Reads the PersistentVolumes.
    pub fn read(api: &impl Reader) -> Result<Self, KubeError> {
        let mut finder = Self::default();
        api.for_each(paths::PERSISTENT_VOLUMES, |volume: Value| finder.add_volume(&volume)).map(|()| finder)
    }

    fn add_volume(&mut self, volume: &Value) {
        let volume = PersistentVolume(volume);
        let Some(data) = on_node(volume) else { return };
        self.claims
            .extend(volume.claim().map(|claim| (claim, (volume.name().into(), data.volumes.concat()))));
        self.unused.insert(volume.name().into(), data);
    }

    pub fn add_pod(&mut self, pod: &Value) {
        let is_running = pod["spec"]["nodeName"].is_string()
            && !is_static(pod)
            && !["Succeeded", "Failed"].contains(&text(&pod["status"]["phase"]));
        let (namespace, mut volumes) = (text(&pod["metadata"]["namespace"]), Vec::new());
        for volume in entries(&pod["spec"]["volumes"]).iter().filter(|_| is_running) {
            let claim = volume["persistentVolumeClaim"]["claimName"].as_str();
            if let Some((name, place)) = claim.and_then(|it| self.claims.get(&format!("{namespace}/{it}"))) {
                self.unused.remove(name);
                volumes.push(format!("PersistentVolume {name} ({place})"));
            } else if volume["emptyDir"].is_object() {
                volumes.push(format!("emptyDir {}", text(&volume["name"])));
            } else if let Some(path) = host_path(volume) {
                volumes.push(format!("hostPath {}", describe_path(path)));
            }
        }
        self.found.extend((!volumes.is_empty()).then(|| LocalData {
            node: text(&pod["spec"]["nodeName"]).into(),
            object: format!("pod {namespace}/{}", text(&pod["metadata"]["name"])),
            volumes,
        }));
    }

    pub fn finish(mut self) -> Vec<LocalData> {
        self.found.extend(self.unused.into_values());
        self.found.sort();
        self.found
    }
}

fn describe_path(path: &str) -> String {
    let is_read_only = IMAGE_DIRECTORIES.iter().any(|it| Path::new(path).starts_with(it));
    format!(
        "{path}{}",
        if is_read_only { " (read-only in the node image: choose a path in /var)" } else { "" }
    )
}

/// Returns `None` unless the PersistentVolume is a directory of a node, or can be used on only one node.
fn on_node(volume: PersistentVolume<'_>) -> Option<LocalData> {
    let node = volume.named_node();
    let place = volume.path().or(node.and(volume.driver()))?;
    let object = format!("PersistentVolume {}", volume.name());
    Some(LocalData { node: node.unwrap_or_default().into(), object, volumes: vec![describe_path(place)] })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_data_on_a_node_is_listed() {
        let pod = |name: &str, volume: Value| json!({ "metadata": { "namespace": "a", "name": name }, "spec": { "nodeName": "w1", "volumes": [volume] } });
        let claim = |name: &str| json!({ "persistentVolumeClaim": { "claimName": name } });
        let on = |key: &str| json!({ "required": { "nodeSelectorTerms": [{ "matchExpressions": [{ "key": key, "values": ["w2"] }] }] } });
        let volume = |name: &str, kind: &str, key: &str| json!({ "metadata": { "name": name }, "spec": { "claimRef": { "namespace": "a", "name": name }, kind: { "path": "/srv", "driver": "lvm" }, "nodeAffinity": on(key) } });
        let pods = [
            pod("cache", json!({ "name": "tmp", "emptyDir": {} })),
            pod("cni", json!({ "hostPath": { "path": "/run/flannel" } })),
            pod("db", claim("disk")),
            pod("gitlab", json!({ "hostPath": { "path": "/etc/gitlab" } })),
            pod("monitor", json!({ "hostPath": { "path": "/etc/" } })),
            pod("mysql", json!({ "hostPath": { "path": "/usr/local/mysql/data" } })),
            pod("proxy", json!({ "hostPath": { "path": "/lib/modules" } })),
            pod("osd", json!({ "hostPath": { "path": "/var/lib/rook" } })),
            pod("web", claim("zonal")),
        ];
        let volumes = [
            volume("disk", "local", "kubernetes.io/hostname"),
            volume("idle", "csi", "topology.topolvm.io/node"),
            volume("zonal", "csi", "topology.kubernetes.io/zone"),
        ];
        let mut finder = Finder::default();
        volumes.iter().for_each(|it| finder.add_volume(it));
        pods.iter().for_each(|it| finder.add_pod(it));
        assert_eq!(
            Vec::from_iter(finder.finish().iter().map(ToString::to_string)),
            [
                "pod a/cache on w1: emptyDir tmp",
                "pod a/db on w1: PersistentVolume disk (/srv)",
                "pod a/gitlab on w1: hostPath /etc/gitlab",
                "pod a/mysql on w1: hostPath /usr/local/mysql/data (read-only in the node image: choose a path in /var)",
                "pod a/osd on w1: hostPath /var/lib/rook",
                "PersistentVolume idle on w2: lvm"
            ]
        );
    }
}
