//! Plans, checks and starts a configuration change or a rolling reboot. The upgrade coordinator carries out both.

use time::OffsetDateTime;

use super::overrides::Overrides;
use super::refusal::{Reason, Refusal, in_progress, two_control_plane_nodes};
use super::session::{Session, overtaken};
use super::status::Status;
use super::store::Base;
use super::{RolloutOptions, seconds, unhealthy};
use crate::client::kubernetes::refused;
use crate::client::migration::Migration;
use crate::client::node_api::Fleet;
use crate::client::node_api::reports;
use crate::console;
use crate::project::cluster_file::Node;
use host::api::objects::{self, Pod};
use host::api::read::Reader;
use host::api::setup_record::{self, ADOPTED};
use host::api::upgrade::read;
use host::error::StepError;
use model::config::change::{Class, Outage};
use model::error::{CliError, Exit};
use model::ledger::history::Origin;
use model::node_api::Id;
use model::role::types::RoleName;
use model::upgrade::{DesiredState, Machine, Phase, Plan, UpgradeSpec, Work};

pub struct Launch<'a> {
    pub session: Session,
    fleet: &'a Fleet,
    options: RolloutOptions,
    overrides: Overrides,
    pub nodes: Vec<objects::Node>,
    /// The rollout that the new one may replace.
    pub base: Base,
}

impl<'a> Launch<'a> {
    pub fn new(
        session: Session,
        fleet: &'a Fleet,
        options: RolloutOptions,
        overrides: Overrides,
    ) -> Result<Self, CliError> {
        let kube = &session.kube;
        let nodes = kube.nodes().map_err(refused)?;
        // A load balancer or an etcd node can be skipped too, although it has no Node object.
        let Overrides { mut skip, force_drain } = overrides.clone();
        skip.retain(|name| fleet.cluster.node(name).is_none_or(|node| node.role.runs_kubelet()));
        Overrides { skip, force_drain }.check(&nodes)?;
        let base = Base { is_running: false, ..Base::of(read(kube).map_err(refused)?.as_ref()) };
        let launch = Self { session, fleet, options, overrides, nodes, base };
        launch.check_migration()?;
        Ok(launch)
    }

    /// The old nodes of an adopted cluster cannot take part in a rollout, and its first rollout ends the VIP's handover.
    fn check_migration(&self) -> Result<(), CliError> {
        let cluster = &self.fleet.cluster;
        if !cluster.adopted && !setup_record::read(&self.session.kube).map_err(refused)?.contains_key(ADOPTED)
        {
            return Ok(());
        }
        let migration = Migration::of(cluster, &self.nodes, &reports::collect(self.fleet, &self.included()));
        let remedy = match (cluster.adopted, migration.can_finish) {
            (false, true) => return Ok(()),
            (false, false) => {
                "set `adopted = true` in the cluster file again, and follow `kindling status`".into()
            }
            (true, _) => migration.next,
        };
        Err(CliError::new(
            Exit::Config,
            "the migration of the adopted cluster is unfinished; nothing was changed",
            remedy,
        ))
    }

    /// Returns the nodes of the cluster file, except those passed to `--skip`.
    pub fn included(&self) -> Vec<&'a Node> {
        self.fleet
            .cluster
            .nodes
            .iter()
            .filter(|node| !self.overrides.skip.contains(&node.name.to_string()))
            .collect()
    }

    /// `absent` lists the nodes of the cluster file that have not joined.
    pub fn plan(&self, work: Work, absent: &[String]) -> Result<Plan, CliError> {
        let RolloutOptions { workers, drain, health_timeout, windows } = self.options.clone();
        let hosts = self
            .included()
            .into_iter()
            .filter(|it| !it.role.runs_kubelet() && !absent.contains(&it.name.to_string()));
        let machines = hosts
            .map(|it| (it.name.to_string(), Machine { role: it.role, address: it.address.ip() }))
            .collect();
        let defaults = Plan::new(&Id::random()?.to_string(), self.fleet.cluster.kubernetes, work);
        let mut plan = Plan { drain, health_timeout: Some(health_timeout), windows, machines, ..defaults };
        workers.apply(&mut plan, &self.nodes);
        self.overrides.apply(&mut plan);
        Ok(plan)
    }

    fn control_plane_nodes(&self) -> usize {
        self.nodes.iter().filter(|node| node.is_control_plane()).count()
    }

    /// A stopped upgrade counts too: replacing its plan would make it impossible to resume.
    fn unfinished(&self) -> Result<Option<Refusal>, StepError> {
        let last = read(&self.session.kube).map_err(refused)?;
        let last = last.filter(|it| {
            it.phase == Phase::Running || (it.phase == Phase::Stopped && it.upgrade_spec.plan.changes_image())
        });
        Ok(last.map(|it| in_progress(&it.upgrade_spec.plan)))
    }

    pub fn refusals(&self, plan: &Plan) -> Result<Vec<Refusal>, StepError> {
        let mut found = Vec::from_iter(self.unfinished()?);
        let stops_etcd = plan.targets().values().any(|target| target.outage == Outage::Etcd);
        if stops_etcd
            && self.control_plane_nodes() == 2
            && self.fleet.cluster.etcd_role() == RoleName::ControlPlane
        {
            found.push(two_control_plane_nodes());
        }
        let needed = self.nodes.iter().filter(|node| node.is_control_plane() || plan.includes(node.name()));
        found.extend(needed.filter(|node| !node.is_ready()).map(|node| {
            Refusal::new(
                Reason::NodeNotReady,
                format!("{} is not Ready", node.name()),
                "run `kindling status` for the cause. To repair the node's settings, run `kindling apply --direct NODE`. To leave out a worker, pass --skip NODE",
            )
        }));
        Ok(found)
    }

    pub fn warnings(&self, plan: &Plan) -> Vec<String> {
        let hosts = |role| plan.machines.values().filter(|it| it.role == role).count();
        let is_single_point = |node: &&Node| {
            plan.targets().get(node.name.as_str()).is_some_and(|target| match node.role {
                RoleName::ControlPlane => target.outage != Outage::None && self.control_plane_nodes() == 1,
                RoleName::Etcd => target.outage != Outage::None && hosts(node.role) < 3,
                RoleName::LoadBalancer => target.class == Class::Reboot && hosts(node.role) == 1,
                RoleName::Worker => false,
            })
        };
        let single = self.fleet.cluster.nodes.iter().filter(is_single_point);
        single
            .map(|node| format!("the Kubernetes API will be unavailable while {} restarts", node.name))
            .collect()
    }

    /// Repeats the check for another rollout, which may have started during the prompt.
    pub fn check_idle(&self) -> Result<(), CliError> {
        self.session.key.check()?;
        if let Some(refusal) = self.unfinished()? {
            return Err(refusal.into());
        }
        Ok(self
            .base
            .holds(read(&self.session.kube).map_err(refused)?.as_ref())
            .then_some(())
            .ok_or_else(overtaken)?)
    }

    /// Aborts a stopped configuration change, so that it cannot be resumed after the cluster file has been corrected.
    pub fn close_stopped_apply(&self) -> Result<(), StepError> {
        let last = read(&self.session.kube).map_err(refused)?;
        if self.base.holds(last.as_ref())
            && last.is_some_and(|it| it.phase == Phase::Stopped && it.upgrade_spec.plan.apply().is_some())
        {
            self.session.key.check()?;
            self.session.abort(false)?;
            self.wake(|node| node.role != RoleName::Worker);
            self.session.watch_to_the_end(self.base.id.as_deref())?;
        }
        Ok(())
    }

    fn wake(&self, is_needed: impl Fn(&Node) -> bool) {
        let included = self.included();
        self.fleet.wake(|node| is_needed(node) && included.iter().any(|it| it.name == node.name));
    }

    /// Starts the rollout, and watches it. Returns its last status, which has not been summarized.
    pub fn run(&self, mut plan: Plan, origin: Origin) -> Result<Status, StepError> {
        if plan.targets().values().any(|target| target.class > Class::Reload) {
            plan.unhealthy = unhealthy::find(&self.session.kube.list::<Pod>(None).map_err(refused)?);
            unhealthy::describe(&plan.unhealthy).for_each(console::warn);
        }
        let spec = UpgradeSpec {
            plan,
            desired_state: DesiredState::Run,
            attempt: 1,
            since: seconds(OffsetDateTime::now_utc()),
        };
        self.session.store(&spec, &origin, &self.base)?;
        self.session
            .console
            .print(format!("started the {}; it continues if this command exits", spec.plan.title()));
        self.wake(|node| node.role != RoleName::Worker || spec.plan.includes(node.name.as_str()));
        self.session.watch(Some(&spec.plan.id))
    }
}
