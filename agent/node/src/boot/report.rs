//! Shows the failure of a boot phase on the console, in the journal, in the status record and in guestinfo.

use super::context::Boot;
use crate::bootstrap::{banner, guestinfo};
use crate::system::config::{current_role, spec_of};
use crate::system::{image, status_record};
use host::Host;
use host::error::StepError;
use model::error::Exit;
use model::role::{Mask, NodeSpec};
use model::status::{ConsoleLine, Event, Failure, Moment, State, Status};

/// Reports a failure after which the boot continues. The status record receives it with the result of this run.
pub(super) fn warn(boot: &mut Boot<'_>, phase: &str, error: StepError) {
    let warning = masked(boot.host, boot.spec.as_ref(), phase, error);
    let text = warning.as_warning();
    log::warn!("{text}");
    boot.environment.print(&format!("kindling: {text}"));
    boot.warnings.push(warning);
}

/// Reports a failure that stops the boot, and returns the agent's exit code.
pub(super) fn stop(boot: &mut Boot<'_>, phase: &str, error: StepError) -> Exit {
    let (host, failure) = (boot.host, masked(boot.host, boot.spec.as_ref(), phase, error));
    let before = status_record::load(host);
    let is_readable = before.is_ok();
    let before = before.ok().flatten();
    // The next run needs the role under which the recorded steps ran.
    let (node, role) = match (&before, &boot.spec) {
        (Some(before), _) if !before.role.is_empty() => (before.node.clone(), before.role.clone()),
        (_, Some(spec)) => (spec.name.to_string(), spec.role_name().to_string()),
        _ => (host.hostname(), String::new()),
    };
    let event = Event::Failed { cause: failure.in_phase(), remedy: failure.remedy.clone() };
    let line = ConsoleLine { n: 0, total: 0, step: node.clone(), event };
    let container = before.as_ref().and_then(|it| it.container.clone());
    let mut status = Status {
        state: State::Failed,
        container,
        image: image::running(host),
        failure: Some(failure),
        warnings: std::mem::take(&mut boot.warnings),
        ..Status::begin(before, node, role, host.wall_clock())
    };
    status.remember(Moment::new(status.runs, host.clock(), &line));
    // A manual run must not change this node's recorded status.
    if boot.environment.is_service() {
        // An unreadable record may be the only evidence that this node has joined.
        if is_readable && let Err(error) = status_record::save(host, &status) {
            log::warn!("{error}");
        }
        publish(host, &status);
    }
    boot.environment.on_line(&line);
    status.exit_code()
}

/// Shows the result of a run in guestinfo and in the login banner.
pub(super) fn publish(host: &dyn Host, status: &Status) {
    guestinfo::finished(host, status);
    banner::finished(host, status);
}

/// Hides the secrets of the seed and, because the seed may be invalid or foreign, those of the role file in effect.
pub(super) fn masked(host: &dyn Host, seed: Option<&NodeSpec>, phase: &str, error: StepError) -> Failure {
    let own = current_role(host).and_then(|role| spec_of(host, &role, false)).ok();
    let masks = Vec::from_iter(seed.into_iter().chain(&own).map(Mask::of));
    let hide = |text: String| masks.iter().fold(text, |text, mask| mask.hide(&text));
    Failure {
        step: phase.to_owned(),
        cause: hide(error.cause),
        remedy: hide(error.remedy),
        retry: error.retry,
    }
}
