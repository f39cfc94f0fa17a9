//! Finds the taints that keep a pod off a node.

use crate::api::objects::{Node, Pod, Taint};

/// The taints of a node that keep the pod away.
pub(super) fn hindered<'a>(node: &'a Node, pod: &'a Pod) -> impl Iterator<Item = &'a Taint> {
    node.spec.taints.iter().filter(|taint| !pod.tolerates(taint))
}

/// The taints that keep the pod away from nodes, in words.
pub(super) fn taints(nodes: &[Node], pod: &Pod) -> Vec<String> {
    let of = |node| {
        hindered(node, pod).map(move |taint| format!("{} has the taint {}", Node::name(node), taint.key))
    };
    nodes.iter().flat_map(of).collect()
}
