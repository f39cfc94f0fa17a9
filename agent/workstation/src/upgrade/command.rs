//! Defines the `kindling upgrade` command line, and starts a new upgrade.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde_json::json;
use time::OffsetDateTime;

use super::delivery::Delivery;
use super::describe::describe;
use super::fits::KUBELET_CONFIG;
use super::overrides::Overrides;
use super::pace::Pace;
use super::plan::{ClusterState, RolloutOptions, from, recipients, upgrade_spec};
use super::prechecks::refusals;
use super::session::Session;
use super::source::{Image, inspect};
use super::store::Base;
use super::unhealthy;
use super::warnings::{Reason, warnings};
use super::{cri_socket, kube_proxy, missing_tools};
use crate::access::ClusterAccess;
use crate::cluster_file::Cluster;
use crate::prompt::confirm;
use crate::remote::CredentialFlag;
use crate::survey::{connect_to_sign, refused};
use host::api::cluster_configuration::{self, ClusterConfiguration};
use host::api::objects::Pod;
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::api::upgrade::read;
use host::error::StepError;
use model::error::{CliError, CliResult, Diagnostic, Exit};
use model::text::output::{DRY_RUN, plain};

#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
#[group(id = "upgrade-options")]
pub struct Options {
    #[command(subcommand)]
    subcommand: Option<Subcommand>,
    /// The image to upgrade to: the path or URL of the `update` directory that `kindling image build --update` wrote
    source: Option<String>,
    /// The SHA-256 of the SHA256SUMS file in the `update` directory; required for an http:// URL
    #[arg(long, value_name = "SHA256")]
    sums: Option<String>,
    /// Run the pre-checks and print the plan; change nothing
    #[arg(long, alias = "plan")]
    dry_run: bool,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    pace: Pace,
    /// The drain timeout in minutes. `--drain` is the old name of `--drain-timeout`, kept for compatibility.
    #[arg(long, hide = true, conflicts_with = "drain_timeout", value_parser = clap::value_parser!(u64).range(1..1440))]
    drain: Option<u64>,
    /// Do not upgrade the load balancers and external etcd nodes
    #[arg(long)]
    nodes_only: bool,
    #[command(flatten)]
    overrides: Overrides,
    #[command(flatten)]
    source_flags: SourceFlags,
    /// Print the plan and each status update as JSON, one object per line; all other text goes to standard error
    #[arg(long, global = true)]
    json: bool,
    #[command(flatten)]
    access: ClusterAccess,
    #[command(flatten)]
    credential: CredentialFlag,
}

#[derive(Debug, clap::Args)]
struct SourceFlags {
    /// The address and port on which to serve a local `update` directory to the nodes [default: a random port]
    #[arg(long, value_name = "ADDRESS:PORT", requires = "source")]
    listen: Option<SocketAddr>,
    /// A recent file from `kindling snapshot fetch`, to rely on if a control plane node's image cannot take snapshots
    #[arg(long, value_name = "FILE", requires = "source")]
    snapshot: Option<PathBuf>,
}

impl SourceFlags {
    fn has_snapshot(&self) -> Result<bool, StepError> {
        self.snapshot.as_deref().map(missing_tools::check_snapshot).transpose().map(|it| it.is_some())
    }
}

#[derive(Debug, clap::Args)]
pub(super) struct DryRun {
    /// Print what would be done; change nothing
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Debug, clap::Subcommand)]
enum Subcommand {
    /// Show the upgrade status of each node
    Status,
    /// Print each node's status changes until the upgrade finishes or stops
    Watch,
    /// Pause the upgrade; nodes finish their current tasks
    Pause(DryRun),
    /// Resume a paused or stopped upgrade
    Resume {
        /// The directory or URL of the upgrade's image; needed if the image is no longer at its original location
        source: Option<String>,
        #[command(flatten)]
        source_flags: SourceFlags,
        #[command(flatten)]
        overrides: Overrides,
        #[command(flatten)]
        mode: DryRun,
    },
    /// Cancel the upgrade; upgraded nodes are not rolled back
    Abort(DryRun),
    /// Roll all nodes back to the previous image, if that is still possible
    Rollback {
        /// Do not prompt for confirmation
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        overrides: Overrides,
        #[command(flatten)]
        mode: DryRun,
    },
}

impl Options {
    pub fn run(&self) -> CliResult {
        let Some(subcommand) = &self.subcommand else { return self.start() };
        let (kube, _, key) = &connect_to_sign(&self.access)?;
        let session = Session { kube, key, json: self.json, has_snapshot: false };
        Ok(match subcommand {
            Subcommand::Watch => session.watch_to_the_end(None),
            Subcommand::Status => session.status(),
            Subcommand::Pause(mode) => session.pause(mode.dry_run),
            Subcommand::Abort(mode) => session.abort(mode.dry_run),
            Subcommand::Rollback { yes, overrides, mode } => session.roll_back(overrides, *yes, mode.dry_run),
            Subcommand::Resume { source, source_flags, overrides, mode } => {
                let delivery = self.delivery(source_flags, overrides);
                Session { has_snapshot: source_flags.has_snapshot()?, ..session }.resume(
                    source.as_deref().zip(Some(&delivery)),
                    overrides,
                    mode.dry_run,
                )
            }
        }?)
    }

    fn delivery<'a>(&'a self, source_flags: &SourceFlags, overrides: &'a Overrides) -> Delivery<'a> {
        Delivery {
            credential: &self.credential,
            file: &self.access.file,
            overrides,
            listen: source_flags.listen,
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
        let (kube, cluster, key) = &connect_to_sign(&self.access)?;
        key.check()?;
        let session = Session { kube, key, json: self.json, has_snapshot: self.source_flags.has_snapshot()? };
        Ok(self.begin(&session, source, cluster.as_ref())?)
    }

    fn begin(
        &self,
        session: &Session<'_>,
        source: &str,
        cluster: Option<&Cluster>,
    ) -> Result<Exit, StepError> {
        let image = inspect(source, self.sums.as_deref())?;
        let kube = session.kube;
        let nodes = kube.nodes().map_err(refused)?;
        self.overrides.check(&nodes)?;
        let kubeadm = cluster_configuration::find(kube).map_err(refused)?;
        let last = read(kube).map_err(refused)?;
        let kubelet = kube.find_config_map(KUBE_SYSTEM, KUBELET_CONFIG).map_err(refused)?;
        let before = ClusterState {
            nodes: &nodes,
            kubeadm: kubeadm.as_ref().and_then(ClusterConfiguration::of),
            kubelet: kubelet.as_ref(),
            last: last.as_ref(),
            cluster: cluster.filter(|_| !self.nodes_only),
            overrides: &self.overrides,
        };
        // A refused upgrade needs no warnings, and the cluster may be unable to list its pods.
        let is_refused = !refusals(&before, &image).is_empty();
        let pods = if is_refused { Vec::new() } else { kube.list::<Pod>(None).map_err(refused)? };
        if !self.show(session, &before, &pods, &image)? {
            return Ok(Exit::Config);
        }
        let (delivery, recipients) =
            (self.delivery(&self.source_flags, &self.overrides), recipients(&before, &image));
        delivery.check(&image, &recipients)?;
        if self.dry_run {
            session.print(DRY_RUN);
            return Ok(Exit::Done);
        }
        if !(self.yes || confirm()) {
            session.print("nothing was changed");
            return Ok(Exit::Usage);
        }
        cri_socket::annotate_nodes(kube).and_then(|()| kube_proxy::pin_mode(kube)).map_err(refused)?;
        let url = delivery.offer(&image, &nodes, &recipients, &|text| session.print(text))?;
        let options = RolloutOptions { drain: self.drain_minutes(), ..self.pace.options() };
        let mut upgrade_spec = upgrade_spec(&before, &image, url, options, OffsetDateTime::now_utc());
        upgrade_spec.plan.unhealthy = unhealthy::find(&pods);
        session.start(&upgrade_spec, &Base::of(last.as_ref()))
    }

    fn drain_minutes(&self) -> u64 {
        self.drain.unwrap_or(self.pace.options().drain)
    }

    /// Prints the upgrade plan, the failed pre-checks and the warnings. Returns whether all pre-checks passed.
    fn show(
        &self,
        session: &Session<'_>,
        before: &ClusterState<'_>,
        pods: &[Pod],
        image: &Image,
    ) -> Result<bool, StepError> {
        let plan = describe(before, image, self.pace.options().workers);
        session.print(&plan.to_string());
        let refusals = refusals(before, image);
        for refusal in &refusals {
            eprintln!("kindling: {}", refusal.with_remedy());
        }
        let mut warnings = if refusals.is_empty() {
            warnings(session.kube, before, pods, image.kubernetes).map_err(refused)?
        } else {
            Vec::new()
        };
        if before.cluster.is_none() && !self.nodes_only {
            warnings.push(Reason::NoClusterFile.because(format!(
                "{} does not exist, so load balancers and external etcd nodes will not be upgraded. To upgrade them, pass the cluster file with --cluster. To skip them without this warning, pass --nodes-only",
                self.access.file.path().display()
            )));
        }
        let messages: Vec<&str> = warnings.iter().map(|warning| warning.message.as_str()).collect();
        for message in &messages {
            eprintln!("kindling: warning: {}", plain(message));
        }
        if session.json {
            let state = if refusals.is_empty() { "ready" } else { "refused" };
            let plan = json!({ "version": 1, "state": state, "image": image.version, "from": from(before),
                "to": image.kubernetes, "plan": plan.to_string(), "steps": plan.steps, "estimated_minutes": plan.minutes,
                "drain_timeout_minutes": self.drain_minutes(), "refusals": refusals, "warnings": messages, "warning_details": warnings });
            println!("{plan}");
        }
        Ok(refusals.is_empty())
    }
}
