//! Writes an upgrade into the cluster, with the RBAC rules that let nodes read it.

use host::api::objects::{Object, Reference, readers};
use host::api::upgrade::{FOLDER, NAME, config_map};
use host::kube::{Kube, KubeError, Method, Request};
use model::upgrade::UpgradeSpec;

/// Nodes that join, by kubeadm's bootstrap tokens: they wait for what is under way.
const JOINING: &str = "system:bootstrappers:kubeadm:default-node-token";

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/kube-system";

/// Writes the plan, and before it the rules by which nodes may read it.
pub fn write(kube: &Kube, upgrade_spec: &UpgradeSpec) -> Result<(), KubeError> {
    let groups = ["system:nodes", JOINING].map(|group| Reference::to("Group", group));
    let (role, binding) = readers("kube-system", NAME, groups.into());
    put(kube, &format!("{RBAC}/roles"), &role)?;
    put(kube, &format!("{RBAC}/rolebindings"), &binding)?;
    put(kube, FOLDER, &config_map(upgrade_spec))
}

/// Creates an object, or writes it over the one of this name.
fn put(kube: &Kube, folder: &str, object: &impl Object) -> Result<(), KubeError> {
    let body = object.body();
    match kube.send(&Request { method: Method::Post, path: folder, body: Some(&body) }) {
        Err(error) if error.status() == Some(409) => kube
            .send(&Request { method: Method::Put, path: &format!("{folder}/{NAME}"), body: Some(&body) })
            .map(|_| ()),
        answer => answer.map(|_| ()),
    }
}
