//! Restarts the workloads that depend on a previous key, within their disruption budgets.
//!
//! Several workloads may form one service, as Ceph's monitors do. Each namespace therefore restarts one workload at a
//! time, and the next one only after the pods of the previous one are available again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde_json::json;

use super::Rotator;
use super::workloads::{self, Method, Pods, Stale, Workload};
use crate::client::kubernetes::refused;
use crate::console;
use crate::project::secrets::Secrets;
use host::api::objects::Pod;
use host::api::paths;
use host::api::upgrade::list_interval;
use host::api::write::{Writer, send};
use host::kube::{self, KubeError};
use model::error::{CliError, Exit};
use model::text::output::short_list;

/// The annotation of a pod template whose change starts a rolling update.
const ANNOTATION: &str = "kindling/cluster-ca";
const MAX_PARALLEL_NAMESPACES: usize = 8;

pub type Found = BTreeMap<Workload, Pods>;

#[derive(Default)]
pub struct Restarts {
    /// The number of available pods that each workload had before its first restart.
    started: BTreeMap<Workload, usize>,
    /// The workloads that `--force` no longer waits for.
    abandoned: BTreeSet<Workload>,
    /// Why the API server has refused the last request for each workload.
    refusals: BTreeMap<Workload, String>,
}

fn is_terminating(pod: &Pod) -> bool {
    pod.metadata.deletion_timestamp.is_some()
}

impl Restarts {
    /// Returns how many fewer pods are available than before the restart.
    fn missing(&self, workload: &Workload, pods: &Pods) -> usize {
        self.started
            .get(workload)
            .map_or(0, |before| pods.desired.min(*before).saturating_sub(pods.available))
    }

    fn holds_namespace(&self, workload: &Workload, pods: &Pods) -> bool {
        let is_replacing = |pod| pods.method == Method::RollingUpdate || is_terminating(pod);
        self.started.contains_key(workload)
            && (self.missing(workload, pods) > 0 || pods.stale.iter().any(is_replacing))
    }

    /// Returns the workloads that will be restarted or are recovering.
    pub fn pending<'f>(&self, found: &'f Found) -> Vec<(&'f Workload, &'f Pods)> {
        let is_pending = |(workload, pods): &(&Workload, &Pods)| {
            let has_work =
                !pods.stale.is_empty() && (pods.method != Method::Manual || pods.changed.is_none());
            !self.abandoned.contains(workload) && (has_work || self.holds_namespace(workload, pods))
        };
        found.iter().filter(is_pending).collect()
    }

    /// Restarts what can be restarted now, and returns the workloads whose restart has begun.
    pub fn advance(&mut self, kube: &impl Writer, found: &Found) -> Vec<Workload> {
        let mut pending = self.pending(found);
        pending.sort_by_key(|(it, pods)| (!self.holds_namespace(it, pods), !self.started.contains_key(it)));
        let (mut busy, mut begun) = (BTreeSet::new(), Vec::new());
        for (workload, pods) in pending {
            if busy.len() == MAX_PARALLEL_NAMESPACES || busy.contains(&workload.namespace) {
                continue;
            }
            let holds_namespace = self.holds_namespace(workload, pods);
            let has_acted = self.restart(kube, workload, pods);
            if has_acted && !self.started.contains_key(workload) {
                self.started.insert(workload.clone(), pods.available);
                begun.push(workload.clone());
            }
            busy.extend((has_acted || holds_namespace).then_some(&workload.namespace));
        }
        begun
    }

    /// Returns whether the API server has accepted a request. Safe to repeat.
    fn restart(&mut self, kube: &impl Writer, workload: &Workload, pods: &Pods) -> bool {
        let Some(changed) = pods.changed.filter(|_| !pods.stale.is_empty()) else { return false };
        let results: Vec<Result<(), KubeError>> = match pods.method {
            Method::Manual => Vec::new(),
            Method::RollingUpdate => {
                let annotations = json!({ ANNOTATION: changed.to_string() });
                let patch = json!({ "spec": { "template": { "metadata": { "annotations": annotations } } } });
                let path = paths::workload(&workload.kind, &workload.namespace, &workload.name);
                vec![send(kube, kube::Method::Patch, &path, Some(&patch))]
            }
            Method::Evict => {
                let limit = if workload.kind == "StatefulSet" { 1 } else { pods.all.div_ceil(10) };
                let free = limit.saturating_sub(self.missing(workload, pods));
                let running = pods.stale.iter().rev().filter(|pod| !is_terminating(pod));
                let (available, failing): (Vec<&Pod>, Vec<&Pod>) =
                    running.partition(|pod| pod.is_available());
                let due = failing.into_iter().take(limit).chain(available.into_iter().take(free));
                due.map(|pod| kube.evict(pod.namespace(), pod.name(), &pod.metadata.uid)).collect()
            }
        };
        self.refusals.remove(workload);
        self.refusals
            .extend(results.iter().find_map(|it| Some((workload.clone(), it.as_ref().err()?.to_string()))));
        results.iter().any(Result::is_ok)
    }

    /// Stops waiting for the workloads that hold up their namespace. Returns whether there were any.
    pub fn abandon_stuck(&mut self, found: &Found) -> bool {
        let stuck = self.pending(found).into_iter().filter(|(it, pods)| self.holds_namespace(it, pods));
        let (stuck, before) = (Vec::from_iter(stuck.map(|(it, _)| it.clone())), self.abandoned.len());
        self.abandoned.extend(stuck);
        self.abandoned.len() > before
    }

    fn describe(&self, workload: &Workload, pods: &Pods) -> String {
        let why = match (self.missing(workload, pods), pods.blocker.as_ref().or(self.refusals.get(workload)))
        {
            (0, Some(why)) => format!(": {why}"),
            (0, None) => String::new(),
            (missing, _) => format!(": {missing} new pod(s) are not available"),
        };
        format!("{workload}{why}")
    }
}

impl Rotator<'_> {
    /// Restarts the workloads that have loaded `stale`. Gives up if no pod is replaced within the health timeout.
    pub(super) fn restart(&self, secrets: &Secrets, stale: &Stale) -> Result<(), CliError> {
        let (kube, timeout) =
            (self.session(secrets)?.kube, Duration::from_secs(self.pace.health_timeout * 60));
        let (mut restarts, mut last, mut progressed) = (Restarts::default(), Vec::new(), Instant::now());
        let mut reported = BTreeSet::new();
        loop {
            let found = workloads::find(&kube, stale, self.skip).map_err(refused)?;
            let left =
                Vec::from_iter(found.values().flat_map(|it| &it.stale).map(|it| it.metadata.uid.clone()));
            let has_timed_out = progressed.elapsed() > timeout;
            if left != last || (has_timed_out && self.force && restarts.abandon_stuck(&found)) {
                (last, progressed) = (left, Instant::now());
            }
            if restarts.pending(&found).is_empty() || progressed.elapsed() > timeout {
                return self.check_none_left(&restarts, &found, stale);
            }
            // A new pod must be younger than the change, by a clock with a resolution of one second.
            std::thread::sleep(list_interval(self.cluster.nodes.len()));
            for workload in restarts.advance(&kube, &found) {
                self.console.print(format!("restarting {workload}"));
            }
            for workload in restarts.refusals.keys().filter(|it| reported.insert((*it).clone())) {
                found.get(workload).into_iter().for_each(|pods| {
                    self.console.print(format!("waiting for {}", restarts.describe(workload, pods)));
                });
            }
        }
    }

    fn check_none_left(&self, restarts: &Restarts, found: &Found, stale: &Stale) -> Result<(), CliError> {
        let mut left = Vec::new();
        for (workload, pods) in found {
            if !pods.stale.is_empty() {
                console::warn(format!("{workload} has pods that {}", stale.risk()));
                left.push(restarts.describe(workload, pods));
            } else if restarts.missing(workload, pods) > 0 {
                console::warn(restarts.describe(workload, pods));
            }
        }
        if left.is_empty() || self.force {
            return Ok(());
        }
        Err(CliError::new(
            Exit::Failed,
            format!("the rotation is waiting for these workloads: {}", short_list(&left)),
            "recreate their pods, as with `kubectl rollout restart`, or let them finish, then repeat the command. If they do not use the Kubernetes API, add --force",
        ))
    }
}
