//! Shows a rollout in a terminal: one updating line for each active node, and one for the overall progress.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use super::estimate::minutes;
use super::progress::waits;
use crate::console::Redraw;
use model::upgrade::{NodeState, NodeStatus, UpgradeSpec};

/// The cursor cannot return to a line that has left the screen.
const MAX_ACTIVE_LINES: usize = 16;

#[derive(Default)]
pub struct Live {
    redraw: Redraw,
    /// The highest number of rounds that were left.
    rounds: usize,
    /// The current and the previous states of the active nodes. The coordinator's message may still repeat the latter.
    states: [Vec<String>; 2],
}

pub struct Overall {
    pub elapsed: Duration,
    pub rounds_left: usize,
    pub time_left: Option<Duration>,
}

/// Returns the states of the nodes that the rollout has finished with. They stay on the screen.
pub fn results(spec: &UpgradeSpec, members: &[NodeStatus]) -> BTreeMap<String, String> {
    use NodeState::{Done, Failed, NotResponding, Reverted, Skipped, Upgraded};
    let has_result = |it: &&NodeStatus| {
        matches!(it.node_state(spec), Done | Failed | NotResponding | Reverted | Skipped | Upgraded)
    };
    members.iter().filter(has_result).map(|it| (it.name.clone(), it.state(spec))).collect()
}

impl Live {
    pub fn lines(
        &mut self,
        spec: &UpgradeSpec,
        members: &[NodeStatus],
        message: &str,
        overall: &Overall,
    ) -> Vec<String> {
        let active = members.iter().filter(|it| it.assignment(&spec.plan).is_some());
        let mut lines = Vec::from_iter(active.map(|it| format!("{}: {}", it.name, it.state(spec))));
        if self.states[0] != lines {
            self.states = [lines.clone(), std::mem::take(&mut self.states[0])];
        }
        let waiting = waits(message, &self.states.concat());
        if lines.len() > MAX_ACTIVE_LINES {
            let hidden = lines.split_off(MAX_ACTIVE_LINES).len();
            lines.push(format!("and {hidden} more"));
        }
        lines.extend(waiting);
        self.rounds = self.rounds.max(overall.rounds_left);
        let time =
            overall.time_left.map(|it| format!(", about {} min left", minutes(it))).unwrap_or_default();
        let (seconds, done) = (overall.elapsed.as_secs(), self.rounds - overall.rounds_left);
        let lines = lines.into_iter().map(|line| format!("          {line}"));
        lines.chain([format!("[{seconds:5} s] {done} of {} steps done{time}", self.rounds)]).collect()
    }

    /// Replaces the updating lines. Without lines, other output may follow.
    pub fn draw(&mut self, lines: &[String]) {
        let mut stdout = std::io::stdout();
        // A closed terminal must not end the command, which may be serving the image.
        let _ = stdout.write_all(self.redraw.replace(lines).as_bytes()).and_then(|()| stdout.flush());
    }
}
