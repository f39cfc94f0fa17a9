//! The stored JSON formats. Each fixture must stay readable without loss, and each variant that is read survives a round trip.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use model::config::Staged;
use model::config::trial::Trial;
use model::upgrade::Plan;
use node::reconfigure::trial::Undo;
use node::system::config::applied::Applied;

fn assert_lossless<T: Serialize + DeserializeOwned>(name: &str) -> Value {
    let text =
        std::fs::read_to_string(format!("{}/tests/data/apply/{name}.json", env!("CARGO_MANIFEST_DIR")))
            .unwrap();
    let stored: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(json!(serde_json::from_str::<T>(&text).unwrap()), stored, "{name}");
    for (change, variant) in variants(&stored) {
        let Ok(read) = serde_json::from_value::<T>(variant) else { continue };
        let written =
            serde_json::to_string(&read).unwrap_or_else(|error| panic!("{name}: {change}: {error}"));
        let again = serde_json::from_str::<T>(&written).map(|it| json!(it));
        assert_eq!(
            again.unwrap_or_else(|error| panic!("{name}: {change}: {error}")),
            json!(read),
            "{name}: {change}"
        );
    }
    stored
}

/// Returns every copy of `value` in which one value is missing or extreme, with a description of the change.
fn variants(value: &Value) -> Vec<(String, Value)> {
    let with = |values: &[Value]| values.iter().map(|it| (format!(" = {it}"), it.clone())).collect();
    let replaced = |key: String, inner: &Value| {
        let replace = move |(change, new)| {
            let mut copy = value.clone();
            *copy.pointer_mut(&format!("/{}", key.replace('~', "~0").replace('/', "~1"))).unwrap() = new;
            (format!(".{key}{change}"), copy)
        };
        Vec::from_iter(variants(inner).into_iter().map(replace))
    };
    match value {
        Value::Object(table) => Vec::from_iter(table.iter().flat_map(|(key, inner)| {
            let mut without = table.clone();
            without.remove(key);
            [vec![(format!(".{key} removed"), without.into())], replaced(key.clone(), inner)].concat()
        })),
        Value::Array(items) => {
            [with(&[json!([])]), items.first().map_or(vec![], |it| replaced("0".into(), it))].concat()
        }
        Value::String(_) => with(&[json!(""), json!("é\"\\\n")]),
        Value::Number(_) => with(&[json!(0), json!(u32::MAX)]),
        Value::Bool(flag) => with(&[json!(!flag)]),
        Value::Null => Vec::new(),
    }
}

#[test]
fn stored_formats_are_read_whole_and_a_newer_version_is_refused() {
    assert_lossless::<Plan>("plan-3");
    assert_lossless::<Plan>("plan-3-ramp-1");
    assert_lossless::<Plan>("plan-4");
    assert_lossless::<Plan>("../update/plan-5");
    assert_lossless::<model::status::Status>("../released/a24548a8/nodes/master1.status");
    assert_lossless::<Plan>("../released/a24548a8/upgrade/stage-plan");
    assert_lossless::<model::update::ArchiveList>("../released/a24548a8/upgrade/archives");
    assert_lossless::<workstation::client::rollout::estimate::Durations>(
        "../released/a24548a8/upgrade/durations",
    );
    assert_lossless::<node::system::config::key_history::KeyHistory>("keys-1");
    assert_lossless::<node::rollout::node::version_switch::Switch>("../update/version-switch-1");
    assert_lossless::<node::system::snapshots::list::Metadata>("../released/a24548a8/snapshot");
    assert_lossless::<Staged>("staged-1");
    assert_lossless::<Undo>("undo-1");
    assert_lossless::<Applied>("applied-1");
    assert_lossless::<Applied>("../released/e6286544/applied/applied");
    assert_lossless::<node::system::ledger::store::Stored>("ledger-1");
    for release in ["21dc7198", "a24548a8"] {
        assert_lossless::<Applied>(&format!("../released/{release}/applied/applied"));
        assert_lossless::<node::system::ledger::store::Stored>(&format!(
            "../released/{release}/applied/ledger"
        ));
    }
    assert_lossless::<node::system::snapshots::contents::Check>("check-1");
    assert_lossless::<workstation::project::directory::seen::Seen>("seen-1");
    assert_lossless::<workstation::project::directory::seen::Seen>("seen-1-rollouts-1");
    assert_lossless::<model::ledger::history::Origin>("origin-reversals-1");
    assert_lossless::<host::api::revocations::SignedList>("revocations-1");
    assert_lossless::<workstation::project::directory::restore_attempt::Record>("restore-1");
    assert_lossless::<model::ledger::key_record::KeyRecord>("identity-1");
    let mut trial = assert_lossless::<Trial>("trial-1");
    trial["version"] = 2.into();
    assert!(serde_json::from_value::<Trial>(trial).is_err());
}
