//! Decides whether a unit or a container stays up.
//!
//! A process that keeps crashing looks healthy for a moment after each start, so a run counts only after it has lasted for
//! some time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use crate::health::Observation;
use host::api::objects::{ContainerStatus, Controller, Pod};
use host::api::paths::KUBE_SYSTEM;
use model::health::{StaticPod, Unit};
use model::node_api::views::NodeStatus;
use model::paths::unit;

/// A wrong configuration ends a process within this time.
const STEADY_SECS: u64 = 5;
/// The time for the process that the operator has restarted, usually because it has failed.
pub const RESTARTED_STEADY_SECS: u64 = 10;
/// The time for a unit that systemd has restarted after a crash.
const CRASHED_STEADY_SECS: u64 = 15;
/// A container that fails within this time is crashing. Its next run must last twice as long.
const MAX_CRASHING_RUN_SECS: u64 = 30;
/// An agent without facts reports no ages, so its faults must be absent from this many samples in a row.
const MIN_SAMPLES_WITHOUT_FACTS: u32 = 6;
/// The time in which a kubelet starts a pod, or reports that it cannot mount a volume.
pub const MOUNT_SECS: u64 = 30;

/// One start of a process.
#[derive(Debug, Clone)]
pub struct Run {
    pub node: String,
    pub kind: Kind,
    /// The unit, static pod or workload, as in the subject of a finding.
    pub process: String,
    /// The invocation ID or the container ID.
    pub id: String,
    pub is_up: bool,
    pub has_crashed: bool,
    /// `None` if only the [`Sightings`] show it.
    pub age_secs: Option<u64>,
    pub steady_secs: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Unit,
    StaticPod,
    /// A container of one of Kindling's pods, as the API shows it.
    Container,
    /// All processes of a node whose agent reports no facts. The run lasts while the node has no fault that counts.
    Node,
    /// The wait of an application's pod for its volumes.
    Mount,
}

pub type RunKey = (String, Kind, String, String);

impl Run {
    pub fn key(&self) -> RunKey {
        (self.node.clone(), self.kind, self.process.clone(), self.id.clone())
    }

    fn new(node: &str, kind: Kind, process: &str, id: &str) -> Self {
        Self {
            node: node.into(),
            kind,
            process: process.into(),
            id: id.into(),
            is_up: true,
            has_crashed: false,
            age_secs: None,
            steady_secs: STEADY_SECS,
        }
    }

    /// Whether the process is down, or may be between two crashes.
    pub fn is_failing(&self) -> bool {
        !self.is_up || (self.has_crashed && self.age_secs.is_some_and(|age| age < self.steady_secs))
    }
}

/// `owned` has Kindling's workloads, each with its kind.
pub fn list(observation: &Observation, owned: &[(&str, &Controller)]) -> Vec<Run> {
    let mut runs = Vec::new();
    for (node, report) in observation.responses() {
        match &report.facts {
            Some(facts) => {
                // The node decides whether an inactive unit is a fault.
                runs.extend(
                    facts
                        .units
                        .iter()
                        .filter(|it| it.enabled && it.state != "inactive")
                        .map(|it| of_unit(node, it)),
                );
                runs.extend(facts.static_pods.iter().map(|it| of_static_pod(node, it)));
            }
            None => runs.push(of_node(node, report)),
        }
    }
    let owned = BTreeSet::from_iter(
        owned.iter().map(|(kind, it)| (it.metadata.namespace.as_deref(), (*kind, it.metadata.name.as_str()))),
    );
    for pod in
        observation.api().iter().flat_map(|it| &it.pods).filter(|it| !it.is_terminating() && !it.is_over())
    {
        let Some(node) = pod.node() else { continue };
        let statuses = &pod.status.container_statuses;
        if is_component(pod) || owned.contains(&(Some(pod.namespace()), pod.workload())) {
            let clock = observation.report(node).map(|it| it.clock as i64);
            let clock = clock.or_else(|| Some(observation.api()?.server_time?.unix_timestamp()));
            runs.extend(statuses.iter().map(|it| of_container(node, pod, it, clock)));
        } else if pod.claims() > 0 && !pod.runs() && statuses.iter().all(is_being_created) {
            let run = Run::new(node, Kind::Mount, &pod.metadata.full_name(), &pod.metadata.uid);
            runs.push(Run { steady_secs: MOUNT_SECS, ..run });
        }
    }
    runs
}

pub fn is_component(pod: &Pod) -> bool {
    pod.namespace() == KUBE_SYSTEM && pod.metadata.is_labelled("tier", "control-plane")
}

/// Returns the name under which findings know the pod.
pub fn process_of(pod: &Pod) -> &str {
    let component = pod.metadata.labels.get("component").filter(|_| is_component(pod));
    component.map_or(pod.workload().1, String::as_str)
}

fn is_being_created(status: &ContainerStatus) -> bool {
    let reason = status.state.waiting.as_ref().and_then(|it| it.reason.as_deref());
    // A container from before a reboot is terminated until the pod starts again.
    status.state.terminated.is_some() || matches!(reason, Some("ContainerCreating" | "PodInitializing"))
}

fn of_unit(node: &str, unit: &Unit) -> Run {
    // A unit that has finished its work cannot crash any more.
    let is_daemon = unit.detail != "exited" && unit.name != unit::AGENT;
    let has_crashed =
        is_daemon && (unit.restarts > 0 || unit.state == "failed" || unit.detail == "auto-restart");
    Run {
        is_up: unit.state == "active",
        has_crashed,
        age_secs: Some(unit.age_secs),
        steady_secs: match (is_daemon, has_crashed) {
            (false, _) => 0,
            (true, false) => STEADY_SECS,
            (true, true) => CRASHED_STEADY_SECS,
        },
        ..Run::new(node, Kind::Unit, &unit.name, &unit.invocation_id)
    }
}

fn of_static_pod(node: &str, pod: &StaticPod) -> Run {
    let run = Run::new(node, Kind::StaticPod, &pod.name, pod.container_id.as_deref().unwrap_or_default());
    Run { is_up: pod.state == "running", age_secs: Some(pod.age_secs), ..run }
}

fn of_node(node: &str, report: &NodeStatus) -> Run {
    Run::new(node, Kind::Node, "", &format!("{} {:?}", report.boot_id, report.agent))
}

/// `clock` is the node's time, by which its kubelet has recorded the start.
fn of_container(node: &str, pod: &Pod, status: &ContainerStatus, clock: Option<i64>) -> Run {
    let started = status.state.running.as_ref().and_then(|it| it.since).map(|it| it.0.unix_timestamp());
    let failed = status.last_state.terminated.as_ref().filter(|it| it.exit_code != 0);
    let failed_secs = failed.and_then(|it| Some((it.finished_at?.0 - it.started_at?.0).whole_seconds()));
    let failed_secs =
        failed_secs.and_then(|it| u64::try_from(it).ok()).filter(|it| *it <= MAX_CRASHING_RUN_SECS);
    let is_probed = pod.spec.containers.iter().all(|it| it.readiness_probe.is_some());
    Run {
        is_up: status.ready && status.state.running.is_some(),
        has_crashed: failed_secs.is_some(),
        age_secs: clock.zip(started).map(|(clock, started)| u64::try_from(clock - started).unwrap_or(0)),
        steady_secs: match failed_secs {
            Some(secs) => STEADY_SECS.max(2 * secs),
            None if is_probed => 0,
            None => STEADY_SECS,
        },
        ..Run::new(node, Kind::Container, process_of(pod), status.container_id.as_deref().unwrap_or_default())
    }
}

/// How long each run has been observed without an interruption.
#[derive(Default)]
pub struct Sightings(BTreeMap<RunKey, Sighting>);

struct Sighting {
    first: Instant,
    secs: u64,
    samples: u32,
}

impl Sightings {
    /// `start` and `end` enclose the observation.
    pub fn add(&mut self, observation: &Observation, runs: &[Run], start: Instant, end: Instant) {
        let current = BTreeSet::from_iter(runs.iter().filter(|it| it.is_up).map(Run::key));
        let is_skipped = |(node, kind, ..): &RunKey| {
            !matches!(kind, Kind::Container | Kind::Mount) && !observation.reports.contains_key(node)
        };
        self.0.retain(|key, _| current.contains(key) || is_skipped(key));
        for key in current {
            let sighting = self.0.entry(key).or_insert(Sighting { first: end, secs: 0, samples: 0 });
            sighting.secs = start.saturating_duration_since(sighting.first).as_secs();
            sighting.samples += 1;
        }
    }

    /// Starts again for a node without facts, after it has reported a fault that counts.
    pub fn interrupt(&mut self, nodes: &BTreeSet<String>) {
        self.0.retain(|(node, kind, ..), _| *kind != Kind::Node || !nodes.contains(node));
    }

    /// The sightings also cover a clock that was set back.
    pub fn has_lasted(&self, run: &Run, secs: u64) -> bool {
        let min_samples = if run.kind == Kind::Node { MIN_SAMPLES_WITHOUT_FACTS } else { 1 };
        let is_seen = self.0.get(&run.key()).is_some_and(|it| it.secs >= secs && it.samples >= min_samples);
        run.is_up && (is_seen || run.age_secs.is_some_and(|age| age >= secs))
    }
}
