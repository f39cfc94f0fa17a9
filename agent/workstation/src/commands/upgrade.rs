//! Implements `kindling upgrade`.

use serde_json::json;
use time::OffsetDateTime;

use super::ending::RolloutEnding;
use super::flags::rollout::{OverrideFlags, Pace};
use super::prompt::confirm_rollout;
use super::rollout::{Common, DryRun, SourceFlags, rollback};
use crate::client::disruption::Forecast;
use crate::client::kubernetes::refused;
use crate::client::ledger;
use crate::client::node_api::Fleet;
use crate::client::rollout::estimate::Durations;
use crate::client::rollout::refusal::Refusal;
use crate::client::rollout::session::Session;
use crate::client::rollout::status::Status;
use crate::client::rollout::store::Base;
use crate::client::rollout::unhealthy;
use crate::console::{self};
use crate::project::cluster_file::Cluster;
use crate::upgrade::compatibility::KUBELET_CONFIG;
use crate::upgrade::describe::{Description, describe, describe_unneeded};
use crate::upgrade::plan::{ClusterState, all_upgraded, etcd, from, machines, recipients, upgrade_spec};
use crate::upgrade::prechecks::refusals;
use crate::upgrade::source::{Image, inspect};
use crate::upgrade::warning::{Reason, Warning};
use crate::upgrade::warnings::warnings;
use crate::upgrade::{agents, kube_proxy, slots, stage_only};
use host::api::cluster_configuration::{self, ClusterConfiguration};
use host::api::objects::Pod;
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::api::upgrade::{read, read_last_upgrade};
use host::error::StepError;
use model::error::{CliError, CliResult, Exit};
use model::role::types::RoleName;
use model::text::output::DRY_RUN;
use model::upgrade::{State, UpgradeSpec};

#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
#[group(id = "upgrade-options")]
pub struct Options {
    #[command(subcommand)]
    subcommand: Option<Subcommand>,
    /// The image to upgrade to: the path or URL of the `update` directory that `kindling image build --update` wrote, or the version of a staged image
    source: Option<String>,
    /// The SHA-256 of the SHA256SUMS file in the `update` directory; required for an http:// URL
    #[arg(long, value_name = "SHA256")]
    sums: Option<String>,
    /// Run the pre-checks and print the plan; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Only download the image to the nodes, for a later upgrade; this overwrites the image that a rollback needs
    #[arg(long, conflicts_with_all = ["windows", "force_drain"])]
    stage_only: bool,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    pace: Pace,
    /// Do not upgrade the load balancers and external etcd nodes
    #[arg(long)]
    nodes_only: bool,
    #[command(flatten)]
    overrides: OverrideFlags,
    #[command(flatten)]
    source_flags: SourceFlags,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Subcommand)]
enum Subcommand {
    /// Roll all nodes back to the previous image, if that is still possible
    Rollback {
        /// Do not prompt for confirmation
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        overrides: OverrideFlags,
        #[command(flatten)]
        mode: DryRun,
    },
}

impl Options {
    pub fn run(&self) -> CliResult {
        match &self.subcommand {
            None => self.start(),

            Some(Subcommand::Rollback { yes, overrides, mode }) => {
                let roll_back = |session: &Session, cluster: Option<&Cluster>| {
                    rollback::run(
                        session,
                        cluster,
                        &self.common.fleet(),
                        &overrides.get(),
                        *yes,
                        mode.dry_run,
                    )
                };
                self.common.in_session(!mode.dry_run, roll_back)
            }
        }
    }

    fn start(&self) -> CliResult {
        let Some(source) = &self.source else {
            return Err(CliError::new(
                Exit::Usage,
                "no image source specified",
                "run `kindling upgrade SOURCE`, where SOURCE is the path or URL of the new image's `update` directory. For details, run `kindling upgrade --help`",
            ));
        };
        self.common.in_session(!self.dry_run, |session, cluster| {
            session.key.check()?;
            self.begin(session, source, cluster)
        })
    }

    fn begin(&self, session: &Session, source: &str, cluster: Option<&Cluster>) -> CliResult {
        let overrides = &self.overrides.get();
        let image = inspect(source, self.sums.as_deref())?;
        let kube = &session.kube;
        let nodes = kube.nodes().map_err(refused)?;
        overrides.check(&nodes)?;
        session.check_can_upgrade()?;
        let kubeadm = cluster_configuration::find(kube).map_err(refused)?;
        let last = read(kube).map_err(refused)?;
        let kubelet = kube.find_config_map(KUBE_SYSTEM, KUBELET_CONFIG).map_err(refused)?;
        let before = ClusterState {
            nodes: &nodes,
            kubeadm: kubeadm.as_ref().and_then(ClusterConfiguration::of),
            kubelet: kubelet.as_ref(),
            last: last.as_ref(),
            cluster: cluster.filter(|_| !self.nodes_only),
            overrides,
        };
        let (delivery, recipients) =
            (self.source_flags.delivery(&self.common, overrides), recipients(&before, &image));
        let mut refusals = refusals(&before, &image);
        let agents = agents::Agents::read(&before, &delivery.fleet);
        refusals.extend(agents.refusal(&before, &image, cluster));
        if self.stage_only && refusals.is_empty() {
            refusals.extend(stage_only::refusal(&before));
        }
        if refusals.is_empty() && self.report_unneeded(session, &before, &image, &delivery.fleet)? {
            return Ok(Exit::Done);
        }
        // A refused upgrade needs no image and no warnings, and the cluster may be unable to list its pods.
        let (pods, forecast) = if refusals.is_empty() {
            delivery.check(&image, &recipients)?;
            let plan = self.plan(&before, &image, String::new()).plan;
            (kube.list::<Pod>(None).map_err(refused)?, Forecast::of(kube, &plan).map_err(refused)?)
        } else {
            Default::default()
        };
        let mut found = Vec::new();
        if refusals.is_empty() {
            found = warnings(kube, &before, &pods, &forecast, image.kubernetes).map_err(refused)?;
            found.extend(agents.warning());
        }
        if !self.show(session, &before, &image, refusals, found, &forecast) {
            return Ok(Exit::Config);
        }
        if self.dry_run {
            session.console.print(DRY_RUN);
            return Ok(Exit::Done);
        }
        if !confirm_rollout(self.yes, session.console) {
            return Ok(Exit::Usage);
        }
        let ending = RolloutEnding::begin(session, cluster, delivery.fleet.as_ref().ok())
            .within(self.pace.health_timeout);
        if !self.stage_only {
            kube_proxy::pin_mode(kube).map_err(refused)?;
        }
        let url = delivery.offer(&image, etcd(&before, &image), &nodes, &recipients)?;
        let mut upgrade_spec = self.plan(&before, &image, url);
        upgrade_spec.plan.unhealthy = unhealthy::find(&pods);
        session.store(&upgrade_spec, &ledger::origin(), &Base::of(last.as_ref()))?;
        if let Ok(fleet) = &delivery.fleet {
            // A control plane node coordinates even if it already has the image.
            fleet.wake(|node| {
                node.role == RoleName::ControlPlane
                    || recipients.iter().any(|name| name == node.name.as_str())
            });
        }
        let exit = ending.finish(&session.watch(Some(&upgrade_spec.plan.id))?);
        if self.stage_only
            && exit == Exit::Done
            && session.upgrade_state().is_ok_and(|it| it.state() == State::Done)
        {
            session.console.print("next: run the same command without --stage-only");
        }
        Ok(exit)
    }

    /// Reports success and returns `true` if all nodes run the image. Storing a plan would only replace the last upgrade's.
    fn report_unneeded(
        &self,
        session: &Session,
        before: &ClusterState<'_>,
        image: &Image,
        fleet: &Result<Fleet, String>,
    ) -> Result<bool, StepError> {
        let Some(members) = all_upgraded(before, image, &slots::read(fleet, machines(before).keys())) else {
            return Ok(false);
        };
        // An unfinished upgrade may have left cordoned nodes or outdated add-ons.
        let last = read_last_upgrade(&session.kube).map_err(refused)?;
        if !self.stage_only && last.is_some_and(|it| it.state() != State::Done) {
            return Ok(false);
        }
        let planned = self.plan(before, image, String::new());
        let description = describe_unneeded(&planned.plan);
        session.console.print(&description);
        let warnings = Vec::from_iter(self.no_cluster_file(before));
        self.print_findings(before, image, &description, &[], &warnings, &Forecast::default());
        if self.dry_run {
            session.console.print(DRY_RUN);
        } else {
            session.summarize(&Status::unneeded(&planned, &members));
        }
        Ok(true)
    }

    fn plan(&self, before: &ClusterState<'_>, image: &Image, url: String) -> UpgradeSpec {
        let mut spec = upgrade_spec(before, image, url, self.pace.options(), OffsetDateTime::now_utc());
        if self.stage_only {
            spec.plan = spec.plan.stage_only(&recipients(before, image));
        }
        spec
    }

    /// Prints the upgrade plan, the failed pre-checks and the warnings. Returns whether all pre-checks passed.
    fn show(
        &self,
        session: &Session,
        before: &ClusterState<'_>,
        image: &Image,
        mut refusals: Vec<Refusal>,
        mut warnings: Vec<Warning>,
        forecast: &Forecast,
    ) -> bool {
        let planned = self.plan(before, image, String::new());
        let plan = describe(before, &planned.plan, &Durations::read(session.durations.as_deref()));
        session.console.print(&plan);
        forecast.print_if_harmless(session.console);
        warnings.extend(self.no_cluster_file(before));
        refusals.extend(forecast.refusals());
        refusals.iter().for_each(console::error);
        self.print_findings(before, image, &plan, &refusals, &warnings, forecast);
        refusals.is_empty()
    }

    fn no_cluster_file(&self, before: &ClusterState<'_>) -> Option<Warning> {
        (before.cluster.is_none() && !self.nodes_only).then(|| Reason::NoClusterFile.because(format!(
            "{} does not exist, so load balancers and external etcd nodes will not be upgraded. To upgrade them, pass the cluster file with --cluster. To skip them without this warning, pass --nodes-only",
            self.common.access.file.path().display()
        )))
    }

    /// Prints the warnings and, with `--json`, the whole plan.
    fn print_findings(
        &self,
        before: &ClusterState<'_>,
        image: &Image,
        plan: &Description,
        refusals: &[Refusal],
        warnings: &[Warning],
        forecast: &Forecast,
    ) {
        let messages: Vec<&str> = warnings.iter().map(|warning| warning.message.as_str()).collect();
        messages.iter().for_each(console::warn);
        if self.common.json {
            let state = if refusals.is_empty() { "ready" } else { "refused" };
            let plan = json!({ "version": 1, "state": state, "image": image.version, "from": from(before),
                "to": image.kubernetes, "plan": plan.to_string(), "steps": plan.steps, "estimated_minutes": plan.minutes,
                "drain_timeout_minutes": self.pace.options().drain, "refusals": refusals, "warnings": messages, "warning_details": warnings,
                "disruptions": forecast.effects() });
            println!("{plan}");
        }
    }
}
