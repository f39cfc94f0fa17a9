//! Grants and removes an operator's permissions in Kubernetes.
//!
//! Kubernetes cannot revoke a client certificate. Each credential therefore has a unique user name and no group, so that
//! removing the name from all bindings removes its permissions.

use serde_json::{Value, json};

use host::api::objects::{ClusterRoleBinding, RoleBinding};
use host::api::paths::{self, Resource};
use host::api::read::Reader;
use host::api::write::send;
use host::kube::{Kube, KubeError, Method};
use model::node_api::Id;
use model::node_api::operator::Operator;

const PREFIX: &str = "kindling:operator:";
const GROUP: &str = "rbac.authorization.k8s.io";

pub fn user_name(operator: &Operator) -> String {
    format!("{PREFIX}{}:{}", operator.name, operator.id)
}

/// Binds the operator to `cluster_role`, replacing the binding of an earlier call. `None` only removes that binding.
pub fn bind(kube: &Kube, operator: &Operator, cluster_role: Option<&str>) -> Result<(), KubeError> {
    let user = user_name(operator);
    // The role of a binding cannot be changed.
    match send(kube, Method::Delete, &paths::object::<ClusterRoleBinding>(None, &user), None) {
        Err(error) if !error.is_not_found() => return Err(error),
        _ => {}
    }
    let Some(cluster_role) = cluster_role else { return Ok(()) };
    let binding = json!({
        "metadata": { "name": user },
        "roleRef": { "apiGroup": GROUP, "kind": "ClusterRole", "name": cluster_role },
        "subjects": [{ "apiGroup": GROUP, "kind": "User", "name": user }],
    });
    send(kube, Method::Post, &paths::collection::<ClusterRoleBinding>(None), Some(&binding))
}

/// Removes the users of the revoked credentials from every binding. Returns the names of the changed bindings.
pub fn unbind(kube: &Kube, is_revoked: &dyn Fn(&Id) -> bool) -> Result<Vec<String>, KubeError> {
    Ok([unbind_from::<ClusterRoleBinding>(kube, is_revoked)?, unbind_from::<RoleBinding>(kube, is_revoked)?]
        .concat())
}

fn unbind_from<K: Resource>(kube: &Kube, is_revoked: &dyn Fn(&Id) -> bool) -> Result<Vec<String>, KubeError> {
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
