//! Coordinates an upgrade: assigns tasks to nodes and removes the assignments when the tasks are complete.
//!
//! The coordinator is the control plane node that holds the coordinator Lease. The upgrade's state is stored in the
//! cluster, so another control plane node can take over at any point.

pub mod cluster_view;
pub mod health_gate;
mod status;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::coordinator::cluster_view::{ClusterView, retryable};
use super::coordinator::health_gate::HealthGate;
use super::coordinator::status::{MAX_BLOCKED_MINUTES, StatusWriter};
use super::etcd_leader::LeadershipTransfer;
use super::state::POLL_INTERVAL;
use crate::system::api::log_wait;
use crate::system::cluster_dns::rebalance;
use crate::system::drain::{self, RebootDrain};
use host::api::admin_client::AdminClient;
use host::api::control_planes::set_leaving;
use host::api::lease;
use host::api::lease::Lock;
use host::api::read::Reader;
use host::api::upgrade::{
    UpgradeState, node_status, publish, read, set_host_status, set_max_kubelet_version, update,
};
use host::error::StepError;
use host::kube::KubeError;
use host::retry::Reason;
use host::{Host, date};
use model::ports::UPGRADE;
use model::role::types::RoleName;
use model::role::{ControlPlaneRole, NodeSpec};
use model::text::output::short_list;
use model::upgrade::{Action, Assignment, Next, NodeStatus, Phase, Plan, Task, UpgradeSpec, next};

/// How long to wait for the coordinator Lease before checking again whether the upgrade is still running.
const LEASE_WAIT_SECS: u64 = 60;
/// The delay between announcing an API server shutdown or an etcd leadership transfer and carrying it out.
///
/// The API server proxies and the control plane nodes poll the cluster for these announcements every three seconds. The
/// delay gives all of them time to see the announcement.
const ANNOUNCEMENT_DELAY: Duration = Duration::from_secs(8);
/// How long a drain may make no progress before it evicts all remaining pods at once. A drain timeout of less than six
/// minutes shortens this time to a third of that timeout.
const MAX_DRAIN_STALL: Duration = Duration::from_secs(120);
/// The maximum size of the upgrade status that the coordinator accepts from a load balancer or external etcd node.
const MAX_STATUS_BYTES: usize = 8 << 10;

pub struct Coordinator<'a> {
    pub host: &'a dyn Host,
    pub spec: &'a NodeSpec,
    pub role: &'a ControlPlaneRole,
}

/// The drains in progress, keyed by node name and start time.
///
/// This is the only state that is not stored in the cluster. A new coordinator lists each node's pods again.
pub type Drains = BTreeMap<(String, u64), RebootDrain>;

/// The reason why this node stops acting as the upgrade coordinator.
pub enum End {
    /// The upgrade has finished, or has stopped and needs an operator.
    Over,
    /// This node is about to reboot, so another control plane node must take over.
    HandOver,
}

impl Coordinator<'_> {
    /// Competes for the coordinator Lease, and coordinates the upgrade while this node holds the Lease.
    ///
    /// Returns when the upgrade finishes or stops.
    pub fn run(&self) {
        loop {
            match self.coordinate() {
                Ok(End::Over) => return,
                Ok(End::HandOver) => self.host.sleep(Duration::from_secs(30)),
                // Errors are expected while another node holds the Lease or the API is briefly unreachable.
                Err(error) => log::debug!("{error}"),
            }
            self.host.sleep(POLL_INTERVAL);
        }
    }

    fn coordinate(&self) -> Result<End, StepError> {
        let client = AdminClient::own_first(self.host, self.spec, self.role)?;
        if !matches!(read(&client).map_err(retryable)?, Some(UpgradeState { phase: Phase::Running, .. })) {
            return Ok(End::Over);
        }
        let name = self.spec.name.as_str();
        let lock = lease::acquire(&client, lease::UPGRADE, name, LEASE_WAIT_SECS, &mut |_| {})?;
        log::info!("this node is now the upgrade coordinator");
        let mut drains = Drains::new();
        let end = loop {
            match self.step(&client, &lock, &mut drains) {
                Ok(None) => {}
                Ok(Some(end)) => break end,
                Err(error) if error.retry => {
                    log_wait(&error.cause);
                    // The client certificate may expire while the upgrade is paused or waits for a maintenance window.
                    // The Lease check then fails, and the next call of `coordinate` issues a new certificate.
                    lock.check()?;
                }
                Err(error) => {
                    log::warn!("cannot coordinate the upgrade: {error}");
                    return Err(error);
                }
            }
            // If the renewal fails, assume that another node holds the Lease.
            lock.keep()?;
            self.host.sleep(POLL_INTERVAL);
        };
        lock.release();
        Ok(end)
    }

    /// Polls the cluster once and performs the upgrade actions that are due. Returns `Some` if this node must stop
    /// coordinating.
    ///
    /// Before each write, the API client checks that this node still holds the coordinator Lease.
    pub fn step(
        &self,
        client: &AdminClient<'_>,
        lock: &Lock<'_>,
        drains: &mut Drains,
    ) -> Result<Option<End>, StepError> {
        let check_lease = || lock.check();
        let client = &client.fenced(&check_lease);
        let Some(upgrade_state) = &read(client).map_err(retryable)? else { return Ok(Some(End::Over)) };
        let status = StatusWriter { client, upgrade_state };
        let end = self
            .read_cluster(client, lock, upgrade_state)
            .map_err(retryable)
            .and_then(|view| self.act(&view, &status, drains))
            .or_else(|error| status.report_error(error))?;
        if !upgrade_state.machines.is_empty() {
            publish(client).map_err(retryable)?;
        }
        Ok(end)
    }

    /// Lists the Nodes, and polls each load balancer and external etcd node for its upgrade status.
    fn read_cluster<'a>(
        &self,
        client: &'a AdminClient<'a>,
        lock: &'a Lock<'a>,
        upgrade_state: &'a UpgradeState,
    ) -> Result<ClusterView<'a>, KubeError> {
        let nodes = client.nodes()?;
        let mut members: Vec<NodeStatus> = nodes.iter().map(node_status).collect();
        for last_status in &upgrade_state.machines {
            members.push(self.poll_host(client, &upgrade_state.upgrade_spec.plan, last_status)?);
        }
        Ok(ClusterView { client, lock, upgrade_state, nodes, members })
    }

    /// Polls a load balancer or external etcd node for its upgrade status, and stores the status in the cluster if it
    /// has changed.
    ///
    /// A host that does not respond keeps its last status but is marked as not ready.
    fn poll_host(
        &self,
        client: &AdminClient<'_>,
        plan: &Plan,
        last_status: &NodeStatus,
    ) -> Result<NodeStatus, KubeError> {
        let address = SocketAddr::from((plan.machines[&last_status.name].address, UPGRADE));
        let response = if self.host.accepts(address, Duration::from_secs(1)) {
            self.host.read_url(&format!("http://{address}/"), Duration::from_secs(3)).ok()
        } else {
            None
        };
        // Limit the size, because the response is unauthenticated and is stored in the cluster.
        let response = response.filter(|text| text.len() <= MAX_STATUS_BYTES);
        let reported = response.and_then(|text| serde_json::from_str::<NodeStatus>(&text).ok());
        let now = match reported.filter(|reported| reported.name == last_status.name) {
            Some(reported) => {
                NodeStatus { role: last_status.role, assignment: last_status.assignment.clone(), ..reported }
            }
            None => NodeStatus { ready: false, ..last_status.clone() },
        };
        if now != *last_status {
            update(client, &set_host_status(&now))?;
        }
        Ok(now)
    }

    fn act(
        &self,
        view: &ClusterView<'_>,
        status: &StatusWriter<'_>,
        drains: &mut Drains,
    ) -> Result<Option<End>, StepError> {
        let ClusterView { client, upgrade_state, members, .. } = view;
        let upgrade_spec = &upgrade_state.upgrade_spec;
        let plan = &upgrade_spec.plan;
        if upgrade_state.kubelets != plan.kubernetes && members.iter().all(|member| member.has_new_api(plan))
        {
            update(*client, &set_max_kubelet_version(plan.kubernetes)).map_err(retryable)?;
        }
        if !members.iter().any(|member| member.stops_api_server(plan)) {
            set_leaving(client, None).map_err(retryable)?;
        }
        let actions = match next(upgrade_spec, members, self.spec.name.as_str(), self.host.wall_clock()) {
            Next::Done => {
                rebalance(self.spec, client);
                return status.end(Phase::Done, "");
            }
            Next::Stopped(why) => return status.end(Phase::Stopped, &why),
            Next::Actions(actions) => actions,
        };
        let (mut waits, mut blocker) = (Vec::new(), None);
        for action in actions {
            match action {
                // Staging does not disrupt the cluster, so it needs no health check.
                Action::Assign(node, Task::Stage) => self.assign(view, &node, Task::Stage)?,
                Action::Assign(node, task) => match self.check_health(view, task) {
                    Ok(()) => self.assign(view, &node, task)?,
                    Err(reason) => blocker = Some(reason.text),
                },
                Action::Renew(node) => {
                    let assignment = view.assignment_of(&node);
                    self.start_task(view, &node, None, assignment.task, assignment.cordoned_before)?;
                }
                Action::Complete(node) => self.complete(view, &node)?,
                Action::Drain(node) => match self.drain(view, &node, drains)? {
                    DrainProgress::Drained if node == self.spec.name.as_str() => {
                        return Ok(Some(End::HandOver));
                    }
                    DrainProgress::Drained => {}
                    DrainProgress::Waiting(why) => waits.push(why),
                    DrainProgress::TimedOut(why) => {
                        return status.end(Phase::Stopped, &why);
                    }
                },
            }
        }
        if status.track_blocked(blocker.is_some())?
            && let Some(why) = &blocker
        {
            let message = format!(
                "health checks blocked the upgrade of the next node for {MAX_BLOCKED_MINUTES} minutes: {why}"
            );
            return status.end(Phase::Stopped, &message);
        }
        waits.extend(blocker);
        let busy = members.iter().filter(|member| member.assignment.is_some());
        waits.extend(busy.map(|member| format!("{}: {}", member.name, member.state(upgrade_spec))));
        if !plan.is_open(self.host.wall_clock()) {
            let windows: Vec<String> = plan.windows.iter().map(ToString::to_string).collect();
            waits.push(format!("waiting for the next maintenance window: {} UTC", windows.join(" or ")));
        }
        status.set(Phase::Running, &waits.join("; "))?;
        Ok(None)
    }

    fn check_health(&self, view: &ClusterView<'_>, task: Task) -> Result<(), Reason> {
        let gate = HealthGate { client: view.client, spec: self.spec, role: self.role };
        gate.check(&view.nodes, &view.members)?;
        if task == Task::Drain { gate.check_component_leaders() } else { Ok(()) }
    }

    fn assign(&self, view: &ClusterView<'_>, name: &str, task: Task) -> Result<(), StepError> {
        let cordoned_before =
            task == Task::Drain && view.node(name).is_some_and(|node| node.spec.unschedulable);
        log::info!("{name}: assigning task {task:?}");
        // Cordon and assign in one request. A cordoned Node without an assignment would never be uncordoned.
        let cordon = (task == Task::Drain && !cordoned_before).then_some(true);
        self.start_task(view, name, cordon, task, cordoned_before)
    }

    /// Assigns `task` to the node `name`, with the current time as the start time.
    ///
    /// If the task stops the node's API server or etcd member, first moves traffic off the node.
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

    /// Tells the API server proxies to stop routing new connections to the node `name`. If that node runs the etcd
    /// leader, also transfers leadership to another member.
    fn shift_traffic_from(&self, view: &ClusterView<'_>, name: &str) -> Result<(), StepError> {
        let is_control_plane = view.member(name).role == RoleName::ControlPlane;
        let leaves = is_control_plane && set_leaving(view.client, Some(name)).map_err(retryable)?;
        let transfer = match view.etcd_of(name, self.role) {
            Some(leader) => LeadershipTransfer::announce(
                view.client,
                self.role,
                leader,
                self.spec.address(),
                ANNOUNCEMENT_DELAY,
            )?,
            None => None,
        };
        if let Some(transfer) = transfer {
            transfer.execute(view.lock)?;
        } else if leaves {
            self.host.sleep(ANNOUNCEMENT_DELAY);
        }
        Ok(())
    }

    /// Removes the node's task assignment, and uncordons the node if the upgrade cordoned it.
    fn complete(&self, view: &ClusterView<'_>, name: &str) -> Result<(), StepError> {
        log::info!("{name}: clearing its upgrade task assignment at {}", date(self.host));
        view.patch(name, view.assignment_of(name).has_cordoned().then_some(false), None)
    }

    /// Evicts the node's pods. Once all of them are gone, assigns the reboot task to the node.
    fn drain(
        &self,
        view: &ClusterView<'_>,
        name: &str,
        drains: &mut Drains,
    ) -> Result<DrainProgress, StepError> {
        let upgrade_spec = &view.upgrade_state.upgrade_spec;
        let assignment = view.assignment_of(name);
        let node = view.node(name).expect("a node that is being drained should have a Node object");
        let timeout = Duration::from_secs(upgrade_spec.plan.drain * 60);
        let options = drain::Options {
            max_stall: MAX_DRAIN_STALL.min(timeout / 3),
            force: upgrade_spec.plan.force_drain.contains(name),
        };
        let drain = drains.entry((name.to_owned(), assignment.since)).or_default();
        let remaining = drain.advance(view.client, node, options).map_err(retryable)?;
        let (timeout_summary, why) = if !remaining.is_empty() {
            // Keep the status short, because every node polls it.
            ("drain timed out", short_list(&remaining))
        } else if node.is_control_plane()
            // Another node may have failed during the drain. Rebooting this node too would cost etcd its quorum.
            && let Err(reason) = self.check_health(view, Task::Boot)
        {
            ("health checks still block the reboot", reason.text)
        } else {
            self.start_task(view, name, None, Task::Boot, assignment.cordoned_before)?;
            return Ok(DrainProgress::Drained);
        };
        if self.host.wall_clock().saturating_sub(assignment.since) < timeout.as_secs() {
            return Ok(DrainProgress::Waiting(format!("{name}: {why}")));
        }
        self.complete(view, name)?;
        Ok(DrainProgress::TimedOut(format!(
            "{name}: {timeout_summary} after {} minutes: {why}",
            upgrade_spec.plan.drain
        )))
    }
}

enum DrainProgress {
    Drained,
    /// The drain is still in progress. The message says what it is waiting for.
    Waiting(String),
    TimedOut(String),
}
