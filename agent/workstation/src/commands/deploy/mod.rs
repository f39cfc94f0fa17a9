//! Implements `kindling deploy`.

pub(super) mod ending;
mod membership;
pub(super) mod seeds;

use std::time::Duration;

use serde_json::json;

use super::apply;
use super::flags::hypervisor::{ImageFlag, TargetFlag, check_image, print_event};
use super::flags::rollout::LaunchFlags;
use super::flags::{ClusterAccess, Context, NodeNames, SecretsFlags, load_inputs_by};
use super::prompt::confirm_rollout;
use super::render::skips_endpoint_check;
use crate::console::{self, Console};
use crate::hypervisor::{self, Action, Event, Found, HypervisorError, Image, Plan, PlanOptions, Site};
use crate::project::cluster_file::{self, Cluster, Node};
use crate::project::secrets::Expired;
use model::error::{CliError, CliResult, Exit};
use model::text::duration;
use model::text::hidden::shown;
use model::text::output::DRY_RUN;
use seeds::{Life, SeedSource};

#[derive(clap::Args)]
#[group(id = "deploy-options")]
pub struct Options {
    #[command(flatten)]
    names: NodeNames,
    #[command(flatten)]
    access: ClusterAccess,
    #[command(flatten)]
    secrets: SecretsFlags,
    #[command(flatten)]
    target: TargetFlag,
    #[command(flatten)]
    image: ImageFlag,
    /// Mark the VMs that the scripts of `render --target` have created as this cluster's
    #[arg(long)]
    take_over: bool,
    /// Leave the new VMs off, for example to attach other devices
    #[arg(long)]
    no_start: bool,
    /// Exit after the power-on, and leave the seeds on the hypervisor
    #[arg(long)]
    no_wait: bool,
    /// Only remove the seeds of the nodes that have finished their first boot
    #[arg(long, conflicts_with_all = ["no_start", "no_wait", "new_cluster"])]
    scrub: bool,
    /// If the cluster does not respond, let the new nodes bootstrap an empty one, although other VMs have been part of it
    #[arg(long)]
    new_cluster: bool,
    /// Do not contact the cluster before the VMs start; also set by KINDLING_NO_ENDPOINT_CHECK=1
    #[arg(long)]
    no_endpoint_check: bool,
    /// Do not apply the cluster file before a running cluster gets new nodes; run `kindling apply` later
    #[arg(long, conflicts_with = "skip")]
    no_apply: bool,
    /// Do not tell this worker about the new nodes, because it is down; may be repeated
    #[arg(long, value_name = "NODE")]
    skip: Vec<String>,
    /// How long to wait for the nodes to be ready
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = duration::parse)]
    timeout: Duration,
    /// Print the plan; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    /// Print the plan, each step and the result as JSON, one object per line; all other text goes to standard error
    #[arg(long)]
    json: bool,
}

impl Options {
    fn console(&self) -> Console {
        Console { json: self.json }
    }

    pub fn run(self, cx: &Context) -> CliResult {
        let (console, file) = (self.console(), &self.access.file);
        let secrets_file = self.secrets.unambiguous_file(cx, &file.directory())?;
        let (cluster, secrets) =
            &load_inputs_by(cluster_file::load, file.path(), &secrets_file, Expired::All)?;
        let (target, selected) = (self.target.get(cluster)?, self.select(cluster)?);
        let (driver, progress) =
            (hypervisor::connect(cluster, target)?, |it: &Event<'_>| print_event(console, it));
        let site = Site::new(&*driver, cluster, secrets, target, &progress);
        let source = SeedSource::new(&self.access, cluster, secrets, &secrets_file, target, console)?;
        if self.scrub {
            if self.take_over {
                self.take_over_only(&site, &selected, &self.image.get(target))?;
            }
            return ending::scrub(&site, &source, &selected, self.dry_run);
        }
        let (inventory, image) = (site.inventory()?, self.image.get(target));
        let options = PlanOptions { takes_over: self.take_over, starts: !self.no_start };
        let mut plan = Plan::new(&inventory, &selected, options);
        site.check(&inventory, &mut plan, &image)?;

        let seeded = Vec::from_iter(plan.vms.iter().filter(|it| it.needs_seed()).map(|it| it.node));
        let created = plan.vms.iter().filter(|it| matches!(it.action, Action::Create | Action::Finish));
        let created = Vec::from_iter(created.map(|it| it.node));
        if cluster.adopted && !created.is_empty() && self.names.get().len() != 1 {
            return Err(CliError::new(
                Exit::Usage,
                "an adopted cluster gets one VM at a time, because its old machines still have the nodes' addresses",
                "pass the node that `kindling status` suggests",
            ));
        }
        let has_run = (inventory.has_run() && !self.new_cluster) || cluster.adopted;
        let may_contact = !(self.no_endpoint_check || skips_endpoint_check() || seeded.is_empty());
        let life = source.life(has_run, may_contact)?;
        plan.refusals.extend(check_image(cluster, &image, created.iter().copied()));
        plan.refusals.extend(source.check(life, &seeded)?);
        let needs_apply = life == Life::Running
            && membership::check(&source, &created, &mut plan.refusals)?
            && !self.no_apply;
        self.print(&plan, needs_apply);
        if !plan.refusals.is_empty() {
            return Err(HypervisorError::Refused(plan.refusals).into());
        }

        let pending = if self.no_start || self.no_wait { Vec::new() } else { plan.pending() };
        if !plan.changes_vms() && pending.is_empty() {
            console.print("nothing to do");
            if !plan.pending().is_empty() {
                console.print(ending::KEPT_SEEDS);
            }
            console.event(&json!({ "version": 1, "state": "unchanged" }));
            return Ok(Exit::Done);
        }
        if self.dry_run {
            // `apply` reads the admin credential, which a dry run does not write.
            if needs_apply && file.directory().credential().exists() {
                return self.apply(cx);
            }
            console.print(DRY_RUN);
            return Ok(Exit::Done);
        }
        // The prompt of `apply` follows both plans.
        if !needs_apply && !confirm_rollout(self.yes, console) {
            return Ok(Exit::Usage);
        }
        source.write_access_files(life == Life::New && !seeded.is_empty())?;
        if needs_apply && let exit @ (Exit::Failed | Exit::Usage | Exit::Config) = self.apply(cx)? {
            console::note("no VM was created");
            return Ok(exit);
        }
        let seeds = source.prepare(life, &seeded, Duration::ZERO)?;
        site.deploy(&inventory, &plan, &image, &|node| seeds.render(node))?;
        if pending.is_empty() {
            return Ok(ending::leave(console, !plan.pending().is_empty()));
        }
        let is_bootstrap = life == Life::New && !seeded.is_empty();
        ending::finish(&site, &source, &pending, is_bootstrap, self.timeout)
    }

    fn take_over_only<'a>(
        &self,
        site: &Site<'a>,
        selected: &[&'a Node],
        image: &Image,
    ) -> Result<(), CliError> {
        let inventory = site.inventory()?;
        let is_claimable = |node: &&Node| matches!(inventory.find(node), Ok(Found::Claimable(_)));
        let claimable = Vec::from_iter(selected.iter().copied().filter(is_claimable));
        let mut plan = Plan::new(&inventory, &claimable, PlanOptions { takes_over: true, starts: false });
        site.check(&inventory, &mut plan, image)?;
        self.print(&plan, false);
        if !plan.refusals.is_empty() {
            return Err(HypervisorError::Refused(plan.refusals).into());
        }
        if self.dry_run || claimable.is_empty() {
            return Ok(());
        }
        if !confirm_rollout(self.yes, self.console()) {
            return Err(CliError::new(
                Exit::Usage,
                "the take-over was not confirmed",
                "add --yes, or omit --take-over",
            ));
        }
        Ok(site.take_over(&inventory, &plan)?)
    }

    fn apply(&self, cx: &Context) -> CliResult {
        let launch =
            LaunchFlags::with_default_pace(self.access.clone(), self.skip.clone(), self.yes, self.json);
        let flags = apply::Flags::before_new_vms(launch, self.secrets.clone());
        flags.run(cx, self.dry_run).map(|exit| if exit == Exit::Differs { Exit::Done } else { exit })
    }

    fn select<'c>(&self, cluster: &'c Cluster) -> Result<Vec<&'c Node>, CliError> {
        let names = self.names.get();
        names.iter().try_for_each(|name| cluster.named(name).map(drop))?;
        let is_selected = |node: &&Node| names.is_empty() || names.contains(&node.name.to_string());
        Ok(cluster.nodes.iter().filter(is_selected).collect())
    }

    fn print(&self, plan: &Plan<'_>, needs_apply: bool) {
        let (console, text) = (self.console(), plan.to_string());
        if !text.is_empty() {
            console.print(text.trim_end());
        }
        if needs_apply {
            console.print("the cluster file is applied first, so that the running nodes know the new ones");
        }
        plan.warnings.iter().for_each(|it| console::warn(shown(it)));
        let state = if plan.refusals.is_empty() { "ready" } else { "refused" };
        let mut event = json!(plan);
        (event["version"], event["state"], event["applies"]) = (json!(1), json!(state), json!(needs_apply));
        console.event(&event);
    }
}
