//! Authorizes the API server to access the kubelets, for logs, exec, attach and port-forward.
//!
//! From 1.35.5 and 1.36.1, kubeadm no longer puts a privileged group in the client certificate that the API server
//! presents to kubelets. A ClusterRoleBinding grants access to the certificate's user name instead. `kubeadm init`
//! and `kubeadm upgrade apply` create that binding, but `kubeadm join` does not.
//!
//! The binding is therefore missing if a control plane node with such a kubeadm version joins a cluster that runs an
//! earlier patch release. Without this step, that node's API server could not access any kubelet
//! (<https://github.com/kubernetes/kubeadm/issues/3310>).

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::bootstrap::requests::{admin_client, retry_api};
use host::api::admin_client::AdminClient;
use host::api::objects::{ClusterRoleBinding, Metadata, Reference};
use host::api::read::Reader;
use host::api::write::Writer;
use host::error::StepError;
use host::kube::KubeError;
use model::role::types::KubernetesVersion;

/// The name of the ClusterRoleBinding that lets the API server access the kubelets. kubeadm uses the same name, so a
/// later `kubeadm upgrade` finds the binding.
const NAME: &str = "kubeadm:apiserver-kubelet-client";
const REMEDY: &str = "run `kubectl get clusterrolebinding kubeadm:apiserver-kubelet-client` to check that the binding exists; the API server needs it to access the kubelets";

#[derive(Debug, Clone, PartialEq)]
pub struct KubeletAccess;

impl KubeletAccess {
    /// Whether the API server needs a ClusterRoleBinding to access the kubelets if the node is set up with this kubeadm
    /// version. Newer kubeadm versions require the binding, because they put no privileged group in the client
    /// certificate that the API server presents to kubelets.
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
        Ok(if retry_api(cx, REMEDY, || client.exists::<ClusterRoleBinding>(None, NAME))? {
            CheckResult::matches()
        } else {
            CheckResult::Differs(format!("ClusterRoleBinding {NAME} does not exist"))
        })
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let client = admin_client(cx)?;
        retry_api(cx, REMEDY, || create_binding(&client))?;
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
