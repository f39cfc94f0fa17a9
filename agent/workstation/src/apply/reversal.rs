//! Decides whether a change conflicts with an earlier one. The history has no values, so this compares digests.

use serde_json::{Value, json};

use model::config::VersionedSet;
use model::config::change::{Change, Class, Difference};
use model::digest::sha256;
use model::ledger::history::Origin;

/// The history lists at most this many keys for one rollout.
pub const MAX_LISTED_CHANGES: usize = 20;
/// A larger change is recorded without digests, and then conflicts with every change.
const MAX_REVERSALS: usize = 1000;
const DIGEST_CHARS: usize = 8;

fn digest(parts: Value) -> String {
    sha256(parts.to_string())[..DIGEST_CHARS].into()
}

/// Lists the new value, and each item that a list gains or loses.
fn effects(key: &str, from: &Value, to: &Value) -> Vec<String> {
    let [old, new] = [from, to].map(|it| it.as_array().map_or(&[][..], Vec::as_slice));
    let added = new.iter().filter(|it| !old.contains(it)).map(|it| json!([key, "add", it]));
    let removed = old.iter().filter(|it| !new.contains(it)).map(|it| json!([key, "remove", it]));
    added.chain(removed).chain([json!([key, "set", to])]).map(digest).collect()
}

/// Repairing drift changes no setting, and the ledger itself protects the encryption keys from an outdated file.
fn is_setting(change: &Change) -> bool {
    let is_key_rotation =
        change.key.starts_with("encryption.") && change.values().is_some_and(|it| !it.1.is_null());
    !matches!(change.difference, Difference::Drift { .. })
        && change.class != Class::NotPossible
        && !is_key_rotation
}

/// Returns the value of [`Origin::reversals`]: a digest of each key, and of what would revert its change.
pub fn reversals<'c>(changes: impl Iterator<Item = &'c Change>) -> VersionedSet {
    let of_change = |change: &Change| {
        let reverted = change.values().map(|(from, to)| effects(&change.key, to, from));
        reverted.into_iter().flatten().chain([digest(json!([change.key]))])
    };
    Some(VersionedSet::from_iter(changes.flat_map(of_change)))
        .filter(|it| it.items.len() <= MAX_REVERSALS)
        .unwrap_or_default()
}

/// Whether `earlier` has changed the key of `change`, or may have.
pub fn overwrites(change: &Change, earlier: &Origin) -> bool {
    is_setting(change)
        && if earlier.reversals.is_empty() {
            earlier.changes.contains(&change.key) || earlier.changes.len() >= MAX_LISTED_CHANGES
        } else {
            earlier.reversals.items.contains(&digest(json!([change.key])))
        }
}

/// Whether `change` brings back a value or a list item as it was before `earlier`, or may do so.
pub fn reverts(change: &Change, earlier: &Origin) -> bool {
    let values = change.values().filter(|_| !earlier.reversals.is_empty());
    overwrites(change, earlier)
        && values.is_none_or(|(from, to)| {
            effects(&change.key, from, to).iter().any(|it| earlier.reversals.items.contains(it))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(key: &str, from: Value, to: Value) -> Change {
        Change {
            key: key.into(),
            class: Class::Reload,
            difference: Difference::Value { from, to },
            note: None,
        }
    }

    fn applied(changes: &[Change]) -> Origin {
        let keys = changes.iter().take(MAX_LISTED_CHANGES).map(|it| it.key.clone());
        Origin { changes: keys.collect(), reversals: reversals(changes.iter()), ..Origin::default() }
    }

    #[test]
    fn previous_value_or_list_item_is_a_revert_and_a_new_one_is_not() {
        for (before, current, next, is_revert) in [
            (json!(5), json!(50), json!(5), true),
            (json!(5), json!(50), json!(60), false),
            (json!(null), json!("a"), json!(null), true),
            (json!(["a"]), json!(["a", "b"]), json!(["a", "c"]), true),
            (json!(["a", "b"]), json!(["a"]), json!(["a", "b", "c"]), true),
            (json!(null), json!(["b"]), json!(["c"]), true),
            (json!(["a"]), json!(["a", "b"]), json!(["b", "c"]), false),
        ] {
            let (earlier, next) =
                (applied(&[change("key", before, current.clone())]), change("key", current, next));
            assert_eq!(reverts(&next, &earlier), is_revert, "{next}");
            assert!(overwrites(&next, &earlier));
            assert!(!overwrites(&Change { key: "other".into(), ..next }, &earlier));
        }
    }

    #[test]
    fn unknown_values_count_as_a_revert() {
        let password = Change { difference: Difference::Hidden, ..change("password", json!(0), json!(1)) };
        assert!(reverts(&password, &applied(std::slice::from_ref(&password))));
        let without_digests = Origin { changes: vec!["key".into()], ..Origin::default() };
        assert!(reverts(&change("key", json!(50), json!(60)), &without_digests));
        assert!(!reverts(&change("other", json!(50), json!(60)), &without_digests));
    }

    #[test]
    fn keys_beyond_the_listed_ones_are_protected() {
        let many = |count| {
            applied(&Vec::from_iter((0..count).map(|it| change(&format!("key{it}"), json!(0), json!(1)))))
        };
        assert!(reverts(&change("key49", json!(1), json!(0)), &many(50)));
        assert!(!reverts(&change("other", json!(1), json!(0)), &many(50)));
        assert!(reverts(&change("key900", json!(1), json!(0)), &many(MAX_REVERSALS)));
    }

    #[test]
    fn drift_and_key_rotations_do_not_conflict() {
        for next in [
            Change::drift("/etc/hosts", Class::Reload, Vec::new()),
            change("encryption.write_key", json!("a"), json!("b")),
        ] {
            assert!(!overwrites(&next, &applied(std::slice::from_ref(&next))));
        }
    }
}
