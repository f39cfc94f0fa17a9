//! Finds the data that a cluster loses together with some of its nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;

use serde_json::Value;

use super::json::{entries, text};
use super::objects::{Node, Pod};
use super::paths;
use super::read::Reader;
use crate::kube::KubeError;
use model::text::hidden::shown;

/// How to continue if a node has the only copy of a volume.
pub const REMEDY: &str = "move the data to another node, and delete the claim and its PersistentVolume, or the pod with the hostPath. To give the data up, add --abandon-volumes";
/// How to continue if the volumes cannot be listed.
pub const UNLISTED_REMEDY: &str = "To give up any volumes without the check, add --abandon-volumes";

/// The operating system, Kubernetes and the pod network recreate these paths, and everything below them.
const SYSTEM_PATHS: &str = "/boot /dev /proc /run /sys /var/run /var/log \
    /etc/ca-certificates /etc/group /etc/hostname /etc/hosts /etc/localtime /etc/machine-id /etc/os-release /etc/passwd \
    /etc/pki /etc/resolv.conf /etc/ssl /etc/timezone /lib/modules /usr/lib/modules /usr/lib/os-release /usr/src \
    /usr/local/share/ca-certificates /usr/share/ca-certificates /usr/share/zoneinfo /var/lib/dbus \
    /etc/cni /etc/kubernetes /opt/cni /usr/libexec/kubernetes /var/lib/cni /var/lib/kubelet";
/// A pod that mounts one of these directories as a whole inspects the node.
const SYSTEM_ROOTS: [&str; 4] = ["/", "/etc", "/lib", "/usr"];
const BINARY_DIRECTORIES: [&str; 4] = ["/bin", "/sbin", "/usr/bin", "/usr/sbin"];

/// Returns the path of a pod's `volume` if that is a hostPath outside the system's directories.
pub fn host_path(volume: &Value) -> Option<&str> {
    volume["hostPath"]["path"].as_str().filter(|path| {
        let path = Path::new(path);
        !SYSTEM_ROOTS.iter().any(|it| path == Path::new(it))
            && !SYSTEM_PATHS.split(' ').any(|it| path.starts_with(it))
    })
}

pub fn is_static(pod: &Value) -> bool {
    !pod["metadata"]["annotations"]["kubernetes.io/config.mirror"].is_null()
}

/// The last part of a label, such as `hostname` for `kubernetes.io/hostname`.
fn label_name(requirement: &Value) -> &str {
    text(&requirement["key"]).rsplit('/').next().unwrap_or_default()
}

/// Whether the values are node names. Each CSI driver has its own label for that.
fn lists_nodes(requirement: &Value) -> bool {
    ["hostname", "node", "nodename", "nodeid", "metadata.name"].contains(&label_name(requirement))
        && !["NotIn", "Exists", "DoesNotExist"].contains(&text(&requirement["operator"]))
}

/// <https://kubernetes.io/docs/concepts/scheduling-eviction/assign-pod-node/#operators>
fn accepts(requirement: &Value, value: Option<&str>) -> bool {
    let is_listed = value.is_some_and(|value| entries(&requirement["values"]).iter().any(|it| it == value));
    let number = |text: &str| text.parse::<i64>().ok();
    let numbers = value.and_then(number).zip(number(text(&requirement["values"][0])));
    match text(&requirement["operator"]) {
        "NotIn" => !is_listed,
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers.is_some_and(|(value, limit)| value > limit),
        "Lt" => numbers.is_some_and(|(value, limit)| value < limit),
        _ => is_listed,
    }
}

type Labels = BTreeMap<String, String>;

#[derive(Clone, Copy)]
pub struct PersistentVolume<'a>(pub &'a Value);

impl<'a> PersistentVolume<'a> {
    pub fn name(self) -> &'a str {
        text(&self.0["metadata"]["name"])
    }

    /// Returns `NAMESPACE/NAME`. A retained volume keeps the reference to its deleted claim.
    pub fn claim(self) -> Option<String> {
        let claim = &self.0["spec"]["claimRef"];
        Some(format!("{}/{}", text(&claim["namespace"]), claim["name"].as_str()?))
    }

    /// Returns the path of a `local` or `hostPath` volume.
    pub fn path(self) -> Option<&'a str> {
        let spec = &self.0["spec"];
        spec["local"]["path"].as_str().or(spec["hostPath"]["path"].as_str())
    }

    pub fn driver(self) -> Option<&'a str> {
        self.0["spec"]["csi"]["driver"].as_str()
    }

    /// Returns the first node that the affinity specifies by name.
    pub fn named_node(self) -> Option<&'a str> {
        self.requirements().find(|it| lists_nodes(it))?["values"][0].as_str()
    }

    fn terms(self) -> &'a [Value] {
        entries(&self.0["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"])
    }

    fn requirements(self) -> impl Iterator<Item = &'a Value> {
        self.terms().iter().flat_map(requirements_of)
    }

    /// A node matches by its name too, because a dead node's Node may have been deleted with its labels.
    fn is_usable_on(self, node: &str, labels: &Labels) -> bool {
        let is_named = |it: &Value| lists_nodes(it) && accepts(it, Some(node));
        let is_met = |it: &Value| match text(&it["key"]) {
            "metadata.name" => accepts(it, Some(node)),
            key => is_named(it) || accepts(it, labels.get(key).map(String::as_str)),
        };
        let matches = |term: &Value| match labels.is_empty() {
            true => requirements_of(term).any(is_named),
            false => requirements_of(term).next().is_some() && requirements_of(term).all(is_met),
        };
        self.terms().is_empty() || self.terms().iter().any(matches)
    }

    /// Whether the volume is on shared storage, which a new node in the same zone can attach.
    fn is_zonal(self) -> bool {
        self.path().is_none()
            && self
                .requirements()
                .all(|it| ["zone", "region"].iter().any(|end| label_name(it).ends_with(end)))
    }

    fn is_released(self) -> bool {
        ["Released", "Failed"].contains(&text(&self.0["status"]["phase"]))
    }

    /// False if no claim has used the volume, or if its owner has chosen to have it deleted with its claim.
    fn has_data(self) -> bool {
        let is_deleted = self.is_released() && self.0["spec"]["persistentVolumeReclaimPolicy"] == "Delete";
        let is_unused = self.0["status"]["phase"] == "Available" && self.claim().is_none();
        !is_deleted && !is_unused
    }
}

fn requirements_of(term: &Value) -> impl Iterator<Item = &Value> {
    entries(&term["matchExpressions"]).iter().chain(entries(&term["matchFields"]))
}

impl fmt::Display for PersistentVolume<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.is_released() { "released by " } else { "" };
        let claim = self.claim().map_or("no claim".into(), |claim| format!("{state}claim {claim}"));
        let place = self.path().or(self.driver()).map(|it| format!(", {it}")).unwrap_or_default();
        write!(f, "PersistentVolume {} ({claim}{place})", self.name())
    }
}

/// A volume that is lost, or becomes unusable, if a node is removed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stranded {
    pub node: String,
    pub volume: String,
    /// False for scratch data, for a DaemonSet's state, and for a volume that is empty or on shared storage.
    pub is_only_copy: bool,
    /// The directory on the node, if the volume specifies one.
    pub path: Option<String>,
}

impl Stranded {
    /// Whether the volume is on the file system at `mount`. On a node, /mnt links to /var/mnt.
    pub fn is_below(&self, mount: &str) -> bool {
        let Some(path) = self.path.as_deref().map(Path::new) else { return false };
        let resolved = path
            .strip_prefix("/mnt")
            .map_or_else(|_| path.into(), |it| Path::new(model::paths::MOUNTS).join(it));
        resolved.starts_with(mount) && path.iter().all(|it| it != "..")
    }

    /// Describes the loss, once the operator has accepted it.
    pub fn warning(&self) -> String {
        let action = if self.is_only_copy { "abandoning" } else { "the cluster loses" };
        format!("warning: {action} {}", self.volume)
    }
}

/// Returns why `node` may not be removed, or `None` if it has the only copy of none of the `volumes`.
pub fn refusal(volumes: &[Stranded], node: &str) -> Option<String> {
    let own = volumes.iter().filter(|it| it.is_only_copy && it.node == node);
    let own = Vec::from_iter(own.map(|it| it.volume.as_str()));
    (!own.is_empty())
        .then(|| format!("nothing was changed, because {node} has the only copy of {}", own.join(" and ")))
}

/// Lists the volumes that the cluster loses if all nodes in `leaving` are removed. `live` has the cluster's Nodes.
pub fn stranded(
    api: &impl Reader,
    live: &[Node],
    leaving: &BTreeSet<&str>,
) -> Result<Vec<Stranded>, KubeError> {
    let mut finder = Finder::new(live, leaving);
    api.for_each(&paths::collection::<Pod>(None), |pod: Value| finder.add_pod(&pod))?;
    api.for_each(paths::PERSISTENT_VOLUMES, |volume: Value| finder.add_volume(PersistentVolume(&volume)))?;
    Ok(Vec::from_iter(finder.found))
}

/// Takes all pods, and then all PersistentVolumes, one at a time: a large cluster's pods need gigabytes of memory.
struct Finder<'a> {
    /// The labels of each live or leaving node.
    nodes: BTreeMap<&'a str, &'a Labels>,
    leaving: &'a BTreeSet<&'a str>,
    /// The nodes of the pods that use each claim.
    users: BTreeMap<String, BTreeSet<String>>,
    /// The claims of generic ephemeral volumes, which are deleted with their pod.
    ephemeral: BTreeSet<String>,
    found: BTreeSet<Stranded>,
}

impl<'a> Finder<'a> {
    fn new(live: &'a [Node], leaving: &'a BTreeSet<&'a str>) -> Self {
        static NO_LABELS: Labels = Labels::new();
        let nodes = leaving.iter().map(|name| (*name, &NO_LABELS));
        let nodes = nodes.chain(live.iter().map(|it| (it.name(), &it.metadata.labels))).collect();
        Self { nodes, leaving, users: BTreeMap::new(), ephemeral: BTreeSet::new(), found: BTreeSet::new() }
    }

    fn add(&mut self, node: &str, volume: &str, path: Option<&str>, is_only_copy: bool) {
        if self.leaving.contains(node) {
            self.found.insert(Stranded {
                node: node.into(),
                volume: shown(volume),
                is_only_copy,
                path: path.map(Into::into),
            });
        }
    }

    /// A finished pod counts too: its data is still on the node.
    fn add_pod(&mut self, pod: &Value) {
        let (metadata, spec) = (&pod["metadata"], &pod["spec"]);
        let Some(node) = spec["nodeName"].as_str().filter(|_| !is_static(pod)) else { return };
        let namespace = text(&metadata["namespace"]);
        let name = format!("{namespace}/{}", text(&metadata["name"]));
        let is_per_node = entries(&metadata["ownerReferences"]).iter().any(|it| it["kind"] == "DaemonSet");
        for volume in entries(&spec["volumes"]) {
            if let Some(claim) = volume["persistentVolumeClaim"]["claimName"].as_str() {
                self.users.entry(format!("{namespace}/{claim}")).or_default().insert(node.into());
            } else if volume["ephemeral"].is_object() {
                self.ephemeral.insert(format!("{name}-{}", text(&volume["name"])));
            } else if volume["emptyDir"].is_object() && !is_per_node {
                self.add(node, &format!("emptyDir {} (pod {name})", text(&volume["name"])), None, false);
            } else if let Some(path) = host_path(volume).filter(|_| may_write(spec, volume)) {
                self.add(node, &format!("hostPath {path} (pod {name})"), Some(path), !is_per_node);
            }
        }
    }

    fn add_volume(&mut self, volume: PersistentVolume<'_>) {
        let claim = volume.claim().unwrap_or_default();
        let is_only_copy = volume.has_data() && !volume.is_zonal() && !self.ephemeral.contains(&claim);
        let usable = self.nodes.iter().filter(|(name, labels)| volume.is_usable_on(name, labels));
        let usable = Vec::from_iter(usable.map(|(name, _)| *name));
        let mut description = volume.to_string();
        let holders = if volume.path().is_none() {
            // Each node that can use such a volume has a replica, or reaches it over the network.
            if volume.terms().is_empty() || usable.iter().any(|it| !self.leaving.contains(it)) {
                return;
            }
            usable
        } else if usable.len() == 1 {
            usable
        } else if let Some(users) = self.users.get(&claim).filter(|_| !volume.is_released()) {
            // Each node has a different directory at that path, so the data is where the pods run.
            self.leaving.iter().copied().filter(|it| users.contains(*it)).collect()
        } else if is_only_copy {
            description += ", unless it is on another node: no pod shows which node has it";
            usable
        } else {
            return;
        };
        holders.into_iter().for_each(|node| self.add(node, &description, volume.path(), is_only_copy));
    }
}

/// False for a socket, a device or a binary, and if all containers of the pod mount the hostPath `volume` read-only.
fn may_write(pod_spec: &Value, volume: &Value) -> bool {
    let containers = ["containers", "initContainers"].into_iter().flat_map(|it| entries(&pod_spec[it]));
    let mounts = containers.flat_map(|it| entries(&it["volumeMounts"]));
    let mounts = Vec::from_iter(mounts.filter(|it| it["name"] == volume["name"]));
    !["Socket", "CharDevice", "BlockDevice"].contains(&text(&volume["hostPath"]["type"]))
        && !BINARY_DIRECTORIES.iter().any(|it| Path::new(text(&volume["hostPath"]["path"])).starts_with(it))
        && (mounts.is_empty() || mounts.iter().any(|it| it["readOnly"] != true))
}

#[cfg(test)]
mod tests;
