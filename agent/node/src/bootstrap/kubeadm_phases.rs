//! What init and join share: running kubeadm, and reading the traces it leaves.

use std::ops::ControlFlow;
use std::time::Duration;

use super::crash_log;
use super::reconcile::Context;
use crate::bootstrap::steps::certificates;
use crate::system::kubeadm::told_of;
use crate::system::systemd::{self, Action};
use host::error::StepError;
use host::{Command, Host};
use model::paths::{KUBEADM_FILE, unit};
use model::ports::{API_SERVER, CONTROLLER_MANAGER, ETCD_CLIENT, ETCD_PEER, KUBELET, SCHEDULER};
use model::role::types::KubernetesVersion;

/// Preflight checks that refuse what an interrupted kubeadm left; its phases write those files again.
const OURS: &str = "FileAvailable--etc-kubernetes-manifests-kube-apiserver.yaml,\
FileAvailable--etc-kubernetes-manifests-kube-controller-manager.yaml,\
FileAvailable--etc-kubernetes-manifests-kube-scheduler.yaml,\
FileAvailable--etc-kubernetes-manifests-etcd.yaml,\
FileAvailable--etc-kubernetes-kubelet.conf,\
FileAvailable--etc-kubernetes-bootstrap-kubelet.conf,\
FileAvailable--etc-kubernetes-pki-ca.crt,\
DirAvailable--var-lib-etcd";
/// The ports that kubeadm wants to be free.
const OUR_PORTS: [u16; 6] = [API_SERVER, KUBELET, CONTROLLER_MANAGER, SCHEDULER, ETCD_CLIENT, ETCD_PEER];

/// Runs `kubeadm init` or `kubeadm join` with our configuration, whole or a part of it; `again` over what an earlier run left.
pub fn run(
    cx: &mut Context<'_>,
    verb: &'static str,
    part: Option<&Part>,
    again: bool,
) -> Result<(), StepError> {
    certificates::before_kubeadm(cx)?;
    // Without this the node would not come back after a reboot.
    cx.host.run(&systemd::command(Action::Enable, unit::KUBELET))?;
    let mut args = vec![verb.to_owned(), "--config".into(), KUBEADM_FILE.into()];
    if let Some(part) = part {
        args.push(format!("--skip-phases={}", part.skipped));
    }
    if again {
        let ports = OUR_PORTS.map(|port| format!("Port-{port}")).join(",");
        args.push(format!("--ignore-preflight-errors={OURS},{ports}"));
    }
    run_watched(cx, part.map_or(verb, |part| part.name), args, &mut || ControlFlow::Continue(()))
}

/// Runs a part of `kubeadm init` or `kubeadm join`; `meanwhile` is called before it and every second while it runs, and may
/// end it.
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

/// The phases of `kubeadm init` in their order: 1.32 to 1.37 have the same.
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
/// Those that make what the cluster has once.
const ONCE: [&str; 3] = ["upload-config", "bootstrap-token", "addon"];

/// `kubeadm init` as each control plane of a new cluster runs it, all at once.
pub fn init_of_each() -> Part {
    let others = ["upload-certs", "show-join-command"];
    Part { name: "init", skipped: ONCE.into_iter().chain(others).collect::<Vec<_>>().join(",") }
}

/// What one of them runs after that.
pub fn init_of_one() -> Part {
    let others: Vec<&str> = INIT.into_iter().filter(|phase| !ONCE.contains(phase)).collect();
    Part { name: "init: tokens, DNS, kube-proxy", skipped: others.join(",") }
}

/// The top phases of `kubeadm join` in their order: 1.32 to 1.37 have the same.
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

/// Some phases of a kubeadm command, given by those that are left out. `kubeadm join phase NAME` would be shorter, but does
/// not know the phases that a version hides: `etcd-join` before 1.34.3 and `kubelet-wait-bootstrap` before 1.35.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    pub name: &'static str,
    /// The value of `--skip-phases`.
    pub skipped: String,
}

impl Part {
    /// These phases without some of their own parts.
    fn of(name: &'static str, phases: &[&str], without: &[&'static str]) -> Self {
        let others = JOIN.iter().copied().filter(|phase| !phases.contains(phase));
        Self { name, skipped: others.chain(without.iter().copied()).collect::<Vec<&str>>().join(",") }
    }
}

/// `kubeadm join` of a control plane, cut where only one machine at a time may go on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinPhases {
    /// Runs on all machines at once.
    pub first: Part,
    /// Adds the etcd member.
    pub etcd: Part,
    /// Waits for the kubelet's certificate, where that needs the etcd member.
    pub kubelet: Option<Part>,
    /// Labels and taints the Node.
    pub mark: Part,
}

impl JoinPhases {
    pub fn of(kubeadm: KubernetesVersion) -> Self {
        const MARK: &str = "control-plane-join/mark-control-plane";
        let prepare = ["preflight", "control-plane-prepare", "kubelet-start"];
        if kubeadm.minor < 33 {
            // ControlPlaneKubeletLocalMode is off: kubelet-start has the kubelet's certificate signed at the endpoint.
            const ETCD: &str = "control-plane-join/etcd";
            return Self {
                first: Part::of("join: prepare", &prepare, &[]),
                etcd: Part::of(ETCD, &["control-plane-join"], &[MARK]),
                kubelet: None,
                mark: Part::of(MARK, &["control-plane-join"], &[ETCD]),
            };
        }
        // The kubelet asks the API server beside it, which needs its etcd member first.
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
    (cx.working)(&format!("kubeadm {what} runs"));
    if meanwhile().is_break() {
        return Err(StepError::transient(format!("kubeadm {what} may not begin"), "it is tried again"));
    }
    let command = Command::new("kubeadm", args).timeout(Duration::from_secs(cx.spec.deadlines.kubeadm));
    let result = cx.host.run_watched(&command, Duration::from_secs(1), meanwhile);
    let starved = "the machine may be starved of CPU or disk: raise [deadlines] kubeadm";
    let why = result.as_ref().err().map(|_| crash_log::of_control_plane(cx.host)).unwrap_or_default();
    told_of(cx.host, cx.spec, what, &command, result, &why, starved)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_version_is_cut_where_only_one_machine_may_go_on() {
        let of = |minor| JoinPhases::of(KubernetesVersion { major: 1, minor, patch: 0 });
        for minor in [32, 33, 34, 36, 37] {
            let phases = of(minor);
            assert_eq!(
                phases.first.skipped,
                "check-etcd,etcd-join,kubelet-wait-bootstrap,control-plane-join,wait-control-plane"
            );
            assert_eq!(phases.kubelet.is_some(), minor > 32, "1.{minor}");
            // 1.36 does not know the name.
            let all = [&phases.first, &phases.etcd, &phases.mark].map(|part| part.skipped.clone()).join(",");
            assert_eq!(all.contains("control-plane-join/etcd"), minor == 32, "1.{minor}: {all}");
        }
        assert_eq!(
            of(34).etcd.skipped,
            "preflight,control-plane-prepare,check-etcd,kubelet-start,kubelet-wait-bootstrap,control-plane-join,wait-control-plane"
        );
    }
}
