//! Grants and removes an operator's permissions in Kubernetes.
//!
//! Kubernetes cannot revoke a client certificate. Each credential therefore has a unique user name and no group, so that
//! removing the name from all bindings removes its permissions.

use serde_json::{Value, json};

use super::objects::{ClusterRoleBinding, Metadata, RoleBinding};
use super::paths::{self, Resource};
use super::read::Reader;
use super::write::{Writer, send};
use crate::kube::{KubeError, Method};
use model::ledger::{Grant, Ledger, OPERATOR_PREFIX as PREFIX, OperatorRecord};
use model::node_api::Id;
use model::role::types::DnsName;

const GROUP: &str = "rbac.authorization.k8s.io";
/// Marks a binding that a node has derived from its ledger.
const DERIVED_ANNOTATION: &str = "kindling/derived";

pub fn user_name(name: &DnsName, id: &Id) -> String {
    format!("{PREFIX}{name}:{id}")
}

/// An operator's ClusterRoleBinding.
pub struct Binding {
    pub id: Id,
    /// The grant has the binding's ClusterRole and creation time.
    pub record: OperatorRecord,
    pub is_derived: bool,
}

pub fn bindings(api: &impl Reader) -> Result<Vec<Binding>, KubeError> {
    #[derive(serde::Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Stored {
        metadata: Metadata,
        role_ref: Value,
    }
    let parse = |Stored { metadata, role_ref }| {
        let (name, id) = metadata.name.strip_prefix(PREFIX)?.split_once(':')?;
        let time = metadata.creation_timestamp?.0.unix_timestamp().unsigned_abs();
        let grant = Grant { time, cluster_role: role_ref["name"].as_str().map(str::to_owned) };
        Some(Binding {
            id: id.parse().ok()?,
            record: OperatorRecord { name: name.parse().ok()?, role: None, grant: Some(grant) },
            is_derived: metadata.annotations.contains_key(DERIVED_ANNOTATION),
        })
    };
    Ok(api.items(&paths::collection::<ClusterRoleBinding>(None))?.into_iter().filter_map(parse).collect())
}

/// Binds `user` to `cluster_role`, replacing the binding of an earlier call. `None` only removes that binding.
pub fn bind(
    api: &impl Writer,
    user: &str,
    cluster_role: Option<&str>,
    is_derived: bool,
) -> Result<(), KubeError> {
    // The role of a binding cannot be changed.
    match send(api, Method::Delete, &paths::object::<ClusterRoleBinding>(None, user), None) {
        Err(error) if !error.is_not_found() => return Err(error),
        _ => {}
    }
    let Some(cluster_role) = cluster_role else { return Ok(()) };
    let annotations = if is_derived { json!({ DERIVED_ANNOTATION: "true" }) } else { json!({}) };
    let binding = json!({
        "metadata": { "name": user, "annotations": annotations },
        "roleRef": { "apiGroup": GROUP, "kind": "ClusterRole", "name": cluster_role },
        "subjects": [{ "apiGroup": GROUP, "kind": "User", "name": user }],
    });
    match send(api, Method::Post, &paths::collection::<ClusterRoleBinding>(None), Some(&binding)) {
        // A control plane node has just derived the binding.
        Err(error) if error.is_conflict() => Ok(()),
        sent => sent,
    }
}

/// Adds the operators and grants that only the bindings record. A derived binding never replaces a grant.
pub fn import(ledger: &mut Ledger, bindings: &[Binding]) {
    for Binding { id, record, is_derived } in bindings {
        if !is_derived || ledger.operators.get(id).is_none_or(|it| it.grant.is_none()) {
            ledger.add_operator(id.clone(), record.clone());
        }
    }
}

/// Makes the `existing` bindings of the active operators match their grants in the ledger. Describes each change.
pub fn restore_bindings(
    api: &impl Writer,
    ledger: &Ledger,
    existing: &[Binding],
) -> Result<Vec<String>, KubeError> {
    let mut changes = Vec::new();
    for (id, record) in ledger.operators.iter().filter(|(id, _)| !ledger.revoked.contains(id)) {
        let Some(grant) = &record.grant else { continue };
        let granted = grant.cluster_role.as_deref();
        let binding = existing.iter().find(|it| it.id == *id);
        if binding.and_then(|it| it.record.grant.as_ref()?.cluster_role.as_deref()) != granted {
            bind(api, &user_name(&record.name, id), granted, true)?;
            changes.push(match granted {
                Some(cluster_role) => format!("restored the binding of {} to {cluster_role}", record.name),
                None => format!("removed the binding of {}", record.name),
            });
        }
    }
    Ok(changes)
}

/// Removes the users of the revoked credentials from every binding. Returns the names of the changed bindings.
pub fn unbind(kube: &impl Writer, is_revoked: &dyn Fn(&Id) -> bool) -> Result<Vec<String>, KubeError> {
    Ok([unbind_from::<ClusterRoleBinding>(kube, is_revoked)?, unbind_from::<RoleBinding>(kube, is_revoked)?]
        .concat())
}

fn unbind_from<K: Resource>(
    kube: &impl Writer,
    is_revoked: &dyn Fn(&Id) -> bool,
) -> Result<Vec<String>, KubeError> {
    let id_of =
        |subject: &Value| subject["name"].as_str()?.strip_prefix(PREFIX)?.rsplit(':').next()?.parse().ok();
    let mut changed = Vec::new();
    for binding in kube.items::<Value>(&paths::collection::<K>(None))? {
        let subjects = binding["subjects"].as_array().into_iter().flatten();
        let (removed, kept): (Vec<&Value>, Vec<&Value>) =
            subjects.partition(|it| id_of(it).is_some_and(|id| is_revoked(&id)));
        if removed.is_empty() {
            continue;
        }
        let metadata = &binding["metadata"];
        let name = metadata["name"].as_str().unwrap_or_default();
        let path =
            paths::object::<K>(metadata["namespace"].as_str(), &name.replace('?', "%3F").replace('#', "%23"));
        if kept.is_empty() && name.starts_with(PREFIX) {
            send(kube, Method::Delete, &path, None)?;
        } else {
            let patch =
                json!({ "metadata": { "resourceVersion": metadata["resourceVersion"] }, "subjects": kept });
            send(kube, Method::Patch, &path, Some(&patch))?;
        }
        changed.push(format!("{}/{name}", K::PLURAL));
    }
    Ok(changed)
}
