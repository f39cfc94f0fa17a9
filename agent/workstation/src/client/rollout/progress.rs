//! Selects the progress lines that a watched rollout prints.

use std::collections::BTreeMap;
use std::time::Duration;

use model::upgrade::CLUSTER_STEP;

/// How long the output must be silent before it shows what the coordinator is waiting for. Shorter waits are routine.
pub(super) const SILENCE: Duration = Duration::from_secs(60);

/// What has been printed so far.
#[derive(Default)]
pub struct Progress {
    nodes: BTreeMap<String, String>,
    message: String,
    last_line_at: Duration,
}

impl Progress {
    /// Returns the new lines for the nodes' states and the coordinator's `message`, `elapsed` after the watch began.
    pub fn lines(
        &mut self,
        nodes: &BTreeMap<String, String>,
        message: &str,
        elapsed: Duration,
    ) -> Vec<String> {
        let describe = |(name, state): (&String, &String)| format!("{name}: {state}");
        let changed = nodes.iter().filter(|(name, state)| self.nodes.get(*name) != Some(state));
        let mut lines: Vec<String> = changed.map(describe).collect();
        self.nodes.clone_from(nodes);
        let line = if message.starts_with(CLUSTER_STEP) {
            Some(message.to_owned())
        } else if !lines.is_empty() {
            // The next node may wait for the same reason.
            self.message.clear();
            None
        } else if elapsed >= self.last_line_at + SILENCE {
            waits(message, &Vec::from_iter(nodes.iter().map(describe)))
        } else {
            None
        };
        if let Some(line) = line.filter(|line| *line != self.message) {
            self.message.clone_from(&line);
            lines.push(line);
        }
        if !lines.is_empty() {
            self.last_line_at = elapsed;
        }
        lines
    }
}

/// Returns a line with what the coordinator's `message` says besides the nodes' `states`, which it repeats.
pub fn waits(message: &str, states: &[String]) -> Option<String> {
    let is_new = |part: &&str| !part.is_empty() && !states.iter().any(|state| state.contains(part));
    let waits = Vec::from_iter(message.split("; ").filter(is_new));
    (!waits.is_empty()).then(|| format!("coordinator: {}", waits.join("; ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_wait_is_explained_once_and_a_cluster_step_immediately() {
        let mut progress = Progress::default();
        for (seconds, state, message, expected) in [
            (0, "waiting", "etcd is slow", "cp1: waiting"),
            (59, "waiting", "etcd is slow", ""),
            (60, "waiting", "etcd is slow", "coordinator: etcd is slow"),
            (200, "waiting", "etcd is slow", ""),
            (201, "waiting", "", ""),
            (210, "draining", "cp1: draining", "cp1: draining"),
            (300, "draining", "cp1: draining", ""),
            (301, "draining", "etcd is slow; cp1: draining", "coordinator: etcd is slow"),
            (302, "draining", "w1 is not Ready; cp1: draining", ""),
            (303, "applied", "cluster: applying manifests", "cp1: applied\ncluster: applying manifests"),
            (400, "applied", "cluster: applying manifests", ""),
        ] {
            let nodes = BTreeMap::from([("cp1".to_owned(), state.to_owned())]);
            let lines = progress.lines(&nodes, message, Duration::from_secs(seconds));
            assert_eq!(lines.join("\n"), expected, "after {seconds} s");
        }
    }
}
