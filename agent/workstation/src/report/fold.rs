//! From moments to runs and spans.

use std::collections::BTreeMap;

use super::{Outcome, Run, Span, Wait};
use model::status::{Moment, MomentKind};

/// The maximum seconds from the kernel's start to the agent's. After a longer time, the node had not just booted, or
/// shares its host's kernel.
const BOOT: f64 = 900.0;
/// Two starts of the kernel that differ by fewer seconds are one boot.
const SAME_BOOT_SECS: f64 = 2.0;

/// Makes runs of `moments`, which are in their order. `exact` means that their times were recorded, not only added up.
pub fn runs(moments: &[Moment], exact: bool) -> Vec<Run> {
    let mut runs: Vec<Run> = Vec::new();
    let mut kernel: Option<f64> = None;
    // The outcome of each step's last attempt.
    let mut last: BTreeMap<String, Outcome> = BTreeMap::new();
    for group in moments.chunk_by(|a, b| a.run == b.run) {
        // The wall clock may be corrected while the agent runs. The kernel's monotonic clock is not.
        let base = group.last().map_or(0.0, |m| m.at - m.up);
        let mut run = fold(group, base);
        if exact && run.started - base < BOOT && kernel.is_none_or(|k| (k - base).abs() > SAME_BOOT_SECS) {
            run.kernel = Some(base);
        }
        kernel = Some(base);
        if let Some(before) = runs.last_mut()
            && before.outcome == Outcome::Running
        {
            before.outcome = Outcome::Cut;
            if let Some(span) = before.spans.last_mut().filter(|s| s.outcome == Outcome::Running) {
                span.outcome = Outcome::Cut;
                last.insert(span.step.clone(), Outcome::Cut);
            }
        }
        for span in &mut run.spans {
            span.again = matches!(last.get(&span.step), Some(Outcome::Cut | Outcome::Failed));
        }
        last.extend(run.spans.iter().map(|span| (span.step.clone(), span.outcome)));
        runs.push(run);
    }
    runs
}

fn fold(moments: &[Moment], base: f64) -> Run {
    let time = |m: &Moment| base + m.up;
    let started = moments.first().map_or(base, |m| time(m) - m.seconds.unwrap_or(0.0));
    let mut run = Run {
        number: moments.first().map_or(0, |m| m.run),
        kernel: None,
        started,
        ended: moments.last().map_or(started, time),
        outcome: Outcome::Running,
        spans: Vec::new(),
    };
    let mut free = started;
    for moment in moments {
        let now = time(moment);
        if moment.n == 0 {
            run.take_end(moment, now);
            continue;
        }
        if !run.spans.last().is_some_and(|s| s.step == moment.step && s.outcome == Outcome::Running) {
            let at = moment.seconds.map_or(now, |s| now - s).max(free.min(now));
            run.spans
                .push(Span::open(&moment.step, if moment.event == MomentKind::Failed { free } else { at }));
        }
        let Some(span) = run.spans.last_mut() else { continue };
        span.ended = now;
        match moment.event {
            MomentKind::Started => {}
            MomentKind::Waiting => {
                span.silence(now);
                let what = moment.text.clone().unwrap_or_default();
                span.waits.push(Wait { from: now, to: now, what, idle: !moment.works });
            }
            MomentKind::Done | MomentKind::Unchanged => {
                // The check comes before the first line.
                span.started = moment.seconds.map_or(span.started, |s| span.started.min(now - s));
                let outcome =
                    if moment.event == MomentKind::Done { Outcome::Done } else { Outcome::Unchanged };
                span.close(now, outcome);
            }
            MomentKind::Failed => {
                (span.cause, span.remedy) = (moment.text.clone(), moment.remedy.clone());
                span.close(now, Outcome::Failed);
            }
        }
        free = now;
    }
    run
}

impl Run {
    /// Takes in a moment of the run as a whole, which has the run's outcome.
    fn take_end(&mut self, moment: &Moment, now: f64) {
        match moment.event {
            MomentKind::Done | MomentKind::Unchanged => self.outcome = Outcome::Done,
            MomentKind::Failed => {
                self.outcome = Outcome::Failed;
                // No step failed, so a boot phase did. Release 0.5.0 reports only a wrong role file in this way.
                if self.spans.iter().all(|s| s.outcome != Outcome::Failed) {
                    let phase = moment.text.as_deref().and_then(model::status::Failure::phase_of);
                    let mut span = Span::open(phase.unwrap_or("role-file"), self.started);
                    span.close(now, Outcome::Failed);
                    (span.cause, span.remedy) = (moment.text.clone(), moment.remedy.clone());
                    self.spans.push(span);
                }
            }
            MomentKind::Started | MomentKind::Waiting => {}
        }
    }
}

impl Span {
    fn open(step: &str, at: f64) -> Self {
        Self {
            step: step.to_owned(),
            title: None,
            started: at,
            ended: at,
            outcome: Outcome::Running,
            again: false,
            waits: Vec::new(),
            cause: None,
            remedy: None,
        }
    }

    fn silence(&mut self, now: f64) {
        if let Some(wait) = self.waits.last_mut() {
            wait.to = now;
        }
    }

    fn close(&mut self, now: f64, outcome: Outcome) {
        self.silence(now);
        self.ended = now;
        self.outcome = outcome;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moment(run: u32, up: f64, n: usize, event: MomentKind, seconds: Option<f64>) -> Moment {
        let text = matches!(event, MomentKind::Waiting | MomentKind::Failed).then(|| format!("text {up}"));
        let step = if n == 0 { "cp1".into() } else { format!("step{n}") };
        Moment { run, at: 1000.0 + up, up, n, step, event, text, works: false, remedy: None, seconds }
    }

    #[test]
    fn a_step_begins_with_its_check_and_its_waits_end_with_the_next_line() {
        use MomentKind::*;
        let moments = [
            moment(1, 10.0, 0, Started, None),
            moment(1, 12.0, 1, Started, None),
            moment(1, 13.0, 1, Waiting, None),
            Moment { works: true, ..moment(1, 17.0, 1, Waiting, None) },
            moment(1, 20.0, 1, Done, Some(9.5)),
            moment(1, 20.0, 0, Done, Some(10.0)),
        ];
        let runs = runs(&moments, true);
        assert_eq!((runs[0].kernel, runs[0].outcome), (Some(1000.0), Outcome::Done));
        let span = &runs[0].spans[0];
        assert_eq!((span.started, span.ended, span.outcome), (1010.5, 1020.0, Outcome::Done));
        let waits: Vec<(f64, f64, bool)> = span.waits.iter().map(|w| (w.from, w.to, w.idle)).collect();
        assert_eq!(waits, [(1013.0, 1017.0, true), (1017.0, 1020.0, false)]);
    }

    #[test]
    fn a_run_that_another_follows_without_an_end_was_cut_and_its_step_is_done_again() {
        use MomentKind::*;
        let moments = [
            moment(1, 10.0, 0, Started, None),
            moment(1, 12.0, 1, Started, None),
            moment(2, 8.0, 0, Started, None),
            moment(2, 9.0, 1, Done, Some(0.5)),
            moment(2, 30.0, 2, Started, None),
        ];
        let mut moments = moments.to_vec();
        moments[2..].iter_mut().for_each(|m| m.at += 500.0);
        let runs = runs(&moments, true);
        assert_eq!([runs[0].outcome, runs[0].spans[0].outcome], [Outcome::Cut, Outcome::Cut]);
        assert_eq!((runs[1].kernel, runs[1].outcome), (Some(1500.0), Outcome::Running));
        assert!(runs[1].spans[0].again && !runs[1].spans[1].again);
    }

    #[test]
    fn a_clock_that_is_set_during_a_run_does_not_stretch_it() {
        use MomentKind::*;
        let mut moments = [
            moment(1, 10.0, 0, Started, None),
            moment(1, 12.0, 1, Started, None),
            moment(1, 14.0, 1, Done, Some(2.0)),
        ];
        moments[2].at += 3600.0;
        let runs = runs(&moments, true);
        assert_eq!((runs[0].started, runs[0].ended), (4610.0, 4614.0));
    }

    #[test]
    fn failed_boot_phase_keeps_its_name() {
        let text = Some("phase check-fence: this node is fenced: why".into());
        let runs = runs(&[Moment { text, ..moment(1, 5.0, 0, MomentKind::Failed, None) }], true);
        assert_eq!(runs[0].spans[0].step, "check-fence");
    }

    #[test]
    fn a_wrong_role_file_is_a_failure_of_its_own() {
        let runs = runs(&[moment(1, 5.0, 0, MomentKind::Failed, None)], true);
        assert_eq!(runs[0].outcome, Outcome::Failed);
        assert_eq!(runs[0].spans[0].step, "role-file");
        assert_eq!(runs[0].spans[0].cause.as_deref(), Some("text 5"));
    }
}
