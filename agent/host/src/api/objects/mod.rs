//! Objects of the Kubernetes API: the fields that Kindling reads or writes. A field that the API always has is
//! required, so an answer without it is an error.

mod budget;
mod node;
mod pod;
mod resources;
mod selector;
mod time;
mod workload;
mod written;

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize};

pub use self::time::Time;
pub use budget::PodDisruptionBudget;
pub use node::{Address, Node, NodeInfo, PRESSURES, Taint};
pub use pod::{ContainerStatus, Phase, Pod, Port, ROOT_CA, Spec as PodSpec};
pub use resources::{Quantities, Resources};
pub use selector::{NodeSelector, Selector};
pub use workload::{Controller, PersistentVolume, ResourceQuota};
pub use written::{
    Changes, ClusterRoleBinding, DeleteOptions, Eviction, MetadataPatch, NewToken, NodeSpecPatch, Object,
    Patch, Preconditions, Reference, Role, RoleBinding, Rule, Secret, readers,
};

/// The metadata that every object has; one that is about to be made has no `uid` yet.
#[derive(Debug, Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Metadata {
    pub name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub uid: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resource_version: Option<String>,
    #[serde(default, skip_serializing)]
    pub generation: u64,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    #[serde(default, deserialize_with = "or_default", skip_serializing)]
    pub owner_references: Vec<Owner>,
    #[serde(default, skip_serializing)]
    pub creation_timestamp: Option<Time>,
    #[serde(default, skip_serializing)]
    pub deletion_timestamp: Option<Time>,
}

/// A reference to the object that owns another object.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Owner {
    pub kind: String,
    #[serde(default)]
    pub api_version: String,
    #[serde(default)]
    pub name: String,
    /// Whether the owner manages the object. At most one owner does.
    #[serde(default)]
    pub controller: bool,
}

impl Metadata {
    /// The metadata of an object that is about to be created.
    pub fn new(namespace: Option<&str>, name: &str) -> Self {
        Self { name: name.to_owned(), namespace: namespace.map(str::to_owned), ..Self::default() }
    }

    /// `NAMESPACE/NAME`, or the name of an object that is in no namespace.
    pub fn full_name(&self) -> String {
        self.namespace
            .as_ref()
            .map_or_else(|| self.name.clone(), |namespace| format!("{namespace}/{}", self.name))
    }

    /// Whether the object has this label with this value.
    pub fn is_labelled(&self, label: &str, value: &str) -> bool {
        self.labels.get(label).is_some_and(|found| found == value)
    }
}

/// A list of objects.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(bound(deserialize = "T: Deserialize<'de>"))]
pub struct List<T> {
    #[serde(deserialize_with = "or_default")]
    pub items: Vec<T>,
    #[serde(default)]
    pub metadata: ListMetadata,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
pub struct ListMetadata {
    /// The token that requests the next page; empty on the last page.
    #[serde(default, rename = "continue")]
    pub next_page: String,
}

/// A list or map that may be `null`, as Go writes an empty one.
fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(from: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub enum Truth {
    True,
    False,
    #[default]
    #[serde(other)]
    Unknown,
}

/// A condition of a Node or a Pod.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
pub struct Condition {
    #[serde(rename = "type")]
    pub kind: String,
    pub status: Truth,
    #[serde(default)]
    pub message: Option<String>,
    #[serde(default, rename = "lastHeartbeatTime")]
    pub heartbeat: Option<Time>,
    #[serde(default, rename = "lastTransitionTime")]
    pub since: Option<Time>,
}

/// The condition of this type.
fn condition<'a>(conditions: &'a [Condition], kind: &str) -> Option<&'a Condition> {
    conditions.iter().find(|condition| condition.kind == kind)
}

fn is_true(conditions: &[Condition], kind: &str) -> bool {
    condition(conditions, kind).is_some_and(|condition| condition.status == Truth::True)
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Namespace {
    pub metadata: Metadata,
}

#[derive(Debug, Clone, PartialEq, Deserialize, Serialize)]
pub struct ConfigMap {
    pub metadata: Metadata,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    pub data: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize, Serialize)]
pub struct Lease {
    pub metadata: Metadata,
    #[serde(default)]
    pub spec: LeaseSpec,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase", default)]
pub struct LeaseSpec {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holder_identity: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_duration_seconds: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acquire_time: Option<Time>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub renew_time: Option<Time>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_transitions: Option<u64>,
}

impl Lease {
    /// The holder; none after a release.
    pub fn holder(&self) -> Option<&str> {
        self.spec.holder_identity.as_deref().filter(|holder| !holder.is_empty())
    }
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct DaemonSet {
    pub metadata: Metadata,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Deployment {
    pub spec: DeploymentSpec,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct DeploymentSpec {
    /// The API's default is 1.
    #[serde(default = "one")]
    pub replicas: u64,
}

fn one() -> u64 {
    1
}

/// A part of the addresses that a Service leads to.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct EndpointSlice {
    #[serde(default, deserialize_with = "or_default")]
    pub endpoints: Vec<Endpoint>,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Endpoint {
    pub addresses: Vec<String>,
    #[serde(default)]
    pub conditions: EndpointConditions,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
pub struct EndpointConditions {
    #[serde(default)]
    ready: Option<bool>,
}

impl Endpoint {
    /// Whether the endpoint is ready. By the API's documentation one without the condition is.
    pub fn is_ready(&self) -> bool {
        self.conditions.ready.unwrap_or(true)
    }
}

/// The Secret of a bootstrap token, without the secret.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct TokenSecret {
    #[serde(default, deserialize_with = "or_default")]
    pub data: TokenData,
}

/// The values of a token's Secret, each in base64. The API takes a Secret of this type without any of them.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct TokenData {
    #[serde(rename = "token-id")]
    pub id: Option<String>,
    pub expiration: Option<String>,
}

/// The answer to `/version`.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Version {
    pub git_version: String,
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_required_field_that_is_missing_is_an_error_and_an_empty_list_of_gos_is_none() {
        let read = |text: &str| serde_json::from_str::<List<Node>>(text);
        assert!(read(r#"{"items": null}"#).is_ok_and(|list| list.items.is_empty()));
        let labels = r#"{"items": [{"metadata": {"name": "a", "uid": "1", "labels": null}}]}"#;
        assert!(read(labels).is_ok_and(|list| list.items[0].metadata.labels.is_empty()));
        let error = read(r#"{"items": [{"metadata": {"uid": "1"}}]}"#).expect_err("no name").to_string();
        assert!(error.starts_with("missing field `name`"), "{error}");
    }

    #[test]
    fn a_lease_is_written_as_the_api_reads_it() {
        let read: Lease = serde_json::from_value(json!({
            "metadata": { "name": "a", "uid": "1", "resourceVersion": "7", "creationTimestamp": "2026-11-29T10:00:00Z" },
            "spec": { "holderIdentity": "cp1", "renewTime": "2026-11-29T10:00:00.000000Z", "leaseTransitions": 2 },
        }))
        .expect("a Lease");
        assert_eq!(
            read.body(),
            json!({
                "apiVersion": "coordination.k8s.io/v1",
                "kind": "Lease",
                "metadata": { "name": "a", "uid": "1", "resourceVersion": "7" },
                "spec": { "holderIdentity": "cp1", "renewTime": "2026-11-29T10:00:00.000000Z", "leaseTransitions": 2 },
            })
        );
    }
}
