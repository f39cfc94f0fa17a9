//! Implements `kindling reboot`.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::de::IgnoredAny;
use serde_json::json;

use super::ending::RolloutEnding;
use super::flags::Selector;
use super::flags::rollout::{LaunchFlags, print_checks};
use super::rolling::{Goal, Rollout, probe};
use crate::client::disruption::Forecast;
use crate::client::rollout::refusal::{Reason, Refusal};
use crate::console;
use crate::lifecycle::pods::PodGuard;
use crate::lifecycle::{Drain, MAX_DRAIN_TIMEOUT, Power};
use crate::project::cluster_file::Node;
use host::api::disruption::Absence;
use model::config::change::{Class, Outage};
use model::error::{CliResult, Exit};
use model::node_api::call::View;
use model::role::types::RoleName;
use model::text::output::DRY_RUN;
use model::upgrade::{State, Target, Work};

/// The time that a direct reboot gets in addition to `--health-timeout`, but at most five times that timeout.
const BOOT_TIME: Duration = Duration::from_secs(300);

#[derive(clap::Args)]
#[group(id = "reboot-options")]
#[command(mut_arg("all", |arg| arg.help("Select all nodes, which is the default without --direct")))]
pub struct Options {
    #[command(flatten)]
    selector: Selector,
    /// Run the pre-checks and print the plan; change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    flags: LaunchFlags,
    /// Reboot the selected nodes from this workstation, one at a time; this works without the Kubernetes API
    #[arg(long, conflicts_with_all = ["workers", "windows", "skip", "force_drain"])]
    direct: bool,
    /// With --direct: do not evict the pods first; needed while the Kubernetes API is down
    #[arg(long, requires = "direct")]
    no_drain: bool,
    /// With --direct: continue even if etcd loses quorum or the Kubernetes API goes down, or during a rollout
    #[arg(long, requires = "direct")]
    force: bool,
}

impl Options {
    pub fn run(&self) -> CliResult {
        let flags = &self.flags;
        let fleet = &flags.credential.connect(&flags.access.file)?;
        if self.direct {
            if flags.pace.drain_timeout > MAX_DRAIN_TIMEOUT {
                console::warn(format!(
                    "with --direct, a drain times out after {} hours; for a longer --drain-timeout, omit --direct",
                    MAX_DRAIN_TIMEOUT.as_secs() / 3600
                ));
            }
            let drain =
                Drain { is_skipped: self.no_drain, timeout: flags.pace.drain_timeout.min(MAX_DRAIN_TIMEOUT) };
            let power = Power {
                drain,
                force: self.force,
                timeout: flags.pace.health_timeout + BOOT_TIME.min(5 * flags.pace.health_timeout),
            };
            let rollout = Rollout { fleet, json: flags.json, dry_run: self.dry_run, yes: flags.yes };
            let (nodes, connect) = (probe(fleet, &self.selector)?, || flags.access.connect());
            let guard = PodGuard::new(
                &self.selector.select(&fleet.cluster)?,
                Absence::Brief,
                !self.no_drain,
                &connect,
            );
            let goal = Goal::stepwise(flags.access.observer(fleet), power.timeout);
            return Ok(rollout.run_to(goal, &nodes, &|runner, node| {
                guard.check(runner, node).and_then(|()| power.reboot(runner, node))
            }));
        }
        let selected = self.selector.select(&fleet.cluster)?;
        let launch = flags.connect(fleet)?;
        let live = |node: &Node| launch.nodes.iter().find(|it| it.name() == node.name.as_str());
        let is_selected = |node: &&Node| selected.iter().any(|it| it.name == node.name);
        // The coordinator's health gate needs every node that is not a worker.
        let needed =
            launch.included().into_iter().filter(|node| is_selected(node) || node.role != RoleName::Worker);
        let (nodes, absent): (Vec<_>, Vec<_>) =
            needed.partition(|node| !node.role.runs_kubelet() || live(node).is_some());
        let responses = fleet.each(&nodes, |node| fleet.get::<IgnoredAny>(node, View::Trial)).into_iter();
        let errors = BTreeMap::from_iter(responses.filter_map(|(node, it)| Some((&node.name, it.err()?))));
        let target = |node: &Node| {
            let outage = match node.role {
                role if role == fleet.cluster.etcd_role() => Outage::Etcd,
                RoleName::ControlPlane => Outage::ApiServer,
                _ => Outage::None,
            };
            (node.name.to_string(), Target { class: Class::Reboot, outage, ..Target::default() })
        };
        let plan =
            launch.plan(Work::Reboot(nodes.into_iter().filter(is_selected).map(target).collect()), &[])?;

        let (mut refusals, mut warnings) = (launch.refusals(&plan)?, launch.warnings(&plan));
        let forecast = Forecast::check(&launch.session.kube, &plan, &mut refusals, &mut warnings);
        warnings.extend(
            absent.iter().map(|node| format!("{} has not joined the cluster, and is left out", node.name)),
        );
        for node in launch.nodes.iter().filter(|it| fleet.cluster.node(it.name()).is_none()) {
            let cause = format!("{} is missing from the cluster file", node.name());
            if node.is_control_plane() {
                refusals.push(Refusal::new(Reason::NodeMissingFromFile, cause, "restore its line"));
            } else {
                warnings.push(cause + ", and is left out");
            }
        }
        let failure =
            (!errors.is_empty()).then_some(Exit::Failed).or((!refusals.is_empty()).then_some(Exit::Config));
        let names = Vec::from_iter(plan.targets().keys().map(String::as_str));
        flags.console().print(format!("drain and reboot {} node(s): {}", names.len(), names.join(", ")));
        forecast.print_if_harmless(flags.console());
        if flags.json {
            let state = if failure.is_some() { "refused" } else { "ready" };
            println!(
                "{}",
                json!({ "version": 1, "state": state, "nodes": names, "errors": errors, "refusals": refusals, "warnings": warnings,
                    "disruptions": forecast.effects() })
            );
        }
        errors.values().for_each(console::error);
        print_checks(&refusals, &warnings);
        if let Some(exit) = failure {
            return Ok(exit);
        }
        if self.dry_run {
            flags.console().print(DRY_RUN);
            return Ok(Exit::Done);
        }
        if !flags.confirm() {
            return Ok(Exit::Usage);
        }
        let ending =
            RolloutEnding::begin(&launch.session, None, Some(fleet)).within(flags.pace.health_timeout);
        launch.check_idle()?;
        let status = launch.run(plan, crate::client::ledger::origin())?;
        let exit = ending.finish(&status);
        Ok(if status.state == State::Done { exit } else { Exit::Failed })
    }
}
