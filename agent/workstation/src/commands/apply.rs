//! Implements `kindling apply` on a workstation.

use std::path::{Path, PathBuf};

use clap_complete::ArgValueCompleter;
use serde_json::json;
use time::OffsetDateTime;

use super::completion;
use super::ending::{RolloutEnding, print_verdict};
use super::flags::rollout::{LaunchFlags, print_checks};
use super::flags::{Context, SecretsFlags, load_inputs_by};
use crate::apply::checks::Checks;
use crate::apply::generation::Generation;
use crate::apply::manifests;
use crate::apply::plan::{adds_key, plan_of, refusals};
use crate::client::diff::{Comparer, Diff};
use crate::client::kubernetes::token::{self, ApiAccess};
use crate::client::ledger::{self, Owner};
use crate::client::node_api::{Fleet, NodeError, Runner};
use crate::client::rollout::launch::Launch;
use crate::client::rollout::status::Status;
use crate::client::rollout::store::Base;
use crate::client::trial::{self, stage};
use crate::console;
use crate::health::done::{Ending, Expectation, Verdict};
use crate::project::cluster_file::{self, Cluster, Node};
use crate::project::directory::Lock;
use crate::project::directory::seen::Seen;
use crate::project::secrets::{Expired, Secrets};
use crate::project::seeds::hypervisor::Target as Hypervisor;
use crate::project::seeds::{self, existing};
use model::config::Scope;
use model::config::change::Class;
use model::config::passes::Pass;
use model::error::{CliError, CliResult, Exit};
use model::ledger::Ledger;
use model::ledger::history::{Entry, Kind, Outcome};
use model::node_api::Id;
use model::role::types::Certificate;
use model::text::output::DRY_RUN;
use model::upgrade::State;

#[derive(clap::Args)]
#[group(id = "apply-cluster-flags")]
pub struct Flags {
    #[command(flatten)]
    launch: LaunchFlags,
    #[command(flatten)]
    secrets: SecretsFlags,
    /// Change only one node, without the Kubernetes API and without a drain
    #[arg(long, value_name = "NODE", add = ArgValueCompleter::new(completion::nodes),
        conflicts_with_all = ["workers", "windows", "skip", "force_drain", "drain_timeout", "out", "target"])]
    direct: Option<Option<String>>,
    /// With --direct: the node
    #[arg(long, value_name = "NAME", requires = "direct", add = ArgValueCompleter::new(completion::nodes))]
    node: Option<String>,
    /// With --direct: continue even if that breaks etcd's quorum, or during a rollout
    #[arg(long, requires = "direct")]
    force: bool,
    /// Enforce Pod Security although it would reject the pods of running workloads
    #[arg(long, conflicts_with = "direct")]
    ignore_pod_security: bool,
    /// Undo changes that this directory has not seen; N must be the cluster's current generation
    #[arg(long, value_name = "N")]
    replace_generation: Option<u64>,
    /// The directory for the seeds of new nodes [default: seeds in the cluster directory]
    #[arg(long, value_name = "DIRECTORY")]
    out: Option<PathBuf>,
    /// Also write a script that creates the VM of each new node on this hypervisor
    #[arg(long, value_enum)]
    target: Option<Hypervisor>,
    /// Whether `kindling deploy` creates the new nodes' VMs next, with seeds of its own.
    #[arg(skip)]
    precedes_deploy: bool,
}

impl Flags {
    pub(super) fn before_new_vms(launch: LaunchFlags, secrets: SecretsFlags) -> Self {
        let (direct, replace_generation, out, target) = (None, None, None, None);
        let (force, ignore_pod_security, precedes_deploy) = (false, false, true);
        Self {
            launch,
            secrets,
            direct,
            node: None,
            force,
            ignore_pod_security,
            replace_generation,
            out,
            target,
            precedes_deploy,
        }
    }

    pub fn is_given(&self) -> bool {
        self.launch.is_given()
            || self.secrets.is_given()
            || self.direct.is_some()
            || self.ignore_pod_security
            || self.replace_generation.is_some()
            || self.out.is_some()
            || self.target.is_some()
    }

    pub fn run(&self, cx: &Context, dry_run: bool) -> CliResult {
        let file = &self.launch.access.file;
        let secrets_file = self.secrets.file_in(cx, &file.directory());
        if dry_run && self.direct.is_none() && self.launch.credential.replaces(&self.secrets, &secrets_file) {
            return self.compare_without_secrets();
        }
        let (_, secrets) = load_inputs_by(cluster_file::load, file.path(), &secrets_file, Expired::All)?;
        let fleet = &self.launch.credential.connect(file)?;
        let role_file = |node: &Node| seeds::role_file(&fleet.cluster, &secrets, node);
        if let Some(direct) = &self.direct {
            let name = direct.as_ref().xor(self.node.as_ref()).ok_or_else(|| {
                CliError::new(
                    Exit::Usage,
                    "--direct acts on exactly one node",
                    "run `kindling apply --direct --node NAME`",
                )
            })?;
            let comparer = Comparer::new(fleet, &role_file, &[]);
            return self.run_direct(fleet, &comparer, fleet.cluster.named(name)?, &secrets, dry_run);
        }
        let launch = self.connect(fleet, &secrets)?;
        let (comparer, nodes) = (Comparer::new(fleet, &role_file, &launch.nodes), launch.included());
        eprintln!("comparing {} nodes with {}", nodes.len(), file.path().display());
        let generation = Generation::read(fleet, file.path());
        let diff = comparer.compare(&nodes, false);
        let (plan, has_changes) = (plan_of(&launch, &diff, None)?, diff.changes().next().is_some());
        let checks =
            Checks::of(&launch, &fleet.cluster, &plan, &diff, &generation, self.ignore_pod_security)?;
        let exit = self.review(&diff, &generation, checks, dry_run);
        // A skipped node may have a colleague's change that the files lack.
        if !dry_run && exit.is_none_or(|it| it == Exit::Done) && nodes.len() == fleet.cluster.nodes.len() {
            generation.record_seen();
        }
        if let Some(exit) = exit {
            if exit == Exit::Done && !dry_run {
                launch.close_stopped_apply()?;
            }
            return Ok(exit);
        }
        if has_changes || !diff.passes.is_empty() {
            let ending = RolloutEnding::begin(&launch.session, None, Some(fleet))
                .within(self.launch.pace.health_timeout);
            let mut base = launch.base.clone();
            let status = if diff.passes.is_empty() {
                launch.check_idle()?;
                stage(fleet, |node| Ok(comparer.config(node)), &diff, &plan.id, false)?;
                base.id = Some(plan.id.clone());
                let origin = generation.start(&plan.id, &diff);
                launch.run(plan, origin)?
            } else {
                self.run_passes(fleet, &secrets, &diff, &generation, &mut base)?
            };
            if let Some(id) = base.id.filter(|_| has_changes && status.state == State::Done) {
                generation.record_finished(&id);
            }
            if ending.finish(&status) != Exit::Done || status.state != State::Done {
                return Ok(Exit::Failed);
            }
        }
        if self.precedes_deploy {
            return Ok(Exit::Done);
        }
        let _lock = Lock::acquire(self.secrets.file_in(cx, &file.directory()).path())?;
        let out = self.out.clone().unwrap_or_else(|| file.directory().seeds());
        if !diff.new_nodes.is_empty() {
            existing::check_some(&out, &secrets, diff.new_nodes.iter().map(String::as_str))?;
        }
        diff.new_nodes.iter().try_for_each(|name| self.write_seed(&fleet.cluster, &secrets, &out, name))?;
        Ok(Exit::Done)
    }

    fn connect<'f>(&self, fleet: &'f Fleet, secrets: &Secrets) -> Result<Launch<'f>, CliError> {
        let mut launch = self.launch.connect(fleet)?;
        launch.session.key.use_secrets_if_needed(|| Some(secrets.clone()));
        Ok(launch)
    }

    /// A dry run for a viewer, such as the job of a pull request.
    fn compare_without_secrets(&self) -> CliResult {
        let file = &self.launch.access.file;
        let (_, warnings) = cluster_file::load(file.path())?;
        if !warnings.problems.is_empty() {
            eprintln!("{warnings}");
        }
        let fleet = &self.launch.credential.connect(file)?;
        let launch = self.launch.connect(fleet)?;
        let ca =
            Certificate::first_in(&launch.session.config.ca).expect("the session has connected with this CA");
        let role_file = |node: &Node| seeds::role_file_without_secrets(&fleet.cluster, &ca, node);
        eprintln!("comparing {} nodes with {}", launch.included().len(), file.path().display());
        let generation = Generation::read(fleet, file.path());
        let diff = Comparer::new(fleet, &role_file, &launch.nodes).compare(&launch.included(), true);
        let plan = plan_of(&launch, &diff, None)?;
        let mut checks =
            Checks::of(&launch, &fleet.cluster, &plan, &diff, &generation, self.ignore_pod_security)?;
        checks.warnings.push(
            "without the secrets file, passwords, secret files and encryption keys are not compared".into(),
        );
        Ok(self.review(&diff, &generation, checks, true).unwrap_or(Exit::Differs))
    }

    /// Runs a rollout for each pass of `reviewed`, and a last one. Returns the status of the last rollout that has run.
    ///
    /// Each rollout must directly follow `base`, and becomes the next base.
    fn run_passes(
        &self,
        fleet: &Fleet,
        secrets: &Secrets,
        reviewed: &Diff,
        generation: &Generation<'_>,
        base: &mut Base,
    ) -> Result<Status, CliError> {
        let role_file = &|node: &Node| seeds::role_file(&fleet.cluster, secrets, node);
        let mut number = 0;
        loop {
            let pass = reviewed.passes.iter().nth(number).copied();
            number += 1;
            let purpose = pass.map_or("complete the change", Pass::purpose);
            self.launch
                .console()
                .print(format!("rollout {number} of {}: {purpose}", reviewed.passes.len() + 1));
            let mut launch = self.connect(fleet, secrets)?;
            launch.base = base.clone();
            let mut comparer = Comparer::new(fleet, role_file, &launch.nodes);
            comparer.pass = pass;
            let mut diff = comparer.compare(&launch.included(), false);
            if let Some((_, error)) = diff.errors.pop_first() {
                return Err(error.into());
            }
            if pass != Some(Pass::Prepare)
                && diff.passes.contains(&Pass::Prepare)
                && diff.changes().any(adds_key)
            {
                return Err(CliError::new(
                    Exit::Failed,
                    "a control plane node has not received the new encryption key",
                    "run `kindling apply` again",
                ));
            }
            let plan = plan_of(&launch, &diff, pass)?;
            if let Some(refusal) = refusals(&diff).chain(launch.refusals(&plan)?).next() {
                return Err(refusal.into());
            }
            launch.check_idle()?;
            stage(fleet, |node| Ok(comparer.config(node)), &diff, &plan.id, false)?;
            base.id = Some(plan.id.clone());
            let origin = generation.start(&plan.id, &diff);
            let status = launch.run(plan, origin)?;
            if pass.is_none() || status.state != State::Done {
                return Ok(status);
            }
            launch.session.summarize(&status);
        }
    }

    fn run_direct(
        &self,
        fleet: &Fleet,
        comparer: &Comparer<'_>,
        node: &Node,
        secrets: &Secrets,
        dry_run: bool,
    ) -> CliResult {
        let generation = Generation::read(fleet, self.launch.access.file.path());
        let mut diff = Diff::default();
        match comparer.compare_node(node, Scope { direct: true, ..Scope::default() }) {
            Ok(comparison) => diff.add(node, comparison, None),
            Err(error) => drop(diff.errors.insert(node.name.to_string(), error)),
        }
        let warning = (node.role.runs_kubelet()
            && diff.nodes.iter().any(|it| matches!(it.class, Class::Drain | Class::Reboot)))
        .then(|| format!("--direct does not drain {}", node.name));
        // A direct change must also work while no control plane node responds.
        let warnings = Vec::from_iter(warning.into_iter().chain(generation.unreadable().map(|it| it.cause)));
        let blockers = manifests::refusals(&fleet.cluster, &diff);
        if let Some(exit) =
            self.review(&diff, &generation, Checks { blockers, warnings, ..Checks::default() }, dry_run)
        {
            return Ok(exit);
        }
        let (revision, runner) = (Id::random()?.to_string(), Runner::new(fleet, false, self.launch.json));
        let mut origin = generation.start(&revision, &diff);
        // The cluster is down from the first node's new VIP until the last one's.
        let moves_vip = diff.changes().any(|it| it.key == "endpoint.vip");
        let ending = (!moves_vip).then(|| Ending::begin(self.launch.access.observer(fleet)));
        let result = stage(fleet, |node| Ok(comparer.config(node)), &diff, &revision, true).and_then(|()| {
            trial::apply(&runner, None, node, &revision, self.launch.pace.health_timeout, self.force)
        });
        let (mut additions, outcome) =
            (Ledger::default(), if result.is_ok() { Outcome::Done } else { Outcome::Stopped });
        origin.changes.insert(0, format!("only {}", node.name));
        additions.history.add(&revision, Entry::new(Kind::Direct, origin, outcome));
        if let Err(error) =
            Owner::new(&fleet.cluster, secrets).and_then(|owner| Ok(owner.exchange(&additions)?))
        {
            log::debug!("cannot record the change in the history: {}", error.cause());
        }
        let console = self.launch.console();
        // The trial has shown that the node responds. If the node was down before, it may need further repairs.
        let verdict = ending.filter(|_| result.is_ok()).map(|mut ending| {
            ending.wait(&Expectation::default(), self.launch.pace.health_timeout, |text: &str| {
                console.print(text)
            })
        });
        verdict.iter().for_each(|it| print_verdict(console, it));
        if moves_vip && result.is_ok() {
            console.print("next: when all nodes have the new VIP, run `kindling render` and `kindling apply`, which checks the cluster");
        }
        let result = match verdict.as_ref().and_then(Verdict::error) {
            Some((cause, remedy)) => {
                Err(NodeError::failed(node, format!("the change has been applied, but {cause}"), remedy))
            }
            None => result,
        };
        let state = if result.is_ok() { "done" } else { "stopped" };
        console.event(
            &json!({ "version": 1, "state": state, "error": result.as_ref().err(), "verdict": verdict }),
        );
        Ok(result.inspect_err(console::error).map_or(Exit::Failed, |()| Exit::Done))
    }

    /// Prints the differences, and asks for confirmation. Returns the exit code if the command ends here.
    fn review(
        &self,
        diff: &Diff,
        generation: &Generation<'_>,
        Checks { blockers, warnings, forecast }: Checks,
        dry_run: bool,
    ) -> Option<Exit> {
        let outdated = generation.refusals(diff, self.replace_generation);
        let refusals = Vec::from_iter(refusals(diff).chain(outdated).chain(blockers));
        let failure = (!diff.errors.is_empty()).then_some(Exit::Failed);
        let mut text = diff.to_string();
        if let Some(current) = generation.current().filter(|_| diff.changes().next().is_some()) {
            text.insert_str(0, &format!("the cluster has {}\n", ledger::describe(current)));
        }
        let state = match (failure, diff.differs()) {
            (Some(_), _) => "unknown",
            (None, true) => "differs",
            (None, false) => {
                text += "no difference";
                "unchanged"
            }
        };
        self.launch.console().print(text.trim_end());
        forecast.print_if_harmless(self.launch.console());
        if self.launch.json {
            println!(
                "{}",
                json!({ "version": 1, "state": state, "generation": generation.current(), "diff": diff, "refusals": refusals, "warnings": warnings,
                    "disruptions": forecast.effects() })
            );
        }
        diff.errors.values().for_each(console::error);
        print_checks(&refusals, &warnings);
        if failure.is_some() || !diff.differs() {
            failure.or(Some(Exit::Done))
        } else if dry_run {
            self.launch.console().print(DRY_RUN);
            Some(if self.precedes_deploy && !refusals.is_empty() { Exit::Config } else { Exit::Differs })
        } else if !refusals.is_empty() {
            Some(Exit::Config)
        } else if diff.changes().next().is_none() && diff.new_nodes.is_empty() {
            Some(Exit::Done)
        } else {
            (!self.launch.confirm()).then_some(Exit::Usage)
        }
    }

    fn write_seed(
        &self,
        cluster: &Cluster,
        secrets: &Secrets,
        out: &Path,
        name: &str,
    ) -> Result<(), CliError> {
        let access = &self.launch.access;
        let (node, seen) = (cluster.named(name)?, Seen::read(&access.file.directory(), &cluster.name));
        existing::check_keys(out, [&node.name].into_iter(), |key| {
            secrets.components.encryption_keys.contains(key) || seen.retired.contains(&key.name())
        })?;
        let mut secrets = secrets.clone();
        if cluster.named(name)?.role.runs_kubelet() {
            let api = access.kubeconfig.clone().map(ApiAccess::Kubeconfig).unwrap_or_default();
            let created =
                token::create(cluster, &secrets, cluster.named(name)?, &api, OffsetDateTime::now_utc())?;
            secrets = secrets.with_token(created.token, created.expires);
        }
        let origin = self.secrets.origin(&access.file, access.kubeconfig.as_deref());
        seeds::write_from(&origin, cluster, &secrets, out, Some(name), self.target, false)?;
        let is_deployed = cluster.vsphere.is_some() || cluster.libvirt.is_some();
        let deploy = if is_deployed { ", or run `kindling deploy`" } else { "" };
        self.launch.console().print(format!(
            "{name}: wrote its seed to {}; boot the node with that seed{deploy}",
            out.join(name).display()
        ));
        Ok(())
    }
}
