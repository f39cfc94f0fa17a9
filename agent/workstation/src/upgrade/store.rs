//! Writes an upgrade into the cluster, with the RBAC rules that let nodes read it.

use host::api::objects::{Object, Reference, readers};
use host::api::upgrade::{FOLDER, NAME, config_map};
use host::kube::{Kube, KubeError, Method, Request};
use model::upgrade::UpgradeSpec;

/// The group of kubeadm's bootstrap tokens. A joining node reads the plan to decide whether to wait for the upgrade.
const BOOTSTRAP_GROUP: &str = "system:bootstrappers:kubeadm:default-node-token";

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/kube-system";

/// Writes the RBAC rules that let nodes read the plan, then the plan itself.
pub fn write(kube: &Kube, upgrade_spec: &UpgradeSpec) -> Result<(), KubeError> {
    let groups = ["system:nodes", BOOTSTRAP_GROUP].map(|group| Reference::to("Group", group));
    let (role, binding) = readers("kube-system", NAME, groups.into());
    put(kube, &format!("{RBAC}/roles"), &role)?;
    put(kube, &format!("{RBAC}/rolebindings"), &binding)?;
    put(kube, FOLDER, &config_map(upgrade_spec))
}

/// Creates the object, or replaces it if it already exists.
fn put(kube: &Kube, folder: &str, object: &impl Object) -> Result<(), KubeError> {
    let body = object.body();
    match kube.send(&Request { method: Method::Post, path: folder, body: Some(&body) }) {
        Err(error) if error.status() == Some(409) => kube
            .send(&Request { method: Method::Put, path: &format!("{folder}/{NAME}"), body: Some(&body) })
            .map(|_| ()),
        answer => answer.map(|_| ()),
    }
}
