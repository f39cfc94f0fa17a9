//! Parses the command line, and runs a workstation command or a node command. Only this file imports both sides.

mod completion;
mod end;
pub mod help;
mod json_failure;

use std::time::Duration;

use clap::{CommandFactory, FromArgMatches, Parser};
use model::error::{CliError, CliResult, Exit};
use model::text::duration;
use node::commands::restore::RestoreOptions;
use node::commands::support::RoleFileFlag;
#[cfg(feature = "workstation")]
use workstation::commands::flags::{ClusterAccess, in_cluster_directory, is_cluster_file};

#[derive(Parser)]
#[command(
    name = "kindling",
    version = env!("KINDLING_VERSION"),
    about = "Create and operate highly available Kubernetes clusters from one cluster file and an immutable node image"
)]
pub struct Cli {
    /// Connect to the cluster through this proxy: socks5://HOST:PORT or http://HOST:PORT [default: $KINDLING_PROXY]
    #[cfg(feature = "workstation")]
    #[arg(long, global = true, value_name = "URL", display_order = 899)]
    proxy: Option<String>,
    /// Log each command and API request to standard error
    #[arg(long, short, global = true, display_order = 900)]
    verbose: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
pub enum Command {
    #[cfg(feature = "workstation")]
    #[command(flatten)]
    Workstation(workstation::commands::Command),
    /// Configure this node from its role file
    #[cfg_attr(
        feature = "workstation",
        command(
            about = "Change a running cluster to match its cluster file",
            after_help = "Examples:\n  kindling apply --dry-run\n  kindling apply --cluster prod/cluster.toml --yes\n  kindling apply --direct --node cp1"
        )
    )]
    Apply {
        #[command(flatten)]
        options: node::commands::apply::Options,
        #[cfg(feature = "workstation")]
        #[command(flatten)]
        remote: Box<workstation::commands::apply::Flags>,
    },
    /// Print the bootstrap steps and files of a node; change nothing
    #[cfg_attr(
        feature = "workstation",
        command(after_help = "Examples:\n  kindling plan --node cp1 --short")
    )]
    Plan(Plan),
    /// Show the result of this node's agent
    #[cfg_attr(
        feature = "workstation",
        command(
            about = "Show the health of the cluster",
            after_help = "Examples:\n  kindling status\n  kindling status --cluster prod/cluster.toml --json"
        )
    )]
    Status(Status),
    /// Take, list, verify or download etcd snapshots
    #[command(after_help = "Examples:\n  kindling snapshot now\n  kindling snapshot list --json")]
    Snapshot {
        #[command(subcommand)]
        what: Snapshot,
    },
    /// Restore etcd from a snapshot after quorum or data loss
    #[command(
        after_help = "Examples:\n  kindling restore backup.db --dry-run\n  kindling restore cp1:latest\n  kindling restore s3://etcd-snapshots --yes\n  kindling restore --undo"
    )]
    Restore {
        #[command(flatten)]
        options: RestoreOptions,
        #[cfg(feature = "workstation")]
        #[command(flatten)]
        remote: workstation::commands::restore::Flags,
    },
    #[command(flatten)]
    Node(node::commands::Command),
    /// Print a shell completion script
    #[command(after_help = "Examples:\n  kindling completions bash")]
    Completions {
        /// The shell that will load the script
        #[arg(value_enum)]
        shell: completion::Shell,
    },
}

#[derive(clap::Subcommand)]
pub enum Snapshot {
    #[cfg(feature = "workstation")]
    #[command(flatten)]
    Workstation(workstation::commands::snapshot::Command),
    /// Take a snapshot of this node's etcd member
    #[cfg_attr(
        feature = "workstation",
        command(about = "Take a snapshot on each etcd member, and copy it to the configured destinations")
    )]
    Now {
        #[cfg(feature = "workstation")]
        #[command(flatten)]
        nodes: workstation::commands::snapshot::Nodes,
        /// Print JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        here: node::commands::snapshot::Now,
        /// Check that a snapshot can be taken; change nothing
        #[arg(long)]
        dry_run: bool,
    },
    /// List this node's snapshots
    #[cfg_attr(feature = "workstation", command(about = "List the snapshots that the nodes have stored"))]
    List {
        #[cfg(feature = "workstation")]
        #[command(flatten)]
        nodes: workstation::commands::snapshot::Nodes,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
}

#[derive(clap::Args)]
pub struct Plan {
    #[cfg(feature = "workstation")]
    #[command(flatten)]
    target: workstation::commands::plan::PlanTarget,
    #[command(flatten)]
    role_file: RoleFileFlag,
    #[command(flatten)]
    options: node::commands::plan::Options,
}

#[derive(clap::Args)]
pub struct Status {
    #[cfg(feature = "workstation")]
    #[command(flatten)]
    access: ClusterAccess,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// On a node: wait until the agent has finished or failed permanently [default: 30m]
    #[arg(long, value_name = "DURATION", num_args = 0..=1, default_missing_value = "30m", value_parser = duration::parse_or_seconds)]
    wait: Option<Duration>,
    #[cfg(feature = "workstation")]
    #[command(flatten)]
    credential: workstation::commands::flags::CredentialFlag,
    /// Print each node's progress until the cluster is healthy, for at most this time [default: 30m]
    #[cfg(feature = "workstation")]
    #[arg(long, value_name = "DURATION", num_args = 0..=1, default_missing_value = "30m", value_parser = duration::parse, conflicts_with = "wait")]
    watch: Option<Duration>,
}

/// The whole command line.
pub fn command() -> clap::Command {
    let is_workstation =
        cfg!(feature = "workstation") && !std::path::Path::new(model::paths::ROLE_FILE).exists();
    help::grouped(if is_workstation { help::without_node_commands(Cli::command()) } else { Cli::command() })
}

/// Decides whether a command that exists on both sides is about the cluster, rather than about this host.
///
/// `node_flag` is a flag on the command line that applies only to a node.
#[cfg(feature = "workstation")]
fn is_about_cluster(access: &ClusterAccess, node_flag: Option<&str>) -> Result<bool, CliError> {
    let is_about_cluster = access.is_given() || in_cluster_directory();
    match node_flag {
        Some(flag) if is_about_cluster => Err(CliError::new(
            Exit::Usage,
            format!("{flag} applies only on a node, not to a whole cluster"),
            format!("remove {flag}, or run the command on a node without --cluster and --kubeconfig"),
        )),
        _ => Ok(is_about_cluster),
    }
}

/// Runs the commands of the workstation, and passes the others on to [`run_on_node`].
#[cfg(feature = "workstation")]
fn run(cli: Cli, matches: &clap::ArgMatches) -> CliResult {
    if !matches!(&cli.command, Command::Workstation(command) if command.has_download_proxy()) {
        workstation::client::connector::install(cli.proxy.as_deref())?;
    }
    let cx = workstation::commands::flags::Context {
        age_identity: workstation::commands::flags::AgeIdentity::of(matches),
        command_line: command,
        image_sources: include_bytes!(concat!(env!("OUT_DIR"), "/sources.tar")),
    };
    match cli.command {
        Command::Workstation(command) => command.run(&cx),
        Command::Snapshot { what: Snapshot::Workstation(command) } => command.run(&cx),
        Command::Plan(plan) => match plan.target.node_spec(&cx, plan.role_file.explicit_path().is_some())? {
            Some(spec) => {
                let facts = node::bootstrap::assumed_facts::assumed(&spec);
                node::commands::plan::print_plan(&spec, &facts, &plan.options);
                Ok(Exit::Done)
            }
            None => run_on_node(Command::Plan(plan)),
        },
        Command::Apply { options, remote } => match options.role_file.explicit_path() {
            None if remote.is_given() || in_cluster_directory() => remote.run(&cx, options.dry_run),
            Some(_) if remote.is_given() => Err(CliError::new(
                Exit::Usage,
                "a role file applies only on a node, not to a whole cluster",
                "pass the cluster file with --cluster FILE",
            )),
            Some(path) if is_cluster_file(path) => Err(CliError::new(
                Exit::Config,
                format!("{} is a cluster file, not a role file", path.display()),
                format!(
                    "to change the running cluster, run `kindling apply --cluster {}`",
                    model::text::shell::argument(path)
                ),
            )),
            _ => options.run(),
        },
        Command::Restore { options: RestoreOptions { role_file: Some(_), .. }, remote }
            if remote.is_given() =>
        {
            Err(CliError::new(
                Exit::Usage,
                "--role-file applies only on a node, not to a whole cluster",
                "remove --role-file",
            ))
        }
        Command::Restore {
            options:
                RestoreOptions { snapshot, yes, dry_run, force, encryption_config, role_file: None, undo: _ },
            remote,
        } if remote.is_given() || in_cluster_directory() => remote.run(
            &cx,
            &workstation::commands::restore::Request {
                snapshot: snapshot.as_deref(),
                encryption_config: encryption_config.as_deref(),
                yes,
                dry_run,
                force,
            },
        ),
        Command::Status(Status { access, json, credential, watch: Some(timeout), .. }) => {
            workstation::commands::status_watch::run(
                &access,
                &credential.connect(&access.file)?,
                timeout,
                json,
            )
        }
        Command::Status(Status { access, json, wait, credential, .. })
            if is_about_cluster(&access, wait.map(|_| "--wait"))? || credential.is_given() =>
        {
            workstation::commands::status::run(&access, &credential, json)
        }
        Command::Snapshot { what: Snapshot::Now { nodes, here, dry_run, json } }
            if is_about_cluster(&nodes.access, here.node_flag())? || nodes.needs_node_api() =>
        {
            nodes.now(dry_run, json)
        }
        Command::Snapshot { what: Snapshot::List { nodes, json } }
            if is_about_cluster(&nodes.access, None)? || nodes.needs_node_api() =>
        {
            nodes.list(json)
        }
        command => run_on_node(command),
    }
}

#[cfg(not(feature = "workstation"))]
fn run(cli: Cli, _: &clap::ArgMatches) -> CliResult {
    run_on_node(cli.command)
}

fn run_on_node(command: Command) -> CliResult {
    match command {
        Command::Plan(plan) => node::commands::plan::plan_here(plan.role_file.path(), &plan.options),
        Command::Status(status) => node::commands::status::status(status.json, status.wait),
        Command::Snapshot { what: Snapshot::Now { here, dry_run, json, .. } } => here.run(dry_run, json),
        Command::Snapshot { what: Snapshot::List { json, .. } } => node::commands::snapshot::show(json),
        Command::Restore { options, .. } => node::commands::restore::restore(&options),
        Command::Apply { options, .. } => options.run(),
        Command::Node(command) => command.run(),
        Command::Completions { shell } => completion::completions(shell),
        #[cfg(feature = "workstation")]
        Command::Workstation(_) | Command::Snapshot { what: Snapshot::Workstation(_) } => {
            unreachable!("`run` handles the workstation's commands")
        }
    }
}

fn parse_and_run() -> CliResult {
    let parse = |matches| Ok((Cli::from_arg_matches(&matches)?, matches));
    let (cli, matches) = command().try_get_matches().and_then(parse).unwrap_or_else(|mut error| {
        help::suggest_command(&mut error);
        if error.use_stderr() {
            json_failure::of_usage(&error);
        }
        error.exit()
    });
    if cli.verbose {
        node::system::console::enable_debug_log();
    }
    run(cli, &matches)
}

pub fn main() {
    host::memory::without_dumps();
    completion::complete(command);
    let (program, result) = if node::commands::slot::is_invoked() {
        (node::commands::slot::NAME, node::commands::slot::main())
    } else {
        ("kindling", parse_and_run())
    };
    json_failure::of_result(&result);
    let mut exit = result.unwrap_or_else(|error| error.report(program));
    if let Some(error) = model::text::output::finish().filter(|_| exit == Exit::Done) {
        let cause = format!("cannot write to standard output: {error}");
        let remedy = "check the file or device that the output goes to";
        exit = CliError::new(Exit::Failed, cause, remedy).report(program);
    }
    end::end(exit.code())
}
