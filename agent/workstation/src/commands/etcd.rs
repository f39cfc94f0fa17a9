//! Implements `kindling etcd`.

use serde_json::json;

use super::flags::{ClusterAccess, FleetAccess};
use super::output::print_results;
use super::rolling::{Goal, Rollout};
use crate::client::node_api::NodeError;
use crate::client::node_api::etcd::{best, views, with_quorum};
use crate::client::node_api::results::{PerNode, row, size, successes};
use crate::health::done::{self, Expectation};
use crate::project::cluster_file::Node;
use host::api::etcd::space::alarm_remedy;
use model::error::{CliError, CliResult, Exit};
use model::node_api::operation::Operation;
use model::node_api::views::EtcdView;
use model::text::hidden::shown;
use model::text::table;

/// A member's ID is a random number of 64 bits, in hexadecimal.
const MIN_MEMBER_ID_CHARS: usize = 12;

#[derive(clap::Args)]
#[group(id = "etcd-options")]
pub struct Options {
    #[command(flatten)]
    access: FleetAccess,
    /// Print JSON
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// List the members; this works without quorum
    Members,
    /// Show the quorum, the leader and the database size of each member
    Status,
    /// Defragment the members one at a time, and clear a NOSPACE alarm; fail if etcd is still full
    Defrag {
        /// Check that all members respond; change nothing
        #[arg(long)]
        dry_run: bool,
    },
    /// List the active alarms, or clear them
    Alarm {
        /// Clear all alarms
        #[arg(long)]
        disarm: bool,
        /// Count the alarms that --disarm would clear; change nothing
        #[arg(long, requires = "disarm")]
        dry_run: bool,
    },
    /// Remove a member that is not running
    RemoveMember {
        /// The member's name or ID, as `kindling etcd members` shows it
        #[arg(required_unless_present = "node")]
        member: Option<String>,
        /// The same as MEMBER
        #[arg(long, value_name = "NAME", conflicts_with = "member")]
        node: Option<String>,
        /// Do not prompt for confirmation
        #[arg(long)]
        yes: bool,
        /// Run the checks; change nothing
        #[arg(long)]
        dry_run: bool,
    },
}

impl Options {
    pub fn run(self) -> CliResult {
        let (fleet, json) = (&self.access.connect()?, self.json);
        let change = |via: &Node, operation: Operation, dry_run, yes| {
            Ok(Rollout { fleet, json, dry_run, yes }
                .run(&[(via, Ok(()))], &|runner, node| runner.run(node, operation.clone())))
        };
        match self.command {
            Command::Members => members(&best(&views(fleet), None)?.1, json),
            Command::Status => Ok(status(&views(fleet), json)),
            Command::Defrag { dry_run } => {
                let access = ClusterAccess { file: self.access.file, kubeconfig: None };
                let ((via, view), goal) =
                    (with_quorum(fleet, None)?, Goal::stepwise(access.observer(fleet), done::TIMEOUT));
                Ok(Rollout { fleet, json, dry_run, yes: true }.run_to(
                    goal,
                    &[(via, Ok(()))],
                    &|runner, node| {
                        // A node of the cluster file may not have joined yet.
                        let is_member = |node: &&Node| {
                            view.members.iter().any(|it| it.address == Some(node.address.ip()))
                        };
                        let members = fleet.etcd_nodes().into_iter().filter(is_member).chain([node]);
                        runner.run(node, Operation::EtcdDefragment).map(|()| Expectation::defrag(members))
                    },
                ))
            }
            // With a CORRUPT alarm, etcd fails the read that checks for quorum.
            Command::Alarm { disarm: true, dry_run } => {
                change(best(&views(fleet), None)?.0, Operation::EtcdDisarm, dry_run, true)
            }
            Command::Alarm { disarm: false, .. } => alarms(best(&views(fleet), None)?, json),
            Command::RemoveMember { member, node, yes, dry_run } => {
                let ((via, view), member) = (with_quorum(fleet, None)?, member.or(node).unwrap_or_default());
                let found = view
                    .members
                    .into_iter()
                    .find(|it| it.id == member || (!it.name.is_empty() && it.name == member));
                // Any other word is a mistake, which the node reports.
                let was_member = fleet.etcd_nodes().iter().any(|it| it.name.as_str() == member)
                    || (member.len() >= MIN_MEMBER_ID_CHARS && u64::from_str_radix(&member, 16).is_ok());
                if found.is_none() && was_member {
                    return Ok(Rollout { fleet, json, dry_run, yes: true }.run(
                        &[(via, Ok(()))],
                        &|runner, _| {
                            runner.print(&format!("{member} is not an etcd member; nothing was changed"));
                            Ok(())
                        },
                    ));
                }
                let id = found.map_or(member, |it| it.id);
                change(via, Operation::EtcdRemoveMember { id }, dry_run, yes)
            }
        }
    }
}

fn yes_no(value: bool) -> &'static str {
    if value { "yes" } else { "no" }
}

fn members(view: &EtcdView, json: bool) -> CliResult {
    if json {
        println!("{:#}", json!({ "version": 1, "has_quorum": view.has_quorum, "members": view.members }));
        return Ok(Exit::Done);
    }
    let mut rows = vec![row(["NAME", "ID", "ADDRESS", "VOTING", "STARTED"])];
    for member in &view.members {
        let address = member.address.map_or("-".into(), |it| it.to_string());
        rows.push(row([&member.name, &member.id, &address, yes_no(!member.learner), yes_no(member.started)]));
    }
    rows[1..].sort();
    print!("{}", table(rows, usize::MAX));
    Ok(Exit::Done)
}

fn status(results: &[PerNode<'_, EtcdView>], json: bool) -> Exit {
    let mut rows =
        vec![row(["NODE", "QUORUM", "LEADER", "VERSION", "REVISION", "SIZE", "IN USE", "ALARMS", "CLUSTER"])];
    for (node, view) in successes(results) {
        let details = view.status.iter().flat_map(|it| {
            let (revision, alarms) = (it.revision.to_string(), it.alarms.len().to_string());
            row([
                yes_no(it.is_leader),
                &it.version,
                &revision,
                &size(it.bytes),
                &size(it.bytes_in_use),
                &alarms,
                &it.cluster_id,
            ])
        });
        rows.push(row([node.name.as_str(), yes_no(view.has_quorum)]).into_iter().chain(details).collect());
    }
    let exit = print_results(results, json, || table(rows, usize::MAX));
    let is_healthy = successes(results)
        .all(|(_, view)| view.has_quorum && view.status.iter().all(|it| it.alarms.is_empty()));
    if is_healthy { exit } else { Exit::Failed }
}

fn alarms((node, view): (&Node, EtcdView), json: bool) -> CliResult {
    let alarms = view
        .status
        .ok_or_else(|| NodeError::failed(node, "etcd serves no clients", "run `kindling node status`"))?
        .alarms;
    if json {
        println!("{:#}", json!({ "version": 1, "alarms": alarms }));
    } else if alarms.is_empty() {
        println!("etcd has no alarms");
    } else {
        alarms.iter().for_each(|alarm| println!("{}", shown(alarm)));
    }
    if alarms.is_empty() {
        return Ok(Exit::Done);
    }
    Err(CliError::new(Exit::Failed, "etcd rejects writes while an alarm is active", alarm_remedy(&alarms)))
}
