//! The last boot phase: plans and runs the bootstrap steps, and reports their result.

use super::context::{Boot, Next, PhaseResult};
use super::ledger;
use crate::bootstrap::apply::apply;
use crate::bootstrap::plan::plan;
use crate::bootstrap::steps::Action;
use crate::bootstrap::{banner, guestinfo};
use crate::system::api::{as_kubelet, log_wait};
use crate::system::console::Observer;
use crate::system::{events, maintenance};
use host::Host;
use host::retry::{RetryPolicy, wait};
use model::role::{NodeSpec, emulated};
use model::status::{ConsoleLine, Event, Failure, State, Status, StepState, step_id};

pub(super) fn run(boot: &mut Boot<'_>) -> PhaseResult {
    let (host, facts) = (boot.host, boot.facts().clone());
    if let Some(container) = &facts.container {
        log::info!(
            "this node runs in a system container ({container}): kernel modules, swap and global sysctls are managed by the container's host"
        );
    }
    if facts.emulated {
        log::info!("this node's CPU is emulated: using longer timeouts for the node and its components");
    }
    let spec = emulated::suit(boot.spec().clone(), facts.emulated);
    guestinfo::running(host);
    banner::running(host, &spec, facts.image.as_ref());
    let steps = plan(&spec, &facts);
    // Start the VIP conflict probe in the background: it takes three seconds and depends on no earlier step.
    for step in &steps {
        if let Action::VipFree(vip_check) = &step.action {
            boot.environment.start_link_probe(&vip_check.interface, vip_check.addresses());
        }
    }
    let mut observer = UncordonWhenReady { observer: boot.environment, host, spec: &spec };
    let status = apply(&spec, &facts, &steps, host, &mut observer);
    if status.state == State::Done {
        ledger::update_cluster(host, &spec);
    }
    guestinfo::finished(host, &status);
    banner::finished(host, &status);
    report_to_cluster(host, &spec, &status);
    Ok(Next::Exit(status.exit_code()))
}

/// Records the result as an Event.
fn report_to_cluster(host: &dyn Host, spec: &NodeSpec, status: &Status) {
    if let Some(Failure { step, cause, .. }) = &status.failure {
        return events::record(host, spec, "AgentFailed", &format!("step {step} failed: {cause}"));
    }
    let changed: Vec<&str> =
        status.steps.iter().filter(|it| it.state == StepState::Done).map(|it| it.id.as_str()).collect();
    if !changed.is_empty() {
        events::record(
            host,
            spec,
            "Configured",
            &format!("the agent has run these steps: {}", changed.join(", ")),
        );
    }
}

/// Prints the progress, and reverts the cordon of a requested reboot as soon as the Node is Ready. The later steps wait
/// for cluster DNS, which may have no other node to run on.
struct UncordonWhenReady<'a> {
    observer: &'a mut dyn Observer,
    host: &'a dyn Host,
    spec: &'a NodeSpec,
}

impl Observer for UncordonWhenReady<'_> {
    fn on_line(&mut self, line: &ConsoleLine) {
        self.observer.on_line(line);
        if line.step == step_id::READY && matches!(line.event, Event::Done { .. } | Event::Unchanged { .. }) {
            uncordon(self.host, self.spec);
        }
    }
}

fn uncordon(host: &dyn Host, spec: &NodeSpec) {
    let Ok(api) = as_kubelet(host, spec) else { return };
    let attempt =
        || maintenance::uncordon(&api, spec.name.as_str(), Some(&maintenance::boot_id(host))).into();
    match wait(host, RetryPolicy::seconds(60), &mut log_wait, attempt, "") {
        Ok(true) => events::record(host, spec, "Uncordoned", "uncordoned the node after its reboot"),
        Ok(false) => {}
        Err(error) => log::warn!("cannot check whether this node must be uncordoned: {error}"),
    }
}
