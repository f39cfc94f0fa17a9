//! Summarizes this node's health: the failing step, service or container, each with its last error.

use super::{system, warnings};
use crate::api::{mask_of, uploads};
use crate::backup::fence;
use crate::bootstrap::crash_log;
use crate::system::health::{gather, units};
use crate::system::{clock, maintenance, status_record, vip_state};
use host::error::StepError;
use host::{Host, may_exist, readable_text};
use model::health::{Diagnosis, Log, Unit, diagnose};
use model::node_api::views::{Fault, FaultKind, NodeStatus, Step};
use model::paths::{BACKUP_ERROR, ETCD_MEMBER, RESTORING, unit};
use model::role::NodeSpec;
use model::status::{State, Status, StepState, step_id};
use model::text::hidden::short;

/// The agent starts only after cloud-init and the network.
const BOOT_GRACE_SECS: u64 = 300;

/// Never fails: a check that cannot run becomes a fault.
pub fn check(host: &dyn Host, spec: &Result<NodeSpec, StepError>) -> NodeStatus {
    let facts = gather(host, spec.as_ref().ok());
    let Diagnosis { faults, warnings } = diagnose(&facts, &|log| read_log(host, log));
    // A full disk is the cause of any other fault, so it comes first. A failed step comes next.
    let (of_var, others) = faults.into_iter().partition(|it| it.kind == FaultKind::Disk);
    let mut status = NodeStatus {
        image: system::image_version(host),
        boot_id: maintenance::boot_id(host),
        uptime_secs: clock::uptime_secs(host),
        joined: facts.joined,
        owns_vip: spec.as_ref().is_ok_and(vip_state::owns_vip),
        has_etcd_data: may_exist(host, ETCD_MEMBER),
        fenced: facts.fenced,
        restoring: may_exist(host, RESTORING) || !uploads::restored(host).is_ok_and(|it| it.is_empty()),
        faults: of_var,
        warnings,
        ..NodeStatus::default()
    };
    // An unreadable record is among the failed checks.
    let record = status_record::load(host).ok().flatten();
    add_agent(&mut status, host, facts.unit(unit::AGENT), record.as_ref());
    status.faults.extend::<Vec<Fault>>(others);
    if let Err(error) = fence::check(host) {
        status.faults.push(fault(FaultKind::Etcd, "fence", error.cause, error.remedy));
    } else if let Err(error) = spec.as_ref().map_err(Clone::clone) {
        status.faults.push(fault(FaultKind::Unknown, "role file", error.cause, error.remedy));
    }
    warnings::add(&mut status, host, spec.as_ref().ok());
    let mask = mask_of(spec);
    status.faults.iter_mut().for_each(|fault| fault.cause = short(mask.hide(&fault.cause)));
    NodeStatus { clock: host.wall_clock(), facts: Some(facts), ..status }
}

fn fault(kind: FaultKind, name: &str, cause: String, remedy: String) -> Fault {
    Fault { kind, name: name.to_owned(), cause, remedy }
}

fn read_log(host: &dyn Host, log: Log<'_>) -> String {
    match log {
        Log::Unit(name) => Some(units::last_lines(host, name, false)),
        Log::ExitedUnit(name) => Some(units::last_lines(host, name, true)),
        Log::Container(name) => crash_log::last_error(host, name, true),
        Log::ExitedContainer(name) => crash_log::last_error(host, name, false),
        Log::Backup => readable_text(host, BACKUP_ERROR),
    }
    .unwrap_or_default()
}

/// The record may be from the previous boot, so the unit's state decides whether the agent has finished.
fn add_agent(status: &mut NodeStatus, host: &dyn Host, agent: Option<&Unit>, record: Option<&Status>) {
    status.agent = match agent.map(|it| (it.state.as_str(), it.detail.as_str())) {
        Some(("active", _)) => Some(State::Done),
        Some(("failed", _) | (_, "auto-restart")) => Some(State::Failed),
        Some(("activating", _)) => Some(State::Running),
        _ => None,
    };
    let record = record.filter(|it| Some(it.state) == status.agent);
    let steps = record.filter(|it| it.phase_failure().is_none()).map_or(&[][..], |it| &it.steps);
    let current =
        steps.iter().enumerate().find(|(_, it)| !matches!(it.state, StepState::Done | StepState::Unchanged));
    status.step = current.map(|(index, step)| Step {
        number: index + 1,
        total: steps.len(),
        id: step.id.clone(),
        detail: step.detail.as_ref().unwrap_or(&step.title).clone(),
    });
    let (faults, warnings) = record.map(status_record::problems).unwrap_or_default();
    // The fence is reported whether or not the agent has run into it.
    let is_fenced = status.fenced;
    status.faults.extend(faults.into_iter().filter(|it| !(is_fenced && it.name == step_id::CHECK_FENCE)));
    status.warnings.extend(warnings);
    if record.is_some_and(|it| it.failure.is_some()) {
        return;
    }
    if let (Some(Unit { name, state, detail, .. }), Some(State::Failed), false) =
        (agent, status.agent, status.fenced)
    {
        let log = units::last_lines(host, name, false);
        let last = log.lines().next_back().map(|line| format!("; last message: {line}")).unwrap_or_default();
        let remedy = format!("run `kindling node logs NODE --unit {name}`");
        status.faults.push(fault(FaultKind::Service, name, format!("{state} ({detail}){last}"), remedy));
    } else if let NodeStatus {
        agent: None,
        joined: true,
        fenced: false,
        restoring: false,
        uptime_secs: BOOT_GRACE_SECS..,
        ..
    } = status
    {
        let remedy = "if a reset has failed, repeat it. Otherwise run `kindling node restart kindling NODE`";
        status.faults.push(fault(
            FaultKind::Service,
            unit::AGENT,
            "the agent is not running".into(),
            remedy.into(),
        ));
    }
}
