//! Waits until the node is ready for its role.
//!
//! - A Kubernetes node is ready when its Node object is Ready. The step then reverts the cordon of a requested reboot,
//!   because the later steps wait for cluster DNS, which may have no other node to run on.
//! - An external etcd node is ready when etcd is healthy.
//! - A load balancer is ready when its services are running.

use crate::bootstrap::etcd::health::Healthy;
use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::api::{API_SERVER_DOWN_REMEDY, ENDPOINT_UNREACHABLE_REMEDY, as_kubelet};
use crate::system::clock::boot_time;
use crate::system::{events, maintenance, systemd};
use host::api::objects::{Lease, Node, PRESSURES, Pod};
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::error::StepError;
use host::kube::KubeError;
use host::retry::{Attempt, Reason, RetryPolicy, wait};
use host::{Command, Host, exists, may_exist};
use model::paths::{BOOT_COUNTED, COUNTED_IN_CONTAINER, VRRP_WAITS, unit};
use model::role::NodeSpec;
use model::role::components::Component;
use model::role::types::DnsName;

/// The static pods that must be running before a control plane node with a new image counts as ready. They are checked
/// separately, because a Node can be Ready even if these pods are not running.
const REQUIRED_PODS: [&str; 2] = [Component::ControllerManager.name(), Component::Scheduler.name()];

#[derive(Debug, Clone, PartialEq)]
pub enum Ready {
    Node {
        name: DnsName,
        /// Whether Kindling installs a pod network add-on. No Node becomes Ready without a pod network.
        network_addon: bool,
    },
    Services(Vec<&'static str>),
    Etcd(Healthy),
}

impl Ready {
    fn state(&self, cx: &mut Context<'_>) -> Attempt<Option<String>> {
        match self {
            Self::Services(units) => {
                // Do not wait for keepalived while the `VRRP_WAITS` marker file blocks its start. The keepalived
                // step reports the reason.
                let waits = match exists(cx.host, VRRP_WAITS) {
                    Ok(waits) => waits,
                    Err(error) => return Attempt::Never(error),
                };
                for unit in units.iter().filter(|unit| !(waits && **unit == unit::KEEPALIVED)) {
                    if !systemd::is_active(cx.host, unit) {
                        return Attempt::NotYet(Reason::new(
                            format!("{unit} is not running"),
                            format!(
                                "run `kindling node logs {} --unit {unit}` to see why the service is not running",
                                cx.spec.name
                            ),
                        ));
                    }
                }
                Attempt::Ready(None)
            }
            Self::Etcd(healthy) => healthy.state(cx.host),
            Self::Node { name, network_addon } => node_state(cx.host, cx.spec, name, *network_addon),
        }
    }

    fn may_be_cordoned(&self, cx: &Context<'_>) -> bool {
        let (Self::Node { name, .. }, Ok(api)) = (self, as_kubelet(cx.host, cx.spec)) else { return false };
        let boot_id = maintenance::boot_id(cx.host);
        !matches!(maintenance::needs_uncordon(&api, name.as_str(), Some(&boot_id)), Ok(false))
    }
}

/// Returns a warning after a failure. An error would roll back a good image if a webhook rejects changes to Nodes.
fn uncordon(cx: &mut Context<'_>) -> Option<String> {
    let (host, spec) = (cx.host, cx.spec);
    let api = as_kubelet(host, spec).ok()?;
    let attempt =
        || maintenance::uncordon(&api, spec.name.as_str(), Some(&maintenance::boot_id(host))).into();
    match wait(host, RetryPolicy::seconds(60), cx.waiting, attempt, "") {
        Ok(true) => events::record(host, spec, "Uncordoned", "uncordoned the node after its reboot"),
        Ok(false) => {}
        Err(error) => {
            return Some(format!(
                "warning: cannot uncordon the Node: {error}; run `kubectl uncordon {}`",
                spec.name
            ));
        }
    }
    None
}

impl Reconcile for Ready {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        Ok(match self.state(cx) {
            Attempt::Ready(_) if self.may_be_cordoned(cx) => {
                CheckResult::Differs("the Node is cordoned for a reboot".into())
            }
            Attempt::Ready(remark) => CheckResult::Matches(remark),
            Attempt::NotYet(reason) | Attempt::Silent(reason) => CheckResult::Differs(reason.text),
            Attempt::Never(error) => return Err(error),
        })
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let (host, spec, completed, interrupted) = (cx.host, cx.spec, cx.completed, cx.interrupted);
        let (mut waiting, mut working) = (|_: &str| {}, |_: &str| {});
        let remark = wait(
            host,
            match self {
                // The external etcd nodes may be powered on much later than this node.
                Self::Etcd(healthy) if healthy.own.is_none() => RetryPolicy::seconds(spec.deadlines.cluster),
                // An upgrade is waiting for this node, and only a few nodes reboot at a time.
                _ if is_boot_counted(host) => RetryPolicy::quick(spec.deadlines.ready),
                _ => RetryPolicy::seconds(spec.deadlines.ready),
            },
            cx.waiting,
            || {
                let (waiting, working) = (&mut waiting, &mut working);
                self.state(&mut Context { host, spec, completed, interrupted, waiting, working })
            },
            // This default remedy is for kubelet problems. Other failures supply their own remedy.
            "check the Node's conditions with `kubectl describe node`. To read the kubelet's log, run `kindling node logs NODE --unit kubelet`",
        )?;
        Ok(if matches!(self, Self::Node { .. }) { uncordon(cx).or(remark) } else { remark })
    }

    fn only_waits(&self) -> bool {
        true
    }
}

fn is_boot_counted(host: &dyn Host) -> bool {
    [BOOT_COUNTED, COUNTED_IN_CONTAINER].iter().any(|mark| may_exist(host, mark))
}

fn node_state(
    host: &dyn Host,
    spec: &NodeSpec,
    name: &DnsName,
    network_addon: bool,
) -> Attempt<Option<String>> {
    let api = match as_kubelet(host, spec) {
        Ok(api) => api,
        Err(reason) => return Attempt::NotYet(reason),
    };
    let unready = |error| Attempt::NotYet(unready(error, spec));
    let node = match api.node(name.as_str()) {
        Ok(node) => node,
        Err(error) => return unready(error),
    };
    // After a power loss, the Node's status is stale. Check the Lease, which is the kubelet's heartbeat.
    match api.node_lease(name.as_str()) {
        Ok(lease) if renewed_since_boot(host, &lease) => {}
        Ok(_) => return Attempt::not_yet("the kubelet has not sent a heartbeat since this node booted"),
        Err(error) => return unready(error),
    }
    if node.is_ready() {
        // Check the static pods only while boot counting can still roll back to the previous image. The check would
        // slow a cluster bootstrap, when the kubelet may report the pods up to a minute after they start.
        if spec.control_plane().is_some()
            && is_boot_counted(host)
            && let Err(reason) = check_required_pods(name, boot_time(host), &api)
        {
            return Attempt::not_yet(reason);
        }
        let clones = api.nodes().map(|nodes| clones(name, &nodes)).unwrap_or_default();
        let remark = (!clones.is_empty()).then(|| {
            format!("warning: this node has the same machine ID or product UUID as {}, which indicates a cloned disk; give each VM a unique machine ID and product UUID", clones.join(", "))
        });
        return Attempt::Ready(remark);
    }
    if !network_addon && lacks_only_a_network(host, &node) {
        return Attempt::Ready(Some(
            "the Node stays NotReady until you install a pod network add-on (cluster.toml sets `addons = []`)".into(),
        ));
    }
    Attempt::not_yet(format!("the Node is not Ready: {}", not_ready_message(&node)))
}

/// Whether a missing pod network is the only reason why the Node is not Ready.
///
/// The Ready condition's `reason` field is KubeletNotReady for every fault, so it cannot identify a network fault.
/// Instead, this function requires all of the following:
///
/// - The Ready condition's message lists only one fault. The kubelet starts a list of several faults with `[`.
/// - The Node has no memory, disk or PID pressure.
/// - The container runtime reports that the network is not ready.
fn lacks_only_a_network(host: &dyn Host, node: &Node) -> bool {
    let message = node.condition("Ready").and_then(|ready| ready.message.as_deref());
    let has_one_fault = message.is_some_and(|message| !message.starts_with('['));
    let has_pressure = PRESSURES.iter().any(|kind| *kind != "NetworkUnavailable" && node.is(kind));
    has_one_fault && !has_pressure && has_network(host) == Some(false)
}

/// Whether the container runtime reports NetworkReady. Returns `None` if the status cannot be read.
fn has_network(host: &dyn Host) -> Option<bool> {
    /// The output of `crictl info`. Its `status` field is the CRI's RuntimeStatus message
    /// (<https://github.com/kubernetes/cri-api/blob/master/pkg/apis/runtime/v1/api.proto>).
    #[derive(serde::Deserialize)]
    struct Info {
        status: Status,
    }
    #[derive(serde::Deserialize)]
    struct Status {
        conditions: Vec<RuntimeCondition>,
    }
    #[derive(serde::Deserialize)]
    struct RuntimeCondition {
        #[serde(rename = "type")]
        kind: String,
        status: bool,
    }
    let output = host.run(&Command::query("crictl", ["info", "--quiet"])).ok()?;
    let info: Info = serde_json::from_str(&output.stdout).ok()?;
    let mut conditions = info.status.conditions.into_iter();
    Some(conditions.find(|condition| condition.kind == "NetworkReady")?.status)
}

/// Checks that the controller manager and scheduler pods are running and were started after the node booted. `boot` is
/// the result of [`boot_time`].
///
/// The API server and etcd need no check, because the caller has just read the Node through the API.
fn check_required_pods(name: &DnsName, boot: Option<i64>, api: &impl Reader) -> Result<(), Reason> {
    for component in REQUIRED_PODS {
        match api.pod(KUBE_SYSTEM, &format!("{component}-{name}")) {
            Ok(pod) if runs_since(&pod, boot) => {}
            Ok(pod) => {
                let why = pod.fault().unwrap_or_else(|| "the kubelet has not started the pod yet".into());
                return Err(format!("{component} is not running: {why}").into());
            }
            Err(error) if error.is_not_found() => {
                return Err(format!("the kubelet has not reported the {component} pod yet").into());
            }
            Err(error) => return Err(format!("{component}: {error}").into()),
        }
    }
    Ok(())
}

/// Returns the message to show while waiting, after a request for this node's Node object or Lease failed with `error`.
fn unready(error: KubeError, spec: &NodeSpec) -> Reason {
    match error {
        KubeError::Unreachable { address, .. } => Reason::new(
            format!("the API server at {address} is unreachable"),
            if spec.control_plane().is_some() { API_SERVER_DOWN_REMEDY } else { ENDPOINT_UNREACHABLE_REMEDY },
        ),
        KubeError::Status { status: 404, .. } => "the kubelet has not registered its Node yet".into(),
        other => other.into(),
    }
}

/// Returns why the Node is not Ready: the messages of its Ready condition and of any active pressure conditions.
///
/// The Ready message alone can mislead. For example, if disk pressure keeps the network add-on's pod from starting,
/// the Ready message mentions only the network.
fn not_ready_message(node: &Node) -> String {
    let pressing = PRESSURES.into_iter().filter(|pressure| node.is(pressure));
    let conditions = std::iter::once("Ready").chain(pressing).filter_map(|kind| node.condition(kind));
    let all: Vec<&str> = conditions.filter_map(|condition| condition.message.as_deref()).collect();
    if all.is_empty() { "no Ready condition has been reported yet".into() } else { all.join("; ") }
}

/// Whether `lease` was renewed after this node booted.
///
/// If the Lease belongs to another node, the result is approximate, because the two nodes' clocks may differ
/// slightly.
pub(super) fn renewed_since_boot(host: &dyn Host, lease: &Lease) -> bool {
    lease.spec.renew_time.zip(boot_time(host)).is_some_and(|(renewed, boot)| renewed.is_since(boot))
}

/// Whether all containers of `pod` are running and were started after the node booted. `boot` is the result of
/// [`boot_time`].
///
/// The start time matters because the API may still show a Running status from before a power loss.
pub(super) fn runs_since(pod: &Pod, boot: Option<i64>) -> bool {
    boot.is_some_and(|boot| pod.runs_since(boot))
}

/// Returns the names of other Nodes that have the same machine ID or product UUID as the Node `own`. A duplicate ID
/// indicates a cloned disk.
fn clones(own: &DnsName, nodes: &[Node]) -> Vec<String> {
    let Some(this) = nodes.iter().find(|node| node.name() == own.as_str()) else { return Vec::new() };
    let same = |a: &str, b: &str| !a.is_empty() && a.eq_ignore_ascii_case(b);
    let is_clone = |node: &&Node| {
        let (a, b) = (&node.status.node_info, &this.status.node_info);
        node.name() != own.as_str()
            && (same(&a.machine_id, &b.machine_id) || same(&a.system_uuid, &b.system_uuid))
    };
    nodes.iter().filter(is_clone).map(|node| node.name().to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn node(status: Value) -> Node {
        let node = json!({ "metadata": { "name": "w1", "uid": "1" }, "status": status });
        serde_json::from_value(node).expect("the test JSON should be a valid Node")
    }

    #[test]
    fn not_ready_message_includes_disk_pressure() {
        let condition = |kind: &str, status: &str, message: &str| json!({ "type": kind, "status": status, "message": message });
        let full = node(json!({ "conditions": [
            condition("MemoryPressure", "False", "kubelet has sufficient memory available"),
            condition("DiskPressure", "True", "kubelet has disk pressure"),
            condition("Ready", "False", "cni plugin not initialized"),
 ] }));
        assert_eq!(not_ready_message(&full), "cni plugin not initialized; kubelet has disk pressure");
        assert_eq!(not_ready_message(&node(json!({}))), "no Ready condition has been reported yet");
    }

    #[test]
    fn a_pod_runs_when_its_containers_were_started_after_the_boot() {
        let of_status = |status: Value| -> Pod {
            let pod = json!({ "metadata": { "name": "a", "uid": "1" }, "status": status });
            serde_json::from_value(pod).expect("the test JSON should be a valid Pod")
        };
        let pod = |state: Value| {
            of_status(json!({ "phase": "Running", "containerStatuses": [{ "state": state }] }))
        };
        let boot = Some(1_795_000_000);
        let of = |at: &str| pod(json!({ "running": { "startedAt": at } }));
        assert!(runs_since(&of("2026-11-18T12:00:00Z"), boot));
        assert!(!runs_since(&of("2026-11-18T11:00:00Z"), boot), "before the power cut");
        assert!(!runs_since(&pod(json!({ "waiting": { "reason": "CrashLoopBackOff" } })), boot));
        assert!(!runs_since(&of_status(json!({ "phase": "Pending" })), boot));
        assert!(!runs_since(&of("2026-11-18T12:00:00Z"), None));
    }
}
