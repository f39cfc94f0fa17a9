//! The last boot phase: plans and runs the bootstrap steps, and reports their result.

use super::context::{Boot, Next, PhaseResult};
use super::{ledger, report};
use crate::bootstrap::apply::apply_with_warnings;
use crate::bootstrap::plan::plan;
use crate::bootstrap::steps::Action;
use crate::bootstrap::{banner, guestinfo};
use crate::system::events;
use host::Host;
use model::role::{NodeSpec, emulated};
use model::status::{Failure, State, Status, StepState};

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
    let warnings = std::mem::take(&mut boot.warnings);
    let status = apply_with_warnings(&spec, &facts, &steps, host, boot.environment, warnings);
    if status.state == State::Done {
        ledger::update_cluster(host, &spec);
    }
    report::publish(host, &status);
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
