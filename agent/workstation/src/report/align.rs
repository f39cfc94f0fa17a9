//! Aligns the timelines of nodes whose clocks may differ.

use super::Node;

/// The reference by which the nodes' times are placed on one axis.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Align {
    /// Use the nodes' clocks, which NTP or a shared host has set
    Clock,
    /// Assume that all kernels started at the same moment
    Boot,
}

/// The longest time in seconds from power-on to the kernel's start: firmware and boot loader, emulated on a busy
/// host.
const FIRMWARE: f64 = 180.0;

/// Shifts each node's times, and returns notes that describe the shifts.
pub fn align(nodes: &mut [Node], how: Align, mut shift: impl FnMut(&str, f64)) -> Vec<String> {
    let mut notes = Vec::new();
    match how {
        Align::Clock => {
            for node in nodes.iter_mut().filter(|n| n.exact) {
                let kernel = node.runs.iter().rev().find_map(|r| r.kernel);
                if let (Some(on), Some(kernel)) = (node.powered_on, kernel)
                    && !(on - 2.0..on + FIRMWARE).contains(&kernel)
                {
                    let by = on - kernel;
                    node.shift(by);
                    shift(&node.name, by);
                    notes.push(format!(
                        "{}: by the node's clock, the kernel started {:.0} s {} power-on, so the node's times are shifted to align the two events.",
                        node.name,
                        by.abs(),
                        if by < 0.0 { "after" } else { "before" },
                    ));
                }
            }
            notes.insert(0, "Times are based on each node's own clock.".into());
        }
        Align::Boot => {
            let start = |node: &Node| node.runs.first().map(|r| r.kernel.unwrap_or(r.started));
            let first = nodes.iter().filter_map(start).reduce(f64::min);
            for node in nodes.iter_mut() {
                if let (Some(first), Some(own)) = (first, start(node)) {
                    node.shift(first - own);
                    shift(&node.name, first - own);
                }
            }
            notes.push(
                "Times are relative to each node's kernel start, as if all nodes had booted at the same time."
                    .into(),
            );
        }
    }
    notes
}

impl Node {
    /// Moves all of a node's times but the power-on, which is by the host's clock.
    pub(super) fn shift(&mut self, by: f64) {
        for run in &mut self.runs {
            run.kernel = run.kernel.map(|k| k + by);
            run.started += by;
            run.ended += by;
            for span in &mut run.spans {
                span.started += by;
                span.ended += by;
                for wait in &mut span.waits {
                    wait.from += by;
                    wait.to += by;
                }
            }
        }
    }
}
