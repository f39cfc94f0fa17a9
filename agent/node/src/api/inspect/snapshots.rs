//! Lists the snapshots that this node can restore: its own, and all nodes' copies in `[snapshots] folder`.

use std::path::{Path, PathBuf};

use crate::system::snapshots::list::{KEYS, SEALED_KEYS, Snapshot, all, all_in};
use crate::system::snapshots::{contents, replaced};
use host::Host;
use host::error::StepError;
use model::node_api::views::StoredSnapshot;
use model::role::NodeSpec;

/// Returns the replaced data, and then the other snapshots, each oldest first. A workstation of release 0.5.0
/// takes the last one as the latest.
pub fn list(host: &dyn Host, spec: Option<&NodeSpec>) -> Result<Vec<StoredSnapshot>, StepError> {
    let stored = |(name, Snapshot { record, pre_upgrade, directory, .. })| {
        let checked = contents::last_check(host, &directory);
        StoredSnapshot {
            name,
            taken: record.taken.to_string(),
            revision: record.revision,
            bytes: record.bytes,
            kubernetes: record.kubernetes,
            pre_upgrade,
            has_keys: host::may_exist(host, directory.join(KEYS)),
            has_sealed_keys: host::may_exist(host, directory.join(SEALED_KEYS)),
            needs_keys: checked.as_ref().map(|it| it.keys.clone()),
            damage: checked.and_then(|it| it.damage),
        }
    };
    Ok(named(host, spec)?.into_iter().map(stored).collect())
}

/// Returns the directory of a listed snapshot. `name` is only compared, and never used as a path.
pub fn find(host: &dyn Host, spec: Option<&NodeSpec>, name: &str) -> Result<PathBuf, StepError> {
    let found = named(host, spec)?.into_iter().find(|(known, _)| known == name);
    found.map(|(_, snapshot)| snapshot.directory).ok_or_else(|| {
        StepError::permanent(
            format!("this node has no snapshot {name}"),
            "choose a snapshot from `kindling snapshot list`",
        )
    })
}

fn named(host: &dyn Host, spec: Option<&NodeSpec>) -> Result<Vec<(String, Snapshot)>, StepError> {
    let directory =
        spec.and_then(|spec| Some(Path::new(spec.snapshots.folder.as_ref()?).join(spec.cluster.as_str())));
    // A broken network share must not keep the node from restoring its own snapshots.
    let copies = directory.and_then(|it| copies(host, &it).inspect_err(|error| log::warn!("{error}")).ok());
    let mut list = copies.unwrap_or_default();
    list.extend(all(host)?.into_iter().chain(replaced::snapshots(host)?).map(|it| with_name("", it)));
    list.sort_by_key(|(_, it)| (!it.replaced, it.record.taken));
    Ok(list)
}

fn copies(host: &dyn Host, directory: &Path) -> Result<Vec<(String, Snapshot)>, StepError> {
    let mut list = Vec::new();
    for node in host.list(directory).map_err(|error| StepError::file("read", directory, &error))? {
        list.extend(
            all_in(host, &directory.join(&node))?.into_iter().map(|it| with_name(&format!("{node}/"), it)),
        );
    }
    Ok(list)
}

fn with_name(prefix: &str, snapshot: Snapshot) -> (String, Snapshot) {
    (format!("{prefix}{}", snapshot.directory.file_name().unwrap_or_default().display()), snapshot)
}
