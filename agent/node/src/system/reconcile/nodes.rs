//! Updates the Node objects: their roles, labels and taints, and which of them exist.

use serde_json::{Value, json};

use crate::system::api::api_error;
use host::api::admin_client::AdminClient;
use host::api::objects::Node;
use host::api::paths;
use host::api::read::Reader;
use host::api::setup_record::{self, NODE, Record};
use host::api::write::{Writer, send};
use host::error::StepError;
use host::kube::{KubeError, Method};
use model::config::change::NodeEdit;
use model::ledger::Ledger;
use model::role::NodeSpec;
use model::role::setup::Setup;

/// How often an edit is tried if another client changes the Node at the same time.
const EDIT_ATTEMPTS: usize = 5;

/// Changes a Node's labels and taints, and keeps those that other clients have set.
pub fn edit_node(client: &AdminClient<'_>, name: &str, edit: &NodeEdit) -> Result<(), KubeError> {
    let path = paths::object::<Node>(None, name);
    let attempt = || {
        let node: Value = client.read(&path)?;
        let mut taints = node["spec"]["taints"].as_array().cloned().unwrap_or_default();
        let replaced = || edit.remove_taints.iter().chain(&edit.add_taints);
        taints.retain(|old| !replaced().any(|it| old["key"] == it.key && old["effect"] == it.effect));
        taints.extend(
            edit.add_taints.iter().map(|it| json!({ "key": it.key, "value": it.value, "effect": it.effect })),
        );
        // A merge patch replaces the whole list, so it must fail if the Node has changed since it was read.
        let metadata =
            json!({ "resourceVersion": node["metadata"]["resourceVersion"], "labels": edit.labels });
        send(
            client,
            Method::Patch,
            &path,
            Some(&json!({ "metadata": metadata, "spec": { "taints": taints } })),
        )
    };
    (1..EDIT_ATTEMPTS).fold(attempt(), |result, _| match result {
        Err(error) if error.is_conflict() => attempt(),
        result => result,
    })
}

/// A kubelet that registers its Node later sets its current labels and taints itself.
pub(super) fn edit_if_present(
    client: &AdminClient<'_>,
    name: &str,
    edit: &NodeEdit,
) -> Result<(), StepError> {
    match edit_node(client, name, edit) {
        Err(error) if error.is_not_found() => Ok(()),
        result => result.map_err(api_error),
    }
}

/// Restores the role and the taints of this control plane node's Node, which a kubelet cannot register. They are missing
/// after `kubectl delete node`, and after the restore of a snapshot without this Node.
pub fn mark_control_plane(client: &AdminClient<'_>, spec: &NodeSpec) -> Result<(), StepError> {
    if client.find_node(spec.name.as_str()).map_err(api_error)?.is_none_or(|node| node.is_control_plane()) {
        return Ok(());
    }
    log::info!("marking the Node as a control plane node");
    let taints = spec.kubernetes().and_then(|it| it.node.taints.as_deref());
    edit_if_present(client, spec.name.as_str(), &NodeEdit::marking_control_plane(taints))
}

/// Removes the entries of `kindling render --node` that the settings now list, once their nodes have registered.
pub(super) fn forget_registered(
    client: &AdminClient<'_>,
    record: &Record,
    setup: &Setup,
) -> Result<(), StepError> {
    for name in record.keys().filter_map(|key| key.strip_prefix(NODE)) {
        let is_listed = setup.kubelets.keys().any(|it| it.as_str() == name);
        if is_listed && client.find_node(name).map_err(api_error)?.is_some() {
            setup_record::set(client, &format!("{NODE}{name}"), None).map_err(api_error)?;
        }
    }
    Ok(())
}

/// Deletes the workers that a restored snapshot has brought back. A worker that has been added again registers again.
pub(super) fn delete_removed(client: &AdminClient<'_>, ledger: &Ledger) -> Result<(), KubeError> {
    for (name, removed) in &ledger.removed_nodes {
        let is_removed = |node: &Node| {
            let created = node.metadata.creation_timestamp.map(|it| it.0.unix_timestamp().unsigned_abs());
            !node.is_control_plane() && created.is_some_and(|created| created < *removed)
        };
        if client.find_node(name)?.as_ref().is_some_and(is_removed) {
            log::info!("deleting Node {name}, which was removed after the snapshot was taken");
            client.delete_node(name)?;
        }
    }
    Ok(())
}
