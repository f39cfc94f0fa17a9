//! One control plane conducts: it gives each node its turn and takes it back. All that it knows stands in the cluster, so another one goes
//! on where it stops.

pub mod cluster_view;
pub mod drain;
pub mod health_gate;

use std::net::SocketAddr;
use std::time::Duration;

use super::coordinator::cluster_view::{Scene, passing};
use super::coordinator::health_gate::Gate;
use super::etcd_leader::Change;
use super::state::PAUSE;
use crate::system::api::told;
use crate::system::cluster_dns::spread_again;
use host::api::admin_client::AdminClient;
use host::api::control_planes::set_leaving;
use host::api::lease;
use host::api::lease::Lock;
use host::api::objects::{List, Node};
use host::api::read::Reader;
use host::api::upgrade::{Known, PATH, hold, member, note, publish, read, say, take_kubelets};
use host::error::StepError;
use host::kube::{KubeError, Method};
use host::{Host, date};
use model::ports::UPGRADE;
use model::role::types::RoleName;
use model::role::{ControlPlaneRole, NodeSpec};
use model::upgrade::{Act, Member, Next, Order, Phase, Plan, Task, Turn, next};

/// Seconds for which the Lease is waited for before the plan is looked at again.
const LEASE: u64 = 60;
/// The time in which every proxy has heard which control plane leaves, and every control plane when etcd changes its leader: they ask every
/// three seconds.
const HEARD: Duration = Duration::from_secs(8);
/// Minutes for which a turn waits for the cluster to be well.
const HELD: u64 = 30;
/// The most bytes that a machine without a Node says of itself.
const LONGEST: usize = 8 << 10;

pub struct Conductor<'a> {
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

impl Conductor<'_> {
    /// Conducts whenever no other control plane does, until the upgrade is over or has stopped.
    pub fn run(&self) {
        loop {
            match self.conduct() {
                Ok(End::Over) => return,
                Ok(End::HandOver) => self.host.sleep(Duration::from_secs(30)),
                // The others' turn comes meanwhile, and the API may be silent for a moment.
                Err(error) => log::debug!("{error}"),
            }
            self.host.sleep(PAUSE);
        }
    }

    fn conduct(&self) -> Result<End, StepError> {
        let client = AdminClient::own_first(self.host, self.spec, self.role)?;
        if !matches!(read(&client).map_err(passing)?, Some(Known { phase: Phase::Running, .. })) {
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
                    told(&error.cause);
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
        let Some(known) = read(client).map_err(passing)? else { return Ok(Some(End::Over)) };
        let nodes = client.read::<List<Node>>("/api/v1/nodes").map_err(passing)?.items;
        let machines = known.machines.iter().map(|seen| self.ask(client, &known.order.plan, seen));
        let machines = machines.collect::<Result<Vec<_>, _>>().map_err(passing)?;
        let members = nodes.iter().map(member).chain(machines).collect();
        let end = self.act(&Scene { client, lock, known: &known, nodes, members })?;
        if !known.machines.is_empty() {
            publish(client).map_err(passing)?;
        }
        Ok(end)
    }

    /// Asks a machine without a Node how far it is; one that does not answer is as it was, and not ready.
    fn ask(&self, client: &AdminClient<'_>, plan: &Plan, seen: &Member) -> Result<Member, KubeError> {
        let address = SocketAddr::from((plan.machines[&seen.name].address, UPGRADE));
        let answer = if self.host.accepts(address, Duration::from_secs(1)) {
            self.host.read_url(&format!("http://{address}/"), Duration::from_secs(3)).ok()
        } else {
            None
        };
        // Anybody may have written it, and it is kept in the cluster.
        let answer = answer.filter(|text| text.len() <= LONGEST);
        let said = answer.and_then(|text| serde_json::from_str::<Member>(&text).ok());
        let now = match said.filter(|said| said.name == seen.name) {
            Some(said) => Member { role: seen.role, turn: seen.turn.clone(), ..said },
            None => Member { ready: false, ..seen.clone() },
        };
        if now != *seen {
            client.send(Method::Patch, PATH, Some(&note(&now).body()))?;
        }
        Ok(now)
    }

    fn act(&self, scene: &Scene<'_>) -> Result<Option<End>, StepError> {
        let Scene { client, known, members, .. } = scene;
        let order = &known.order;
        let plan = &order.plan;
        if known.kubelets != plan.kubernetes && members.iter().all(|member| member.has_new_api(plan)) {
            client
                .send(Method::Patch, PATH, Some(&take_kubelets(plan.kubernetes).body()))
                .map_err(passing)?;
        }
        if !members.iter().any(|member| member.leaves(plan)) {
            set_leaving(client, None).map_err(passing)?;
        }
        let acts = match next(order, members, self.spec.name.as_str(), self.host.wall_clock()) {
            Next::Done => {
                spread_again(self.spec, client);
                return self.end(client, known, Phase::Done, "");
            }
            Next::Stopped(why) => return self.end(client, known, Phase::Stopped, &why),
            Next::Acts(acts) => acts,
        };
        let (mut waits, mut held) = (Vec::new(), None);
        for act in acts {
            match act {
                // It takes nothing from the cluster.
                Act::Give(node, Task::Stage) => self.give(scene, &node, Task::Stage)?,
                Act::Give(node, task) => match self.may_begin(scene, task) {
                    Ok(()) => self.give(scene, &node, task)?,
                    Err(why) => held = Some(why),
                },
                Act::Renew(node) => {
                    let turn = scene.turn_of(&node);
                    self.hand(scene, &node, None, turn.task, turn.cordoned_before)?;
                }
                Act::Release(node) => self.release(scene, &node)?,
                Act::Empty(node) => match self.empty(scene, &node)? {
                    Leaving::Gone if node == self.spec.name.as_str() => return Ok(Some(End::HandOver)),
                    Leaving::Gone => {}
                    Leaving::Left(why) => waits.push(why),
                    Leaving::TooLate(why) => return self.end(client, known, Phase::Stopped, &why),
                },
            }
        }
        if let Some(why) = self.held_too_long(scene, held.as_deref())? {
            return self.end(client, known, Phase::Stopped, &why);
        }
        waits.extend(held);
        let busy = members.iter().filter(|member| member.turn.is_some());
        waits.extend(busy.map(|member| format!("{}: {}", member.name, member.state(order))));
        if !plan.is_open(self.host.wall_clock()) {
            let windows: Vec<String> = plan.windows.iter().map(ToString::to_string).collect();
            waits.push(format!("the next node begins at {} UTC", windows.join(" or ")));
        }
        self.say(client, known, Phase::Running, &waits.join("; "))?;
        Ok(None)
    }

    /// Notes since when the next turn is held back, and says so when that is too long. `why`: what holds it back now.
    fn held_too_long(&self, scene: &Scene<'_>, why: Option<&str>) -> Result<Option<String>, StepError> {
        let (known, now) = (scene.known, self.host.wall_clock());
        let since = why.map(|_| known.held.unwrap_or(now).max(known.order.since));
        if since != known.held {
            scene.client.send(Method::Patch, PATH, Some(&hold(since).body())).map_err(passing)?;
        }
        let is_late = since.is_some_and(|since| now.saturating_sub(since) > HELD * 60);
        Ok(why.filter(|_| is_late).map(|why| format!("no node could begin for {HELD} minutes: {why}")))
    }

    fn end(
        &self,
        client: &AdminClient<'_>,
        known: &Known,
        phase: Phase,
        said: &str,
    ) -> Result<Option<End>, StepError> {
        // One that failed may well answer.
        set_leaving(client, None).map_err(passing)?;
        self.say(client, known, phase, said)?;
        Ok(Some(End::Over))
    }

    fn say(
        &self,
        client: &AdminClient<'_>,
        known: &Known,
        phase: Phase,
        said: &str,
    ) -> Result<(), StepError> {
        if (known.phase, known.said.as_str()) == (phase, said) {
            return Ok(());
        }
        log::info!("{phase:?}: {said}");
        client.send(Method::Patch, PATH, Some(&say(phase, said).body())).map_err(passing)
    }

    fn may_begin(&self, scene: &Scene<'_>, task: Task) -> Result<(), String> {
        let gate = Gate { client: scene.client, spec: self.spec, role: self.role };
        gate.check(&scene.nodes, &scene.members)?;
        if task == Task::Drain { gate.replaces_pods() } else { Ok(()) }
    }

    fn give(&self, scene: &Scene<'_>, name: &str, task: Task) -> Result<(), StepError> {
        let cordoned_before =
            task == Task::Drain && scene.node(name).is_some_and(|node| node.spec.unschedulable);
        log::info!("{name}: {task:?}");
        // With the turn in one request: a Node that nobody gives back would stay without pods.
        let cordon = (task == Task::Drain && !cordoned_before).then_some(true);
        self.hand(scene, name, cordon, task, cordoned_before)
    }

    /// Gives a machine a task that begins now.
    fn hand(
        &self,
        scene: &Scene<'_>,
        name: &str,
        cordon: Option<bool>,
        task: Task,
        cordoned_before: bool,
    ) -> Result<(), StepError> {
        if task.stops_servers() {
            self.lead_away(scene, name)?;
        }
        let Order { plan, attempt, .. } = &scene.known.order;
        let (plan, attempt, since) = (plan.id.clone(), *attempt, self.host.wall_clock());
        scene.patch(name, cordon, Some(&Turn { plan, attempt, task, since, cordoned_before }))
    }

    /// Proxies lead new clients to other API servers than that of this machine, and another member of etcd leads.
    fn lead_away(&self, scene: &Scene<'_>, name: &str) -> Result<(), StepError> {
        let is_plane = scene.member(name).role == RoleName::ControlPlane;
        let leaves = is_plane && set_leaving(scene.client, Some(name)).map_err(passing)?;
        let change = match scene.etcd_of(name, self.role) {
            Some(leader) => Change::announce(scene.client, self.role, leader, self.spec.address(), HEARD)?,
            None => None,
        };
        if let Some(change) = change {
            change.make(scene.lock)?;
        } else if leaves {
            self.host.sleep(HEARD);
        }
        Ok(())
    }

    /// Takes the turn back, and lets pods come again unless an operator keeps them away.
    fn release(&self, scene: &Scene<'_>, name: &str) -> Result<(), StepError> {
        log::info!("{name} is done at {}", date(self.host));
        scene.patch(name, scene.turn_of(name).has_cordoned().then_some(false), None)
    }

    /// Has pods leave the node; once all have, the node may boot.
    fn empty(&self, scene: &Scene<'_>, name: &str) -> Result<Leaving, StepError> {
        let order = &scene.known.order;
        let turn = scene.turn_of(name);
        let node = scene.node(name).expect("only Nodes are drained");
        let left = drain::empty(scene.client, node).map_err(passing)?;
        let (late, why) = if !left.is_empty() {
            ("pods did not leave it", left.join(", "))
        } else if node.is_control_plane()
            // Another one may have failed in the minutes of the drain: without both, etcd has no quorum.
            && let Err(why) = self.may_begin(scene, Task::Boot)
        {
            ("it could not be restarted", why)
        } else {
            self.hand(scene, name, None, Task::Boot, turn.cordoned_before)?;
            return Ok(Leaving::Gone);
        };
        if self.host.wall_clock().saturating_sub(turn.since) < order.plan.drain * 60 {
            return Ok(Leaving::Left(format!("{name}: {why}")));
        }
        self.release(scene, name)?;
        Ok(Leaving::TooLate(format!("{name}: {late} in {} minutes: {why}", order.plan.drain)))
    }
}

enum Leaving {
    Gone,
    /// What is waited for.
    Left(String),
    TooLate(String),
}
