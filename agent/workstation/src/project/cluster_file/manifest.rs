//! Checks the objects of a manifest, leaves out Helm hooks that are no part of an installation, and sets a default namespace.
//!
//! The text is edited in place. Writing it again from the parsed values could change what kubectl reads, such as `0644`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::network_policies::is_enforcer;
use super::workload::Workload;
use model::role::manifest::documents::{self, Document, Object};
use model::text::hidden::shown;
use model::text::yaml::tree::Node;

const HOOK_ANNOTATION: &str = "helm.sh/hook";
const INSTALL_HOOKS: [&str; 2] = ["pre-install", "post-install"];
const MAX_ERRORS: usize = 20;
/// Kubernetes' `MaxSecretSize`, which also applies to ConfigMaps.
const MAX_DATA_BYTES: usize = 1 << 20;
/// Kubernetes' `TotalAnnotationSizeLimitB`.
const MAX_ANNOTATIONS_BYTES: usize = 256 << 10;
/// Kubernetes' `MaxRequestBodyBytes`. etcd's limit is lower by default, but can be raised.
const MAX_REQUEST_BYTES: usize = 3 << 20;
const PLAIN_OBJECTS: &str =
    "use plain Kubernetes objects, such as the output of `helm template` or `kubectl kustomize`";

#[derive(Default)]
pub struct Prepared {
    /// The text for the nodes, if it differs from the operator's.
    pub text: Option<String>,
    /// Each message continues a sentence that starts with the file's name, and has a remedy.
    pub errors: Vec<(String, &'static str)>,
    pub skipped_hooks: Vec<String>,
    /// The Jobs and Pods that Helm would run once, at the installation.
    pub install_jobs: Vec<String>,
    pub secrets_with_keys: Vec<String>,
    /// The Namespaces that the manifest creates.
    pub namespaces: BTreeSet<String>,
    pub network_policies: Vec<String>,
    pub has_policy_enforcer: bool,
    pub with_host_ports: Vec<Workload>,
}

pub fn prepare(text: &str, namespace: Option<&str>) -> Prepared {
    let (mut prepared, mut kept, mut is_changed, mut count) = (Prepared::default(), String::new(), false, 0);
    for document in documents::parse(text) {
        let document = match document {
            Ok(document) => document,
            Err(error) => {
                prepared.errors.push((error.to_string(), PLAIN_OBJECTS));
                return prepared;
            }
        };
        // A chart's loop without iterations gives such a List. kubectl's validation would reject the whole file.
        if matches!(document.root.get("items"), Some(Node::Scalar { text: None, .. })) {
            is_changed = true;
            continue;
        }
        let objects = document.objects();
        let hooks = document.root.at(&["metadata", "annotations", HOOK_ANNOTATION]);
        let label = || Vec::from_iter(objects.iter().map(describe)).join(", ");
        match hooks {
            Some(hooks)
                if !hooks.split(',').any(|it| INSTALL_HOOKS.contains(&&*it.trim().to_lowercase())) =>
            {
                prepared.skipped_hooks.push(format!("{} ({})", label(), shown(hooks)));
                is_changed = true;
                continue;
            }
            Some(_) if matches!(document.root.at(&["kind"]), Some("Job" | "Pod")) => {
                prepared.install_jobs.push(label())
            }
            _ => {}
        }
        prepared.check(&document, &objects, &mut count);
        let edits = BTreeMap::from_iter(
            objects.iter().filter_map(|it| set_namespace(&document.text, it, namespace?)),
        );
        is_changed |= !edits.is_empty();
        kept.push_str("---\n");
        let mut done = 0;
        for (start, (end, replacement)) in edits {
            kept.extend([&document.text[done..start], &replacement]);
            done = end;
        }
        kept.extend([&document.text[done..], if document.text.ends_with('\n') { "" } else { "\n" }]);
    }
    if count == 0 {
        prepared.errors.push(("contains no object to install".into(), PLAIN_OBJECTS));
    }
    prepared.errors.truncate(MAX_ERRORS);
    Prepared { text: is_changed.then_some(kept), ..prepared }
}

fn describe(object: &Object<'_>) -> String {
    shown(&format!("{} {}", object.kind.unwrap_or("object"), object.name().unwrap_or("without a name")))
}

impl Prepared {
    /// `count` is the number of objects so far.
    fn check(&mut self, document: &Document<'_>, objects: &[Object<'_>], count: &mut usize) {
        // Charts often repeat a label, which is harmless. At the top level, kubectl would drop a whole object.
        if let Some(span) =
            document.root.duplicate_key().and_then(Node::span).filter(|_| self.errors.len() < MAX_ERRORS)
        {
            let cause = format!("repeats a top-level key at line {}", document.line_of(span.start));
            self.errors.push((cause, "separate the objects with a line that has only `---`"));
        }
        for object in objects {
            *count += 1;
            let fields =
                [("apiVersion", object.api_version), ("kind", object.kind), ("metadata.name", object.name())];
            if let Some((field, _)) =
                fields.into_iter().find(|(_, value)| value.is_none() && self.errors.len() < MAX_ERRORS)
            {
                self.errors.push((
                    format!("has no `{field}` in object {count}, in the document at line {}", document.line),
                    PLAIN_OBJECTS,
                ));
            }
            if let Some(excess) = excess(object).filter(|_| self.errors.len() < MAX_ERRORS) {
                self.errors.push((
                    format!("has {}, in the document at line {}, {excess}", describe(object), document.line),
                    "split the object, or put the data into a container image or a volume",
                ));
            }
            self.with_host_ports.extend(Workload::read(document, object, describe(object)));
            match object.kind {
                // Other pod networks have kinds of this name, which the API server accepts only with their CRDs.
                Some("NetworkPolicy") if object.api_version == Some("networking.k8s.io/v1") => {
                    self.network_policies.push(describe(object))
                }
                Some("DaemonSet") => self.has_policy_enforcer |= object.name().is_some_and(is_enforcer),
                Some("Namespace") => self.namespaces.extend(object.name().map(str::to_owned)),
                Some("Secret") if has_private_key(object.node) => {
                    self.secrets_with_keys.push(describe(object))
                }
                _ => {}
            }
        }
    }
}

/// Describes the size limit of the API server that `object` exceeds.
fn excess(object: &Object<'_>) -> Option<String> {
    let entries = |key| object.node.get(key).into_iter().flat_map(Node::entries);
    let sizes = |key, size: fn(&str) -> usize| {
        entries(key).filter_map(move |(name, value)| Some((name.text()?, size(value.text()?))))
    };
    let decoded: fn(&str) -> usize = |it| it.bytes().filter(|b| !b"=\r\n".contains(b)).count() * 3 / 4;
    // A later entry replaces an earlier one, as `stringData` does with `data`.
    let data = match (object.api_version, object.kind) {
        (Some("v1"), Some("ConfigMap")) => {
            BTreeMap::from_iter(sizes("data", str::len).chain(sizes("binaryData", decoded)))
        }
        (Some("v1"), Some("Secret")) => {
            BTreeMap::from_iter(sizes("data", decoded).chain(sizes("stringData", str::len)))
        }
        _ => BTreeMap::new(),
    };
    let annotations = object.node.get("metadata").and_then(|it| it.get("annotations"));
    let limits = [
        ("data", data.values().sum(), MAX_DATA_BYTES),
        ("annotations", annotations.map_or(0, text_bytes), MAX_ANNOTATIONS_BYTES),
        ("keys and values", text_bytes(object.node), MAX_REQUEST_BYTES),
    ];
    let (what, bytes, limit): (_, usize, _) = limits.into_iter().find(|(_, bytes, limit)| bytes > limit)?;
    Some(format!("with {} KiB of {what}, and Kubernetes allows {} KiB", bytes.div_ceil(1024), limit >> 10))
}

fn text_bytes(node: &Node) -> usize {
    match node {
        Node::Scalar { text, .. } => text.as_deref().map_or(0, str::len),
        Node::Sequence(nodes) | Node::Mapping { entries: nodes, .. } => {
            nodes.iter().map(|it| text_bytes(it)).sum()
        }
    }
}

fn has_private_key(secret: &Node) -> bool {
    let values =
        |key| secret.get(key).into_iter().flat_map(Node::entries).filter_map(|(_, value)| value.text());
    let decoded = values("data").filter_map(|it| String::from_utf8(STANDARD.decode(it.trim()).ok()?).ok());
    values("stringData").map(str::to_owned).chain(decoded).any(|it| it.contains("PRIVATE KEY-----"))
}

/// Returns the start, the end and the new text of the edit. kubectl ignores the namespace of a cluster-scoped object.
fn set_namespace(text: &str, object: &Object<'_>, namespace: &str) -> Option<(usize, (usize, String))> {
    let metadata = object.node.get("metadata").filter(|_| object.namespace().is_none())?;
    if let Some(empty) = metadata.get("namespace") {
        let Range { start, end } = empty.span()?;
        return Some((start, (end, format!(" \"{namespace}\""))));
    }
    let start = metadata.entries().next()?.0.span()?.start;
    let entry = match metadata {
        Node::Mapping { is_flow: true, .. } => format!("\"namespace\": \"{namespace}\", "),
        _ => format!("namespace: \"{namespace}\"\n{}", text[..start].rsplit('\n').next().unwrap_or_default()),
    };
    Some((start, (start, entry)))
}
