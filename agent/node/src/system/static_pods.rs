//! Lists and stops the containers of the control plane's static pods.

use std::net::SocketAddr;
use std::time::Duration;

use super::kubeadm_files::COMPONENTS;
use host::error::StepError;
use host::{Command, Host};
use model::ports::API_SERVER;
use model::role::NodeSpec;
use model::role::components::Component;

/// The time that a component has to end before it is killed.
const GRACE: Duration = Duration::from_secs(10);

/// The running containers of a static pod; none where the kubelet is about to start one.
pub fn containers(host: &dyn Host, component: &str) -> Result<Vec<String>, StepError> {
    list_containers(host, component, &["ps", "--quiet"])
}

/// The containers of a static pod, with those that have ended.
pub fn all_containers(host: &dyn Host, component: &str) -> Result<Vec<String>, StepError> {
    list_containers(host, component, &["ps", "--quiet", "--all"])
}

fn list_containers(host: &dyn Host, component: &str, list: &[&str]) -> Result<Vec<String>, StepError> {
    let label = |key: &str, value: &str| format!("--label=io.kubernetes.{key}={value}");
    let labels = [label("container.name", component), label("pod.namespace", "kube-system")];
    let args = list.iter().copied().chain(labels.iter().map(String::as_str));
    let output = host.run(&Command::query("crictl", args))?;
    Ok(output.stdout.split_whitespace().map(str::to_owned).collect())
}

/// Stops the control plane's containers, those that need others first. A kubelet that runs starts them again.
pub fn stop_control_plane(host: &dyn Host) -> Result<(), StepError> {
    COMPONENTS.iter().rev().try_for_each(|component| stop_component(host, component, GRACE))
}

/// Stops a component of the control plane, where it runs.
pub fn stop_component(host: &dyn Host, component: &str, grace_period: Duration) -> Result<(), StepError> {
    let running = containers(host, component)?;
    if !running.is_empty() {
        host.run(&stop_containers(&running, grace_period))?;
    }
    Ok(())
}

/// Stops the containers; each has this long to end by itself.
pub fn stop_containers(containers: &[String], grace_period: Duration) -> Command {
    let timeout = format!("--timeout={}", grace_period.as_secs());
    let stop = ["stop", &timeout].into_iter().chain(containers.iter().map(String::as_str));
    Command::new("crictl", stop).timeout(grace_period * 2)
}

/// Stops the API server beside an etcd whose manifest has changed; the kubelet starts it again. Before it starts the new etcd, the kubelet
/// has that very API server remove the old pod's mirror, and without etcd the request hangs for half a minute. One that is gone
/// refuses it at once.
pub fn restart_api_server(host: &dyn Host, spec: &NodeSpec) {
    let address = SocketAddr::from((spec.address(), API_SERVER));
    // It may be gone already, and each stop makes the kubelet wait longer. Where the stop fails the new etcd only comes later.
    if host.accepts(address, Duration::from_secs(1))
        && let Err(error) = stop_component(host, Component::ApiServer.name(), Duration::from_secs(1))
    {
        log::warn!("{error}");
    }
}
