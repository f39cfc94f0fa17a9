//! Implements `kindling node logs` and `kindling node dmesg`.

use std::ops::ControlFlow;
use std::time::Duration;

use serde_json::json;

use crate::client::node_api::Fleet;
use crate::commands::flags::Selector;
use model::error::{CliError, CliResult, Diagnostic, Exit};
use model::node_api::call::{LogRequest, LogSource, MAX_LOG_LINES};
use model::text::hidden::escaped;
use model::text::{duration, output};

const DEFAULT_LINES: u32 = 200;

#[derive(clap::Args)]
pub struct LogFlags {
    #[command(flatten)]
    selector: Selector,
    /// Keep printing new lines until interrupted
    #[arg(long, short)]
    follow: bool,
    /// Print only the lines of this most recent period, such as 10m
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    since: Option<Duration>,
    /// Print at most this many existing lines [default: 200; with --since, 100000]
    #[arg(long, short = 'n', value_name = "N", value_parser = clap::value_parser!(u32).range(0..=i64::from(MAX_LOG_LINES)))]
    lines: Option<u32>,
}

#[derive(clap::Args)]
pub struct SourceFlags {
    /// Print the journal of this systemd unit, such as kubelet
    #[arg(long, short, conflicts_with_all = ["container", "kubeadm", "previous"])]
    unit: Option<String>,
    /// Print the log of the container with this name or ID, such as kube-apiserver
    #[arg(long, short, value_name = "NAME")]
    container: Option<String>,
    /// Select the container's last instance that has exited
    #[arg(long, requires = "container")]
    previous: bool,
    /// Print the output of the node's kubeadm commands
    #[arg(long, conflicts_with_all = ["container", "since", "previous"])]
    kubeadm: bool,
    /// Print the API server's audit log, since its last rotation
    #[arg(long, conflicts_with_all = ["unit", "container", "kubeadm", "since", "previous"])]
    audit: bool,
}

impl SourceFlags {
    pub fn source(self) -> LogSource {
        match (self.unit, self.container) {
            (Some(unit), _) => LogSource::Unit(unit),
            (_, Some(name)) => LogSource::Container { name, previous: self.previous },
            _ if self.kubeadm => LogSource::Kubeadm,
            _ if self.audit => LogSource::Audit,
            _ => LogSource::Journal,
        }
    }
}

impl LogFlags {
    /// With `json`, prints one object per line.
    pub fn run(&self, fleet: &Fleet, source: LogSource, json: bool) -> CliResult {
        let nodes = self.selector.select(&fleet.cluster)?;
        if self.follow && nodes.len() > Fleet::MAX_PARALLEL {
            return Err(CliError::new(
                Exit::Usage,
                format!("--follow supports at most {} nodes", Fleet::MAX_PARALLEL),
                "select fewer nodes",
            ));
        }
        let lines = self.lines.unwrap_or(if self.since.is_some() { MAX_LOG_LINES } else { DEFAULT_LINES });
        let request =
            LogRequest { source, lines, since_secs: self.since.map(|it| it.as_secs()), follow: self.follow };
        let results = fleet.each(&nodes, |node| {
            let prefix = if nodes.len() > 1 { format!("{}: ", node.name) } else { String::new() };
            let mut is_empty = true;
            let result = fleet.logs(node, &request, |line| {
                is_empty = false;
                // Escaping here also keeps the JSON valid, which the output filter could otherwise alter.
                let line = escaped(line, &['\t']);
                if json {
                    println!("{}", json!({ "name": node.name, "line": line }))
                } else {
                    println!("{prefix}{line}")
                }
                if output::is_closed() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
            match &result {
                Err(error) if json => println!("{}", json!({ "name": node.name, "error": error })),
                Err(error) => eprintln!("kindling: {}", error.with_remedy()),
                Ok(()) if is_empty => eprintln!("kindling: {}: no log lines match", node.name),
                Ok(()) => {}
            }
            result.is_ok()
        });
        Ok(if results.iter().all(|(_, is_ok)| *is_ok) { Exit::Done } else { Exit::Failed })
    }
}
