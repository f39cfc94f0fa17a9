//! Implements `kindling restore` on a workstation.
//!
//! Each step is an operation on one node, which continues if the connection drops. Until the snapshot is restored, the
//! whole command can be repeated. No member's data is set aside before the restored member has quorum.

mod plan;
mod source;

use std::path::Path;
use std::time::{Duration, Instant};

use clap_complete::ArgValueCompleter;
use serde::de::IgnoredAny;
use serde_json::json;

use crate::cluster_file::Node;
use crate::flags::{Context, SecretsFlags};
use crate::help::shell;
use crate::prompt::confirm;
use crate::remote::health::Health;
use crate::remote::results::successes;
use crate::remote::{Fleet, FleetAccess, NodeError, Runner, health};
use model::error::{CliError, CliResult, Diagnostic, Exit};
use model::node_api::Id;
use model::node_api::call::{Call, View};
use model::node_api::operation::{Operation, SnapshotSource};
use model::node_api::views::EtcdView;
use model::role::types::RoleName;
use model::text::output::DRY_RUN;
use plan::{Plan, names};
use source::Source;

const READY_TIMEOUT: Duration = Duration::from_secs(900);

#[derive(clap::Args)]
#[group(id = "restore-flags")]
pub struct Flags {
    #[command(flatten)]
    access: FleetAccess,
    #[command(flatten)]
    secrets: SecretsFlags,
    /// The etcd member that restores the snapshot [default: the node that has it, or the first reachable member]
    #[arg(long, value_name = "NAME", add = ArgValueCompleter::new(shell::nodes))]
    node: Option<String>,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

/// The arguments that `kindling restore` also has on a node.
pub struct Request<'a> {
    pub snapshot: &'a Path,
    pub encryption_config: Option<&'a Path>,
    pub yes: bool,
    pub dry_run: bool,
}

impl Flags {
    pub fn is_given(&self) -> bool {
        self.access.is_given() || self.secrets.is_given() || self.node.is_some() || self.json
    }

    pub fn run(&self, cx: &Context, request: &Request<'_>) -> CliResult {
        let fleet = &self.access.connect()?;
        let source =
            Source::find(fleet, request.snapshot, request.encryption_config, &self.secrets.file(cx))?;
        let chosen = self.node.as_deref().map(|name| fleet.cluster.named(name)).transpose()?;
        let owner = source.stored.as_ref().map(|(node, _)| *node);
        if chosen.zip(owner).is_some_and(|(chosen, owner)| chosen.name != owner.name) {
            return Err(CliError::new(
                Exit::Usage,
                "a node's snapshot is restored on that node",
                "remove --node",
            ));
        }
        let plan = Plan::new(
            &health_after_bootstrap(&Runner::new(fleet, true, self.json))?,
            fleet.cluster.etcd_role(),
            owner.or(chosen),
        )?;
        let upload = Id::random()?;
        let discard = || fleet.call::<IgnoredAny>(plan.first, &Call::DiscardUpload(upload.clone()));
        // This fails early for a viewer, and while another restore is running.
        discard()?;
        let result = self.restore(fleet, request, &source, &plan, &upload);
        if let Err(error) = discard() {
            eprintln!("kindling: warning: cannot delete the uploaded snapshot: {error}");
        }
        result
    }

    fn restore(
        &self,
        fleet: &Fleet,
        request: &Request<'_>,
        source: &Source<'_>,
        plan: &Plan<'_>,
        upload: &Id,
    ) -> CliResult {
        let is_follower = |node: &&&Node| {
            node.role == RoleName::Etcd || plan.followers.iter().any(|it| it.name == node.name)
        };
        let restore = Operation::Restore {
            snapshot: SnapshotSource {
                stored: source.stored.as_ref().map(|(_, name)| name.clone()),
                upload: upload.clone(),
            },
            fenced: plan.members.iter().filter(is_follower).map(|node| node.address.ip()).collect(),
        };
        let preview = Runner::new(fleet, true, self.json);
        source.upload(&preview, plan.first, upload)?;
        preview.run(plan.first, restore.clone())?;
        plan.describe().iter().for_each(|line| preview.print(line));
        if fleet.get::<EtcdView>(plan.first, View::Etcd).is_ok_and(|view| view.has_quorum) {
            preview.print("warning: etcd has quorum; the restore replaces the data of a working cluster");
        }
        if request.dry_run {
            preview.print(DRY_RUN);
        } else if request.yes || confirm() {
            execute(&Runner::new(fleet, false, self.json), plan, restore)?;
        } else {
            return Ok(Exit::Usage);
        }
        if self.json {
            let result = json!({
                "version": 1,
                "dry_run": request.dry_run,
                "restored_on": plan.first.name,
                "rejoined": names(&plan.members),
                "lost_members": names(&plan.lost_members),
                "unreachable": names(&plan.other_unreachable),
            });
            println!("{result:#}");
        }
        Ok(Exit::Done)
    }
}

/// Queries all nodes. If the members have new disks, first waits until they have bootstrapped an empty cluster.
fn health_after_bootstrap<'f>(runner: &Runner<'f>) -> Result<Vec<Health<'f>>, NodeError> {
    let fleet = runner.fleet;
    let results = health::collect(fleet, &fleet.all());
    let members = || successes(&results).filter(|(node, _)| node.role == fleet.cluster.etcd_role());
    let is_new_cluster = members().all(|(_, status)| !status.joined);
    let joining =
        members().filter(|(_, it)| !it.joined && !it.fenced && (is_new_cluster || it.has_etcd_data));
    let joining: Vec<&Node> = joining.map(|(node, _)| node).collect();
    if joining.is_empty() {
        return Ok(results);
    }
    runner.print(&format!(
        "waiting for the bootstrap of {}; to restore without a node, power it off",
        names(&joining).join(", ")
    ));
    let report = |(node, result): &Health<'_>| runner.report(node, &health::summary(result));
    health::wait(fleet, &joining, READY_TIMEOUT, |it| !it.as_ref().is_ok_and(|it| !it.joined), report)?;
    Ok(health::collect(fleet, &fleet.all()))
}

fn execute(runner: &Runner<'_>, plan: &Plan<'_>, restore: Operation) -> Result<(), CliError> {
    let (fleet, start) = (runner.fleet, Instant::now());
    let fenced = fleet.each(&plan.members, |node| {
        runner.run(node, Operation::Fence).map(|()| runner.report(node, "fenced"))
    });
    let restored =
        fenced.into_iter().try_for_each(|(_, result)| result).and_then(|()| runner.run(plan.first, restore));
    restored.map_err(|error| match names(&plan.members).join(" ") {
        members if members.is_empty() => error,
        members => {
            let remedy = format!("{}. The other members stay fenced: repeat the restore, or cancel it with `kindling node unfence {members}`", error.remedy);
            NodeError { remedy, ..error }
        }
    })?;
    // From here on, one node's failure must not keep the others from recovering.
    let errors = recover_nodes(runner, plan);
    errors.iter().for_each(|error| eprintln!("kindling: {}", error.with_remedy()));
    if errors.is_empty() {
        runner.print(&format!(
            "cluster {} is restored, and its reachable nodes are ready after {} s",
            fleet.cluster.name,
            start.elapsed().as_secs()
        ));
    }
    for name in names(&plan.lost_members) {
        runner.print(&format!(
            "next: boot {name} with a new disk and a seed from `kindling render --node {name}`; if it still has its disk, boot it and run `kindling node rejoin {name}`"
        ));
    }
    if plan.has_revocations {
        runner.print("next: run `kindling operator sync`, because the snapshot may grant permissions to a revoked operator");
    }
    if errors.is_empty() {
        return Ok(());
    }
    Err(CliError::new(
        Exit::Failed,
        "the snapshot is restored, but some nodes have not recovered",
        "do not repeat the restore, which would discard all newer data. Follow the remedies of `kindling node status`",
    ))
}

/// Rejoins the other members, restarts the kubelets, and waits until these nodes are ready. Returns all failures.
fn recover_nodes<'n>(runner: &Runner<'_>, plan: &Plan<'n>) -> Vec<NodeError> {
    let rejoin = |node: &&Node| runner.run(node, Operation::Rejoin { peer: plan.first.address.ip() }).err();
    let etcd_cluster = match runner.fleet.call_with_retries(plan.first, &Call::Get(View::Etcd)) {
        Ok(EtcdView { status: Some(status), .. }) => status.cluster_id,
        Ok(_) => {
            return vec![NodeError::failed(
                plan.first,
                "the restored etcd member is not responding",
                "run `kindling node status NODE`",
            )];
        }
        Err(error) => return vec![error],
    };
    let mut errors: Vec<NodeError> = plan.members.iter().filter_map(rejoin).collect();
    let intact = |mut nodes: Vec<&'n Node>, errors: &[NodeError]| {
        nodes.retain(|node| errors.iter().all(|it| it.node != node.name.as_str()));
        nodes.sort_by_key(|node| &node.name);
        nodes.dedup_by_key(|node| &node.name);
        nodes
    };
    for role in [RoleName::ControlPlane, RoleName::Worker] {
        let nodes =
            intact(plan.followers.iter().copied().filter(|node| node.role == role).collect(), &errors);
        let results = runner.fleet.each(&nodes, |node| {
            runner.run(node, Operation::FollowRestore { etcd_cluster: etcd_cluster.clone() })
        });
        errors.extend(results.into_iter().filter_map(|(_, result)| result.err()));
    }
    let nodes = intact([&[plan.first][..], &plan.members, &plan.followers].concat(), &errors);
    errors.extend(runner.wait_until_ready(&nodes, READY_TIMEOUT).err());
    errors
}
