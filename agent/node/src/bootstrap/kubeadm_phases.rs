//! Runs `kubeadm init` and `kubeadm join`, either completely or as a subset of their phases.

use std::ops::ControlFlow;
use std::time::Duration;

use super::crash_log;
use super::reconcile::Context;
use crate::bootstrap::steps::certificates;
use crate::system::kubeadm::log_result_with_detail;
use crate::system::systemd::{self, Action};
use host::Command;
use host::error::StepError;
use model::paths::{KUBEADM_FILE, unit};
use model::ports::{API_SERVER, CONTROLLER_MANAGER, ETCD_CLIENT, ETCD_PEER, KUBELET, SCHEDULER};
use model::role::types::KubernetesVersion;

/// The kubeadm preflight checks that fail if an interrupted kubeadm run left files behind. These failures are safe to
/// ignore, because kubeadm rewrites the files.
const LEFTOVER_FILE_CHECKS: &str = "FileAvailable--etc-kubernetes-manifests-kube-apiserver.yaml,\
FileAvailable--etc-kubernetes-manifests-kube-controller-manager.yaml,\
FileAvailable--etc-kubernetes-manifests-kube-scheduler.yaml,\
FileAvailable--etc-kubernetes-manifests-etcd.yaml,\
FileAvailable--etc-kubernetes-kubelet.conf,\
FileAvailable--etc-kubernetes-bootstrap-kubelet.conf,\
FileAvailable--etc-kubernetes-pki-ca.crt,\
DirAvailable--var-lib-etcd";
/// The ports that kubeadm's preflight checks require to be free.
const CHECKED_PORTS: [u16; 6] = [API_SERVER, KUBELET, CONTROLLER_MANAGER, SCHEDULER, ETCD_CLIENT, ETCD_PEER];

/// Runs `kubeadm init` or `kubeadm join` with Kindling's configuration. `part` selects the phases to run. If `part` is
/// `None`, all phases run.
///
/// Set `again` if kubeadm has run on this node before. kubeadm then ignores the preflight errors about files and open
/// ports left by the earlier run.
pub fn run(
    cx: &mut Context<'_>,
    verb: &'static str,
    part: Option<&Part>,
    again: bool,
) -> Result<(), StepError> {
    certificates::before_kubeadm(cx)?;
    // Enable the kubelet, or the node would not return after a reboot.
    cx.host.run(&systemd::command(Action::Enable, unit::KUBELET))?;
    let mut args = vec![verb.to_owned(), "--config".into(), KUBEADM_FILE.into()];
    if let Some(part) = part {
        args.push(format!("--skip-phases={}", part.skipped));
    }
    if again {
        let ports = CHECKED_PORTS.map(|port| format!("Port-{port}")).join(",");
        args.push(format!("--ignore-preflight-errors={LEFTOVER_FILE_CHECKS},{ports}"));
    }
    run_watched(cx, part.map_or(verb, |part| part.name), args, &mut || ControlFlow::Continue(()))
}

/// Runs the phases of `kubeadm init` or `kubeadm join` that `part` selects.
///
/// The `meanwhile` callback is called before kubeadm starts and every second while kubeadm runs. The callback can abort
/// kubeadm by returning `Break`.
pub fn run_part(
    cx: &mut Context<'_>,
    verb: &'static str,
    part: &Part,
    meanwhile: &mut dyn FnMut() -> ControlFlow<()>,
) -> Result<(), StepError> {
    let skip = format!("--skip-phases={}", part.skipped);
    let args = vec![verb.into(), "--config".into(), KUBEADM_FILE.into(), skip];
    run_watched(cx, part.name, args, meanwhile)
}

/// The phases of `kubeadm init`, in execution order. The list is identical in kubeadm 1.32 to 1.38.
const INIT: [&str; 14] = [
    "preflight",
    "certs",
    "kubeconfig",
    "etcd",
    "control-plane",
    "kubelet-start",
    "wait-control-plane",
    "upload-config",
    "upload-certs",
    "mark-control-plane",
    "bootstrap-token",
    "kubelet-finalize",
    "addon",
    "show-join-command",
];
/// The `kubeadm init` phases that create cluster-wide resources. These phases run only once per cluster.
const CLUSTER_WIDE: [&str; 3] = ["upload-config", "bootstrap-token", "addon"];

/// Returns the `kubeadm init` phases that every control plane node of a new cluster runs. The nodes run these phases at
/// the same time.
pub fn per_node_init_phases() -> Part {
    let others = ["upload-certs", "show-join-command"];
    Part { name: "init", skipped: CLUSTER_WIDE.into_iter().chain(others).collect::<Vec<_>>().join(",") }
}

/// Returns the `kubeadm init` phases that create cluster-wide resources. Only one control plane node runs these phases,
/// after it has run [`per_node_init_phases`].
pub fn cluster_wide_init_phases() -> Part {
    let others: Vec<&str> = INIT.into_iter().filter(|phase| !CLUSTER_WIDE.contains(phase)).collect();
    Part { name: "init: tokens, DNS, kube-proxy", skipped: others.join(",") }
}

/// The top-level phases of `kubeadm join`, in execution order. The list is identical in kubeadm 1.32 to 1.38.
const JOIN: [&str; 8] = [
    "preflight",
    "control-plane-prepare",
    "check-etcd",
    "kubelet-start",
    "etcd-join",
    "kubelet-wait-bootstrap",
    "control-plane-join",
    "wait-control-plane",
];

/// A subset of the phases of `kubeadm init` or `kubeadm join`. To run the subset, the agent passes all other phases to
/// `--skip-phases`.
///
/// `kubeadm join phase NAME` would be simpler, but that command cannot run the phases that kubeadm marks as hidden.
/// `etcd-join` is hidden before kubeadm 1.34.3, and `kubelet-wait-bootstrap` is hidden before 1.35.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    pub name: &'static str,
    /// The comma-separated phases that are not in this subset, to pass to `--skip-phases`.
    pub skipped: String,
}

impl Part {
    /// Selects the given `phases` of `kubeadm join`, except for the sub-phases in `without`.
    fn of(name: &'static str, phases: &[&str], without: &[&'static str]) -> Self {
        let others = JOIN.iter().copied().filter(|phase| !phases.contains(phase));
        Self { name, skipped: others.chain(without.iter().copied()).collect::<Vec<&str>>().join(",") }
    }
}

/// The phases of `kubeadm join` for a control plane node, split into groups that run separately. The split allows nodes
/// to join in parallel, while only one node at a time adds its etcd member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinPhases {
    /// The phases that prepare the node and start the kubelet. All joining nodes can run these phases in parallel.
    pub first: Part,
    /// The phase that adds this node's etcd member.
    pub etcd: Part,
    /// The phase that waits for the kubelet's client certificate. With kubeadm 1.33 or later, the kubelet requests the
    /// certificate from the local API server, so the local etcd member must be running first.
    ///
    /// `None` for older versions, in which the `kubelet-start` phase gets the certificate.
    pub kubelet: Option<Part>,
    /// The phase that labels and taints the Node as a control plane node.
    pub mark: Part,
}

impl JoinPhases {
    pub fn of(kubeadm: KubernetesVersion) -> Self {
        const MARK: &str = "control-plane-join/mark-control-plane";
        let prepare = ["preflight", "control-plane-prepare", "kubelet-start"];
        if kubeadm.minor < 33 {
            // ControlPlaneKubeletLocalMode is off, so kubelet-start gets the kubelet's certificate through the
            // endpoint.
            const ETCD: &str = "control-plane-join/etcd";
            return Self {
                first: Part::of("join: prepare", &prepare, &[]),
                etcd: Part::of(ETCD, &["control-plane-join"], &[MARK]),
                kubelet: None,
                mark: Part::of(MARK, &["control-plane-join"], &[ETCD]),
            };
        }
        // The kubelet connects to the local API server, which needs the local etcd member first.
        Self {
            first: Part::of("join: prepare", &prepare, &[]),
            etcd: Part::of("etcd-join", &["etcd-join"], &[]),
            kubelet: Some(Part::of("kubelet-wait-bootstrap", &["kubelet-wait-bootstrap"], &[])),
            mark: Part::of(MARK, &["control-plane-join"], &[]),
        }
    }
}

fn run_watched(
    cx: &mut Context<'_>,
    what: &str,
    args: Vec<String>,
    meanwhile: &mut dyn FnMut() -> ControlFlow<()>,
) -> Result<(), StepError> {
    (cx.working)(&format!("running kubeadm {what}"));
    if meanwhile().is_break() {
        return Err(StepError::transient(
            format!("did not run kubeadm {what}: this node may have lost its Lease"),
            "wait for the automatic retry",
        ));
    }
    let command = Command::new("kubeadm", args).timeout(Duration::from_secs(cx.spec.deadlines.kubeadm));
    let result = cx.host.run_watched(&command, Duration::from_secs(1), meanwhile);
    let timeout_remedy =
        "if the node is short of CPU or disk I/O, increase the timeout `[deadlines] kubeadm` in cluster.toml";
    let why = result.as_ref().err().map(|_| crash_log::of_control_plane(cx.host)).unwrap_or_default();
    log_result_with_detail(cx.host, cx.spec, what, &command, result, &why, timeout_remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn join_is_split_at_the_etcd_phase_for_each_version() {
        let of = |minor| JoinPhases::of(KubernetesVersion { major: 1, minor, patch: 0 });
        for minor in [32, 33, 34, 36, 37] {
            let phases = of(minor);
            assert_eq!(
                phases.first.skipped,
                "check-etcd,etcd-join,kubelet-wait-bootstrap,control-plane-join,wait-control-plane"
            );
            assert_eq!(phases.kubelet.is_some(), minor > 32, "1.{minor}");
            // kubeadm 1.36 does not recognize the phase control-plane-join/etcd.
            let all = [&phases.first, &phases.etcd, &phases.mark].map(|part| part.skipped.clone()).join(",");
            assert_eq!(all.contains("control-plane-join/etcd"), minor == 32, "1.{minor}: {all}");
        }
        assert_eq!(
            of(34).etcd.skipped,
            "preflight,control-plane-prepare,check-etcd,kubelet-start,kubelet-wait-bootstrap,control-plane-join,wait-control-plane"
        );
    }
}
