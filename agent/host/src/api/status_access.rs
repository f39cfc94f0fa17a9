//! Lets the operators with one of Kubernetes' general roles run `kindling status`.
//!
//! The ClusterRole `view` has no cluster-scoped objects. Aggregating rules into it would widen the permissions of users
//! that Kindling does not manage, so each such operator gets a second binding.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::json::text;
use super::objects::ClusterRoleBinding;
use super::paths::{self, CLUSTER_ROLES};
use super::write::{Writer, send};
use crate::kube::{KubeError, Method};
use model::ledger::OPERATOR_PREFIX;

const GROUP: &str = "rbac.authorization.k8s.io";
const ROLE: &str = "kindling:status";
/// Follows the user's name in the name of its binding. A revocation deletes the binding, because of that name's prefix.
const SUFFIX: &str = ":status";
/// The ClusterRoles that include `view`. Any other role is the operator's own choice of permissions.
const GENERAL_ROLES: [&str; 3] = ["view", "edit", "admin"];

/// A proxy subresource would allow commands in any pod, and the bootstrap tokens are Secrets, so neither is here.
fn rules() -> Value {
    let rule = |group: &str, resources: &[&str]| json!({ "apiGroups": [group], "resources": resources, "verbs": ["get", "list"] });
    json!([
        rule("", &["nodes", "persistentvolumes"]),
        rule("coordination.k8s.io", &["leases"]),
        rule("certificates.k8s.io", &["certificatesigningrequests"]),
    ])
}

/// Derives the role and its bindings from the operators' own bindings.
pub fn reconcile(api: &impl Writer) -> Result<(), KubeError> {
    let collection = paths::collection::<ClusterRoleBinding>(None);
    let (mut wanted, mut existing) = (BTreeSet::new(), BTreeSet::new());
    api.for_each(&collection, |binding: Value| {
        let (name, role) = (text(&binding["metadata"]["name"]), text(&binding["roleRef"]["name"]));
        match name.strip_suffix(SUFFIX) {
            _ if !name.starts_with(OPERATOR_PREFIX) => {}
            Some(user) if role == ROLE => existing.extend([user.to_owned()]),
            None if GENERAL_ROLES.contains(&role) && binding["subjects"][0]["name"] == name => {
                wanted.extend([name.to_owned()]);
            }
            _ => {}
        }
    })?;
    // Several nodes and the workstation may do this at the same time.
    let done =
        |error: KubeError| if error.is_conflict() || error.is_not_found() { Ok(()) } else { Err(error) };
    for user in existing.difference(&wanted) {
        send(api, Method::Delete, &format!("{collection}/{user}{SUFFIX}"), None).or_else(done)?;
    }
    if !wanted.is_empty() {
        let (path, role) =
            (format!("{CLUSTER_ROLES}/{ROLE}"), json!({ "metadata": { "name": ROLE }, "rules": rules() }));
        match api.find::<Value>(&path)? {
            None => send(api, Method::Post, CLUSTER_ROLES, Some(&role)).or_else(done)?,
            Some(it) if it["rules"] != role["rules"] => {
                send(api, Method::Put, &path, Some(&role)).or_else(done)?
            }
            Some(_) => {}
        }
    }
    for user in wanted.difference(&existing) {
        let binding = json!({
            "metadata": { "name": format!("{user}{SUFFIX}") },
            "roleRef": { "apiGroup": GROUP, "kind": "ClusterRole", "name": ROLE },
            "subjects": [{ "apiGroup": GROUP, "kind": "User", "name": user }],
        });
        send(api, Method::Post, &collection, Some(&binding)).or_else(done)?;
    }
    Ok(())
}
