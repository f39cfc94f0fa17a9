//! Implements `kindling restore` on a workstation.
//!
//! Each step is an operation on one node, which continues if the connection drops. Until the snapshot is restored, the
//! whole command can be repeated. No member's data is set aside before the restored member has quorum.

mod plan;
mod source;
mod undo;
mod verify;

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
use model::node_api::operation::Operation;
use model::node_api::views::EtcdView;
use model::role::types::RoleName;
use model::text::output::DRY_RUN;
use plan::{Plan, names};
use source::Source;
use undo::Undo;
use verify::Keys;

pub use verify::Verify;

/// The metric by which a node reports a rollout, also while the Kubernetes API is down.
const ROLLOUT_IS_RUNNING: &str = "kindling_upgrade_phase{phase=\"running\"} 1";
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
    /// `None` with `--undo`.
    pub snapshot: Option<&'a Path>,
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
        let file = self.secrets.file_in(cx, &self.access.file.directory());
        let Some(snapshot) = request.snapshot else { return self.undo(fleet, request) };
        let mut source = Source::find(fleet, snapshot, request.encryption_config, &file)?;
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
        let keys = Keys::find(fleet, verify::optional_secrets(&file, self.secrets.is_given())?);
        source.supply(&keys.only_in_file());
        let upload = Id::random()?;
        let discard = || fleet.call::<IgnoredAny>(plan.first, &Call::DiscardUpload(upload.clone()));
        // This fails early for a viewer.
        discard()?;
        let result = self.restore(fleet, request, &source, &plan, &keys, &upload);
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
        keys: &Keys<'_>,
        upload: &Id,
    ) -> CliResult {
        let (preview, restore) =
            (Runner::new(fleet, true, self.json), plan.operation(source.on_the_node(upload)));
        source.upload(&preview, plan.first, upload)?;
        preview.run(plan.first, restore.clone())?;
        keys.verify_for_external_etcd(&preview, source)?;
        self.review_and_run(&preview, request, plan, |runner| {
        keys.share_for_external_etcd()?;
        let result = execute(runner, plan, restore);
        if plan.has_revocations && keys.has_old_agent() {
            runner.print("next: run `kindling operator sync`, because these nodes' agent is too old to repeat the revocations");
        }
        result
    })
    }

    fn undo(&self, fleet: &Fleet, request: &Request<'_>) -> CliResult {
        if self.node.is_some() {
            return Err(CliError::new(
                Exit::Usage,
                "--undo uses the node that has the newest data",
                "remove --node",
            ));
        }
        let (preview, health) = (Runner::new(fleet, true, self.json), health::collect(fleet, &fleet.all()));
        let (node, data) = match undo::plan(&preview, &health)? {
            Undo::Restore(node, data) => (node, data),
            Undo::Unfence(nodes) => return self.unfence(&preview, request, &nodes),
        };
        let plan = Plan::new(&health, fleet.cluster.etcd_role(), Some(node))?;
        preview.report(
            node,
            &format!(
                "has the data from before the restore: revision {}, last written at {}",
                data.revision, data.written
            ),
        );
        preview.run(node, Operation::SavePreviousData)?;
        preview.print("all changes made after that time will be lost");
        self.review_and_run(&preview, request, &plan, |runner| {
            runner.run(node, Operation::SavePreviousData)?;
            let restore = plan.operation(Source::stored(node, data.snapshot).on_the_node(&Id::random()?));
            runner.check(node, restore.clone())?;
            execute(runner, &plan, restore)
        })
    }

    fn unfence(&self, preview: &Runner<'_>, request: &Request<'_>, nodes: &[&Node]) -> CliResult {
        preview.print(&format!(
            "the restore has replaced no data: start etcd again on {}",
            names(nodes).join(", ")
        ));
        if request.dry_run {
            preview.print(DRY_RUN);
        } else if request.yes || confirm() {
            let runner = Runner::new(preview.fleet, false, self.json);
            nodes.iter().try_for_each(|node| runner.run(node, Operation::Unfence))?;
            runner.wait_until_ready(&runner.fleet.etcd_nodes(), READY_TIMEOUT)?;
        } else {
            return Ok(Exit::Usage);
        }
        if self.json {
            println!("{:#}", json!({ "version": 1, "dry_run": request.dry_run, "unfenced": names(nodes) }));
        }
        Ok(Exit::Done)
    }

    /// Prints the steps, asks for confirmation, and calls `run`.
    fn review_and_run(
        &self,
        preview: &Runner<'_>,
        request: &Request<'_>,
        plan: &Plan<'_>,
        run: impl FnOnce(&Runner<'_>) -> Result<(), CliError>,
    ) -> CliResult {
        let fleet = preview.fleet;
        plan.describe().iter().for_each(|line| preview.print(line));
        if fleet.get::<EtcdView>(plan.first, View::Etcd).is_ok_and(|view| view.has_quorum) {
            preview.print("warning: etcd has quorum; the restore replaces the data of a working cluster");
        }
        if fleet.text(plan.first, &Call::Metrics).is_ok_and(|text| text.contains(ROLLOUT_IS_RUNNING)) {
            preview.print("warning: the restore ends the rollout that is in progress; the nodes that have finished keep their change");
        }
        if request.dry_run {
            preview.print(DRY_RUN);
        } else if request.yes || confirm() {
            run(&Runner::new(fleet, false, self.json))?;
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
    restored.map_err(|error| {
        let fenced = if plan.members.is_empty() { "" } else { " The other members stay fenced." };
        let remedy = format!(
            "{}.{fenced} Repeat the restore, or return to the previous data with `kindling restore --undo`",
            error.remedy
        );
        NodeError { remedy, ..error }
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
    let mut errors = Vec::new();
    // After a cancellation, another restore may own the nodes.
    let is_cancelled = |errors: &[NodeError]| errors.iter().any(NodeError::is_cancelled);
    for node in &plan.members {
        errors.extend(rejoin(node));
        if is_cancelled(&errors) {
            return errors;
        }
    }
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
        if is_cancelled(&errors) {
            return errors;
        }
    }
    let nodes = intact([&[plan.first][..], &plan.members, &plan.followers].concat(), &errors);
    errors.extend(runner.wait_until_ready(&nodes, READY_TIMEOUT).err());
    errors
}
