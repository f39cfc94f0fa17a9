//! The command line: the only file that sees both sides.

mod completion;
mod end;

use std::path::{Path, PathBuf};

use clap::{CommandFactory, Parser};
use model::eprintln;
use model::paths::ROLE_FILE;
use model::status::exit;

const EXIT_CODES: &str = "\
Exit codes:
  0   done
  1   failed; trying again can help (the unit does so by itself)
  2   the command line is wrong
  3   status: not finished yet
  4   status: the agent has never run on this machine
  78  a file is wrong, or the machine cannot be what it should be: change it first";

/// Only the workstation's binary has `up`.
fn exit_codes() -> String {
    let up = if cfg!(feature = "workstation") { "\n  130 up: interrupted; the machines go on" } else { "" };
    format!("{EXIT_CODES}{up}")
}

#[derive(Parser)]
#[command(name = "kindling", version, about = "One cluster file, one immutable image, all VMs on at once: an HA Kubernetes cluster.", after_help = exit_codes())]
pub struct Cli {
    /// A file with the age identity that opens encrypted secrets; else KINDLING_AGE_IDENTITY names one
    #[cfg(feature = "workstation")]
    #[arg(long, global = true, value_name = "FILE")]
    age_identity: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
pub enum Command {
    #[cfg(feature = "workstation")]
    #[command(flatten)]
    Workstation(workstation::cli::Command),
    /// Print each step and each file that a node would get; changes nothing
    Plan(Plan),
    #[cfg_attr(
        feature = "workstation",
        doc = "Show what the agent did on this machine (node); with --cluster, how the cluster fares (workstation)"
    )]
    #[cfg_attr(not(feature = "workstation"), doc = "Show what the agent did on this machine")]
    Status(Status),
    /// Snapshots of etcd: the whole state of a cluster
    Snapshot {
        #[command(subcommand)]
        what: Snapshot,
    },
    #[command(flatten)]
    Node(node::commands::Command),
    #[cfg_attr(
        feature = "workstation",
        doc = "Print a script that completes commands, options and the names of nodes"
    )]
    #[cfg_attr(not(feature = "workstation"), doc = "Print a script that completes commands and options")]
    Completions {
        #[arg(value_enum)]
        shell: completion::Shell,
    },
}

#[derive(clap::Subcommand)]
pub enum Snapshot {
    #[cfg(feature = "workstation")]
    #[command(flatten)]
    Workstation(workstation::snapshot::Command),
    #[cfg_attr(
        feature = "workstation",
        doc = "Take one of this machine's member of etcd (node); with --kubeconfig, one of each control plane (workstation)"
    )]
    #[cfg_attr(not(feature = "workstation"), doc = "Take one of this machine's member of etcd")]
    Now {
        #[cfg(feature = "workstation")]
        #[command(flatten)]
        of: workstation::snapshot::OfCluster,
        #[command(flatten)]
        here: node::commands::snapshot::Now,
    },
    #[cfg_attr(
        feature = "workstation",
        doc = "List those on this machine, the newest last (node); with --kubeconfig, the newest of each control plane (workstation)"
    )]
    #[cfg_attr(not(feature = "workstation"), doc = "List those on this machine, the newest last")]
    List {
        #[cfg(feature = "workstation")]
        #[command(flatten)]
        of: workstation::snapshot::OfCluster,
        #[arg(long)]
        json: bool,
    },
}

#[derive(clap::Args)]
pub struct Plan {
    #[cfg_attr(
        feature = "workstation",
        doc = "A role file; without it and without --cluster this machine's own"
    )]
    #[cfg_attr(not(feature = "workstation"), doc = "A role file; without it this machine's own")]
    role_file: Option<PathBuf>,
    #[cfg(feature = "workstation")]
    #[command(flatten)]
    of: workstation::cli::PlanOf,
    /// Leave the files' contents out
    #[arg(long)]
    short: bool,
}

#[derive(clap::Args)]
pub struct Status {
    #[cfg(feature = "workstation")]
    #[command(flatten)]
    of: workstation::cli::StatusOf,
    #[arg(long)]
    json: bool,
    /// Wait until it is done or waiting cannot help, at most this many seconds
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "1800")]
    wait: Option<u64>,
}

impl Plan {
    #[cfg(feature = "workstation")]
    fn of_cluster(&self, cx: &workstation::cli::Context) -> Option<u8> {
        let spec = self.of.node_spec(cx)?;
        Some(spec.map_or_else(
            |code| code,
            |spec| {
                node::commands::plan::print_plan(
                    &spec,
                    &node::bootstrap::assumed_facts::assumed(&spec),
                    self.short,
                );
                exit::DONE
            },
        ))
    }

    fn here(&self) -> u8 {
        node::commands::plan::plan_here(self.role_file.as_deref().unwrap_or(Path::new(ROLE_FILE)), self.short)
    }
}

#[cfg(feature = "workstation")]
fn run() -> u8 {
    let Cli { age_identity, command } = Cli::parse();
    let cx = workstation::cli::Context { age_identity, command_line: Cli::command };
    match command {
        Command::Workstation(command) => command.run(&cx),
        Command::Plan(plan) => plan.of_cluster(&cx).unwrap_or_else(|| plan.here()),
        Command::Status(Status { of, json, wait }) => {
            of.run(json).unwrap_or_else(|| node::commands::status::status(json, wait))
        }
        Command::Snapshot { what } => match what {
            Snapshot::Workstation(command) => command.run(&cx),
            Snapshot::Now { of, here } => of.now().unwrap_or_else(|| here.run()),
            Snapshot::List { of, json } => {
                of.list(json).unwrap_or_else(|| node::commands::snapshot::show(json))
            }
        },
        Command::Node(command) => command.run(),
        Command::Completions { shell } => completion::completions(shell),
    }
}

#[cfg(not(feature = "workstation"))]
fn run() -> u8 {
    match Cli::parse().command {
        Command::Plan(plan) => plan.here(),
        Command::Status(Status { json, wait }) => node::commands::status::status(json, wait),
        Command::Snapshot { what: Snapshot::Now { here } } => here.run(),
        Command::Snapshot { what: Snapshot::List { json } } => node::commands::snapshot::show(json),
        Command::Node(command) => command.run(),
        Command::Completions { shell } => completion::completions(shell),
    }
}

fn main() {
    host::memory::without_dumps();
    completion::complete(Cli::command);
    let code = if node::commands::slot::is_invoked() { node::commands::slot::main() } else { run() };
    match model::text::output::finish() {
        Some(error) if code == exit::DONE => {
            eprintln!("kindling: standard output was not written: {error}");
            end::end(exit::FAILED)
        }
        _ => end::end(code),
    }
}
