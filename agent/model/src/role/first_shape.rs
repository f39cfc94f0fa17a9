//! The first shape of role file version 1, which release 0.1.0 renders and reads.
//!
//! | first shape | current shape |
//! |---|---|
//! | `labels`, `taints` | `node.labels`, `node.taints` |
//! | `proxy.kind`, only on nodes that run the proxy | `endpoint.proxy`, on every node |
//! | `control_plane.first` | none: the control plane nodes bootstrap together |
//!
//! The agent writes such a file back in the same shape, so the previous agent can read it after a rollback.

use toml::{Table, Value};

use super::shared::{Registry, host_of};

use super::types::RuntimeName;
use crate::text::input::Findings;

/// The layout of a role file on disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Shape {
    #[default]
    Current,
    /// `first` is the value of `control_plane.first`, which only the previous agent uses.
    First { first: bool },
}

/// Returns whether the keys of a role file are those of the first shape.
pub(super) fn matches(keys: &Findings) -> bool {
    let is_current =
        ["endpoint.proxy", "node", "kubelet", "flannel", "snapshots"].iter().any(|key| keys.has(key));
    !is_current
        && keys.has("proxy") == keys.has("proxy.kind")
        && keys.has("control_plane") == keys.has("control_plane.first")
}

/// Converts a role file that was read in the first shape from the current layout back to that shape.
pub(super) fn convert(file: &mut Table, first: bool) {
    if let Some(Value::Table(node)) = file.remove("node") {
        file.extend(node);
    }
    let kind = table(file, "endpoint").and_then(|endpoint| endpoint.remove("proxy"));
    if let (Some(proxy), Some(kind)) = (table(file, "proxy"), kind) {
        proxy.insert("kind".into(), kind);
    }
    if let Some(control_plane) = table(file, "control_plane") {
        control_plane.insert("first".into(), first.into());
    }
}

fn table<'a>(file: &'a mut Table, key: &str) -> Option<&'a mut Table> {
    file.get_mut(key)?.as_table_mut()
}

/// Adds an entry for each HTTPS mirror that inherited its registry's TLS settings in the first shape.
///
/// Today only a mirror's own entry applies to it. Without this, pulls from such a mirror would fail after an upgrade.
pub(super) fn with_mirror_trust(registries: &[Registry], runtime: RuntimeName) -> Vec<Registry> {
    let mut all = registries.to_vec();
    for registry in registries {
        let (ca, insecure) = match runtime {
            RuntimeName::Containerd => (registry.ca.clone(), registry.insecure),
            RuntimeName::Crio => (None, registry.insecure),
            RuntimeName::Docker => (None, false),
        };
        for mirror in registry.mirrors.iter().filter(|mirror| mirror.starts_with("https://")) {
            let host = host_of(mirror);
            if (ca.is_some() || insecure) && all.iter().all(|known| known.host != host) {
                all.push(Registry {
                    host: host.to_owned(),
                    mirrors: Vec::new(),
                    insecure,
                    plain_http: false,
                    ca: ca.clone(),
                    username: None,
                    password: None,
                });
            }
        }
    }
    all
}
