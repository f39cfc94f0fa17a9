//! Compares the labels and taints of a Node object with the cluster file.

use serde_json::Value;

use crate::project::cluster_file::Node;
use host::api::objects;
use model::config::change::{CONTROL_PLANE_TAINT, Change, Class, NodeEdit};
use model::config::keys::{LABELS, TAINTS};
use model::role::types::{RoleName, Taint};

/// Returns the edit that gives `live` the labels and taints of `node`, and any drift that `changes` does not explain.
///
/// A label or a taint is removed only if the cluster file used to specify it.
pub fn plan(node: &Node, live: &objects::Node, changes: &[Change]) -> (NodeEdit, Option<Change>) {
    let (mut edit, mut drifted) = (NodeEdit::default(), Vec::new());
    let labels = &node.settings.labels;
    for key in changes.iter().filter_map(|change| change.key.strip_prefix(LABELS)) {
        edit.labels.insert(key.into(), labels.get(key).cloned());
    }
    for (key, value) in labels.iter().filter(|(key, value)| live.metadata.labels.get(*key) != Some(value)) {
        if edit.labels.insert(key.clone(), Some(value.clone())).is_none() {
            drifted.push(format!("label {key}"));
        }
    }
    let or_default = |taints: &Value| -> Vec<Taint> {
        let default = CONTROL_PLANE_TAINT.parse().ok().filter(|_| node.role == RoleName::ControlPlane);
        serde_json::from_value(taints.clone()).unwrap_or_else(|_| Vec::from_iter(default))
    };
    // Without the key `taints`, an operator is free to remove kubeadm's default taint with kubectl.
    let listed = node.settings.taints.clone().unwrap_or_default();
    let (old, new) = match changes.iter().find(|change| change.key == TAINTS).and_then(Change::values) {
        Some((from, to)) => (or_default(from), or_default(to)),
        None => (listed.clone(), listed),
    };
    let is_set = |taint: &Taint| {
        let mut taints = live.spec.taints.iter();
        taints.any(|it| {
            it.key == taint.key
                && it.effect == taint.effect
                && it.value.as_deref().unwrap_or_default() == taint.value
        })
    };
    edit.remove_taints = old.iter().filter(|taint| !new.contains(taint)).cloned().collect();
    edit.add_taints = new.into_iter().filter(|taint| !is_set(taint)).collect();
    let lost = Vec::from_iter(edit.add_taints.iter().filter(|taint| old.contains(taint)));
    drifted.extend(lost.iter().map(|taint| format!("taint {taint}")));
    let class =
        if lost.iter().any(|taint| taint.effect == "NoExecute") { Class::Drain } else { Class::Reload };
    if node.role == RoleName::ControlPlane && !live.is_control_plane() {
        let NodeEdit { labels, add_taints, .. } =
            NodeEdit::marking_control_plane(node.settings.taints.as_deref());
        edit.labels.extend(labels);
        edit.add_taints = add_taints.into_iter().filter(|taint| !is_set(taint)).collect();
        drifted.push("the control plane role".into());
    }
    (edit, (!drifted.is_empty()).then(|| Change::drift("Node object", class, drifted)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use model::config::change::Difference;
    use model::role::NodeSettings;

    fn planned(
        labels: Value,
        taints: Value,
        live: Value,
        changes: &[(&str, Value, Value)],
    ) -> (Value, Option<String>) {
        let node = Node {
            address6: None,
            pool: None,
            size: Default::default(),
            place: Default::default(),
            disks: Vec::new(),
            host: Default::default(),
            name: "cp1".parse().unwrap(),
            role: RoleName::ControlPlane,
            address: "10.0.0.11/24".parse().unwrap(),
            mac: "52:54:00:00:00:01".parse().unwrap(),
            cards: Vec::new(),
            settings: NodeSettings {
                labels: serde_json::from_value(labels).unwrap(),
                taints: serde_json::from_value(taints).unwrap(),
                ..NodeSettings::default()
            },
        };
        let mut live = live;
        live["labels"][model::config::change::CONTROL_PLANE_LABEL] = "".into();
        let live = json!({ "metadata": { "name": "cp1", "uid": "1", "labels": live["labels"] }, "spec": { "taints": live["taints"] } });
        let changes = changes.iter().cloned().map(|(key, from, to)| Change {
            key: key.into(),
            class: Class::Reload,
            difference: Difference::Value { from, to },
            note: None,
        });
        let (edit, drift) = plan(&node, &serde_json::from_value(live).unwrap(), &Vec::from_iter(changes));
        (json!(edit), drift.map(|it| format!("{} {it}", it.class)))
    }

    #[test]
    fn only_labels_and_taints_from_the_file_are_removed() {
        let live = json!({ "labels": { "old": "1", "manual": "1" }, "taints": [{ "key": "manual", "effect": "NoSchedule" }] });
        let changes = [("labels.old", json!("1"), Value::Null), ("taints", Value::Null, json!([]))];
        let edit = json!({ "labels": { "old": null }, "removeTaints": [CONTROL_PLANE_TAINT] });
        assert_eq!(planned(json!({}), json!([]), live.clone(), &changes), (edit, None));
        assert_eq!(planned(json!({}), Value::Null, live, &[]), (json!({}), None));
    }

    #[test]
    fn label_or_taint_removed_with_kubectl_is_drift() {
        let (edit, drift) =
            planned(json!({ "a": "1" }), json!(["b:NoExecute"]), json!({ "labels": {} }), &[]);
        assert_eq!(edit, json!({ "labels": { "a": "1" }, "addTaints": ["b:NoExecute"] }));
        assert_eq!(drift.unwrap(), "drain Node object: differs in label a, taint b:NoExecute");
    }
}
