//! Selects the Node labels that belong into the cluster file.

use std::collections::BTreeMap;

use serde_json::Value;

use super::notes::Notes;
use host::api::objects::Node;

pub const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";
/// The operator sets this label to keep a DaemonSet off the new nodes.
pub const OLD_NODE_LABEL: &str = "kindling/old";
/// The kubelet or kubeadm sets these labels again.
const AUTOMATIC: [&str; 7] = [
    "kubernetes.io/arch",
    "kubernetes.io/hostname",
    "kubernetes.io/os",
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/os",
    CONTROL_PLANE,
    "node.kubernetes.io/exclude-from-external-load-balancers",
];
/// Controllers derive the labels with these prefixes, or with subdomains of them, from a machine's hardware.
const DERIVED_PREFIXES: [&str; 8] = [
    "feature.node.kubernetes.io",
    "profile.node.kubernetes.io",
    "nvidia.com",
    "amd.com",
    "gpu.intel.com",
    "kubevirt.io",
    "topology.csi.vmware.com",
    "csi.proxmox.sinextra.dev",
];
const DERIVED_LABELS: [&str; 2] = ["node.kubernetes.io/instance-type", "beta.kubernetes.io/instance-type"];
/// node-feature-discovery lists its labels in this annotation.
const NFD_LABELS: &str = "nfd.node.kubernetes.io/feature-labels";
const SET_AGAIN: &str =
    "if no controller sets these labels, set them with kubectl after the node's replacement";

/// Returns `PREFIX/*` for a label with a prefix, and the label itself otherwise.
fn group(key: &str) -> String {
    key.split_once('/').map_or(key.into(), |(prefix, _)| format!("{prefix}/*"))
}

fn is_uuid(value: &str) -> bool {
    let digits = value.replace('-', "");
    digits.len() == 32 && digits.bytes().all(|it| it.is_ascii_hexdigit())
}

pub fn of_node(node: &Node, notes: &mut Notes) -> Value {
    let discovered =
        Vec::from_iter(node.metadata.annotations.get(NFD_LABELS).into_iter().flat_map(|it| it.split(',')));
    let mut labels = serde_json::Map::new();
    for (key, value) in node.metadata.labels.iter().filter(|(key, _)| !AUTOMATIC.contains(&key.as_str())) {
        let prefix = format!(".{}", key.split_once('/').unwrap_or_default().0);
        let is_derived = DERIVED_PREFIXES.iter().any(|it| prefix.ends_with(&format!(".{it}")))
            || DERIVED_LABELS.contains(&key.as_str())
            || discovered.contains(&key.as_str());
        if is_derived {
            let about = format!("nodes.{}.labels.{}", node.name(), group(key));
            notes.omit(&about, "a controller derives these labels from the machine", SET_AGAIN);
        } else if is_uuid(value) || key == OLD_NODE_LABEL {
            let about = format!("nodes.{}.labels.{key}", node.name());
            notes.omit(
                &about,
                "the label identifies the old machine",
                "if the new machine needs it, set its own value",
            );
        } else {
            labels.insert(key.clone(), value.as_str().into());
        }
    }
    labels.into()
}

/// Removes the group of labels that takes the most space in the cluster file. Returns whether there was one.
pub fn remove_largest(table: &mut Value, notes: &mut Notes) -> bool {
    let nodes = table["nodes"].as_object_mut().into_iter().flatten();
    let mut nodes = Vec::from_iter(
        nodes.filter_map(|(name, node)| Some((name, node.get_mut("labels")?.as_object_mut()?))),
    );
    let mut bytes = BTreeMap::<String, usize>::new();
    for (key, value) in nodes.iter().flat_map(|(_, labels)| labels.iter()) {
        *bytes.entry(group(key)).or_default() += key.len() + value.as_str().map_or(0, str::len);
    }
    let Some((largest, _)) = bytes.into_iter().max_by_key(|(_, bytes)| *bytes) else { return false };
    for (name, labels) in
        nodes.iter_mut().filter(|(_, labels)| labels.keys().any(|key| group(key) == largest))
    {
        labels.retain(|key, _| group(key) != largest);
        notes.omit(
            &format!("nodes.{name}.labels.{largest}"),
            "the cluster file would exceed its size limit",
            SET_AGAIN,
        );
    }
    true
}
