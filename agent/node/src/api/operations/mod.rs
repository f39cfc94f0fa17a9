//! Runs the changes that operators request. Each operation runs its checks first, and stops there in a dry run.

pub mod cancel;
mod cluster;
mod etcd;
mod lifecycle;
mod pods;
mod prune;
mod recovery;
pub mod store;
mod upkeep;

use std::cell::Cell;
use std::time::Duration;

use super::{load_spec, mask_of};
use crate::reconfigure::trial;
use crate::system::{events, systemd};
use host::error::StepError;
use host::{Command, Host};
use model::node_api::operation::{Operation, OperationRequest, Outcome};
use model::node_api::{Id, Problem};
use model::role::NodeSpec;

/// The time for the client to read the result before the node becomes unreachable.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);

type FinalStep = Box<dyn FnOnce(&dyn Host) -> Result<(), StepError>>;

struct Run<'a> {
    host: &'a dyn Host,
    /// An error on a node without a valid role file. Such a node can still be rebooted.
    spec: &'a Result<NodeSpec, StepError>,
    id: &'a Id,
    operator: &'a str,
    dry_run: bool,
    report: &'a dyn Fn(&str),
    /// Runs after the client has read the result, because it may make the node unreachable.
    finally: Cell<Option<FinalStep>>,
}

/// Runs the operation `id`, and saves its result.
pub fn run(host: &dyn Host, id: &Id) -> Result<(), StepError> {
    let store::Job { operator, request: OperationRequest { operation, dry_run } } = store::job(host, id)?;
    let spec = load_spec(host);
    let mask = mask_of(&spec);
    let report = |text: &str| {
        for line in mask.hide(text).lines() {
            log::info!("{line}");
            store::append(id, line);
        }
    };
    let run = Run {
        host,
        spec: &spec,
        id,
        operator: &operator,
        dry_run,
        report: &report,
        finally: Cell::default(),
    };
    let outcome = match run.perform(&operation) {
        Ok(()) => Outcome::Done,
        Err(error) => Outcome::Failed(Problem { cause: mask.hide(&error.cause), remedy: error.remedy }),
    };
    log::info!(KINDLING_OPERATOR = operator.as_str(); "operation {id} of {operator} has finished: {}", serde_json::json!(outcome));
    let saved = store::finish(host, id, &outcome);
    if let Some(step) = run.finally.take() {
        store::wait_for_delivery(host, id, DELIVERY_TIMEOUT);
        step(host)?;
    }
    saved
}

impl Run<'_> {
    fn perform(&self, operation: &Operation) -> Result<(), StepError> {
        match operation {
            Operation::Restart { service, force } => self.restart(service, *force),
            Operation::Reboot { force } => {
                self.power("reboot the node", "Rebooting", systemd::reboot(), *force)
            }
            Operation::Shutdown { force } => {
                self.power("power the node off", "ShuttingDown", systemd::power_off(), *force)
            }
            Operation::StopPods { system, timeout_secs, force } => {
                self.stop_pods(*system, *timeout_secs, *force)
            }
            Operation::Prune { images, logs, snapshots, replaced } => {
                self.prune(*images, *logs, *snapshots, *replaced)
            }
            Operation::Reset { force } => self.reset(*force),
            Operation::RenewCerts { force } => self.renew_certs(*force),
            Operation::TakeSnapshot => self.take_snapshot(),
            Operation::UpdateKubelet => self.update_kubelet(),
            Operation::Apply { revision, timeout_secs, force } => self.apply(revision, *timeout_secs, *force),
            Operation::Drain { node, boot_id, timeout_secs, removal } => {
                self.drain(node.as_str(), boot_id, *timeout_secs, *removal)
            }
            Operation::Uncordon { node } => self.uncordon(node.as_str()),
            Operation::DeleteNode { node, gone } => self.delete_node(node, *gone),
            Operation::EtcdDefragment => self.defragment(),
            Operation::EtcdDisarm => self.disarm(),
            Operation::EtcdRemoveMember { id } => self.remove_member(id),
            Operation::Fence => self.fence(),
            Operation::Unfence => self.unfence(),
            Operation::Restore { snapshot, fenced } => self.restore(snapshot, fenced),
            Operation::VerifySnapshot { snapshot } => self.verify_snapshot(snapshot),
            Operation::SavePreviousData => self.save_previous_data(),
            Operation::Rejoin { peer } => self.rejoin(*peer),
            Operation::FollowRestore { etcd_cluster } => self.follow_restore(etcd_cluster),
        }
    }

    fn spec(&self) -> Result<&NodeSpec, StepError> {
        self.spec.as_ref().map_err(Clone::clone)
    }

    /// Returns the progress callback in the form that the features accept.
    fn progress(&self) -> impl FnMut(&str) {
        self.report
    }

    /// Runs `work`. In a dry run, only reports `action`, which is a phrase in the imperative.
    fn change(&self, action: &str, work: impl FnOnce() -> Result<(), StepError>) -> Result<(), StepError> {
        if self.dry_run {
            (self.report)(&format!("would {action}"));
            return Ok(());
        }
        work()
    }

    fn run_finally(&self, command: Command) {
        self.finally.set(Some(Box::new(move |host| Ok(host.run(&command).map(drop)?))));
    }

    /// Reports `message`, and records it as an Event of this node.
    fn announce(&self, reason: &str, message: &str) {
        if let Ok(spec) = self.spec {
            self.announce_for(spec.name.as_str(), reason, message);
        }
    }

    fn announce_for(&self, node: &str, reason: &str, message: &str) {
        (self.report)(message);
        if let Ok(spec) = self.spec {
            events::record_for(
                self.host,
                spec,
                node,
                reason,
                &format!("{message} (requested by {})", self.operator),
            );
        }
    }

    /// Cancels the other operations that may hold the node lock while they wait for a broken cluster. With `is_repair`,
    /// also cancels an earlier repair and reverts an open trial.
    fn interrupt_others(&self, is_repair: bool) -> Result<(), StepError> {
        for (id, store::Job { operator, request }) in store::running(self.host)? {
            let holds_lock = match request.operation {
                Operation::RenewCerts { .. }
                | Operation::TakeSnapshot
                | Operation::UpdateKubelet
                | Operation::FollowRestore { .. } => true,
                Operation::Fence
                | Operation::Unfence
                | Operation::Restore { .. }
                | Operation::Rejoin { .. } => is_repair,
                _ => false,
            };
            if holds_lock && !request.dry_run && id != *self.id {
                (self.report)(&format!(
                    "cancelling operation {id} of {operator}: {}",
                    request.operation.name()
                ));
                cancel::stop(self.host, &id, &format!("a later command of {}", self.operator))?;
            }
        }
        if is_repair { trial::interrupt(self.host) } else { Ok(()) }
    }
}
