//! Derives a node's faults from its facts. A remedy calls the node `NODE`.

use super::{Etcd, Facts, FileSystem, Server, Space, StaticPod, Unit, VAR};
use crate::node_api::operation::SERVICES;
use crate::node_api::views::{Fault, FaultKind};
use crate::paths::unit;
use crate::role::components::Component;

/// The percentage of a file system that must stay free. etcd exits if a write fails because /var is full.
pub const MIN_FREE_PERCENT: u64 = 2;
/// In a system container, /var is on the host's disk, so percentages refer to at most this size. A tenth of it is the
/// kubelet's threshold for evictions in such a container. A data disk of any size counts as at most this large.
pub const CONTAINER_DISK_BYTES: u64 = 10 << 30;
/// The percentage of free inodes refers to at most this many.
const MAX_COUNTED_INODES: u64 = 50_000;
pub const FULL_REMEDY: &str = "run `kindling node disk NODE --usage` to see what uses the space, and `kindling node prune NODE` to free some. To grow /var, give the node a larger disk, then reboot the node";
const DATA_DISK_REMEDY: &str = "run `kindling node disk NODE --usage` to see which volume uses the space, and delete data through its pod. Or enlarge the disk in the hypervisor; the node then grows the file system";
pub const NOSPACE_REMEDY: &str = "etcd has reached its quota: run `kindling etcd defrag`, which frees space and clears the alarm, or shows how to raise the quota";
const CORRUPT_REMEDY: &str =
    "run `kindling etcd alarm --disarm`, then `kindling node rejoin` for the corrupt member";
/// Part of the message with which etcd panics (go.etcd.io/raft, log.go).
const OUTDATED_LOG: &str = "Was the raft log corrupted, truncated, or lost?";
/// How long a daemon may take to respond after its start.
const START_SECS: u64 = 30;
/// How long the agent may take to start the units of a node that has joined.
const AGENT_START_SECS: u64 = 120;

/// A log whose last lines may explain a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Log<'a> {
    Unit(&'a str),
    /// The log of a unit up to its last automatic restart.
    ExitedUnit(&'a str),
    Container(&'a str),
    /// The log of the container that the running one has replaced.
    ExitedContainer(&'a str),
    Backup,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Diagnosis {
    /// Causes precede their effects.
    pub faults: Vec<Fault>,
    /// The declared servers that have never responded. A local cluster has none of them.
    pub warnings: Vec<Fault>,
}

/// Only the causes and the remedies depend on `read_log`, which is called for faults alone.
pub fn diagnose(facts: &Facts, read_log: &dyn Fn(Log<'_>) -> String) -> Diagnosis {
    let mut rules = Rules { facts, read_log, found: Diagnosis::default() };
    facts.file_systems.iter().for_each(|it| rules.file_system(it));
    for check in &facts.failed_checks {
        rules.fault(FaultKind::Unknown, &check.name, &check.cause, &check.remedy);
    }
    rules.runtime();
    facts.units.iter().for_each(|it| rules.unit(it));
    // A fence keeps the etcd member and the control plane stopped.
    if !facts.fenced {
        rules.etcd();
        facts.static_pods.iter().for_each(|it| rules.static_pod(it));
    }
    rules.servers();
    rules.backups();
    rules.found
}

/// Returns the remedy for the `alarms` that a member reports. A corrupt member must be repaired first.
pub fn alarm_remedy(alarms: &[String]) -> &'static str {
    if alarms.iter().all(|it| it.contains("NOSPACE")) { NOSPACE_REMEDY } else { CORRUPT_REMEDY }
}

impl Facts {
    /// Names the faults that are not among the `earlier` ones, and the units that may be about to fail. The names contain
    /// no log text, because a load balancer serves them without authentication.
    pub fn new_faults(&self, earlier: &[Fault]) -> Vec<String> {
        // A backup is retried only after an hour, so its result says nothing about a recent change.
        let is_new =
            |it: &Fault| it.kind != FaultKind::Backup && !earlier.iter().any(|old| old.is_same_as(it));
        let faults = diagnose(self, &|_| String::new()).faults;
        let is_faulty = |unit: &Unit| earlier.iter().chain(&faults).any(|it| it.name == unit.name);
        let starting =
            self.units.iter().filter(|it| it.enabled && it.name != unit::AGENT && it.is_starting());
        let starting = starting.filter(|it| !is_faulty(it)).map(|it| format!("{} (just started)", it.name));
        let name =
            |it: &Fault| format!("{} ({})", it.name, serde_json::json!(it.kind).as_str().unwrap_or_default());
        faults.iter().filter(|it| is_new(it)).map(name).chain(starting).collect()
    }
}

impl Fault {
    /// Whether both describe the same fault, perhaps at different times. A broken unit can show several symptoms.
    pub fn is_same_as(&self, other: &Self) -> bool {
        use FaultKind::{RestartLoop, Runtime, Service};
        let is_of_unit = |fault: &Self| matches!(fault.kind, Service | RestartLoop | Runtime);
        self.name == other.name && (self.kind == other.kind || (is_of_unit(self) && is_of_unit(other)))
    }
}

impl Space {
    pub fn lacks_inodes(&self) -> bool {
        self.free_inodes < self.inodes.min(MAX_COUNTED_INODES).div_ceil(100) * MIN_FREE_PERCENT
    }
}

struct Rules<'a> {
    facts: &'a Facts,
    read_log: &'a dyn Fn(Log<'_>) -> String,
    found: Diagnosis,
}

/// Returns the line of a log that best explains an exit. A stack trace follows a panic.
fn last_line(log: &str) -> &str {
    log.lines().rfind(|it| it.starts_with("panic: ")).or(log.lines().next_back()).unwrap_or_default()
}

fn quoted(label: &str, log: &str) -> String {
    Some(last_line(log)).filter(|it| !it.is_empty()).map(|it| format!("; {label}: {it}")).unwrap_or_default()
}

impl Rules<'_> {
    fn fault(&mut self, kind: FaultKind, name: &str, cause: impl Into<String>, remedy: impl Into<String>) {
        self.found.faults.push(Fault { kind, name: name.into(), cause: cause.into(), remedy: remedy.into() });
    }

    fn file_system(&mut self, FileSystem { mount, mounted, read_only, space }: &FileSystem) {
        // Until the node has joined, the agent may be about to format the disk. It reports a missing disk itself.
        if !mounted && !self.facts.joined {
            return;
        }
        let mut unavailable = |cause, remedy| self.fault(FaultKind::DiskUnavailable, mount, cause, remedy);
        let check_storage = "check the hypervisor's storage, and run `kindling reboot NODE --direct`, which repairs and mounts the file system";
        let space = match space {
            _ if !mounted => {
                let remedy = "attach the disk if it is detached, and run `kindling reboot NODE --direct`";
                return unavailable("the data disk is not mounted", remedy);
            }
            _ if *read_only => return unavailable("the file system is read-only", check_storage),
            None => return unavailable("the file system does not respond", check_storage),
            Some(space) => space,
        };
        let (kind, remedy) = if mount == VAR {
            (FaultKind::Disk, FULL_REMEDY)
        } else {
            (FaultKind::DiskFull, DATA_DISK_REMEDY)
        };
        let counts_in_full = mount == VAR && !self.facts.in_container;
        let bytes = if counts_in_full { space.bytes } else { space.bytes.min(CONTAINER_DISK_BYTES) };
        // A file system without a limit reports no size.
        if bytes > 0 && space.free_bytes <= bytes / 100 * MIN_FREE_PERCENT {
            let cause = format!("the file system is full: {} MiB are free", space.free_bytes >> 20);
            self.fault(kind, mount, cause, remedy);
        } else if space.lacks_inodes() {
            let cause = format!("the file system is full: {} inodes are free", space.free_inodes);
            self.fault(kind, mount, cause, remedy);
        }
    }

    /// Reports a runtime that is running, but does not respond. Any other state is a fault of its unit.
    fn runtime(&mut self) {
        // Until the node has joined, the runtime may not have been started yet.
        let Some(runtime) = self.facts.runtime.as_ref().filter(|_| self.facts.joined) else { return };
        let Some(error) = &runtime.error else { return };
        let mut units = runtime.units.iter().filter_map(|name| self.facts.unit(name));
        if units.any(|it| it.is_starting() || it.is_looping() || self.is_down(it)) {
            return;
        }
        let name = runtime.units.last().map_or("", String::as_str);
        let remedy = format!("run `kindling node restart {} NODE`", name.trim_end_matches(".service"));
        self.fault(
            FaultKind::Runtime,
            name,
            format!("the container runtime does not respond: {error}"),
            remedy,
        );
    }

    fn is_down(&self, unit: &Unit) -> bool {
        // The agent may be about to start the unit. On a node that has joined, it may also be waiting for it.
        let is_waiting = |agent: &Unit| {
            agent.state == "activating"
                && agent.age_secs >= AGENT_START_SECS
                && self.facts.joined
                && unit.required
        };
        let is_due = |agent: &Unit| agent.state == "active" || (is_waiting(agent) && !self.facts.fenced);
        unit.state == "failed"
            || (unit.state == "inactive" && self.facts.unit(unit::AGENT).is_some_and(is_due))
    }

    /// The agent reports its own failures. A periodic job is retried, and is judged by its results.
    fn unit(&mut self, unit: &Unit) {
        let Unit { name, state, detail, restarts, .. } = unit;
        if name == unit::AGENT || !(unit.enabled || unit.required) {
            return;
        }
        let service = name.trim_end_matches(".service");
        let logs = format!("run `kindling node logs NODE --unit {name}`");
        let restore = "run `kindling node restart kindling NODE`, which restores the node's configuration";
        // The kubelet exits until kubeadm has written its configuration.
        let may_exit = name == unit::KUBELET && !self.facts.joined;
        if unit.is_looping() && !may_exit {
            let log = (self.read_log)(Log::ExitedUnit(name));
            let remedy = match last_line(&log) {
                _ if self.outdated_etcd(&log) => return,
                _ if name != unit::KUBELET => format!("{restore}. If the service keeps exiting, {logs}"),
                line if line.contains("cpu_manager_state") || line.contains("memory_manager_state") => {
                    "run `kindling reboot NODE --direct --no-drain`, which discards the kubelet's checkpoint"
                        .into()
                }
                line if line.contains("config.yaml") || line.contains("kubelet config") => {
                    "run `kindling node update-kubelet NODE`, which rewrites the kubelet's configuration"
                        .into()
                }
                _ => format!(
                    "{restore}. If the kubelet keeps exiting, run `kindling reboot NODE --direct --no-drain`, and then {logs}"
                ),
            };
            let cause = format!("keeps exiting, after {restarts} restart(s){}", quoted("last message", &log));
            self.fault(FaultKind::RestartLoop, name, cause, remedy);
        } else if self.is_down(unit) || (unit.awaits_restart() && !may_exit) {
            let log = (self.read_log)(Log::Unit(name));
            if self.outdated_etcd(&log) {
                return;
            }
            let remedy = match SERVICES.contains(&service) {
                true => {
                    format!("run `kindling node restart {service} NODE`. If the service stops again, {logs}")
                }
                false => format!("{logs}, and `kindling reboot NODE --direct` to start the service again"),
            };
            let cause = format!("{state} ({detail}){}", quoted("last message", &log));
            self.fault(FaultKind::Service, name, cause, remedy);
        }
    }

    /// Reports an etcd member that exits because its log is older than the leader remembers. Returns whether it has.
    fn outdated_etcd(&mut self, log: &str) -> bool {
        let is_outdated = log.contains(OUTDATED_LOG);
        if is_outdated {
            let cause =
                "the member has lost entries that it had acknowledged, as after a revert to a VM snapshot";
            self.fault(FaultKind::Etcd, "etcd", cause, "run `kindling node rejoin NODE`");
        }
        is_outdated
    }

    /// A member that is not running is reported as a unit or as a static pod.
    fn etcd(&mut self) {
        let facts = self.facts;
        let unit = facts.unit(unit::ETCD).filter(|it| it.state == "active").map(|it| it.age_secs);
        let pod = facts.static_pod(Component::Etcd.name()).filter(|it| it.state == "running");
        let has_started = unit.or(pod.map(|it| it.age_secs)).is_some_and(|age| age >= START_SECS);
        let (cause, remedy) = match &facts.etcd {
            // A CORRUPT alarm also fails the check for quorum.
            Some(Etcd { alarms, .. }) if !alarms.is_empty() => (
                format!("all writes fail while an alarm is active: {}", alarms.join(", ")),
                alarm_remedy(alarms),
            ),
            Some(Etcd { has_quorum: false, .. }) => (
                "the member has no quorum".into(),
                "run `kindling etcd status`, and power on the missing members. If their disks are lost, run `kindling restore`",
            ),
            None if facts.joined && has_started => (
                "the member is running, but does not respond".into(),
                "run `kindling node restart etcd NODE --force`",
            ),
            _ => return,
        };
        self.fault(FaultKind::Etcd, "etcd", cause, remedy);
    }

    fn static_pod(&mut self, pod: &StaticPod) {
        let StaticPod { name, restarts, .. } = pod;
        let logs = format!("run `kindling node logs NODE --container {name}`");
        let (cause, log, remedy) = match &pod.not_ready {
            _ if pod.container_id.is_none() && !self.facts.joined => return,
            _ if pod.container_id.is_none() => (
                "the kubelet has not started this container".to_owned(),
                Log::Container(name),
                "run `kindling node restart kindling NODE`, which restores a missing manifest. If the container does not start, run `kindling node logs NODE --unit kubelet`".to_owned(),
            ),
            _ if pod.state == "exited" => (format!("exited after {restarts} restarts"), Log::Container(name), logs),
            _ if pod.is_looping() => (
                format!("keeps exiting, after {restarts} restarts"),
                Log::ExitedContainer(name),
                format!("run `kindling node logs NODE --container {name} --previous`"),
            ),
            Some(error) => (format!("not ready: {error}"), Log::Container(name), logs),
            None => return,
        };
        let log = (self.read_log)(log);
        if !self.outdated_etcd(&log) {
            self.fault(FaultKind::Container, name, cause + &quoted("last error", &log), remedy);
        }
    }

    fn servers(&mut self) {
        let facts = self.facts;
        for server in &facts.dns_servers {
            let remedy = "start the DNS server, and allow UDP port 53 from the node. Or correct [network] dns in the cluster file, and run `kindling apply`";
            self.server(FaultKind::DnsServer, "DNS", server, remedy);
        }
        for server in &facts.time_servers {
            let remedy = "check that the NTP server is synchronized and reachable on UDP port 123, and run `kindling node restart chrony NODE`. Or correct [network] ntp in the cluster file, and run `kindling apply`";
            self.server(FaultKind::TimeServer, "NTP", server, remedy);
        }
    }

    fn server(&mut self, kind: FaultKind, protocol: &str, server: &Server, remedy: &str) {
        let (list, state) = match server {
            Server { responds: true, .. } => return,
            Server { has_responded: true, .. } => (&mut self.found.faults, "does not respond"),
            _ => (&mut self.found.warnings, "has never responded"),
        };
        let cause = format!("the {protocol} server {} {state}", server.address);
        list.push(Fault { kind, name: server.address.clone(), cause, remedy: remedy.into() });
    }

    fn backups(&mut self) {
        if self.facts.backups.as_ref().is_some_and(|it| it.last_attempt_failed) {
            let cause = "the last attempt to take or copy an etcd snapshot has failed".to_owned()
                + &quoted("error", &(self.read_log)(Log::Backup));
            let remedy = "correct the cause, and run `kindling snapshot now --node NODE`";
            self.fault(FaultKind::Backup, "snapshot", cause, remedy);
        }
    }
}
