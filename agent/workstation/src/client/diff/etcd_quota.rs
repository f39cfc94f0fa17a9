//! Refuses a quota with which etcd would reject all writes.

use serde_json::Value;

use crate::client::node_api::Fleet;
use crate::project::cluster_file::Node;
use host::api::etcd::effective_quota;
use host::api::etcd::space::MIN_FREE_BYTES;
use model::config::change::{Class, Comparison};
use model::node_api::call::View;
use model::node_api::views::EtcdView;
use model::render::ETCD_QUOTA;

pub const KEY: &str = "etcd_args.quota-backend-bytes";

/// Marks a change of the quota as not possible if the database of `node` would not fit.
pub(super) fn check(fleet: &Fleet, node: &Node, comparison: &mut Comparison) {
    let Some(change) = comparison.changes.iter_mut().find(|it| it.key == KEY && comparison.joined) else {
        return;
    };
    let size = fleet.get::<EtcdView>(node, View::Etcd).ok().and_then(|it| it.status).map(|it| it.bytes);
    if let Some(remedy) = change.values().and_then(|(old, new)| remedy(quota(old), quota(new)?, size)) {
        (change.class, change.note, comparison.class) =
            (Class::NotPossible, Some(remedy), Class::NotPossible);
    }
}

/// Returns `None` for a value that etcd rejects itself, which reverts the change.
fn quota(flag: &Value) -> Option<u64> {
    flag.as_str().map_or(Some(ETCD_QUOTA), |text| text.replace('_', "").parse().ok().map(effective_quota))
}

/// A member that is down has no known size. Its quota can still be raised.
fn remedy(old: Option<u64>, new: u64, size: Option<u64>) -> Option<String> {
    match size {
        Some(size) if new < size + MIN_FREE_BYTES => Some(format!(
            "the database has {} MiB: set well above {} bytes, or first shrink it with `kindling etcd defrag`",
            size >> 20,
            size + MIN_FREE_BYTES
        )),
        None if old.is_some_and(|old| new < old) => {
            Some("keep the current quota until `kindling etcd status` shows the size of each database".into())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn quota_must_exceed_a_known_size_and_is_not_lowered_blindly() {
        const GIB: u64 = 1 << 30;
        for (new, size, is_refused) in [
            (json!("4294967296"), Some(3 * GIB), false),
            (json!("4294967296"), Some(4 * GIB - 1), true),
            (json!(null), Some(7 * GIB), false),
            (json!(null), Some(9 * GIB), true),
            (json!("0"), Some(3 * GIB), true),
            (json!("-1"), Some(99 * GIB), false),
            (json!("4294967296"), None, true),
            (json!("17_179_869_184"), None, false),
        ] {
            assert_eq!(
                remedy(Some(10 * GIB), quota(&new).unwrap(), size).is_some(),
                is_refused,
                "{new} {size:?}"
            );
        }
    }
}
