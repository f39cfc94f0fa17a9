//! Renders the `extraVolumes` that a control plane component needs for its flags.

use std::collections::BTreeMap;

use super::yaml::Map;
use crate::paths::{AUDIT_LOGS, COMPONENT_FILES, ENCRYPTION_DIRECTORY};
use crate::role::setup::refers_to;

/// Distinguishes these volumes from those that an operator has added by hand.
pub const VOLUME_PREFIX: &str = "kindling-";

/// Mounts directories, because a mounted file would not show an atomic replacement.
pub(super) fn volumes(flags: &BTreeMap<String, String>) -> Option<Vec<Map>> {
    let all = [("files", COMPONENT_FILES), ("encryption", ENCRYPTION_DIRECTORY), ("audit", AUDIT_LOGS)];
    let volume = |(name, path): (&str, &str)| {
        Map::new()
            .with("name", format!("{VOLUME_PREFIX}{name}"))
            .with("hostPath", path)
            .with("mountPath", path)
            .with_some("readOnly", (path != AUDIT_LOGS).then_some(true))
            .with("pathType", "DirectoryOrCreate")
    };
    let used = Vec::from_iter(all.into_iter().filter(|(_, path)| refers_to(flags, path)).map(volume));
    (!used.is_empty()).then_some(used)
}
