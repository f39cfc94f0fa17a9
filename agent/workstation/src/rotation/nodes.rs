//! Brings the nodes to the current phase of a rotation.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use serde::Deserialize;

use super::{Rotator, phase};
use crate::client::diff::{Diff, NodeDiff};
use crate::client::keys::{Keys, REPAIR_ORDER};
use crate::client::kubernetes::{self, refused};
use crate::client::ledger::{self, Owner};
use crate::client::node_api::{Fleet, Runner};
use crate::client::rollout::launch::Launch;
use crate::client::rollout::overrides::Overrides;
use crate::client::rollout::refusal::{Reason, Refusal};
use crate::client::{connector, trial};
use crate::health::Observer;
use crate::health::done::{Ending, Expectation};
use crate::project::cluster_file::Node;
use crate::project::secrets::Secrets;
use host::api::objects;
use host::api::read::Reader;
use host::api::upgrade::read;
use model::config::change::{Class, Outage};
use model::config::trial::INTERRUPTED;
use model::error::{CliError, Exit};
use model::ledger::history::Origin;
use model::node_api::call::View;
use model::role::types::RoleName;
use model::text::output::short_list;
use model::upgrade::{Apply, Phase, Plan, State, Target, Work};

/// A rollout is repeated after a power cut, or if a kubelet has obtained a certificate from the other CA meanwhile.
const MAX_ROLLOUTS: usize = 5;
const READY_TIMEOUT: Duration = Duration::from_secs(900);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const CONTINUE_REMEDY: &str = "fix the cause, and repeat the command, which continues the rotation. Before the phase `drop`, you can also add --revert";

/// In a larger cluster, `--workers` sets the pace of the kubelets' restarts too.
const MAX_CONCURRENT_RESTARTS: usize = 16;

/// A rollout that has been planned, and not started.
pub struct Planned<'f> {
    launch: Launch<'f>,
    plan: Plan,
    pub diff: Diff,
    pub refusals: Vec<Refusal>,
    pub warnings: Vec<String>,
}

/// Returns what to do about a node that is off.
pub fn absent_remedy(node: &Node) -> String {
    let name = &node.name;
    match node.role {
        RoleName::ControlPlane => format!(
            "power the node on, or replace it: run `kindling render --node {name}`, and boot it with a new disk. \
             Without a replacement, run `kindling node remove {name} --gone`, and delete its line in the cluster file"
        ),
        _ => format!("power the node on, or remove it. To continue without it, pass --skip {name}"),
    }
}

impl Rotator<'_> {
    fn keys<'s>(&'s self, secrets: &'s Secrets) -> Keys<'s> {
        Keys { force: self.force, token_key: self.token_key.as_deref(), ..Keys::new(self.cluster, secrets) }
    }

    fn is_skipped(&self, name: &str) -> bool {
        self.skip.iter().any(|it| it == name)
    }

    pub(super) fn included(&self) -> Vec<&Node> {
        self.cluster.nodes.iter().filter(|node| !self.is_skipped(node.name.as_str())).collect()
    }

    /// `live` lists the cluster's Nodes, unless the Kubernetes API is down.
    pub fn compare(&self, fleet: &Fleet, secrets: &Secrets, live: Option<&[objects::Node]>) -> Diff {
        let mut diff = Diff::default();
        for (node, result) in fleet.each(&self.included(), |node| self.keys(secrets).compare(fleet, node)) {
            let is_absent = node.role.runs_kubelet()
                && live.is_some_and(|all| all.iter().all(|it| it.name() != node.name.as_str()));
            match result {
                Ok(comparison) if comparison.joined => diff.add(node, comparison, None),
                Err(mut error) if !(error.is_unreachable() && is_absent) => {
                    if error.is_unreachable() {
                        error.remedy = absent_remedy(node);
                    }
                    diff.errors.insert(node.name.to_string(), error);
                }
                _ => diff.new_nodes.push(node.name.to_string()),
            }
        }
        diff
    }

    /// Returns the nodes that the cluster has and the cluster file lacks. They would be locked out.
    fn unlisted(&self, fleet: &Fleet, live: &[objects::Node]) -> Vec<String> {
        #[derive(Deserialize)]
        struct Settings {
            hosts: BTreeMap<String, Ipv4Addr>,
        }
        let known =
            ledger::control_planes(fleet).into_iter().find_map(|node| fleet.get(node, View::Config).ok());
        let is_unlisted = |name: &str| self.cluster.node(name).is_none() && !self.is_skipped(name);
        let is_running = |address| {
            connector::check_listening((address, self.cluster.node_api_port()).into(), PROBE_TIMEOUT).is_ok()
        };
        let hosts = known.into_iter().flat_map(|Settings { hosts }| hosts);
        let hosts =
            hosts.filter(|(name, address)| is_unlisted(name) && is_running(*address)).map(|(name, _)| name);
        let mut names = Vec::from_iter(
            live.iter().map(|it| it.name().to_owned()).filter(|it| is_unlisted(it)).chain(hosts),
        );
        names.sort();
        names.dedup();
        names
    }

    /// Returns the rollout of a rotation that the nodes are still carrying out.
    pub fn running(&self, secrets: &Secrets) -> Result<Option<String>, CliError> {
        let state =
            read(&self.session(secrets)?.kube).map_err(refused)?.filter(|it| it.phase == Phase::Running);
        Ok(state.map(|it| it.upgrade_spec.plan).filter(|plan| plan.rotation().is_some()).map(|plan| plan.id))
    }

    pub fn plan<'f>(&self, fleet: &'f Fleet, secrets: &Secrets) -> Result<Planned<'f>, CliError> {
        let session = self.session(secrets)?;
        let live = session.kube.nodes().map_err(refused)?;
        let has_node = |name: &&String| live.iter().any(|it| it.name() == *name);
        let is_host = |name: &&String| self.cluster.node(name).is_some_and(|it| !it.role.runs_kubelet());
        let skip = self.skip.iter().filter(|name| has_node(name) || is_host(name)).cloned().collect();
        let launch =
            Launch::new(session, fleet, self.pace.clone(), Overrides { skip, force_drain: Vec::new() })?;
        let diff = self.compare(fleet, secrets, Some(&live));
        let target = |it: &NodeDiff| Target { class: it.class, outage: it.outage, edit: Default::default() };
        let targets = diff.nodes.iter().map(|it| (it.name.clone(), target(it))).collect();
        let rotation = phase(secrets).map(|phase| phase.to_string());
        // Only the kubelets restart, with keys that the previous rollout has proved.
        let concurrent = self.token_key.is_some()
            && diff.nodes.len() <= MAX_CONCURRENT_RESTARTS
            && diff.nodes.iter().all(|it| it.outage == Outage::None && it.class <= Class::Restart);
        let plan = launch.plan(
            Work::Apply(Apply { targets, rotation, concurrent, ..Apply::default() }),
            &diff.new_nodes,
        )?;
        let mut refusals = launch.refusals(&plan)?;
        for refusal in &mut refusals {
            match refusal.reason {
                Reason::TwoControlPlaneNodes => {
                    refusal.remedy += ". Until then, rotate the other keys: `kindling secrets rotate-identity ca front-proxy-ca service-account`";
                }
                Reason::NodeNotReady => {
                    refusal.remedy =
                        "run `kindling status` for the cause. To leave out a worker, pass --skip NODE".into();
                }
                _ => {}
            }
        }
        refusals.extend(self.unlisted(fleet, &live).into_iter().map(|name| {
            Refusal::new(
                Reason::NodeMissingFromFile,
                format!("{name} is part of the cluster, but is missing from the cluster file, and would be locked out"),
                "restore its line, or remove the node",
            )
        }));
        Ok(Planned { warnings: launch.warnings(&plan), launch, plan, diff, refusals })
    }

    /// Runs rollouts until no node differs. With `is_due`, runs at least one, whose last step updates the objects in etcd.
    pub(super) fn roll_out(&self, secrets: &Secrets, mut is_due: bool) -> Result<(), CliError> {
        let fleet = &Owner::new(self.cluster, secrets)?.fleet;
        if let Some(id) = self.running(secrets)? {
            self.session(secrets)?.watch_to_the_end(Some(&id))?;
        }
        let mut dependents = Vec::new();
        for _ in 0..MAX_ROLLOUTS {
            let Planned { launch, plan, mut diff, refusals, .. } = self.plan(fleet, secrets)?;
            if let Some((_, error)) = diff.errors.pop_first() {
                return Err(error.into());
            }
            if diff.nodes.is_empty() && !is_due {
                return Ok(());
            }
            refusals.into_iter().next().map_or(Ok(()), Err)?;
            dependents = diff.nodes.iter().map(|it| it.name.clone()).collect();
            launch.check_idle()?;
            trial::stage(fleet, |node| self.keys(secrets).config(node), &diff, &plan.id, false)?;
            let changes = Vec::from_iter(plan.rotation().iter().map(|phase| format!("phase {phase}")));
            let status = launch.run(plan, Origin { changes, ..ledger::origin() })?;
            launch.session.summarize(&status);
            is_due = status.state != State::Done;
            if is_due {
                self.wait_after_power_cut(fleet, secrets, &diff.new_nodes)?;
            }
        }
        let cause = format!("these nodes still depend on other keys: {}", short_list(&dependents));
        Err(CliError::new(Exit::Failed, cause, CONTINUE_REMEDY))
    }

    /// Fails if the last rollout has stopped for any other reason than a node's reboot.
    fn wait_after_power_cut(
        &self,
        fleet: &Fleet,
        secrets: &Secrets,
        absent: &[String],
    ) -> Result<(), CliError> {
        let state = read(&self.session(secrets)?.kube).map_err(refused)?;
        if !state.is_some_and(|it| it.message.contains(INTERRUPTED)) {
            return Err(CliError::new(Exit::Failed, "the rotation is unfinished", CONTINUE_REMEDY));
        }
        self.console.print("continuing when the nodes are ready");
        self.await_nodes(fleet, secrets, absent)
    }

    /// Returns the nodes that take part, without those in `absent`, which have not joined.
    pub fn members(&self, absent: &[String]) -> Vec<&Node> {
        self.included().into_iter().filter(|node| !absent.contains(&node.name.to_string())).collect()
    }

    /// `fleet` must have the keys of `secrets`.
    pub fn observer<'f>(&self, fleet: &'f Fleet, secrets: &Secrets) -> Observer<'f> {
        // An expired CA cannot issue a kubeconfig.
        Observer::new(kubernetes::owner_kubeconfig(self.cluster, secrets).ok(), None, Some(fleet))
    }

    /// Waits until the next rollout can start.
    fn await_nodes(&self, fleet: &Fleet, secrets: &Secrets, absent: &[String]) -> Result<(), CliError> {
        let (mut ending, expectation) =
            (Ending::begin(self.observer(fleet, secrets)), Expectation::resumable(self.members(absent)));
        let verdict = ending.wait(&expectation, READY_TIMEOUT, |text: &str| self.console.print(text));
        verdict.error().map_or(Ok(()), |(cause, remedy)| {
            Err(CliError::new(
                Exit::Failed,
                cause,
                format!("{remedy}. Then repeat this command, which continues the rotation"),
            ))
        })
    }

    /// Changes one node at a time without Kubernetes, which an expired CA has stopped.
    pub(super) fn change_directly(&self, secrets: &Secrets) -> Result<(), CliError> {
        let (fleet, keys) = (&Owner::new(self.cluster, secrets)?.fleet, self.keys(secrets));
        let (runner, mut nodes, mut absent) =
            (Runner::new(fleet, false, self.console.json), self.included(), Vec::new());
        nodes.sort_by_key(|node| REPAIR_ORDER.iter().position(|role| *role == node.role));
        for node in nodes {
            let comparison = keys.compare(fleet, node)?;
            absent.extend((!comparison.joined).then(|| node.name.to_string()));
            if !comparison.changes.is_empty() {
                keys.apply(&runner, None, (node, comparison), true)?;
            }
        }
        self.await_nodes(fleet, secrets, &absent)
    }
}
