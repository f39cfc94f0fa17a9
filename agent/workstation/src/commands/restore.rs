//! Implements `kindling restore` on a workstation.

use super::completion;
use super::flags::{Context, FleetAccess, SecretsFlags};
use super::prompt::confirm;
use crate::client::node_api::{Fleet, Runner, reports};
use crate::console;
use crate::health::done::{Expectation, Verdict};
use crate::project::cluster_file::Node;
use crate::restore::keys::{self, Keys};
use crate::restore::plan::{Plan, names};
use crate::restore::source::Source;
use crate::restore::undo::{self, Undo};
use crate::restore::{ending, execute, health_after_bootstrap};
use clap_complete::ArgValueCompleter;
use model::error::{CliError, CliResult, Exit};
use model::node_api::Id;
use model::node_api::call::{Call, View};
use model::node_api::operation::Operation;
use model::node_api::views::EtcdView;
use model::text::output::DRY_RUN;
use serde::de::IgnoredAny;
use serde_json::json;
use std::path::Path;
use std::time::Instant;

/// The metric by which a node reports a rollout, also while the Kubernetes API is down.
const ROLLOUT_IS_RUNNING: &str = "kindling_upgrade_phase{phase=\"running\"} 1";

#[derive(clap::Args)]
#[group(id = "restore-flags")]
pub struct Flags {
    #[command(flatten)]
    access: FleetAccess,
    #[command(flatten)]
    secrets: SecretsFlags,
    /// The etcd member that restores the snapshot [default: the node that has it, or the first reachable member]
    #[arg(long, value_name = "NAME", add = ArgValueCompleter::new(completion::nodes))]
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
    pub force: bool,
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
        source.force = request.force;
        let chosen = self.node.as_deref().map(|name| fleet.cluster.named(name)).transpose()?;
        let owner = source.stored.as_ref().map(|(node, _)| *node);
        if chosen.zip(owner).is_some_and(|(chosen, owner)| chosen.name != owner.name) {
            return Err(CliError::new(
                Exit::Usage,
                "a node's snapshot is restored on that node",
                "remove --node",
            ));
        }
        let health = health_after_bootstrap(&Runner::new(fleet, true, self.json))?;
        let attempt = self.access.file.directory().restore_attempt(&fleet.cluster.name);
        let is_first_attempt = !request.dry_run && attempt.begin(undo::earlier_data(fleet, &health));
        let mut plan = Plan::new(&health, fleet.cluster.etcd_role(), owner.or(chosen))?;
        plan.is_repeated |= !is_first_attempt;
        let keys = Keys::find(fleet, keys::optional_secrets(&file, self.secrets.is_given())?);
        keys.add_to(&mut source)?;
        let upload = Id::random()?;
        let discard = || fleet.call::<IgnoredAny>(plan.first, &Call::DiscardUpload(upload.clone()));
        // This fails early for a viewer.
        discard()?;
        let result = self.restore(fleet, request, &source, &plan, &keys, &upload);
        if let Err(error) = discard() {
            console::warn(format!("cannot delete the uploaded snapshot: {error}"));
        }
        let is_declined = matches!(result, Ok(Exit::Usage));
        if result.is_ok() && !request.dry_run && (is_first_attempt || !is_declined) {
            attempt.end();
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
            // The node may have removed the upload during the prompt. That must show before any member is fenced.
            if !request.yes {
                runner.check(plan.first, restore.clone())?;
            }
            keys.share_for_external_etcd()?;
            execute(runner, plan, restore)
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
        let (preview, health) = (Runner::new(fleet, true, self.json), reports::collect(fleet, &fleet.all()));
        let (node, data) = match undo::plan(&preview, &health)? {
            Undo::Restore(node, data) => (node, data),
            Undo::Unfence(nodes) => return self.unfence(&preview, request, &nodes),
        };
        let attempt = self.access.file.directory().restore_attempt(&fleet.cluster.name);
        attempt.check_undo(&data)?;
        let plan = Plan::new(&health, fleet.cluster.etcd_role(), Some(node))?;
        preview.report(
            node,
            &format!(
                "has the data from before the restore: revision {}, last written at {}",
                data.revision, data.written
            ),
        );
        preview.run(node, Operation::SavePreviousData)?;
        preview.print("all changes made after that time will be undone");
        self.review_and_run(&preview, request, &plan, |runner| {
            runner.run(node, Operation::SavePreviousData)?;
            let restore = plan.operation(Source::stored(node, data.snapshot).on_the_node(&Id::random()?));
            runner.check(node, restore.clone())?;
            execute(runner, &plan, restore).map(|()| attempt.end())
        })
    }

    fn unfence(&self, preview: &Runner<'_>, request: &Request<'_>, nodes: &[&Node]) -> CliResult {
        preview.print(&format!(
            "the restore has replaced no data: start etcd again on {}",
            names(nodes).join(", ")
        ));
        let mut verdict = None;
        if request.dry_run {
            preview.print(DRY_RUN);
        } else if request.yes || confirm() {
            let runner = Runner::new(preview.fleet, false, self.json);
            let mut ending = ending::begin(runner.fleet, &self.access.file.directory(), true);
            nodes.iter().try_for_each(|node| runner.run(node, Operation::Unfence))?;
            verdict =
                Some(ending::wait(&runner, &mut ending, Expectation::recovery(runner.fleet.etcd_nodes())));
        } else {
            return Ok(Exit::Usage);
        }
        if self.json {
            let result = json!({
                "version": 1,
                "dry_run": request.dry_run,
                "unfenced": names(nodes),
                "verdict": verdict,
            });
            println!("{result:#}");
        }
        if let Some((cause, remedy)) = verdict.as_ref().and_then(Verdict::error) {
            let cause = format!("etcd is no longer fenced, but the cluster has not recovered: {cause}");
            return Ok(CliError::new(Exit::Failed, cause, remedy).report("kindling"));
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
        let mut verdict = None;
        if request.dry_run {
            preview.print(DRY_RUN);
        } else if request.yes || confirm() {
            let (runner, start) = (Runner::new(fleet, false, self.json), Instant::now());
            let mut ending = ending::begin(fleet, &self.access.file.directory(), plan.is_repeated);
            run(&runner)?;
            let result =
                verdict.insert(ending::wait(&runner, &mut ending, Expectation::restore(plan.nodes())));
            if result.is_done() {
                runner.print(&format!(
                    "cluster {} is restored after {} s, and its reachable nodes are ready",
                    fleet.cluster.name,
                    start.elapsed().as_secs()
                ));
            }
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
                "findings": verdict.as_ref().filter(|it| it.has_kubeconfig).map(|it| &it.findings),
                "verdict": verdict,
            });
            println!("{result:#}");
        }
        if let Some((cause, remedy)) = verdict.as_ref().and_then(Verdict::error) {
            return Ok(ending::not_recovered(&cause, &remedy).report("kindling"));
        }
        Ok(Exit::Done)
    }
}
