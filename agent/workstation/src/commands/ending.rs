//! Ends a rollout in the verdict of [`crate::health::done`].

use std::time::Duration;

use serde_json::json;

use crate::client::kubernetes::refused;
use crate::client::node_api::Fleet;
use crate::client::rollout::session::Session;
use crate::client::rollout::status::Status;
use crate::client::rollout::watch;
use crate::console::Console;
use crate::health::done::{self, Ending, Expectation, Verdict};
use crate::health::{Observer, Reason};
use crate::project::cluster_file::Cluster;
use host::api::upgrade::UpgradeState;
use host::error::StepError;
use model::error::{CliError, Exit};
use model::upgrade::{HEALTH_TIMEOUT_MINUTES, Kind, Phase, Plan, State};

/// Prints what a verdict has to say.
pub fn print_verdict(console: Console, verdict: &Verdict) {
    let text = verdict.to_string();
    if !text.is_empty() {
        console.print(text.trim_end());
    }
}

/// Fails unless the verdict is done. `what` names the operation, whose steps have all finished.
pub fn check_verdict(what: &str, verdict: &Verdict) -> Result<(), CliError> {
    verdict.error().map_or(Ok(()), |(cause, remedy)| {
        Err(CliError::new(Exit::Failed, format!("the {what} has finished, but {cause}"), remedy))
    })
}

/// When a command has first observed the cluster.
#[derive(Clone, Copy, PartialEq)]
enum Start {
    Before,
    During,
    /// The rollout may have ended weeks ago, and is not the cause of what has failed since.
    After,
}

pub struct RolloutEnding<'a> {
    session: &'a Session,
    ending: Ending<'a>,
    start: Start,
    /// The findings that are known to be older than the rollout.
    allowed: Expectation,
    timeout: Duration,
}

impl<'a> RolloutEnding<'a> {
    /// Observes the cluster before a rollout starts.
    pub fn begin(session: &'a Session, cluster: Option<&'a Cluster>, fleet: Option<&'a Fleet>) -> Self {
        let observer = Observer::new(Some(session.config.clone()), cluster, fleet);
        let ending = Ending::begin(observer);
        Self {
            session,
            ending,
            start: Start::Before,
            allowed: Expectation::default(),
            timeout: done::TIMEOUT,
        }
    }

    /// Observes the cluster after the rollout in `state` has started.
    pub fn join(
        session: &'a Session,
        state: &UpgradeState,
        cluster: Option<&'a Cluster>,
        fleet: Option<&'a Fleet>,
    ) -> Result<Self, StepError> {
        if state.phase == Phase::Done {
            return Ok(Self { start: Start::After, ..Self::begin(session, cluster, fleet) });
        }
        let status = Status::new(state, &watch::members(&session.kube, state).map_err(refused)?);
        let observer = Observer::new(Some(session.config.clone()), cluster, fleet);
        let plan = &state.upgrade_spec.plan;
        let mut allowed = Expectation::default();
        for node in &status.changed {
            // The coordinator removes its own cordons, and keeps the operator's.
            allowed = allowed.allowing(Reason::NodeCordoned, node);
            if plan.unhealthy.keys().any(|it| plan.was_unhealthy(it, node)) {
                allowed = allowed.allowing(Reason::PodUnhealthy, node);
            }
        }
        let ending = Ending::resume(observer, &status.changed);
        Ok(Self { session, ending, start: Start::During, allowed, timeout: health_timeout(plan) })
    }

    pub fn within(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Prints the result of the rollout whose last status is `status`. If it is done, first waits for the verdict.
    pub fn finish(mut self, status: &Status) -> Exit {
        if status.state != State::Done {
            return self.session.summarize(status);
        }
        let changed = if self.start == Start::After { &[][..] } else { &status.changed };
        let mut expectation = self.allowed.and(Expectation::rollout(changed));
        if self.start == Start::Before && status.work == Kind::Reboot {
            expectation = expectation.and(Expectation::reboot(changed));
        }
        let (console, expectation) =
            (self.session.console, status.left_out.iter().fold(expectation, |it, name| it.excusing(name)));
        self.ending.note_api_access();
        let verdict = self.ending.wait(&expectation, self.timeout, |text: &str| console.print(text));
        print_verdict(console, &verdict);
        let mut event = json!(status);
        event["verdict"] = json!(verdict);
        console.event(&event);
        match check_verdict(status.work.noun(), &verdict) {
            Ok(()) => console.print(status.summary()),
            Err(error) => {
                error.report("kindling");
                // A script that reads only the last line must not find the state `done`.
                console.event(&error.json());
            }
        }
        verdict.exit()
    }
}

/// The time that the operator has given a node to become healthy, which the cluster gets too.
pub fn health_timeout(plan: &Plan) -> Duration {
    Duration::from_secs(plan.health_timeout.unwrap_or(HEALTH_TIMEOUT_MINUTES) * 60)
}
