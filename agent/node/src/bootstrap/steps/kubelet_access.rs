//! Authorizes the API server to access the kubelets, for logs, exec, attach and port-forward.
//!
//! kubeadm 1.35.5 and 1.36.1 removed the group from the API server's kubelet client certificate. They bind the
//! certificate's user name to a ClusterRole instead. `kubeadm init` and `kubeadm upgrade apply` create that
//! binding, but `kubeadm join` does not. Without this step, a control plane node that joins a cluster running an
//! earlier patch release could not access any kubelet (<https://github.com/kubernetes/kubeadm/issues/3310>).

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::bootstrap::requests::{admin_client, patiently};
use host::api::admin_client::AdminClient;
use host::api::objects::{ClusterRoleBinding, Metadata, Reference};
use host::api::read::Reader;
use host::api::write::Writer;
use host::error::StepError;
use host::kube::KubeError;
use model::role::types::KubernetesVersion;

/// The name that kubeadm uses for the binding, so that a later `kubeadm upgrade` finds it.
const NAME: &str = "kubeadm:apiserver-kubelet-client";
const REMEDY: &str = "check the API server's access to the kubelets with `kubectl get clusterrolebinding kubeadm:apiserver-kubelet-client`";

#[derive(Debug, Clone, PartialEq)]
pub struct KubeletAccess;

impl KubeletAccess {
    /// Whether this kubeadm version issues the API server's kubelet client certificate without a privileged group.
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
        let client = admin_client(cx)?;
        Ok(if patiently(cx, REMEDY, || client.exists::<ClusterRoleBinding>(None, NAME))? {
            CheckResult::matches()
        } else {
            CheckResult::Differs(format!("ClusterRoleBinding {NAME} does not exist"))
        })
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let client = admin_client(cx)?;
        patiently(cx, REMEDY, || create_binding(&client))?;
        Ok(None)
    }
}

fn create_binding(client: &AdminClient<'_>) -> Result<(), KubeError> {
    let binding = ClusterRoleBinding {
        metadata: Metadata::new(None, NAME),
        role_ref: Reference::to("ClusterRole", "system:kubelet-api-admin"),
        subjects: vec![Reference::to("User", "kube-apiserver-kubelet-client")],
    };
    // Another control plane node may create the binding concurrently.
    client.create_if_absent(&binding)
}
