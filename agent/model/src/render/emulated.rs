//! Settings for a machine whose processor QEMU emulates, many times slower than a real one.
//!
//! The agent detects such a processor by itself, so that a cluster file for real machines works unchanged in any
//! QEMU. The components' flags are the whole cluster's, whose machines are all of one kind.

use super::yaml::{Map, documents};
use crate::file_spec::FileSpec;
use crate::paths::{EMULATED_DROP_INS, PATCHES};
use crate::render::WRITTEN_BY;

/// The variable that limits each Go program to one running thread. Several threads wake each other up, and every
/// switch between processes clears an emulated processor's TLB.
pub const ENVIRONMENT: (&str, &str) = ("GOMAXPROCS", "1");

/// Drop-ins of units for fewer switches between processes: a process that wakes up does not take the processor from
/// the one that runs, a turn is seven times as long, and sleeps end together (sched(7), PR_SET_TIMERSLACK in
/// prctl(2)). With them kubeadm init takes 253 s instead of 548.
pub fn drop_ins() -> Vec<FileSpec> {
    let (name, value) = ENVIRONMENT;
    // `-`: a kernel that Secure Boot locks down keeps its own turns, which costs nothing but time.
    let text = format!(
        "{WRITTEN_BY}[Service]\nEnvironment={name}={value}\nCPUSchedulingPolicy=batch\nTimerSlackNSec=50ms\n\
         ExecStartPre=-+/bin/sh -c 'echo 20000000 >/sys/kernel/debug/sched/base_slice_ns'\n"
    );
    EMULATED_DROP_INS.map(|path| FileSpec::public(path, text.clone())).into()
}

/// The failure threshold that [`patient_probes`] sets.
pub const LIVENESS_FAILURES: u64 = 90;

/// The period of the readiness probes that [`patient_probes`] sets. kubeadm's is one second, and each probe opens a new
/// connection.
pub const READINESS_PERIOD_SECS: u64 = 10;

/// kubeadm's patches by which a component of the control plane may fail its liveness probe for 15 minutes, not for 80 s. One that is
/// only short of a processor needs minutes of it to start again, and is then ended once more.
pub fn patient_probes() -> Vec<FileSpec> {
    let patch = |name: &str| {
        let probe = Map::new().with("failureThreshold", LIVENESS_FAILURES);
        // The controller manager has no readiness probe, and a probe without a handler is invalid.
        let readiness = (name != "kube-controller-manager")
            .then(|| Map::new().with("periodSeconds", READINESS_PERIOD_SECS));
        let container =
            Map::new().with("name", name).with("livenessProbe", probe).with_some("readinessProbe", readiness);
        let pod = Map::new().with("spec", Map::new().with("containers", vec![container]));
        FileSpec::public(format!("{PATCHES}/{name}0+strategic.yaml"), documents([pod]))
    };
    ["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"].map(patch).into()
}
