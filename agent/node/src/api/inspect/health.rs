//! Summarizes this node's health: the failing step, service or container, each with its last error.

use std::time::Duration;

use super::{containers, services, system, warnings};
use crate::api::{mask_of, uploads};
use crate::backup::fence;
use crate::bootstrap::crash_log;
use crate::system::disk_space::{FULL_REMEDY, MIN_FREE_PERCENT, Space};
use crate::system::kubeadm_files::components_of;
use crate::system::{maintenance, status_record, vip_state};
use host::api::admin_client::administrator;
use host::api::etcd::Etcd;
use host::api::etcd::space::alarm_remedy;
use host::api::paths::{KUBE_SYSTEM, READYZ};
use host::error::StepError;
use host::kube::Server;
use host::{Host, may_exist};
use model::health::Facts;
use model::node_api::views::{Fault, FaultKind, NodeStatus, Service, Step};
use model::paths::{ETCD_MEMBER, FENCED, RESTORING, unit};
use model::ports::API_SERVER;
use model::role::NodeSpec;
use model::role::components::Component;
use model::status::{State, Status, StepState};
use model::text::hidden::short;

/// The agent starts only after cloud-init and the network.
const BOOT_GRACE_SECS: u64 = 300;
/// Part of the message with which etcd panics (go.etcd.io/raft, log.go).
const OUTDATED_LOG: &str = "Was the raft log corrupted, truncated, or lost?";
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

struct Check<'a> {
    host: &'a dyn Host,
    node: String,
    status: NodeStatus,
}

/// Never fails: a check that cannot run becomes a fault.
pub fn check(host: &dyn Host, spec: &Result<NodeSpec, StepError>) -> NodeStatus {
    let status = NodeStatus {
        image: system::image_version(host),
        boot_id: maintenance::boot_id(host),
        uptime_secs: host.clock().up as u64,
        owns_vip: vip_state::has_vip(),
        has_etcd_data: may_exist(host, ETCD_MEMBER),
        fenced: may_exist(host, FENCED),
        restoring: may_exist(host, RESTORING) || !uploads::restored(host).is_ok_and(|it| it.is_empty()),
        ..NodeStatus::default()
    };
    let mut check = Check { host, node: host.hostname(), status };
    let units = check.or_fault("services", services::list(host)).unwrap_or_default();
    let record = check.or_fault("status record", status_record::load(host)).flatten();
    // A full disk is the cause of any other fault, so it comes first.
    check.disk();
    check.agent(&units, record.as_ref());
    check.services(&units);
    if let Err(error) = fence::check(host) {
        check.fault(FaultKind::Etcd, "fence", error.cause, error.remedy);
    } else if let Some(spec) = check.or_fault("role file", spec.as_ref().map_err(Clone::clone)) {
        check.etcd(spec);
        check.control_plane(spec);
    }
    let running = spec.as_ref().ok().and_then(NodeSpec::kubernetes).and_then(|_| containers::list(host).ok());
    let running =
        running.map(|list| list.into_iter().filter(|it| it.state == "running").map(|it| it.id).collect());
    let in_container = may_exist(host, crate::system::facts::IN_CONTAINER);
    check.status.facts = Some(Facts { in_container, running_containers: running, ..Facts::default() });
    warnings::add(&mut check.status, host, spec.as_ref().ok());
    let mask = mask_of(spec);
    check.status.faults.iter_mut().for_each(|fault| fault.cause = short(mask.hide(&fault.cause)));
    NodeStatus { clock: host.wall_clock(), ..check.status }
}

impl Check<'_> {
    fn fault(&mut self, kind: FaultKind, name: &str, cause: String, remedy: String) {
        self.status.faults.push(Fault { kind, name: name.to_owned(), cause, remedy });
    }

    fn or_fault<T>(&mut self, name: &str, result: Result<T, StepError>) -> Option<T> {
        result.map_err(|error| self.fault(FaultKind::Unknown, name, error.cause, error.remedy)).ok()
    }

    fn disk(&mut self) {
        if let Some(space) =
            self.or_fault("disk", Space::of_var(self.host)).filter(|it| it.spare(MIN_FREE_PERCENT) == 0)
        {
            let cause = format!("the file system is full: {} MiB are free", space.spare(0) >> 20);
            self.fault(FaultKind::Disk, "/var", cause, FULL_REMEDY.into());
        }
    }

    /// Reports an etcd member that exits because its log is older than the leader remembers. Returns whether it has.
    fn outdated_etcd(&mut self, log: &str) -> bool {
        let is_outdated = log.contains(OUTDATED_LOG);
        if is_outdated {
            let cause =
                "the member has lost entries that it had acknowledged, as after a revert to a VM snapshot";
            self.fault(
                FaultKind::Etcd,
                "etcd",
                cause.into(),
                format!("run `kindling node rejoin {}`", self.node),
            );
        }
        is_outdated
    }

    /// The record may be from the previous boot, so the unit's state decides whether the agent has finished.
    fn agent(&mut self, units: &[Service], record: Option<&Status>) {
        let agent = units.iter().find(|it| it.unit == unit::AGENT);
        self.status.joined = record.is_some_and(Status::has_joined);
        self.status.agent = match agent.map(|it| (it.state.as_str(), it.detail.as_str())) {
            Some(("active", _)) => Some(State::Done),
            Some(("failed", _) | (_, "auto-restart")) => Some(State::Failed),
            Some(("activating", _)) => Some(State::Running),
            _ => None,
        };
        let record = record.filter(|it| Some(it.state) == self.status.agent);
        let steps = record.map_or(&[][..], |it| &it.steps);
        let current = steps
            .iter()
            .enumerate()
            .find(|(_, it)| !matches!(it.state, StepState::Done | StepState::Unchanged));
        self.status.step = current.map(|(index, step)| Step {
            number: index + 1,
            total: steps.len(),
            id: step.id.clone(),
            detail: step.detail.as_ref().unwrap_or(&step.title).clone(),
        });
        if let Some(failure) = record.and_then(|it| it.failure.clone()) {
            self.fault(FaultKind::Step, &failure.step, failure.cause, failure.remedy);
        } else if let (Some(agent), Some(State::Failed), false) =
            (agent, self.status.agent, self.status.fenced)
        {
            self.service_fault(agent);
        } else if let NodeStatus {
            agent: None,
            joined: true,
            fenced: false,
            restoring: false,
            uptime_secs: BOOT_GRACE_SECS..,
            ..
        } = self.status
        {
            let remedy = format!(
                "if a reset has failed, repeat it. Otherwise run `kindling node restart kindling {}`",
                self.node
            );
            self.fault(FaultKind::Service, unit::AGENT, "the agent is not running".into(), remedy);
        }
    }

    /// Reports the units that should be running. A periodic job that failed is retried, and has its own alert.
    fn services(&mut self, units: &[Service]) {
        for service in units.iter().filter(|it| it.unit != unit::AGENT && it.enabled) {
            let has_stopped = service.state == "inactive" && self.status.agent == Some(State::Done);
            if has_stopped || service.state == "failed" || service.detail == "auto-restart" {
                self.service_fault(service);
            }
        }
    }

    fn service_fault(&mut self, Service { unit, state, detail, .. }: &Service) {
        // A stack trace follows the panic.
        if unit == unit::ETCD
            && self.outdated_etcd(&services::last_lines(self.host, unit, 60).unwrap_or_default())
        {
            return;
        }
        let last = services::last_lines(self.host, unit, 1)
            .map(|line| format!("; last message: {line}"))
            .unwrap_or_default();
        let remedy = format!("run `kindling node logs {} --unit {unit}`", self.node);
        self.fault(FaultKind::Service, unit, format!("{state} ({detail}){last}"), remedy);
    }

    fn etcd(&mut self, spec: &NodeSpec) {
        if !spec.has_etcd() || !self.status.joined {
            return;
        }
        let Some(etcd) = self.or_fault("etcd", Etcd::of_member(self.host, spec)) else { return };
        let alarms = etcd.describe(spec.address()).map(|it| it.alarms).unwrap_or_default();
        // A CORRUPT alarm also fails the check for quorum. A member that is not running is reported as a service or
        // as a container.
        if !alarms.is_empty() {
            let cause = format!("all writes fail while an alarm is active: {}", alarms.join(", "));
            self.fault(FaultKind::Etcd, "etcd", cause, alarm_remedy(&alarms).into());
        } else if etcd.members(spec.address()).is_ok() && etcd.answers(spec.address()).is_err() {
            let remedy = "run `kindling etcd status`, and power on the missing members. If their disks are lost, run `kindling restore`";
            self.fault(FaultKind::Etcd, "etcd", "the member has no quorum".into(), remedy.into());
        }
    }

    fn control_plane(&mut self, spec: &NodeSpec) {
        let Some(role) = spec.control_plane() else { return };
        let list = containers::list(self.host);
        // Until the node has joined, the runtime and the containers may not have been started yet.
        let Some(list) = (if self.status.joined { self.or_fault("containers", list) } else { list.ok() })
        else {
            return;
        };
        for name in components_of(spec) {
            let newest = list.iter().find(|it| it.namespace == KUBE_SYSTEM && it.name == name);
            let cause = match newest {
                None if self.status.joined => "the kubelet has not started this container".to_owned(),
                Some(it) if it.state == "exited" => format!("exited after {} restarts", it.restarts),
                Some(_) if self.status.joined && name == Component::ApiServer.name() => {
                    let Some(credentials) = self.or_fault(name, administrator(self.host, spec, role)) else {
                        continue;
                    };
                    let server = Server::at(&spec.ca, spec.address(), API_SERVER);
                    let Err(error) = self.host.get(&server, &credentials, READYZ, PROBE_TIMEOUT) else {
                        continue;
                    };
                    format!("not ready: {error}")
                }
                _ => continue,
            };
            let last = crash_log::last_error(self.host, name, true)
                .map(|line| format!("; last error: {line}"))
                .unwrap_or_default();
            if self.outdated_etcd(&last) {
                continue;
            }
            let remedy = match newest {
                Some(_) => format!("run `kindling node logs {} --container {name}`", self.node),
                None => format!("run `kindling node logs {} --unit kubelet`", self.node),
            };
            self.fault(FaultKind::Container, name, cause + &last, remedy);
        }
    }
}
