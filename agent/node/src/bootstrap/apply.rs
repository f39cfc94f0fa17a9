//! Runs a node's bootstrap steps. Each step checks the node's state, changes it if necessary, and verifies the result.
//!
//! The status file is written to disk before and after each step that makes a change.

use std::cell::RefCell;
use std::time::Duration;

use super::joined;
use super::reconcile::{CheckResult, Context};
use super::steps::Step;
use crate::system::console::Observer;
use crate::system::facts::Facts;
use crate::system::status_record::{load, save};
use host::Host;
use host::error::StepError;
use model::role::types::RoleName;
use model::role::{Mask, NodeSpec};
use model::status::{ConsoleLine, Event, Failure, Moment, State, Status, StepRecord, StepState, step_id};

struct Run<'a> {
    host: &'a dyn Host,
    observer: &'a mut dyn Observer,
    status: Status,
    start: Duration,
    /// Redacts secrets from command output before that output is saved in the node status or shown on the console.
    mask: Mask,
}

/// Runs the steps in order until one fails. Saves the status to disk and sends each progress line to `observer`.
pub fn apply(
    spec: &NodeSpec,
    facts: &Facts,
    steps: &[Step],
    host: &dyn Host,
    observer: &mut dyn Observer,
) -> Status {
    apply_with_warnings(spec, facts, steps, host, observer, Vec::new())
}

/// Like [`apply`], and also records the `warnings` of the boot phases that preceded the steps.
pub fn apply_with_warnings(
    spec: &NodeSpec,
    facts: &Facts,
    steps: &[Step],
    host: &dyn Host,
    observer: &mut dyn Observer,
    warnings: Vec<Failure>,
) -> Status {
    let (node, role) = (spec.name.to_string(), spec.role_name().to_string());
    let (before, unreadable) = match load(host) {
        Ok(before) => (before, None),
        Err(error) => (None, Some(error)),
    };
    let was_worker = before.as_ref().is_some_and(|before| before.role == RoleName::Worker.to_string());
    let mut status = Status::begin(before, node, role, host.wall_clock());
    status.warnings = warnings;
    status.container = facts.container.clone();
    status.image = facts.image.clone();
    status.steps = steps.iter().map(|step| record(step, &status, was_worker)).collect();
    if let Some(error) = unreadable {
        return refuse(status, error, observer);
    }
    let mut run = Run { host, observer, status, start: host.now(), mask: Mask::of(spec) };
    let begun = run.node_line(Event::Begun { run: run.status.runs, at: host.clock().at });
    run.remember(&begun);
    run.observer.on_line(&begun);
    let result = run.steps(spec, steps);
    run.finish(result)
}

/// Marks the bootstrap run as failed before any step has started. Used if the existing status file cannot be loaded;
/// that file is left unchanged.
fn refuse(mut status: Status, error: StepError, observer: &mut dyn Observer) -> Status {
    let StepError { cause, remedy, retry } = error;
    let event = Event::Failed { cause: cause.clone(), remedy: remedy.clone() };
    observer.on_line(&ConsoleLine { n: 0, total: status.steps.len(), step: status.node.clone(), event });
    status.state = State::Failed;
    status.failure = Some(Failure { step: "status".into(), cause, remedy, retry });
    status
}

/// Creates a step's entry in the node status. The step's counters and completion state are copied from `before`, the
/// status of the previous run.
pub fn record(step: &Step, before: &Status, was_worker: bool) -> StepRecord {
    let find = |id: &str| before.steps.iter().find(|record| record.id == id);
    // Release 0.1.0 used the step ID `join` on every control plane node except the first. Keep that ID: without it,
    // that release would try to join again after a rollback.
    let old =
        find(step.id).or_else(|| find(step_id::JOIN).filter(|_| step.id == step_id::INIT && !was_worker));
    // The status may have no entry for the join step. A run whose role file failed the preflight checks may have
    // replaced the list of steps.
    let has_joined = step.joins() && before.has_joined();
    StepRecord {
        id: old.map_or(step.id, |record| &record.id).to_owned(),
        title: step.title.clone(),
        state: StepState::Pending,
        at: None,
        seconds: None,
        detail: None,
        begun: old.map_or(0, |r| r.begun),
        changed: old.map_or(0, |r| r.changed),
        half: old.is_some_and(|r| r.half),
        completed: has_joined || old.is_some_and(|r| r.completed),
    }
}

impl Run<'_> {
    fn elapsed(&self) -> f64 {
        self.host.now().saturating_sub(self.start).as_secs_f64()
    }

    fn save(&mut self) -> Result<(), StepError> {
        self.status.seconds = self.elapsed();
        (self.status.cpu_seconds, self.status.memory_mb) = self.host.usage();
        save(self.host, &self.status)
    }

    fn line(&self, n: usize, event: Event) -> ConsoleLine {
        ConsoleLine { n: n + 1, total: self.status.steps.len(), step: self.status.steps[n].id.clone(), event }
    }

    fn node_line(&self, event: Event) -> ConsoleLine {
        ConsoleLine { n: 0, total: self.status.steps.len(), step: self.status.node.clone(), event }
    }

    /// Adds a console line to the history in the node status. Call this before saving the status and printing the line.
    fn remember(&mut self, line: &ConsoleLine) {
        let moment = Moment::new(self.status.runs, self.host.clock(), line);
        self.status.remember(moment);
    }

    fn steps(&mut self, spec: &NodeSpec, steps: &[Step]) -> Result<(), (usize, StepError)> {
        for (n, step) in steps.iter().enumerate() {
            self.step(spec, n, step).map_err(|error| (n, error))?;
        }
        // The agent of a previous image may have recorded none or only some of the join settings.
        if steps.iter().any(Step::joins) {
            self.status.joined.extend(joined::record(spec));
        }
        Ok(())
    }

    fn step(&mut self, spec: &NodeSpec, n: usize, step: &Step) -> Result<(), StepError> {
        let at = self.elapsed();
        self.status.steps[n].at = Some(at);
        self.status.steps[n].state = StepState::Running;
        if let CheckResult::Matches(remark) = self.check(spec, n, step)? {
            return self.end(n, StepState::Unchanged, remark, at);
        }
        let waits = step.only_waits();
        let interrupted = self.status.steps[n].half;
        if !waits {
            let record = &mut self.status.steps[n];
            record.begun += 1;
            record.half = true;
        }
        let started = self.line(n, Event::Started);
        self.remember(&started);
        // Save before the first change, so that the run after a power loss sees the step as interrupted.
        self.save()?;
        self.observer.on_line(&started);
        let remark = self.with_context(spec, n, interrupted, |cx| step.act(cx))?;
        if !waits {
            // The second check must see what a later run would see: a completed step, not an interrupted one.
            self.status.steps[n].half = false;
            self.status.steps[n].completed = true;
            if step.joins() {
                self.status.joined.extend(joined::record(spec));
            }
            if let CheckResult::Differs(what) = self.check(spec, n, step)? {
                self.status.steps[n].half = true;
                return Err(StepError::transient(
                    format!("the step ran, but the node is still not in the desired state: {what}"),
                    "wait for the automatic retry. If the error persists, run `kindling node logs NODE`, and check whether a privileged pod is changing the same files or settings",
                ));
            }
            self.status.steps[n].changed += 1;
        }
        self.end(n, StepState::Done, remark, at)
    }

    fn end(&mut self, n: usize, state: StepState, remark: Option<String>, at: f64) -> Result<(), StepError> {
        let seconds = self.elapsed() - at;
        let record = &mut self.status.steps[n];
        record.state = state;
        record.seconds = Some(seconds);
        record.detail = remark.map(|remark| self.mask.hide(&remark));
        record.half = false;
        let must_save = !record.completed || state == StepState::Done;
        record.completed = true;
        let event =
            if state == StepState::Done { Event::Done { seconds } } else { Event::Unchanged { seconds } };
        let line = self.line(n, event);
        self.remember(&line);
        if must_save {
            self.save()?;
        }
        self.observer.on_line(&line);
        Ok(())
    }

    fn check(&mut self, spec: &NodeSpec, n: usize, step: &Step) -> Result<CheckResult, StepError> {
        self.with_context(spec, n, self.status.steps[n].half, |cx| step.check(cx))
    }

    fn with_context<T>(
        &mut self,
        spec: &NodeSpec,
        n: usize,
        interrupted: bool,
        work: impl FnOnce(&mut Context<'_>) -> T,
    ) -> T {
        let completed = self.status.steps[n].completed;
        let host = self.host;
        let run = RefCell::new(self);
        let mut waiting = |what: &str| run.borrow_mut().on_line(n, what, Event::Waiting);
        let mut working = |what: &str| run.borrow_mut().on_line(n, what, Event::Working);
        work(&mut Context {
            host,
            spec,
            completed,
            interrupted,
            waiting: &mut waiting,
            working: &mut working,
        })
    }

    /// Records the progress message `what` of step `n` in the node status, and prints the message on the console.
    fn on_line(&mut self, n: usize, what: &str, event: fn(String) -> Event) {
        let what = self.mask.hide(what);
        self.status.steps[n].detail = Some(what.clone());
        let line = self.line(n, event(what));
        self.remember(&line);
        // Ignore a write error: this message is only informational, and the next required save reports its own failure.
        let _ = self.save();
        self.observer.on_line(&line);
    }

    fn finish(mut self, result: Result<(), (usize, StepError)>) -> Status {
        let event = match result {
            Ok(()) => {
                self.status.state = State::Done;
                Event::Done { seconds: self.elapsed() }
            }
            Err((n, StepError { cause, remedy, retry })) => {
                let (cause, remedy) = (self.mask.hide(&cause), self.mask.hide(&remedy));
                let record = &mut self.status.steps[n];
                record.state = StepState::Failed;
                record.detail = Some(cause.clone());
                self.status.state = State::Failed;
                let event = Event::Failed { cause: cause.clone(), remedy: remedy.clone() };
                let line = self.line(n, event.clone());
                self.remember(&line);
                self.observer.on_line(&line);
                self.status.failure =
                    Some(Failure { step: self.status.steps[n].id.clone(), cause, remedy, retry });
                event
            }
        };
        let line = self.node_line(event);
        self.remember(&line);
        if let Err(error) = self.save() {
            // The result is still printed to the console and the journal below.
            self.status.failure.get_or_insert(Failure {
                step: "status".into(),
                cause: error.cause,
                remedy: error.remedy,
                retry: true,
            });
            self.status.state = State::Failed;
        }
        self.observer.on_line(&line);
        self.status
    }
}
