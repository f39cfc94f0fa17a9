//! Plans the setup of the container runtime.
//!
//! Each runtime (containerd, CRI-O and Docker) has a module with its configuration, its services and its preflight
//! check. A node image can contain all three, but the node runs only the one that `runtime` in cluster.toml selects.

pub mod containerd;
mod containerd_fragments;
pub mod crio;
pub mod docker;
pub mod registries;

use super::steps::{Files, Images, Step, step};
use crate::system::facts::Facts;
use crate::system::runtime::uses_containerd_store;
use model::cri_socket::socket;
use model::file_spec::FileSpec;
use model::paths::TRUSTED_CAS;
use model::paths::{CRICTL_CONFIG, RUNTIME_PROXY};
use model::render::{WRITTEN_BY, web_proxies};
use model::role::types::RuntimeName;
use model::role::{Kubernetes, NodeSpec};

/// Returns the sandbox (pause) image that kubeadm uses for the cluster's Kubernetes version (kubeadm's
/// `constants.PauseVersion`). This is a fallback for when the agent could not query kubeadm for the image.
fn pause_image(kubernetes: &Kubernetes) -> String {
    let tag = match kubernetes.version.minor {
        ..34 => "3.10",
        34..36 => "3.10.1",
        _ => "3.10.2",
    };
    format!("{}/pause:{tag}", kubernetes.images.repository())
}

/// Returns the steps that configure and start the selected runtime for the kubelet.
pub fn steps(spec: &NodeSpec, kubernetes: &Kubernetes, facts: &Facts) -> Vec<Step> {
    let pause = facts.pause_image.clone().unwrap_or_else(|| pause_image(kubernetes));
    let pause = pause.as_str();
    let proxy = web_proxies(spec).map(|text| match spec.network.proxies.login() {
        Some(_) => FileSpec::secret(RUNTIME_PROXY, text),
        None => FileSpec::public(RUNTIME_PROXY, text),
    });
    // A runtime reads these files only at its start.
    let shared = Vec::from_iter(proxy.into_iter().chain(trusted_cas(spec)));
    let mut steps = match kubernetes.runtime {
        RuntimeName::Containerd => containerd::steps(kubernetes, facts, pause, shared),
        RuntimeName::Docker => docker::steps(kubernetes, facts, pause, shared),
        RuntimeName::Crio => crio::steps(kubernetes, facts, pause, shared),
    };
    let file = FileSpec::public(CRICTL_CONFIG, crictl(socket(kubernetes.runtime)));
    steps.push(step("crictl", "configure crictl for the container runtime", Files(vec![file])));
    if uses_containerd_store(kubernetes.runtime) {
        // Docker ignores containerd's image pins, and Docker 29 exposes the preloaded images to the kubelet's garbage
        // collector.
        let title = match kubernetes.runtime {
            RuntimeName::Docker => {
                "check that the preloaded images are present (Docker cannot protect them from garbage collection)"
            }
            _ => "pin the preloaded images",
        };
        steps.push(step("images", title, Images));
    }
    steps
}

/// Returns a message and a remedy if the node image lacks something that the selected runtime needs.
pub fn unmet_requirement(
    spec: &NodeSpec,
    kubernetes: &Kubernetes,
    facts: &Facts,
) -> Option<(String, String)> {
    let runtime_problem = match kubernetes.runtime {
        RuntimeName::Containerd => containerd::unmet_requirement(kubernetes, facts),
        RuntimeName::Docker => docker::unmet_requirement(facts),
        RuntimeName::Crio => crio::unmet_requirement(facts),
    };
    let images = || match kubernetes.runtime {
        RuntimeName::Docker => docker::missing_images(spec, kubernetes, facts),
        RuntimeName::Containerd | RuntimeName::Crio => None,
    };
    runtime_problem.map(|(message, remedy)| (message.to_owned(), remedy.to_owned())).or_else(images)
}

/// Renders /etc/crictl.yaml (<https://github.com/kubernetes-sigs/cri-tools/blob/master/docs/crictl.md>).
fn crictl(socket: &str) -> String {
    format!("{WRITTEN_BY}runtime-endpoint: {socket}\nimage-endpoint: {socket}\ntimeout: 10\n")
}

/// Returns the file with `network.trusted_cas`.
pub fn trusted_cas(spec: &NodeSpec) -> Option<FileSpec> {
    spec.network
        .site
        .trusted_cas
        .as_ref()
        .map(|cas| FileSpec::public(TRUSTED_CAS, format!("{WRITTEN_BY}{cas}")))
}
