//! Prints the progress of a watched rollout: as JSON, as one line for each change, or redrawn in a terminal.

use std::io::IsTerminal;
use std::path::Path;
use std::time::Instant;

use time::OffsetDateTime;

use super::estimate::{Durations, Stopwatch};
use super::live::{self, Live, Overall};
use super::progress::Progress;
use super::status::Status;
use super::{rounds, seconds};
use crate::console::{self, Console};
use model::error::Exit;
use model::text::output::plain;
use model::upgrade::{CLUSTER_STEP, NodeStatus, State, UpgradeSpec};

pub struct Report<'a> {
    pub console: Console,
    begun: Instant,
    updated: Instant,
    progress: Progress,
    live: Option<Live>,
    history: Option<&'a Path>,
    stopwatch: Option<Stopwatch>,
}

impl<'a> Report<'a> {
    /// `history` is the file with the durations of the cluster's last upgrade.
    pub fn new(console: Console, history: Option<&'a Path>) -> Self {
        let can_redraw =
            std::io::stdout().is_terminal() && std::env::var_os("TERM").is_none_or(|it| it != "dumb");
        let (now, live) = (Instant::now(), (can_redraw && !console.json).then(Live::default));
        Self {
            console,
            begun: now,
            updated: now,
            progress: Progress::default(),
            live,
            history,
            stopwatch: None,
        }
    }

    /// Prints nothing in JSON mode.
    pub fn update(&mut self, spec: &UpgradeSpec, members: &[NodeStatus], status: &Status) {
        let (overall, is_running) =
            (self.measure(spec, members, status.state), status.exit() == Exit::Running);
        // The final message is part of the summary.
        let message = if is_running { status.message.as_str() } else { "" };
        let lasting = match &self.live {
            _ if self.console.json => return,
            Some(_) => {
                let step = if message.starts_with(CLUSTER_STEP) { message } else { "" };
                self.progress.lines(&live::results(spec, members), step, overall.elapsed)
            }
            None => self.progress.lines(&status.nodes, message, overall.elapsed),
        };
        for line in lasting {
            self.erase();
            self.console.print(format!("[{:5} s] {}", overall.elapsed.as_secs(), plain(&line)));
        }
        if let Some(live) = &mut self.live {
            let lines = live.lines(spec, members, message, &overall);
            live.draw(&lines);
        }
    }

    fn measure(&mut self, spec: &UpgradeSpec, members: &[NodeStatus], state: State) -> Overall {
        let (plan, interval) = (&spec.plan, std::mem::replace(&mut self.updated, Instant::now()).elapsed());
        // The rounds of other rollouts take other times.
        let history = self.history.filter(|_| plan.update().is_some());
        let stopwatch = self.stopwatch.get_or_insert_with(|| Stopwatch::new(Durations::read(history)));
        let is_open = state == State::Running && plan.is_open(seconds(OffsetDateTime::now_utc()));
        let is_working = is_open || members.iter().any(|it| it.assignment(plan).is_some());
        stopwatch
            .update(rounds::remaining(plan, members), if is_working { interval } else { Default::default() });
        if let Some(path) = history.filter(|_| state == State::Done && !stopwatch.durations.is_empty()) {
            stopwatch.durations.write(path);
        }
        let can_estimate = plan.image().is_some() || !stopwatch.durations.is_empty();
        Overall {
            elapsed: self.begun.elapsed(),
            rounds_left: stopwatch.rounds_left(),
            time_left: (can_estimate && is_working).then(|| stopwatch.time_left()),
        }
    }

    pub fn warn(&mut self, text: String) {
        self.erase();
        console::warn(text);
    }

    fn erase(&mut self) {
        self.live.iter_mut().for_each(|it| it.draw(&[]));
    }
}

impl Drop for Report<'_> {
    fn drop(&mut self) {
        self.erase();
    }
}
