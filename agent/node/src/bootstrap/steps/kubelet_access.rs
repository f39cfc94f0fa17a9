//! The right of an API server to reach the kubelets: for logs, exec, attach and port-forward.
//!
//! kubeadm 1.35.5 and 1.36.1 took the group out of the certificate with which it asks, and bind its name to a role instead;
//! the binding is made by `kubeadm init` and `kubeadm upgrade apply`, not by a join. A control plane that joins a cluster of an
//! earlier patch could reach no kubelet (<https://github.com/kubernetes/kubeadm/issues/3310>).

use serde::de::IgnoredAny;

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::bootstrap::requests::{admin_client, patiently};
use host::api::admin_client::AdminClient;
use host::api::objects::{ClusterRoleBinding, Metadata, Reference};
use host::api::read::Reader;
use host::error::StepError;
use host::kube::KubeError;
use model::role::types::KubernetesVersion;

const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
/// kubeadm's own name for the binding, which its later upgrades find.
const NAME: &str = "kubeadm:apiserver-kubelet-client";
const REMEDY: &str =
    "`kubectl get clusterrolebinding kubeadm:apiserver-kubelet-client` shows who may ask the kubelets";

#[derive(Debug, Clone, PartialEq)]
pub struct KubeletAccess;

impl KubeletAccess {
    /// Whether the certificate that this kubeadm issues to the API server has no rights of its own.
    pub fn is_needed(kubeadm: KubernetesVersion) -> bool {
        match kubeadm.minor {
            35 => kubeadm.patch >= 5,
            36 => kubeadm.patch >= 1,
            minor => minor > 36,
        }
    }
}

impl Reconcile for KubeletAccess {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let (client, path) = (admin_client(cx)?, format!("{BINDINGS}/{NAME}"));
        Ok(match patiently(cx, REMEDY, || client.find::<IgnoredAny>(&path))? {
            Some(_) => CheckResult::matches(),
            None => CheckResult::Differs(format!("there is no ClusterRoleBinding {NAME}")),
        })
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let client = admin_client(cx)?;
        patiently(cx, REMEDY, || make(&client))?;
        Ok(None)
    }
}

fn make(client: &AdminClient<'_>) -> Result<(), KubeError> {
    let binding = ClusterRoleBinding {
        metadata: Metadata::new(None, NAME),
        role_ref: Reference::to("ClusterRole", "system:kubelet-api-admin"),
        subjects: vec![Reference::to("User", "kube-apiserver-kubelet-client")],
    };
    // Another control plane may make it at the same moment.
    client.create(BINDINGS, &binding)
}
