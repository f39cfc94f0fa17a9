//! Watches an upgrade and prints its progress.

use std::time::{Duration, Instant};

use super::progress::SILENCE;
use super::report::Report;
use super::stall;
use super::status::Status;
use crate::client::kubernetes::refused;
use host::api::read::Reader;
use host::api::upgrade::{UpgradeState, list_interval, node_status, read};
use host::error::StepError;
use host::kube::{Kube, KubeError};
use model::error::Exit;
use model::upgrade::{MAX_TASK_SECS, NodeStatus, State};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the watch checks whether an unchanged status is outdated.
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// How long API requests may keep failing before the watch exits with an error.
///
/// A cluster with a single API server can be unreachable for that node's whole task, including the failing boots
/// before an automatic rollback.
const MAX_API_OUTAGE: Duration = Duration::from_secs(MAX_TASK_SECS);

/// Returns the upgrade status of every Kubernetes Node. The result also includes the load balancers and external etcd
/// nodes that are part of the upgrade.
pub fn members(kube: &Kube, upgrade_state: &UpgradeState) -> Result<Vec<NodeStatus>, KubeError> {
    let nodes = kube.nodes()?;
    Ok(nodes.iter().map(node_status).chain(upgrade_state.machines.iter().cloned()).collect())
}

/// Prints each node's status changes until the rollout `id` finishes or stops, and returns the final status. Without
/// `id`, watches the rollout that the cluster has now. Never reports the result of another rollout.
///
/// In JSON mode, the complete status is printed after every change. The state `done` is left to the caller, who
/// adds the verdict.
pub(super) fn watch(kube: &Kube, report: &mut Report<'_>, id: Option<&str>) -> Result<Status, StepError> {
    let (mut id, console) = (id.map(str::to_owned), report.console);
    // Use a short timeout: a request may be routed to a node that has just gone down, and the next poll retries it.
    let kube = &kube.within(REQUEST_TIMEOUT);
    let mut last_response = Instant::now();
    let mut silent_since = Instant::now();
    let mut has_warned = false;
    let mut printed: Option<Status> = None;
    loop {
        let state = read(kube);
        if let (Ok(state), Some(id)) = (&state, &id)
            && state.as_ref().is_none_or(|it| it.upgrade_spec.plan.id != *id)
        {
            let outcome = state
                .as_ref()
                .and_then(|it| it.previous.as_ref())
                .filter(|(last, _)| last == id)
                .map(|(_, it)| *it);
            return Ok(printed
                .filter(|_| outcome == Some(State::Done))
                .ok_or_else(|| replaced(outcome))?
                .finished());
        }
        let status = state.and_then(|upgrade_state| match upgrade_state {
            Some(upgrade_state) => {
                id = Some(upgrade_state.upgrade_spec.plan.id.clone());
                let members = members(kube, &upgrade_state)?;
                let status = Status::new(&upgrade_state, &members);
                report.update(&upgrade_state.upgrade_spec, &members, &status);
                if printed.as_ref() != Some(&status) {
                    silent_since = Instant::now();
                } else if silent_since.elapsed() >= STALL_CHECK_INTERVAL {
                    stall::cause(kube, &upgrade_state).into_iter().for_each(|cause| report.warn(cause));
                    silent_since = Instant::now();
                }
                Ok(status)
            }
            None => Err(KubeError::Client(
                "no rollout to watch: the ConfigMap kube-system/kindling-upgrade does not exist".into(),
            )),
        });
        match status {
            Ok(status) => {
                (last_response, has_warned) = (Instant::now(), false);
                if printed.as_ref() != Some(&status) && status.state != State::Done {
                    console.event(&status);
                }
                if status.exit() != Exit::Running {
                    return Ok(status);
                }
                printed = Some(status);
            }
            Err(error) if last_response.elapsed() >= MAX_API_OUTAGE => return Err(refused(error)),
            Err(KubeError::NoRoute(error))
                if !error.may_be_off && !std::mem::replace(&mut has_warned, true) =>
            {
                report.warn(format!("{error}; the rollout continues, and this command keeps trying"));
            }
            Err(error) => {
                log::debug!("cannot read the upgrade status: {error}");
                if last_response.elapsed() >= SILENCE && !std::mem::replace(&mut has_warned, true) {
                    let minutes = MAX_API_OUTAGE.as_secs() / 60;
                    report.warn(format!("waiting up to {minutes} minutes for the Kubernetes API: {error}"));
                }
            }
        }
        std::thread::sleep(list_interval(printed.as_ref().map_or(0, |status| status.nodes.len())));
    }
}

fn replaced(outcome: Option<State>) -> StepError {
    let cause = match outcome {
        Some(State::Done) => {
            "the rollout has finished, and another one has started before this command could read its status"
        }
        Some(_) => "another rollout has replaced this one before it finished",
        None => "the cluster no longer has this rollout: a restore or another rollout has replaced it",
    };
    StepError::transient(
        cause,
        "run `kindling rollout history`, and repeat the command if its change is still needed",
    )
}
