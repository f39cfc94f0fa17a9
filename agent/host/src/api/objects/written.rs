//! Objects that Kindling writes whole, and changes of others.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use super::{ConfigMap, Lease, Metadata};

/// An object that is written whole, which the API takes only with its version and kind.
pub trait Object: Serialize {
    const API_VERSION: &'static str;
    const KIND: &'static str;

    fn metadata(&self) -> &Metadata;

    /// The body of the request that writes it.
    fn body(&self) -> Value {
        let mut body = value(self);
        body["apiVersion"] = Self::API_VERSION.into();
        body["kind"] = Self::KIND.into();
        body
    }
}

fn value(object: &(impl Serialize + ?Sized)) -> Value {
    serde_json::to_value(object).expect("an API object serializes to JSON")
}

macro_rules! objects {
    ($($object:ident: $version:expr),* $(,)?) => {
        $(impl Object for $object {
            const API_VERSION: &'static str = $version;
            const KIND: &'static str = stringify!($object);

            fn metadata(&self) -> &Metadata {
                &self.metadata
            }
        })*
    };
}

const RBAC: &str = "rbac.authorization.k8s.io";
const RBAC_VERSION: &str = "rbac.authorization.k8s.io/v1";

objects! {
    ConfigMap: "v1",
    Secret: "v1",
    Lease: "coordination.k8s.io/v1",
    Role: RBAC_VERSION,
    RoleBinding: RBAC_VERSION,
    ClusterRoleBinding: RBAC_VERSION,
    Eviction: "policy/v1",
}

/// What may be done with some objects of a namespace (<https://kubernetes.io/docs/reference/access-authn-authz/rbac/>).
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Role {
    pub metadata: Metadata,
    pub rules: Vec<Rule>,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Rule {
    /// The API groups of the resources; the group of `/api/v1` has an empty name.
    pub api_groups: Vec<&'static str>,
    pub resources: Vec<&'static str>,
    pub resource_names: Vec<&'static str>,
    pub verbs: Vec<&'static str>,
}

/// The users and groups that have a Role.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RoleBinding {
    pub metadata: Metadata,
    pub role_ref: Reference,
    pub subjects: Vec<Reference>,
}

/// The rules by which these subjects may read the ConfigMap of this name, and no other.
pub fn readers(namespace: &str, name: &'static str, subjects: Vec<Reference>) -> (Role, RoleBinding) {
    let metadata = Metadata::new(Some(namespace), name);
    let rule = Rule {
        api_groups: vec![""],
        resources: vec!["configmaps"],
        resource_names: vec![name],
        verbs: vec!["get"],
    };
    let role = Role { metadata: metadata.clone(), rules: vec![rule] };
    (role, RoleBinding { metadata, role_ref: Reference::to("Role", name), subjects })
}

/// The users and groups that have a ClusterRole in all namespaces.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterRoleBinding {
    pub metadata: Metadata,
    pub role_ref: Reference,
    pub subjects: Vec<Reference>,
}

/// A role, or a user or group that has one.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Reference {
    api_group: &'static str,
    kind: &'static str,
    name: &'static str,
}

impl Reference {
    pub fn to(kind: &'static str, name: &'static str) -> Self {
        Self { api_group: RBAC, kind, name }
    }
}

/// A request to take a pod from its Node, which disruption budgets may refuse
/// (<https://kubernetes.io/docs/concepts/scheduling-eviction/api-eviction/>).
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Eviction {
    pub metadata: Metadata,
    pub delete_options: DeleteOptions,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct DeleteOptions {
    pub preconditions: Preconditions,
}

/// The condition of a deletion: an object of the same name with another UID stays.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Preconditions {
    pub uid: String,
}

/// The Secret of a new bootstrap token (<https://kubernetes.io/docs/reference/access-authn-authz/bootstrap-tokens/>),
/// without `Debug`, as it is secret.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Secret {
    pub metadata: Metadata,
    #[serde(rename = "type")]
    pub kind: &'static str,
    pub string_data: NewToken,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct NewToken {
    pub description: &'static str,
    pub token_id: String,
    pub token_secret: String,
    /// The time in the form of RFC 3339.
    pub expiration: String,
    /// `true` or `false`, as all values of a Secret are texts.
    pub usage_bootstrap_authentication: &'static str,
    pub usage_bootstrap_signing: &'static str,
    /// The groups of the token's user, separated by commas.
    pub auth_extra_groups: &'static str,
}

/// Changed entries of a map: one without a value is removed.
pub type Changes = BTreeMap<String, Option<String>>;

/// A JSON merge patch (RFC 7396) of a ConfigMap or a Node.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Patch {
    #[serde(skip_serializing_if = "is_default")]
    pub metadata: MetadataPatch,
    /// The changed entries of a ConfigMap.
    #[serde(skip_serializing_if = "is_default")]
    pub data: Changes,
    #[serde(skip_serializing_if = "is_default")]
    pub spec: NodeSpecPatch,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct NodeSpecPatch {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unschedulable: Option<bool>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MetadataPatch {
    /// The version that was read: the API refuses the patch of an object that was changed since (409).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resource_version: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub labels: Changes,
    #[serde(skip_serializing_if = "is_default")]
    pub annotations: Changes,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl From<MetadataPatch> for Patch {
    fn from(metadata: MetadataPatch) -> Self {
        Self { metadata, ..Self::default() }
    }
}

impl Patch {
    /// A patch that changes only annotations.
    pub fn annotations(annotations: impl Into<Changes>) -> Self {
        MetadataPatch { annotations: annotations.into(), ..MetadataPatch::default() }.into()
    }

    /// Also cordons or uncordons the Node, unless `unschedulable` is `None`.
    pub fn with_unschedulable(self, unschedulable: Option<bool>) -> Self {
        Self { spec: NodeSpecPatch { unschedulable }, ..self }
    }

    /// The body of the request.
    pub fn body(&self) -> Value {
        value(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn objects_are_written_as_the_api_reads_them() {
        let metadata = Metadata::new(Some("kube-public"), "a");
        let (role, binding) = readers("kube-public", "a", vec![Reference::to("User", "system:anonymous")]);
        let eviction = Eviction {
            metadata: metadata.clone(),
            delete_options: DeleteOptions { preconditions: Preconditions { uid: "1".into() } },
        };
        let written = [
            role.body(),
            binding.body(),
            eviction.body(),
            ConfigMap { metadata, data: BTreeMap::new() }.body(),
        ];
        let (group, metadata) =
            ("rbac.authorization.k8s.io", json!({ "name": "a", "namespace": "kube-public" }));
        let expected = [
            json!({
                "apiVersion": "rbac.authorization.k8s.io/v1",
                "kind": "Role",
                "metadata": metadata,
                "rules": [{ "apiGroups": [""], "resources": ["configmaps"], "resourceNames": ["a"], "verbs": ["get"] }],
            }),
            json!({
                "apiVersion": "rbac.authorization.k8s.io/v1",
                "kind": "RoleBinding",
                "metadata": metadata,
                "roleRef": { "apiGroup": group, "kind": "Role", "name": "a" },
                "subjects": [{ "apiGroup": group, "kind": "User", "name": "system:anonymous" }],
            }),
            json!({
                "apiVersion": "policy/v1",
                "kind": "Eviction",
                "metadata": metadata,
                "deleteOptions": { "preconditions": { "uid": "1" } },
            }),
            json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata }),
        ];
        assert_eq!(written, expected);
    }

    #[test]
    fn a_patch_names_only_what_it_changes_and_takes_away_by_a_null() {
        let data: Changes = [("a".to_owned(), None), ("b".to_owned(), Some("1".to_owned()))].into();
        let patch = Patch { data, ..Patch::default() };
        assert_eq!(patch.body(), json!({ "data": { "a": null, "b": "1" } }));
        let metadata = MetadataPatch { resource_version: Some("7".into()), ..MetadataPatch::default() };
        let patch = Patch { metadata, ..Patch::default() };
        assert_eq!(patch.body(), json!({ "metadata": { "resourceVersion": "7" } }));
        let uncordon = Patch::default().with_unschedulable(Some(false));
        assert_eq!(uncordon.body(), json!({ "spec": { "unschedulable": false } }));
    }
}
