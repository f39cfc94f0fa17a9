//! Lists the data that is stored on a node's own disks, and is lost when that node is replaced.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use serde::Serialize;
use serde_json::Value;

use super::json::{entries, text};
use host::api::objects::Pod;
use host::api::paths;
use host::api::read::Reader;
use host::kube::KubeError;
use model::text::hidden::shown;

/// The operating system, Kubernetes and the pod network recreate the content of these directories.
const SYSTEM_DIRECTORIES: [&str; 13] = [
    "/boot",
    "/dev",
    "/etc",
    "/lib",
    "/opt/cni",
    "/proc",
    "/run",
    "/sys",
    "/usr",
    "/var/lib/cni",
    "/var/lib/kubelet",
    "/var/log",
    "/var/run",
];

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

pub fn list(api: &impl Reader) -> Result<Vec<LocalData>, KubeError> {
    Ok(find(&api.items(&paths::collection::<Pod>(None))?, &api.items(paths::PERSISTENT_VOLUMES)?))
}

fn find(pods: &[Value], persistent: &[Value]) -> Vec<LocalData> {
    let mut unused = BTreeMap::from_iter(
        persistent.iter().filter_map(|it| Some((text(&it["metadata"]["name"]), on_node(it)?))),
    );
    let claimed = |namespace: &Value, claim: &Value| {
        let is_bound = |it: &&Value| {
            (&it["spec"]["claimRef"]["namespace"], &it["spec"]["claimRef"]["name"]) == (namespace, claim)
        };
        persistent.iter().find(is_bound).and_then(|it| Some((text(&it["metadata"]["name"]), on_node(it)?)))
    };
    let is_running = |pod: &&Value| {
        pod["spec"]["nodeName"].is_string()
            && pod["metadata"]["annotations"]["kubernetes.io/config.mirror"].is_null()
            && !["Succeeded", "Failed"].contains(&text(&pod["status"]["phase"]))
    };
    let mut found = Vec::new();
    for pod in pods.iter().filter(is_running) {
        let (namespace, mut volumes) = (&pod["metadata"]["namespace"], Vec::new());
        for volume in entries(&pod["spec"]["volumes"]) {
            let claim = Some(&volume["persistentVolumeClaim"]["claimName"]).filter(|it| it.is_string());
            if let Some((name, data)) = claim.and_then(|claim| claimed(namespace, claim)) {
                unused.remove(name);
                volumes.push(format!("PersistentVolume {name} ({})", data.volumes.concat()));
            } else if volume["emptyDir"].is_object() {
                volumes.push(format!("emptyDir {}", text(&volume["name"])));
            } else if let Some(path) = volume["hostPath"]["path"].as_str().filter(|it| !is_system(it)) {
                volumes.push(format!("hostPath {path}"));
            }
        }
        let object = format!("pod {}/{}", text(namespace), text(&pod["metadata"]["name"]));
        found.extend((!volumes.is_empty()).then(|| LocalData {
            node: text(&pod["spec"]["nodeName"]).into(),
            object,
            volumes,
        }));
    }
    found.extend(unused.into_values());
    found.sort();
    found
}

fn is_system(path: &str) -> bool {
    path == "/" || SYSTEM_DIRECTORIES.iter().any(|directory| Path::new(path).starts_with(directory))
}

/// Returns `None` unless the PersistentVolume is a directory of a node, or can be used on only one node.
fn on_node(volume: &Value) -> Option<LocalData> {
    let spec = &volume["spec"];
    let terms = entries(&spec["nodeAffinity"]["required"]["nodeSelectorTerms"])
        .iter()
        .flat_map(|it| entries(&it["matchExpressions"]));
    let mut hosts = terms.filter(|it| {
        ["hostname", "node", "nodename", "nodeid"]
            .contains(&text(&it["key"]).rsplit('/').next().unwrap_or_default())
    });
    let node = hosts.next().and_then(|it| it["values"][0].as_str());
    let place = spec["local"]["path"]
        .as_str()
        .or(spec["hostPath"]["path"].as_str())
        .or(node.and(spec["csi"]["driver"].as_str()))?;
    let object = format!("PersistentVolume {}", text(&volume["metadata"]["name"]));
    Some(LocalData { node: node.unwrap_or_default().into(), object, volumes: vec![place.into()] })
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
            pod("osd", json!({ "hostPath": { "path": "/var/lib/rook" } })),
            pod("web", claim("zonal")),
        ];
        let volumes = [
            volume("disk", "local", "kubernetes.io/hostname"),
            volume("idle", "csi", "topology.topolvm.io/node"),
            volume("zonal", "csi", "topology.kubernetes.io/zone"),
        ];
        assert_eq!(
            Vec::from_iter(find(&pods, &volumes).iter().map(ToString::to_string)),
            [
                "pod a/cache on w1: emptyDir tmp",
                "pod a/db on w1: PersistentVolume disk (/srv)",
                "pod a/osd on w1: hostPath /var/lib/rook",
                "PersistentVolume idle on w2: lvm"
            ]
        );
    }
}
