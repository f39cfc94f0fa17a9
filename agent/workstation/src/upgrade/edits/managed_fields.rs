//! Finds the fields of an API object that someone changed after its installation, using the object's `managedFields`
//! (<https://kubernetes.io/docs/reference/using-api/server-side-apply/#field-management>).

use std::collections::BTreeSet;

use serde_json::Value;

/// The fields that only lead to the interesting fields of a workload or ConfigMap.
const CONTAINING_FIELDS: [&str; 5] = ["spec", "template", "metadata", "containers", "data"];

/// Returns the names of the fields in the object's `spec` or `data` that a manager other than `installers` has set.
pub fn edited(object: &Value, installers: &[&str]) -> Vec<String> {
    let entries = object["metadata"]["managedFields"].as_array().into_iter().flatten();
    let is_edit = |entry: &&Value| !installers.contains(&entry["manager"].as_str().unwrap_or_default());
    let mut names = BTreeSet::new();
    for entry in entries.filter(is_edit) {
        for root in ["f:spec", "f:data"] {
            collect(&entry["fieldsV1"][root], &mut names);
        }
    }
    names.into_iter().collect()
}

/// Adds the field names in a `fieldsV1` tree to `names`. `f:NAME` is a field, and `k:KEY` is a list item.
fn collect(tree: &Value, names: &mut BTreeSet<String>) {
    for (key, children) in tree.as_object().into_iter().flatten() {
        match key.strip_prefix("f:") {
            Some(name) if !CONTAINING_FIELDS.contains(&name) => _ = names.insert(name.to_owned()),
            _ => collect(children, names),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn fields_of_other_managers_are_listed_without_status_and_metadata() {
        let container =
            json!({ "k:{\"name\":\"coredns\"}": { "f:resources": { "f:limits": {} }, "f:env": {} } });
        let object = json!({ "metadata": { "managedFields": [
            { "manager": "kubeadm", "fieldsV1": { "f:spec": { "f:strategy": {} } } },
            { "manager": "kube-controller-manager", "fieldsV1": { "f:metadata": { "f:annotations": {} }, "f:status": { "f:replicas": {} } } },
            { "manager": "kubectl-set", "fieldsV1": { "f:spec": { "f:template": { "f:spec": { "f:containers": container } } } } },
        ] } });
        assert_eq!(edited(&object, &["kubeadm"]), ["env", "resources"]);
    }
}
