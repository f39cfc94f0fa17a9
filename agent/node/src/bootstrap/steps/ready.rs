//! Readiness: the machine does the work of its role.

use crate::bootstrap::etcd::health::Healthy;
use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::api::{SILENT, UNREACHED, as_kubelet};
use crate::system::systemd;
use host::api::objects::{Lease, List, Node, PRESSURES, Pod};
use host::api::read::Reader;
use host::error::StepError;
use host::kube::KubeError;
use host::retry::{Attempt, Reason, RetryPolicy, wait};
use host::{Command, Host, exists, may_exist, readable_text};
use model::paths::{BOOT_COUNTED, COUNTED_IN_CONTAINER, VRRP_WAITS, unit};
use model::role::NodeSpec;
use model::role::components::Component;
use model::role::types::DnsName;

/// Static pods that a Node needs not for being Ready, but for a cluster that works.
const BESIDE_THE_API: [&str; 2] = [Component::ControllerManager.name(), Component::Scheduler.name()];

#[derive(Debug, Clone, PartialEq)]
pub enum Ready {
    Node {
        name: DnsName,
        /// Whether Kindling gives the cluster a pod network; without one no Node becomes Ready.
        network_addon: bool,
    },
    Services(Vec<&'static str>),
    Etcd(Healthy),
}

impl Ready {
    fn state(&self, cx: &mut Context<'_>) -> Attempt<Option<String>> {
        match self {
            Self::Services(units) => {
                // keepalived's own step reports why it must not run yet.
                let waits = match exists(cx.host, VRRP_WAITS) {
                    Ok(waits) => waits,
                    Err(error) => return Attempt::Never(error),
                };
                for unit in units.iter().filter(|unit| !(waits && **unit == unit::KEEPALIVED)) {
                    if !systemd::is_active(cx.host, unit) {
                        return Attempt::NotYet(Reason::new(
                            format!("{unit} does not run"),
                            format!("`systemctl status {unit}` says why"),
                        ));
                    }
                }
                Attempt::Ready(None)
            }
            Self::Etcd(healthy) => healthy.state(cx.host),
            Self::Node { name, network_addon } => node_state(cx.host, cx.spec, name, *network_addon),
        }
    }
}

impl Reconcile for Ready {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        Ok(match self.state(cx) {
            Attempt::Ready(remark) => CheckResult::Matches(remark),
            Attempt::NotYet(reason) | Attempt::Silent(reason) => CheckResult::Differs(reason.text),
            Attempt::Never(error) => return Err(error),
        })
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let (host, spec, completed, interrupted) = (cx.host, cx.spec, cx.completed, cx.interrupted);
        let (mut waiting, mut working) = (|_: &str| {}, |_: &str| {});
        wait(
            host,
            RetryPolicy::seconds(match self {
                // An external etcd may be powered on much later.
                Self::Etcd(healthy) if healthy.own.is_none() => spec.deadlines.cluster,
                _ => spec.deadlines.ready,
            }),
            cx.waiting,
            || {
                let (waiting, working) = (&mut waiting, &mut working);
                self.state(&mut Context { host, spec, completed, interrupted, waiting, working })
            },
            // Only the kubelet's reasons have no remedy of their own.
            "`journalctl -b -u kubelet` says why; `kubectl describe node` shows the Node's conditions",
        )
    }

    fn only_waits(&self) -> bool {
        true
    }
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
    let node: Node = match api.read(&format!("/api/v1/nodes/{name}")) {
        Ok(node) => node,
        Err(error) => return unready(error),
    };
    // After a power cut the Node still shows its old state; the lease is the kubelet's heartbeat.
    match api.read(&lease_of(name.as_str())) {
        Ok(lease) if renewed_since_boot(host, &lease) => {}
        Ok(_) => return Attempt::not_yet("the kubelet has not reported since this machine started"),
        Err(error) => return unready(error),
    }
    if node.is_ready() {
        // Only where the machine may still go back to the system before: in a formation a kubelet may show
        // its static pods as much as a minute after they run.
        if spec.control_plane().is_some()
            && [BOOT_COUNTED, COUNTED_IN_CONTAINER].iter().any(|mark| may_exist(host, mark))
            && let Err(reason) = run_beside_the_api(name, boot_time(host), &api)
        {
            return Attempt::not_yet(reason);
        }
        let nodes = api.read::<List<Node>>("/api/v1/nodes");
        let twins = nodes.map(|nodes| twins(name, &nodes.items)).unwrap_or_default();
        let remark = (!twins.is_empty()).then(|| {
            format!("warning: the same machine id or product UUID as {}: clones of one disk; give each VM its own", twins.join(", "))
        });
        return Attempt::Ready(remark);
    }
    if !network_addon && lacks_only_a_network(host, &node) {
        return Attempt::Ready(Some(
            "the Node waits for the pod network that you apply (addons = [])".into(),
        ));
    }
    Attempt::not_yet(format!("the Node is not Ready: {}", not_ready_message(&node)))
}

/// Whether a Node that is not Ready lacks a pod network and nothing else. The kubelet has one reason, KubeletNotReady, for
/// every fault, so the runtime is asked for this one; the kubelet puts several into brackets.
fn lacks_only_a_network(host: &dyn Host, node: &Node) -> bool {
    let message = node.condition("Ready").and_then(|ready| ready.message.as_deref());
    let has_one_fault = message.is_some_and(|message| !message.starts_with('['));
    let is_pressed = PRESSURES.iter().any(|kind| *kind != "NetworkUnavailable" && node.is(kind));
    has_one_fault && !is_pressed && has_network(host) == Some(false)
}

/// Whether the runtime has a pod network; `None` without an answer.
fn has_network(host: &dyn Host) -> Option<bool> {
    /// RuntimeStatus of the CRI (<https://github.com/kubernetes/cri-api/blob/master/pkg/apis/runtime/v1/api.proto>).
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

/// Whether a control plane's static pods run; its API server and etcd answered already.
fn run_beside_the_api(name: &DnsName, boot: Option<i64>, api: &impl Reader) -> Result<(), String> {
    for component in BESIDE_THE_API {
        match api.read::<Pod>(&format!("/api/v1/namespaces/kube-system/pods/{component}-{name}")) {
            Ok(pod) if runs_since(&pod, boot) => {}
            Ok(pod) => {
                let why = pod.fault().unwrap_or_else(|| "the kubelet has not started it yet".into());
                return Err(format!("{component} does not run: {why}"));
            }
            Err(KubeError::Status { status: 404, .. }) => {
                return Err(format!("the kubelet does not show {component} yet"));
            }
            Err(error) => return Err(format!("{component}: {error}")),
        }
    }
    Ok(())
}

/// The reason why the API does not show the Node.
fn unready(error: KubeError, spec: &NodeSpec) -> Reason {
    match error {
        KubeError::Unreachable { address, .. } => Reason::new(
            format!("the API at {address} does not answer"),
            if spec.control_plane().is_some() { SILENT } else { UNREACHED },
        ),
        KubeError::Status { status: 404, .. } => "the kubelet has not registered its Node yet".into(),
        other => other.into(),
    }
}

/// The message of the Ready condition, and what else is wrong: without disk no add-on's pod comes, and Ready names only
/// the network.
fn not_ready_message(node: &Node) -> String {
    let pressing = PRESSURES.into_iter().filter(|pressure| node.is(pressure));
    let conditions = std::iter::once("Ready").chain(pressing).filter_map(|kind| node.condition(kind));
    let all: Vec<&str> = conditions.filter_map(|condition| condition.message.as_deref()).collect();
    if all.is_empty() { "it has no Ready condition yet".into() } else { all.join("; ") }
}

/// The path of a Node's Lease, which its kubelet renews every ten seconds.
pub(super) fn lease_of(node: &str) -> String {
    format!("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{node}")
}

/// Whether the lease was renewed since this machine booted. The clock of another machine's kubelet may be a little off.
pub(super) fn renewed_since_boot(host: &dyn Host, lease: &Lease) -> bool {
    lease.spec.renew_time.zip(boot_time(host)).is_some_and(|(renewed, boot)| renewed.is_since(boot))
}

/// Whether all containers of a pod run; a status from before a power cut does not count.
pub(super) fn runs_since(pod: &Pod, boot: Option<i64>) -> bool {
    boot.is_some_and(|boot| pod.runs_since(boot))
}

/// Seconds since the epoch at which PID 1 started: the machine, or the container that it is.
pub(super) fn boot_time(host: &dyn Host) -> Option<i64> {
    let kernel: i64 = readable_text(host, "/proc/stat")?
        .lines()
        .find_map(|l| l.strip_prefix("btime "))?
        .trim()
        .parse()
        .ok()?;
    let stat = readable_text(host, "/proc/1/stat")?;
    // Field 22 counted from the state, which follows the name in parentheses (proc_pid_stat(5)), in
    // USER_HZ ticks, which Linux fixes at 100 a second.
    let ticks: i64 = stat.rsplit(')').next()?.split_whitespace().nth(19)?.parse().ok()?;
    Some(kernel + ticks / 100)
}

/// The names of Nodes with the machine id or product UUID of this one: clones of one disk.
fn twins(own: &DnsName, nodes: &[Node]) -> Vec<String> {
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
        serde_json::from_value(node).expect("a Node")
    }

    #[test]
    fn a_node_without_disk_says_so() {
        let condition = |kind: &str, status: &str, message: &str| json!({ "type": kind, "status": status, "message": message });
        let full = node(json!({ "conditions": [
            condition("MemoryPressure", "False", "kubelet has sufficient memory available"),
            condition("DiskPressure", "True", "kubelet has disk pressure"),
            condition("Ready", "False", "cni plugin not initialized"),
 ] }));
        assert_eq!(not_ready_message(&full), "cni plugin not initialized; kubelet has disk pressure");
        assert_eq!(not_ready_message(&node(json!({}))), "it has no Ready condition yet");
    }

    #[test]
    fn a_pod_runs_when_its_containers_were_started_after_the_boot() {
        let of_status = |status: Value| -> Pod {
            let pod = json!({ "metadata": { "name": "a", "uid": "1" }, "status": status });
            serde_json::from_value(pod).expect("a Pod")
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
