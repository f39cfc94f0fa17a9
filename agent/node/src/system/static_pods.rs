//! Lists and stops the containers of the control plane's static pods.

use std::time::Duration;

use super::kubeadm_files::COMPONENTS;
use host::api::paths::KUBE_SYSTEM;
use host::error::StepError;
use host::{Command, Host};
use model::role::components::Component;

/// How long a control plane component may take to exit before it is killed.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
/// How long a stopping API server may take to finish in-flight requests. Without this limit, the API server would wait
/// a minute for open watches to close.
const API_GRACE: Duration = Duration::from_secs(5);

/// Returns the IDs of a static pod's running containers. The list is empty until the kubelet starts a container.
pub fn containers(host: &dyn Host, component: &str) -> Result<Vec<String>, StepError> {
    list_containers(host, KUBE_SYSTEM, component, &["ps", "--quiet"])
}

/// Returns the IDs of a static pod's containers, including exited ones.
pub fn all_containers(host: &dyn Host, component: &str) -> Result<Vec<String>, StepError> {
    list_containers(host, KUBE_SYSTEM, component, &["ps", "--quiet", "--all"])
}

/// Returns the ID of a static pod's newest exited container. A newer one may exist that has not started yet.
pub fn last_exited(host: &dyn Host, component: &str) -> Result<Option<String>, StepError> {
    // crictl lists the newest container first.
    Ok(list_containers(host, KUBE_SYSTEM, component, &["ps", "--quiet", "--state=exited"])?
        .into_iter()
        .next())
}

fn list_containers(
    host: &dyn Host,
    namespace: &str,
    component: &str,
    list: &[&str],
) -> Result<Vec<String>, StepError> {
    let label = |key: &str, value: &str| format!("--label=io.kubernetes.{key}={value}");
    let labels = [label("container.name", component), label("pod.namespace", namespace)];
    let args = list.iter().copied().chain(labels.iter().map(String::as_str));
    let output = host.run(&Command::query("crictl", args))?;
    Ok(output.stdout.split_whitespace().map(str::to_owned).collect())
}

/// Stops the control plane containers in reverse dependency order, with etcd last. A running kubelet then restarts the
/// containers.
pub fn stop_control_plane(host: &dyn Host) -> Result<(), StepError> {
    COMPONENTS.iter().rev().try_for_each(|component| {
        let is_api_server = *component == Component::ApiServer.name();
        stop_component(host, component, if is_api_server { API_GRACE } else { GRACE_PERIOD })
    })
}

/// Stops a control plane component if it is running.
pub fn stop_component(host: &dyn Host, component: &str, grace_period: Duration) -> Result<(), StepError> {
    stop_in_namespace(host, KUBE_SYSTEM, component, grace_period)
}

/// Stops the running containers with this name in the pods of a namespace. The kubelet then restarts them.
pub fn stop_in_namespace(
    host: &dyn Host,
    namespace: &str,
    name: &str,
    grace_period: Duration,
) -> Result<(), StepError> {
    let running = list_containers(host, namespace, name, &["ps", "--quiet"])?;
    if !running.is_empty() {
        host.run(&stop_containers(&running, grace_period))?;
    }
    Ok(())
}

/// Returns the command that stops the containers. Each container has `grace_period` to exit before it is killed.
pub fn stop_containers(containers: &[String], grace_period: Duration) -> Command {
    let timeout = format!("--timeout={}", grace_period.as_secs());
    let stop = ["stop", &timeout].into_iter().chain(containers.iter().map(String::as_str));
    Command::new("crictl", stop).timeout(grace_period * 2)
}
