//! Restarts the workloads that depend on a previous key, as [`host::api::disruption`] allows.
//!
//! Each namespace restarts one workload at a time, and only while its other workloads have all their replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::Rotator;
use super::workloads::{self, Found, Stale};
use crate::client::kubernetes::refused;
use crate::console;
use crate::project::secrets::Secrets;
use host::api::disruption::{EVICT_ANNOTATION, Hold, Placement, ROLL_ANNOTATION, Restart, Step, Workload};
use host::api::paths;
use host::api::upgrade::list_interval;
use host::api::write::{Writer, send};
use host::kube::{KubeError, Method};
use model::error::{CliError, Exit};
use model::text::output::short_list;

const MAX_PARALLEL_NAMESPACES: usize = 8;
/// How long no pod may be replaced before the reasons are printed.
const QUIET_TIME: Duration = Duration::from_secs(20);

/// What this command has seen. None of it allows an eviction, except for the operator's `--force`.
#[derive(Default)]
pub struct Restarts {
    /// The workloads whose restart this command has begun, and whether it waits for their recovery at its end.
    started: BTreeMap<Workload, bool>,
    /// The workloads that `--force` does not wait for.
    abandoned: BTreeSet<Workload>,
    /// Why each workload could not continue in the last round.
    waits: BTreeMap<Workload, String>,
    /// The same for the workloads that waited for another one.
    queued: BTreeMap<Workload, String>,
}

impl Restarts {
    fn is_recovering(&self, placement: &Placement<'_>, restart: &Restart<'_>) -> bool {
        self.started.get(restart.workload) == Some(&true) && placement.namespace_hold(restart).is_some()
    }

    /// Returns the workloads that will be restarted or are recovering.
    pub fn pending<'f>(&self, found: &'f Found) -> Vec<&'f Workload> {
        let placement = Placement::new(&found.snapshot);
        let is_pending = |it: &Restart<'_>| {
            let has_work =
                !it.stale.is_empty() && (it.change.is_none() || placement.next_step(it) != Step::Manual);
            !self.abandoned.contains(it.workload) && (has_work || self.is_recovering(&placement, it))
        };
        found.restarts().into_iter().filter(is_pending).map(|it| it.workload).collect()
    }

    /// Restarts what can be restarted now, and returns the workloads whose restart has begun.
    pub fn advance(&mut self, kube: &impl Writer, found: &Found) -> Vec<Workload> {
        let (placement, mut restarts) = (Placement::new(&found.snapshot), found.restarts());
        restarts.retain(|it| !self.abandoned.contains(it.workload));
        let mut holds = Vec::from_iter(
            restarts.iter().filter_map(|it| Some((it.workload, placement.namespace_hold(it)?))),
        );
        let recovering = restarts.iter().filter(|it| self.is_recovering(&placement, it));
        let (mut busy, mut begun) =
            (BTreeSet::from_iter(recovering.map(|it| &it.workload.namespace)), Vec::new());
        (self.waits, self.queued) = Default::default();
        for restart in restarts.iter().filter(|it| !it.stale.is_empty() && it.change.is_some()) {
            let workload = restart.workload;
            if busy.len() >= MAX_PARALLEL_NAMESPACES && !busy.contains(&workload.namespace) {
                continue;
            }
            let step = placement.next_step(restart);
            let disrupts = match &step {
                Step::Roll => true,
                Step::Evict(pods) => pods.iter().any(|pod| pod.is_available()),
                Step::Manual | Step::Unroll(_) | Step::Wait(_) => false,
            };
            let other = holds.iter().find(|(it, _)| it.namespace == workload.namespace && *it != workload);
            if let Some((other, hold)) = other.filter(|_| disrupts) {
                self.queued.insert(workload.clone(), format!("after {other}, of which {hold}"));
                continue;
            }
            match carry_out(kube, restart, step) {
                Ok(()) => {
                    begun.extend((!self.started.contains_key(workload)).then(|| workload.clone()));
                    *self.started.entry(workload.clone()).or_default() |= disrupts;
                    holds.push((workload, Hold::Replacement));
                    busy.insert(&workload.namespace);
                }
                Err(why) => self.waits.extend(why.map(|why| (workload.clone(), why))),
            }
        }
        begun
    }

    /// Stops waiting for the workloads that hold up their namespace. Returns whether there were any.
    pub fn abandon_stuck(&mut self, found: &Found) -> bool {
        let (placement, before) = (Placement::new(&found.snapshot), self.abandoned.len());
        let stuck = found.restarts().into_iter().filter(|it| placement.namespace_hold(it).is_some());
        self.abandoned.extend(stuck.map(|it| it.workload.clone()));
        self.abandoned.len() > before
    }

    pub fn describe(&self, workload: &Workload) -> String {
        let why = self.waits.get(workload).or(self.queued.get(workload));
        why.map_or_else(|| workload.to_string(), |why| format!("{workload} ({why})"))
    }
}

/// Succeeds if the API server has accepted a request. The error is the reason for the wait, if there is one to report.
fn carry_out(kube: &impl Writer, restart: &Restart<'_>, step: Step<'_>) -> Result<(), Option<String>> {
    let Restart { workload, change, .. } = restart;
    let patch = |own: Value, rolled: Option<&str>| {
        let template = json!({ "metadata": { "annotations": { ROLL_ANNOTATION: rolled } } });
        let patch = json!({ "metadata": { "annotations": { EVICT_ANNOTATION: own } }, "spec": { "template": template } });
        let path = paths::workload(&workload.kind, &workload.namespace, &workload.name);
        send(kube, Method::Patch, &path, Some(&patch))
    };
    let result: Result<(), KubeError> = match step {
        Step::Manual => return Err(None),
        Step::Wait(hold) => return Err(Some(hold.to_string())),
        Step::Roll => patch(Value::Null, change.as_deref()),
        Step::Unroll(previous) => patch(json!(change), previous),
        Step::Evict(pods) => {
            let results = pods.iter().map(|pod| kube.evict(pod.namespace(), pod.name(), &pod.metadata.uid));
            results.reduce(Result::or).unwrap_or(Ok(()))
        }
    };
    result.map_err(|error| Some(error.to_string()))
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
            let left = Vec::from_iter(
                found.restarts().into_iter().flat_map(|it| it.stale).map(|it| it.metadata.uid.clone()),
            );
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
            if progressed.elapsed() > QUIET_TIME {
                let waiting =
                    restarts.waits.keys().chain(restarts.queued.keys()).map(|it| restarts.describe(it));
                for text in waiting.filter(|it| reported.insert(it.clone())) {
                    self.console.print(format!("waiting for {text}"));
                }
            }
        }
    }

    fn check_none_left(&self, restarts: &Restarts, found: &Found, stale: &Stale) -> Result<(), CliError> {
        let (placement, mut left) = (Placement::new(&found.snapshot), Vec::new());
        for restart in found.restarts() {
            let workload = restart.workload;
            if !restart.stale.is_empty() {
                console::warn(format!("{workload} has pods that {}", stale.risk()));
                left.push(restarts.describe(workload));
            } else if let Some(hold) = placement.namespace_hold(&restart) {
                console::warn(format!("{workload}: {hold}"));
            }
        }
        if left.is_empty() || self.force {
            return Ok(());
        }
        Err(CliError::new(
            Exit::Failed,
            format!("the rotation is waiting for these workloads: {}", short_list(&left)),
            "repair the unavailable replicas, or relax the budgets. Recreate the pods that only their owner can replace, or let them finish. Then repeat the command. If the pods do not use the Kubernetes API, add --force",
        ))
    }
}
