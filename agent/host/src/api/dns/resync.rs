//! Shortens the first start of CoreDNS.
//!
//! A node is Ready as soon as its CNI configuration exists, a moment before the network plugin works. So the first sandbox
//! of a CoreDNS pod fails, and the kubelet backs off for 10 to 15 s. The first readiness probe then runs before CoreDNS
//! listens, and the next one comes 10 s later. A pod update ends both waits: the kubelet syncs the pod at once, and each sync
//! triggers the readiness probe of a container that is not ready (`pkg/kubelet/prober/prober_manager.go`).

use super::Answers;
use crate::api::admin_client::AdminClient;
use crate::api::paths::KUBE_SYSTEM;
use crate::api::write::Writer;
use crate::kube::KubeError;

/// Makes the kubelets sync every scheduled CoreDNS pod that is not ready. `nonce` must differ from the previous call's.
pub fn resync_unready_pods(
    client: &AdminClient<'_>,
    answers: &Answers,
    nonce: &str,
) -> Result<(), KubeError> {
    let mut unready = answers.pods().filter(|pod| pod.node().is_some() && pod.fault().is_some());
    unready.try_for_each(|pod| client.resync_pod(KUBE_SYSTEM, pod.name(), nonce))
}
