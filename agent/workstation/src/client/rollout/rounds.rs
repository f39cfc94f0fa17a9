//! Counts the rounds that a rollout still needs. In one round, one node or one group of workers performs one task.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use model::role::types::RoleName;
use model::upgrade::{Done, Kind, MAX_PARALLEL_DOWNLOADS, NodeStatus, Plan, Task};

/// The variants are in the order of a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Round {
    Download,
    DownloadOnWorkers,
    LoadBalancer,
    EtcdPatch,
    ExternalEtcd,
    ControlPlane,
    Kubeadm,
    Workers,
}

/// The number of rounds of each kind. No number is zero.
pub type Rounds = BTreeMap<Round, usize>;

pub fn remaining(plan: &Plan, members: &[NodeStatus]) -> Rounds {
    let members = Vec::from_iter(members.iter().filter(|it| !it.is_skipped(plan)).cloned());
    let task = |it: &NodeStatus| it.assignment(plan).map(|assignment| assignment.task);
    // A node that has rebooted keeps its task until it has passed its checks.
    let is_left = |it: &&NodeStatus| !it.has_changed(plan) || task(it).is_some_and(|it| it != Task::Kubeadm);
    let left = |role| members.iter().filter(is_left).filter(move |it| it.role == role);
    let must_download =
        |it: &&NodeStatus| plan.update().is_some() && !it.has_changed(plan) && it.done(plan) < Done::Staged;
    let (workers, others): (Vec<_>, Vec<_>) =
        members.iter().filter(must_download).partition(|it| it.role == RoleName::Worker);
    let has_external_etcd = members.iter().any(|it| it.role == RoleName::Etcd);
    let etcd_hosts = left(if has_external_etcd { RoleName::Etcd } else { RoleName::ControlPlane });
    let counts = [
        (Round::Download, others.len()),
        (Round::DownloadOnWorkers, workers.len().div_ceil(plan.workers.max(MAX_PARALLEL_DOWNLOADS))),
        (Round::LoadBalancer, left(RoleName::LoadBalancer).count()),
        (
            Round::EtcdPatch,
            etcd_hosts.filter(|it| plan.etcd_patch().is_some() && it.done(plan) < Done::Etcd).count(),
        ),
        (Round::ExternalEtcd, left(RoleName::Etcd).count()),
        (Round::Kubeadm, members.iter().filter(|it| !it.has_run_kubeadm(plan)).count()),
        (Round::ControlPlane, left(RoleName::ControlPlane).count()),
        (Round::Workers, of_workers(plan, &members, left(RoleName::Worker))),
    ];
    let is_planned = |round: Round| plan.kind() != Kind::Stage || round <= Round::DownloadOnWorkers;
    counts.into_iter().filter(|(round, count)| *count > 0 && is_planned(*round)).collect()
}

fn of_workers<'m>(plan: &Plan, members: &[NodeStatus], left: impl Iterator<Item = &'m NodeStatus>) -> usize {
    let mut zones = BTreeMap::<_, usize>::new();
    left.for_each(|worker| *zones.entry(&worker.zone).or_default() += 1);
    let ((mut healthy, are_reloads), mut rounds) = (plan.worker_progress(members), 0);
    for mut waiting in zones.into_values() {
        while waiting > 0 {
            let size = plan.worker_limit(healthy, are_reloads).clamp(1, waiting);
            (waiting, healthy, rounds) = (waiting - size, healthy + size, rounds + 1);
        }
    }
    rounds
}
