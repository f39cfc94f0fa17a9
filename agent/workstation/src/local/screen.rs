//! Shows one progress line for each node: redrawn in place on a terminal, and otherwise printed at each change. The
//! lines go to standard error, because standard output is for the result.

use std::io::{IsTerminal, Write};

use super::watch::Phase;
use super::watched::Watched;
use crate::console::Redraw;
use model::text::output::plain;

pub struct Screen {
    silent: bool,
    terminal: bool,
    redraw: Redraw,
    /// The last line of each node.
    said: Vec<String>,
}

impl Screen {
    pub fn new() -> Self {
        Self {
            silent: false,
            terminal: std::io::stderr().is_terminal(),
            redraw: Redraw::default(),
            said: Vec::new(),
        }
    }

    pub fn silent() -> Self {
        Self { silent: true, ..Self::new() }
    }

    pub fn say(&mut self, text: &str) {
        if self.silent {
            return;
        }
        self.redraw = Redraw::default();
        write(&format!("{}\n", plain(text)));
    }

    pub fn show(&mut self, nodes: &[Watched]) {
        if self.silent {
            return;
        }
        let width = nodes.iter().map(|n| n.machine.name.len()).max().unwrap_or(0);
        if self.terminal {
            let lines: Vec<String> =
                nodes.iter().map(|n| format!("{} {}", clock(n), describe(n, width))).collect();
            write(&self.redraw.replace(&lines));
            return;
        }
        self.said.resize(nodes.len(), String::new());
        for (node, said) in nodes.iter().zip(&mut self.said) {
            let now = describe(node, width);
            if now != *said {
                write(&format!("{} {}\n", clock(node), plain(&now)));
                *said = now;
            }
        }
    }

    /// Leaves what is drawn on the terminal.
    pub fn end(&mut self) {
        self.redraw = Redraw::default();
    }
}

/// Writes to standard error, and ignores a terminal that has been closed.
fn write(text: &str) {
    let _ = std::io::stderr().write_all(text.as_bytes());
}

fn clock(node: &Watched) -> String {
    match node.progress.phase {
        Phase::Waiting => "[   off  ]".to_owned(),
        _ => format!("[{:6.1} s]", node.since_power_on()),
    }
}

fn describe(node: &Watched, width: usize) -> String {
    let progress = &node.progress;
    let step = match progress.phase {
        Phase::Waiting | Phase::Booting => String::new(),
        _ => format!("{}/{}", progress.step, progress.total),
    };
    let doing = if node.ended {
        "powered off".to_owned()
    } else if progress.phase == Phase::Booting {
        // `doing` is "boots" here, a released JSON value.
        "booting".to_owned()
    } else if progress.phase != Phase::Done || !node.machine.is_kubernetes_node() {
        progress.doing.clone()
    } else {
        match &node.api {
            Some(api) if api.ready => "done, Ready".to_owned(),
            Some(_) => "done; the Node is not Ready yet".to_owned(),
            None => "done; waiting for the API to show the Node".to_owned(),
        }
    };
    format!("{:width$}  {step:>5}  {doing}", node.machine.name)
}
