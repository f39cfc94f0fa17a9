//! One control plane conducts: it gives each node its turn and takes it back. All that it knows stands in the cluster, so another one goes
//! on where it stops.

pub mod cluster_view;
pub mod drain;
pub mod health_gate;

use std::net::SocketAddr;
use std::time::Duration;

use super::coordinator::cluster_view::{ClusterView, retryable};
use super::coordinator::health_gate::HealthGate;
use super::etcd_leader::Change;
use super::state::PAUSE;
use crate::system::api::log_wait;
use crate::system::cluster_dns::rebalance;
use host::api::admin_client::AdminClient;
use host::api::control_planes::set_leaving;
use host::api::lease;
use host::api::lease::Lock;
use host::api::objects::{List, Node};
use host::api::read::Reader;
use host::api::upgrade::{
    PATH, UpgradeState, member, note, publish, read, set_blocked_since, set_status, take_kubelets,
};
use host::error::StepError;
use host::kube::{KubeError, Method};
use host::{Host, date};
use model::ports::UPGRADE;
use model::role::types::RoleName;
use model::role::{ControlPlaneRole, NodeSpec};
use model::upgrade::{Action, Assignment, Next, NodeStatus, Phase, Plan, Task, UpgradeSpec, next};

/// Seconds for which the Lease is waited for before the plan is looked at again.
const LEASE: u64 = 60;
/// The time in which every proxy has heard which control plane leaves, and every control plane when etcd changes its leader: they ask every
/// three seconds.
const HEARD: Duration = Duration::from_secs(8);
/// Minutes for which a turn waits for the cluster to be well.
const HELD: u64 = 30;
/// The most bytes that a machine without a Node says of itself.
const LONGEST: usize = 8 << 10;

pub struct Coordinator<'a> {
    pub host: &'a dyn Host,
    pub spec: &'a NodeSpec,
    pub role: &'a ControlPlaneRole,
}

/// Why conducting ends here.
pub enum End {
    /// The upgrade is over, or an operator must look at it.
    Over,
    /// Another control plane must go on.
    HandOver,
}

impl Coordinator<'_> {
    /// Conducts whenever no other control plane does, until the upgrade is over or has stopped.
    pub fn run(&self) {
        loop {
            match self.coordinate() {
                Ok(End::Over) => return,
                Ok(End::HandOver) => self.host.sleep(Duration::from_secs(30)),
                // The others' turn comes meanwhile, and the API may be silent for a moment.
                Err(error) => log::debug!("{error}"),
            }
            self.host.sleep(PAUSE);
        }
    }

    fn coordinate(&self) -> Result<End, StepError> {
        let client = AdminClient::own_first(self.host, self.spec, self.role)?;
        if !matches!(read(&client).map_err(retryable)?, Some(UpgradeState { phase: Phase::Running, .. })) {
            return Ok(End::Over);
        }
        let name = self.spec.name.as_str();
        let lock = lease::acquire(&client, lease::UPGRADE, name, LEASE, &mut |_| {})?;
        log::info!("this control plane conducts the upgrade");
        let end = loop {
            match self.step(&client, &lock) {
                Ok(None) => {}
                Ok(Some(end)) => break end,
                Err(error) if error.retry => {
                    log_wait(&error.cause);
                    // A pause or the wait for a window may outlast the client's certificate: the next round issues another one.
                    lock.check()?;
                }
                Err(error) => return Err(error),
            }
            // Another one holds the Lease where this fails.
            lock.keep()?;
            self.host.sleep(PAUSE);
        };
        lock.release();
        Ok(end)
    }

    /// Looks at the cluster once, and does what is next, as long as this machine holds the lease.
    pub fn step(&self, client: &AdminClient<'_>, lock: &Lock<'_>) -> Result<Option<End>, StepError> {
        let holds_it = || lock.check();
        let client = &client.fenced(&holds_it);
        let Some(upgrade_state) = read(client).map_err(retryable)? else { return Ok(Some(End::Over)) };
        let nodes = client.read::<List<Node>>("/api/v1/nodes").map_err(retryable)?.items;
        let machines = upgrade_state
            .machines
            .iter()
            .map(|seen| self.poll_host(client, &upgrade_state.upgrade_spec.plan, seen));
        let machines = machines.collect::<Result<Vec<_>, _>>().map_err(retryable)?;
        let members = nodes.iter().map(member).chain(machines).collect();
        let end = self.act(&ClusterView { client, lock, upgrade_state: &upgrade_state, nodes, members })?;
        if !upgrade_state.machines.is_empty() {
            publish(client).map_err(retryable)?;
        }
        Ok(end)
    }

    /// Asks a machine without a Node how far it is; one that does not answer is as it was, and not ready.
    fn poll_host(
        &self,
        client: &AdminClient<'_>,
        plan: &Plan,
        seen: &NodeStatus,
    ) -> Result<NodeStatus, KubeError> {
        let address = SocketAddr::from((plan.machines[&seen.name].address, UPGRADE));
        let answer = if self.host.accepts(address, Duration::from_secs(1)) {
            self.host.read_url(&format!("http://{address}/"), Duration::from_secs(3)).ok()
        } else {
            None
        };
        // Anybody may have written it, and it is kept in the cluster.
        let answer = answer.filter(|text| text.len() <= LONGEST);
        let message = answer.and_then(|text| serde_json::from_str::<NodeStatus>(&text).ok());
        let now = match message.filter(|message| message.name == seen.name) {
            Some(message) => NodeStatus { role: seen.role, assignment: seen.assignment.clone(), ..message },
            None => NodeStatus { ready: false, ..seen.clone() },
        };
        if now != *seen {
            client.send(Method::Patch, PATH, Some(&note(&now).body()))?;
        }
        Ok(now)
    }

    fn act(&self, view: &ClusterView<'_>) -> Result<Option<End>, StepError> {
        let ClusterView { client, upgrade_state, members, .. } = view;
        let upgrade_spec = &upgrade_state.upgrade_spec;
        let plan = &upgrade_spec.plan;
        if upgrade_state.kubelets != plan.kubernetes && members.iter().all(|member| member.has_new_api(plan))
        {
            client
                .send(Method::Patch, PATH, Some(&take_kubelets(plan.kubernetes).body()))
                .map_err(retryable)?;
        }
        if !members.iter().any(|member| member.leaves(plan)) {
            set_leaving(client, None).map_err(retryable)?;
        }
        let actions = match next(upgrade_spec, members, self.spec.name.as_str(), self.host.wall_clock()) {
            Next::Done => {
                rebalance(self.spec, client);
                return self.end(client, upgrade_state, Phase::Done, "");
            }
            Next::Stopped(why) => return self.end(client, upgrade_state, Phase::Stopped, &why),
            Next::Actions(actions) => actions,
        };
        let (mut waits, mut blocked_since) = (Vec::new(), None);
        for act in actions {
            match act {
                // It takes nothing from the cluster.
                Action::Assign(node, Task::Stage) => self.assign(view, &node, Task::Stage)?,
                Action::Assign(node, task) => match self.check_health(view, task) {
                    Ok(()) => self.assign(view, &node, task)?,
                    Err(why) => blocked_since = Some(why),
                },
                Action::Renew(node) => {
                    let assignment = view.assignment_of(&node);
                    self.start_task(view, &node, None, assignment.task, assignment.cordoned_before)?;
                }
                Action::Complete(node) => self.complete(view, &node)?,
                Action::Drain(node) => match self.drain(view, &node)? {
                    DrainProgress::Drained if node == self.spec.name.as_str() => {
                        return Ok(Some(End::HandOver));
                    }
                    DrainProgress::Drained => {}
                    DrainProgress::Waiting(why) => waits.push(why),
                    DrainProgress::TimedOut(why) => {
                        return self.end(client, upgrade_state, Phase::Stopped, &why);
                    }
                },
            }
        }
        if let Some(why) = self.check_blocked_timeout(view, blocked_since.as_deref())? {
            return self.end(client, upgrade_state, Phase::Stopped, &why);
        }
        waits.extend(blocked_since);
        let busy = members.iter().filter(|member| member.assignment.is_some());
        waits.extend(busy.map(|member| format!("{}: {}", member.name, member.state(upgrade_spec))));
        if !plan.is_open(self.host.wall_clock()) {
            let windows: Vec<String> = plan.windows.iter().map(ToString::to_string).collect();
            waits.push(format!("the next node begins at {} UTC", windows.join(" or ")));
        }
        self.publish_status(client, upgrade_state, Phase::Running, &waits.join("; "))?;
        Ok(None)
    }

    /// Notes since when the next turn is held back, and says so when that is too long. `why`: what holds it back now.
    fn check_blocked_timeout(
        &self,
        view: &ClusterView<'_>,
        why: Option<&str>,
    ) -> Result<Option<String>, StepError> {
        let (upgrade_state, now) = (view.upgrade_state, self.host.wall_clock());
        let since =
            why.map(|_| upgrade_state.blocked_since.unwrap_or(now).max(upgrade_state.upgrade_spec.since));
        if since != upgrade_state.blocked_since {
            view.client
                .send(Method::Patch, PATH, Some(&set_blocked_since(since).body()))
                .map_err(retryable)?;
        }
        let is_late = since.is_some_and(|since| now.saturating_sub(since) > HELD * 60);
        Ok(why.filter(|_| is_late).map(|why| format!("no node could begin for {HELD} minutes: {why}")))
    }

    fn end(
        &self,
        client: &AdminClient<'_>,
        upgrade_state: &UpgradeState,
        phase: Phase,
        message: &str,
    ) -> Result<Option<End>, StepError> {
        // One that failed may well answer.
        set_leaving(client, None).map_err(retryable)?;
        self.publish_status(client, upgrade_state, phase, message)?;
        Ok(Some(End::Over))
    }

    fn publish_status(
        &self,
        client: &AdminClient<'_>,
        upgrade_state: &UpgradeState,
        phase: Phase,
        message: &str,
    ) -> Result<(), StepError> {
        if (upgrade_state.phase, upgrade_state.message.as_str()) == (phase, message) {
            return Ok(());
        }
        log::info!("{phase:?}: {message}");
        client.send(Method::Patch, PATH, Some(&set_status(phase, message).body())).map_err(retryable)
    }

    fn check_health(&self, view: &ClusterView<'_>, task: Task) -> Result<(), String> {
        let gate = HealthGate { client: view.client, spec: self.spec, role: self.role };
        gate.check(&view.nodes, &view.members)?;
        if task == Task::Drain { gate.replaces_pods() } else { Ok(()) }
    }

    fn assign(&self, view: &ClusterView<'_>, name: &str, task: Task) -> Result<(), StepError> {
        let cordoned_before =
            task == Task::Drain && view.node(name).is_some_and(|node| node.spec.unschedulable);
        log::info!("{name}: {task:?}");
        // With the turn in one request: a Node that nobody gives back would stay without pods.
        let cordon = (task == Task::Drain && !cordoned_before).then_some(true);
        self.start_task(view, name, cordon, task, cordoned_before)
    }

    /// Gives a machine a task that begins now.
    fn start_task(
        &self,
        view: &ClusterView<'_>,
        name: &str,
        cordon: Option<bool>,
        task: Task,
        cordoned_before: bool,
    ) -> Result<(), StepError> {
        if task.stops_servers() {
            self.shift_traffic_from(view, name)?;
        }
        let UpgradeSpec { plan, attempt, .. } = &view.upgrade_state.upgrade_spec;
        let (plan, attempt, since) = (plan.id.clone(), *attempt, self.host.wall_clock());
        view.patch(name, cordon, Some(&Assignment { plan, attempt, task, since, cordoned_before }))
    }

    /// Proxies lead new clients to other API servers than that of this machine, and another member of etcd leads.
    fn shift_traffic_from(&self, view: &ClusterView<'_>, name: &str) -> Result<(), StepError> {
        let is_plane = view.member(name).role == RoleName::ControlPlane;
        let leaves = is_plane && set_leaving(view.client, Some(name)).map_err(retryable)?;
        let change = match view.etcd_of(name, self.role) {
            Some(leader) => Change::announce(view.client, self.role, leader, self.spec.address(), HEARD)?,
            None => None,
        };
        if let Some(change) = change {
            change.make(view.lock)?;
        } else if leaves {
            self.host.sleep(HEARD);
        }
        Ok(())
    }

    /// Takes the turn back, and lets pods come again unless an operator keeps them away.
    fn complete(&self, view: &ClusterView<'_>, name: &str) -> Result<(), StepError> {
        log::info!("{name} is done at {}", date(self.host));
        view.patch(name, view.assignment_of(name).has_cordoned().then_some(false), None)
    }

    /// Has pods leave the node; once all have, the node may boot.
    fn drain(&self, view: &ClusterView<'_>, name: &str) -> Result<DrainProgress, StepError> {
        let upgrade_spec = &view.upgrade_state.upgrade_spec;
        let assignment = view.assignment_of(name);
        let node = view.node(name).expect("only Nodes are drained");
        let left = drain::evict_pods(view.client, node).map_err(retryable)?;
        let (late, why) = if !left.is_empty() {
            ("pods did not leave it", left.join(", "))
        } else if node.is_control_plane()
            // Another one may have failed in the minutes of the drain: without both, etcd has no quorum.
            && let Err(why) = self.check_health(view, Task::Boot)
        {
            ("it could not be restarted", why)
        } else {
            self.start_task(view, name, None, Task::Boot, assignment.cordoned_before)?;
            return Ok(DrainProgress::Drained);
        };
        if self.host.wall_clock().saturating_sub(assignment.since) < upgrade_spec.plan.drain * 60 {
            return Ok(DrainProgress::Waiting(format!("{name}: {why}")));
        }
        self.complete(view, name)?;
        Ok(DrainProgress::TimedOut(format!("{name}: {late} in {} minutes: {why}", upgrade_spec.plan.drain)))
    }
}

enum DrainProgress {
    Drained,
    /// What is waited for.
    Waiting(String),
    TimedOut(String),
}
