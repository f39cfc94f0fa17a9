//! `kindling apply` does not drop the edit of a manifest.

use serde_json::Value;

use crate::node_api::ledger::ALL;
use crate::node_api::{Site, kubernetes};
use model::config::change::{Change, Class, Difference};
use workstation::apply::manifests::refusals;
use workstation::client::diff::Diff;

const TABLE: &str =
    "[[manifests]]\nname = 'a'\ncontent = '{apiVersion: v1, kind: Namespace, metadata: {name: a}}'\n";

fn change(key: &str, from: impl Into<Value>, to: &str) -> Change {
    let difference = Difference::Value { from: from.into(), to: to.into() };
    Change { key: format!("manifests.a.{key}"), class: Class::Reload, difference, note: None }
}

#[test]
fn edit_is_refused_until_the_manifest_has_a_mode() {
    let Some(site) = Site::with_nodes(&ALL) else { return };
    kubernetes::serve(&site.cluster, &site.secrets.ca, |_| true);
    let file = site.read("cluster.toml") + TABLE;
    site.script.lock().unwrap().changes = vec![change("sha256", "old", "new")];
    site.directory.write("cluster.toml", &file);
    for line in ["apply --yes", "apply --direct master1 --yes"] {
        site.expect(line, 78, "the manifest a has been edited");
    }
    for mode in ["once", "sync"] {
        site.directory.write("cluster.toml", &format!("{file}mode = '{mode}'\n"));
        site.expect("apply", 2, "add --yes");
    }

    let mut cluster = site.cluster.clone();
    cluster.manifests_without_mode.insert("a".into());
    let pending = || Change::drift("applied manifests", Class::Reload, vec!["a".into()]);
    for (changes, expected) in [
        (vec![change("sha256", Value::Null, "new")], 0),
        (vec![change("sha256", "failed", "corrected"), pending()], 0),
        (vec![change("mode", "sync", "once"), pending()], 0),
        (vec![change("sha256", "old", "new"), change("mode", "sync", "once"), pending()], 1),
    ] {
        let diff = Diff { cluster: changes, ..Diff::default() };
        assert_eq!(refusals(&cluster, &diff).len(), expected, "{diff}");
    }
}
