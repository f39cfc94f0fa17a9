//! Reads the ports and the placement of a workload's pods from a manifest.

use std::ops::Range;

use serde_json::{Map, Value, json};

use host::api::objects::PodSpec;
use model::role::manifest::documents::{Document, Object};
use model::text::yaml::tree::Node;

/// A workload in a manifest whose pods use ports of their node.
#[derive(Debug)]
pub struct Workload {
    /// The kind and the name.
    pub name: String,
    pub pod: PodSpec,
    /// The line of the first port with each number.
    pub lines: Vec<(u16, usize)>,
}

/// The workloads of one table of `[[manifests]]`, with the place at which their errors are reported.
#[derive(Debug)]
pub struct Workloads {
    pub key: String,
    pub span: Range<usize>,
    pub file: String,
    pub workloads: Vec<Workload>,
}

impl Workload {
    /// Accepts any kind with a pod template at the usual place, so that custom resources count too.
    pub fn read(document: &Document<'_>, object: &Object<'_>, name: String) -> Option<Self> {
        let spec = object.node.get("spec")?;
        let of_job = spec.get("jobTemplate").and_then(|it| it.get("spec")).unwrap_or(spec);
        let pod = if object.kind == Some("Pod") { spec } else { of_job.get("template")?.get("spec")? };
        if spec.at(&["replicas"]) == Some("0") || spec.get("suspend").is_some_and(is_true) {
            return None;
        }
        let containers =
            ["containers", "initContainers"].map(|key| pod.get(key).map_or(&[][..], Node::items));
        let [main, init] = containers
            .map(|list| Vec::from_iter(list.iter().map(|it| pick(it, &["ports", "restartPolicy"]))));
        let mut value = pick(pod, &["nodeName", "nodeSelector", "tolerations", "hostNetwork"]);
        value["affinity"] = pod.get("affinity").map_or(json!({}), |it| pick(it, &["nodeAffinity"]));
        (value["containers"], value["initContainers"]) = (json!(main), json!(init));
        // The API server rejects a pod that cannot be read here.
        let pod: PodSpec = serde_json::from_value(value).ok()?;
        pod.node_ports().next()?;
        let ports = containers.into_iter().flatten().filter_map(|it| it.get("ports")).flat_map(Node::items);
        let numbers =
            ports.filter_map(|it| it.get(if pod.host_network { "containerPort" } else { "hostPort" }));
        let lines =
            numbers.filter_map(|it| Some((it.text()?.parse().ok()?, document.line_of(it.span()?.start))));
        Some(Self { name, lines: lines.collect(), pod })
    }
}

/// kubectl reads YAML 1.1.
fn is_true(node: &Node) -> bool {
    node.text().is_some_and(|it| matches!(&*it.to_lowercase(), "true" | "yes" | "y" | "on"))
}

fn pick(mapping: &Node, keys: &[&str]) -> Value {
    let entries = keys.iter().filter_map(|key| Some(((*key).to_owned(), to_json(key, mapping.get(key)?)?)));
    Value::Object(Map::from_iter(entries))
}

/// The tree has no types, so they follow from the `key`. Returns `None` for null.
fn to_json(key: &str, node: &Node) -> Option<Value> {
    match (node, key) {
        (Node::Sequence(items), _) => Some(items.iter().filter_map(|it| to_json("", it)).collect()),
        (Node::Mapping { .. }, _) => Some(pick(node, &keys(node))),
        (_, "hostPort" | "containerPort") => node.text()?.parse::<u16>().ok().map(Value::from),
        (_, "hostNetwork") => Some(is_true(node).into()),
        _ => node.text().map(Value::from),
    }
}

/// Returns the keys of a mapping, with those that it merges.
fn keys(mapping: &Node) -> Vec<&str> {
    let mut all = Vec::new();
    for (key, value) in mapping.entries() {
        match key.text() {
            Some("<<") => {
                all.extend(keys(value).into_iter().chain(value.items().iter().flat_map(|it| keys(it))))
            }
            name => all.extend(name),
        }
    }
    all
}
