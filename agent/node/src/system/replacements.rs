//! Watches the static pod manifests during an upgrade, and makes the kubelet start each new pod without its usual delay.
//!
//! A new static pod cannot start while its predecessor terminates, and the kubelet then tries again only after 10 to 15 s
//! (`allowPodStart` in pkg/kubelet/pod_workers.go). The deletion of the outdated mirror pod, which the kubelet would
//! delete next anyway, makes it try at once. A change of that pod's annotations has no such effect in Kubernetes 1.37.

use std::path::Path;
use std::time::Duration;

use super::kubeadm_files::COMPONENTS;
use host::api::admin_client::AdminClient;
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::api::write::Writer;
use host::kube::KubeError;
use host::{Host, may_exist, readable_text};
use model::paths::MANIFESTS;
use model::role::NodeSpec;

pub const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// After this time, the kubelet retries by itself.
const KUBELET_RETRY: Duration = Duration::from_secs(15);
/// Has a directory for each pod, which the kubelet removes once the pod has terminated.
pub const KUBELET_PODS: &str = "/var/lib/kubelet/pods";
/// The annotation of a mirror pod that has the UID of its static pod.
const STATIC_UID: &str = "kubernetes.io/config.mirror";

pub struct Replacements<'a> {
    host: &'a dyn Host,
    node: &'a str,
    client: Option<AdminClient<'a>>,
    pods: [StaticPod; COMPONENTS.len()],
}

struct StaticPod {
    component: &'static str,
    manifest: Option<String>,
    /// Until when to wait for the previous pod to terminate.
    deadline: Duration,
}

fn manifest(host: &dyn Host, component: &str) -> Option<String> {
    readable_text(host, format!("{MANIFESTS}/{component}.yaml"))
}

impl<'a> Replacements<'a> {
    /// Call this before a manifest changes.
    pub fn watch(host: &'a dyn Host, spec: &'a NodeSpec) -> Self {
        let pod = |component| StaticPod {
            component,
            manifest: manifest(host, component),
            deadline: Duration::ZERO,
        };
        let client = spec.control_plane().and_then(|role| AdminClient::new(host, spec, role).ok());
        Self { host, node: spec.name.as_str(), client, pods: COMPONENTS.map(pod) }
    }

    /// Calls `on_change` with each component whose manifest has changed since the previous call.
    pub fn poll(&mut self, on_change: &dyn Fn(&str)) {
        let host = self.host;
        for pod in &mut self.pods {
            let current = manifest(host, pod.component);
            if current.is_some() && current != pod.manifest {
                on_change(pod.component);
                (pod.manifest, pod.deadline) = (current, host.now() + KUBELET_RETRY);
            }
            let Some(client) = self.client.as_ref().filter(|_| host.now() < pod.deadline) else { continue };
            // After a failure, the new pod merely starts later.
            if delete_outdated_mirror(client, &format!("{}-{}", pod.component, self.node)).unwrap_or(true) {
                pod.deadline = Duration::ZERO;
            }
        }
    }

    /// Like [`Self::poll`], until the previous pods have terminated or the kubelet retries by itself.
    pub fn finish(mut self, on_change: &dyn Fn(&str)) {
        self.poll(on_change);
        while self.pods.iter().any(|it| self.host.now() < it.deadline) {
            self.host.sleep(POLL_INTERVAL);
            self.poll(on_change);
        }
    }
}

/// Returns `false` while the static pod of the mirror pod `name` still exists.
fn delete_outdated_mirror(client: &AdminClient<'_>, name: &str) -> Result<bool, KubeError> {
    let metadata = client.pod(KUBE_SYSTEM, name)?.metadata;
    let Some(static_uid) = metadata.annotations.get(STATIC_UID) else { return Ok(true) };
    if may_exist(client.host(), Path::new(KUBELET_PODS).join(static_uid)) {
        return Ok(false);
    }
    client.force_delete_pod(KUBE_SYSTEM, name, &metadata.uid).map(|()| true)
}
