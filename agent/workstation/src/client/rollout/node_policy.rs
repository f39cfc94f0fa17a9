//! Installs the admission policy that protects Kindling's annotations and label on Nodes.
//!
//! A pod network's service account may patch every Node, and its token is on every worker. Signatures keep that account
//! from giving orders. This policy also keeps it from deleting or replaying an order, and from forging a node's report.

use serde_json::{Value, json};

use host::api::paths::{ADMISSION_POLICIES, ADMISSION_POLICY_BINDINGS, KUBE_SYSTEM};
use host::api::upgrade;
use host::api::write::send;
use host::kube::{Kube, KubeError, Method};
use model::image::{SIGNING_ANNOTATION, VERSION_LABEL};
use model::role::shared::SNAPSHOT_WANTED;
use model::upgrade::{ASSIGNMENT, REPORT};

const NAME: &str = "kindling-node-metadata";

/// Creates or updates the policy and its binding.
pub fn install(kube: &Kube) -> Result<(), KubeError> {
    let binding = json!({ "policyName": NAME, "validationActions": ["Deny"] });
    put(kube, ADMISSION_POLICIES, "ValidatingAdmissionPolicy", policy())?;
    put(kube, ADMISSION_POLICY_BINDINGS, "ValidatingAdmissionPolicyBinding", binding)
}

fn put(kube: &Kube, collection: &str, kind: &str, spec: Value) -> Result<(), KubeError> {
    let object = json!({ "apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": { "name": NAME }, "spec": spec });
    match send(kube, Method::Post, collection, Some(&object)) {
        Err(error) if error.is_conflict() => {
            send(kube, Method::Patch, &format!("{collection}/{NAME}"), Some(&object))
        }
        created => created,
    }
}

fn policy() -> Value {
    let unchanged = |fields: &[(&str, &str)]| {
        let value = |object: &str, (map, key): &(&str, &str)| {
            format!("{object}.metadata.?{map}[?'{key}'].orValue('')")
        };
        let equal =
            fields.iter().map(|field| format!("{} == {}", value("object", field), value("oldObject", field)));
        equal.collect::<Vec<_>>().join(" && ")
    };
    let orders = unchanged(&[("annotations", ASSIGNMENT), ("annotations", SNAPSHOT_WANTED)]);
    let reports =
        unchanged(&[("annotations", REPORT), ("annotations", SIGNING_ANNOTATION), ("labels", VERSION_LABEL)]);
    let can_write_plan = format!(
        "authorizer.group('').resource('configmaps').namespace('{KUBE_SYSTEM}').name('{}').check('update').allowed()",
        upgrade::NAME
    );
    json!({
        "failurePolicy": "Fail",
        "matchConstraints": { "resourceRules": [{
            "apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["nodes", "nodes/status"],
        }] },
        "variables": [{ "name": "isAdministrator", "expression": can_write_plan }],
        "validations": [
            {
                "expression": format!("({orders}) || variables.isAdministrator"),
                "message": "only an administrator may change a Node's upgrade task or snapshot request",
            },
            {
                "expression": format!(
                    "({reports}) || request.userInfo.username == 'system:node:' + object.metadata.name || variables.isAdministrator"
                ),
                "message": "only the node itself or an administrator may change a Node's upgrade report or image label",
            },
        ],
    })
}
