//! Draws from a seed what an operation does to a cluster, what goes wrong, and what was wrong before.

use super::view::seconds_since_epoch;
use super::world::{APPLICATION, Access, CHANGE, COMPONENTS, FLANNEL, Kind, NEVER, Random, Rollout, World};
use crate::health::done::Expectation;
use model::node_api::views::FaultKind;
use model::paths::unit;

/// No wait of a scenario lasts until this time.
const HORIZON: f64 = CHANGE + 500.0;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Operation {
    Watch,
    Up,
    /// `apply`, `upgrade`, a rollback or a rotation.
    Rollout,
    ResumedRollout,
    Reboot,
    RestartKubelet,
    RestartScheduler,
    RestartAgent,
    RenewCertificates,
    Rejoin,
    Defrag,
    Restore,
    Unfence,
}

pub struct Scenario {
    pub world: World,
    pub random: Random,
    pub expectation: Expectation,
    /// When the command starts to wait.
    pub start: f64,
    /// From this time on, the change has taken effect, and the API shows it.
    pub holds_from: f64,
    /// Whether something is wrong that the operation has neither caused nor is meant to repair.
    pub has_earlier_fault: bool,
    /// The processes that the operation has restarted, by node and name.
    restarted: Vec<(String, &'static str)>,
}

impl Scenario {
    pub fn new(operation: Operation, seed: u64) -> Self {
        use Operation::*;
        let mut random = Random(seed ^ ((operation as u64) << 32));
        let access = match operation {
            // An agent without facts shows nothing of a restart that is still queued.
            _ if random.chance(0.2) && operation != RestartAgent => Access::WithoutFacts,
            Up if random.chance(0.3) => Access::WithoutCredential,
            Reboot | RestartKubelet | RestartScheduler | Rejoin | Defrag | Unfence if random.chance(0.2) => {
                Access::WithoutKubeconfig
            }
            _ => Access::Full,
        };
        let mut scenario = Self {
            world: World::new(3, "", access),
            start: CHANGE + random.between(0.0, 2.0),
            random,
            expectation: Expectation::default(),
            holds_from: CHANGE,
            has_earlier_fault: false,
            restarted: Vec::new(),
        };
        scenario.draw_delays();
        scenario.draw_earlier_fault(operation);
        scenario.act(operation);
        scenario.draw_new_fault(operation);
        scenario.holds_from = scenario.holds_from.max(scenario.last_recovery());
        scenario
    }

    /// Without facts, an ending relies on short delays and on short runs between two crashes.
    fn has_facts(&self) -> bool {
        matches!(self.world.access, Access::Full | Access::WithoutKubeconfig)
    }

    fn draw_delays(&mut self) {
        let longest = if self.world.access == Access::WithoutFacts { 1.5 } else { 25.0 };
        self.world.machines.iter_mut().for_each(|it| it.lag = self.random.delay(longest));
        for process in &mut self.world.processes {
            process.lag = self.random.delay(longest);
            process.warm_up = process.warm_up.map(|_| 1.0 + self.random.delay(20.0));
        }
        self.world.unreliable_until = CHANGE + self.random.between(-10.0, 40.0);
    }

    fn draw_earlier_fault(&mut self, operation: Operation) {
        use Operation::*;
        self.has_earlier_fault = self.random.chance(0.5);
        if !self.has_earlier_fault {
            return;
        }
        // An operation that starts without a working cluster cannot tell the other faults from its own effects.
        let kinds = match operation {
            Watch | Up => 3.0,
            ResumedRollout | Restore | Unfence => 5.0,
            _ => 6.0,
        };
        let (world, since) = (&mut self.world, CHANGE - self.random.between(6.0, 90.0));
        match self.random.between(0.0, kinds) as u8 {
            0 => world.machine_mut("w2").faults.push((0.0..NEVER, FaultKind::DiskFull, "/srv/data")),
            1 => world.machine_mut("w2").is_cordoned = true,
            2 => world.is_ca_expiring = true,
            3 => world.power_off("w3", since..NEVER),
            4 => self.crash_since("w2", unit::CHRONY, since - 30.0),
            _ => self.crash_since("w2", "kube-proxy", since - 60.0),
        }
    }

    fn crash_since(&mut self, node: &str, name: &'static str, time: f64) {
        self.world.process_mut(node, name).stop(time, 1);
        self.world.process_mut(node, name).start(time + 1.0);
        self.crash(node, name, usize::MAX, 1.0);
    }

    /// Ends the process's last run, and the following ones, `count` times. The first lasts at most `secs`.
    fn crash(&mut self, node: &str, name: &str, count: usize, secs: f64) {
        let has_facts = self.has_facts();
        let (process, random) = (self.world.process_mut(node, name), &mut self.random);
        let mut secs = random.between(secs / 3.0, secs);
        for _ in 0..count {
            let start = process.runs[process.runs.len() - 1].start;
            // A process that is going to crash fails its readiness probe.
            let end = start + secs.min(process.warm_up.unwrap_or(NEVER) * 0.9);
            process.stop(end, 1);
            if end > HORIZON {
                return;
            }
            process.start(end + random.between(if has_facts { 0.3 } else { 1.5 }, 4.0));
            // A later run may last longer than the time for which a first one is watched.
            secs = if has_facts && secs > 2.0 { (secs * random.between(1.0, 1.3)).min(12.0) } else { secs };
        }
    }

    /// Stops a process at `time`, and starts it again at `start` or a little later.
    fn restart(&mut self, node: &str, name: &'static str, time: f64, start: f64) -> f64 {
        let is_unit = self.world.process(node, name).kind == Kind::Unit;
        // An agent without facts does not report a unit that is starting.
        let start = start + 0.1 + self.random.delay(if is_unit && !self.has_facts() { 0.5 } else { 15.0 });
        let process = self.world.process_mut(node, name);
        process.stop(time, 0);
        process.start(start);
        self.restarted.push((node.into(), name));
        start
    }

    fn reboot(&mut self, node: &str, time: f64) {
        let booted = time + self.random.between(6.0, 20.0);
        self.world.power_off(node, time..booted);
        let kubelet = self.restart(node, unit::KUBELET, time, booted);
        let others = self.world.processes.iter().filter(|it| it.node == node && it.name != unit::KUBELET);
        for name in Vec::from_iter(others.map(|it| it.name)) {
            self.restart(node, name, time, kubelet);
        }
    }

    fn act(&mut self, operation: Operation) {
        use Operation::*;
        let (now, nodes) = (CHANGE, ["cp1", "w1", "w2", "w3"]);
        let on = Vec::from_iter(
            self.world.machines.iter().filter(|it| it.off.start == NEVER).map(|it| it.name.clone()),
        );
        // A node may act on a request only after the command has started to wait.
        let queued = now + if self.has_facts() { self.random.between(0.0, 6.0) } else { 0.0 };
        self.expectation = match operation {
            Watch | Up => {
                nodes.iter().for_each(|it| self.reboot(it, now));
                if operation == Watch {
                    Expectation::healthy(nodes)
                } else {
                    // `up` reads from the consoles that the agents have finished.
                    self.start = nodes
                        .iter()
                        .map(|it| self.world.process(it, unit::AGENT).works_from())
                        .fold(now, f64::max);
                    Expectation::up(
                        self.world
                            .machines
                            .iter()
                            .map(|it| (it.name.clone(), Some(seconds_since_epoch(it.off.end)))),
                    )
                }
            }
            Rollout | ResumedRollout => {
                if self.random.chance(0.5) {
                    self.reboot("w1", now);
                } else {
                    self.restart("cp1", "kube-apiserver", now, now);
                }
                if self.random.chance(0.6) {
                    self.roll_out_flannel(on.len() == nodes.len());
                }
                Expectation::rollout(["cp1", "w1"])
            }
            Reboot => {
                let node = if self.random.chance(0.5) { "cp1" } else { "w1" };
                self.reboot(node, queued);
                Expectation::reboot([node])
            }
            RestartKubelet => {
                self.repair("w1", unit::KUBELET, queued);
                Expectation::restart_unit("w1", "kubelet")
            }
            RestartScheduler => {
                self.repair("cp1", "kube-scheduler", queued);
                Expectation::restart_container("cp1", "kube-scheduler")
            }
            RestartAgent => {
                self.restart("w1", unit::AGENT, queued, queued);
                Expectation::restart_unit("w1", "kindling").and(Expectation::ready(["w1"]))
            }
            RenewCertificates => {
                for name in COMPONENTS.into_iter().chain([unit::KUBELET]) {
                    self.restart("cp1", name, now, now);
                }
                Expectation::ready(["cp1"])
            }
            Rejoin => {
                self.restart("cp1", "etcd", now, now);
                Expectation::ready(["cp1"]).and(Expectation::defrag(["cp1"]))
            }
            Defrag => {
                self.holds_from =
                    if self.random.chance(0.2) { NEVER } else { now + self.random.between(0.0, 9.0) };
                self.world.machine_mut("cp1").faults.push((0.0..self.holds_from, FaultKind::Etcd, "etcd"));
                Expectation::defrag(["cp1"])
            }
            Restore | Unfence => {
                let outage = if operation == Unfence || self.random.chance(0.5) { now - 20.0 } else { now };
                for name in COMPONENTS {
                    self.restart("cp1", name, outage, now);
                }
                if operation == Unfence {
                    Expectation::recovery(["cp1"])
                } else {
                    self.restore_snapshot(&on);
                    Expectation::restore(&on)
                }
            }
        };
    }

    /// Restarts a process, which may have been crashing.
    fn repair(&mut self, node: &str, name: &'static str, time: f64) {
        if self.random.chance(0.4) {
            self.crash_since(node, name, CHANGE - 60.0);
        }
        self.restart(node, name, time, time);
    }

    /// The controller replaces one pod at a time, and none while a node is off.
    fn roll_out_flannel(&mut self, are_all_on: bool) {
        let observed = if self.random.chance(0.05) { NEVER } else { CHANGE + self.random.between(0.0, 45.0) };
        let (mut time, mut replaced) = (observed, Vec::new());
        for node in ["cp1", "w1", "w2", "w3"].into_iter().filter(|_| are_all_on && observed < NEVER) {
            time = self.world.process(node, FLANNEL).works_from().max(time) + self.random.between(0.1, 8.0);
            replaced.push(time + self.world.process(node, FLANNEL).lag);
            self.restart(node, FLANNEL, time, time);
            time = self.world.process(node, FLANNEL).works_from();
        }
        self.holds_from = observed;
        self.world.rollout = Some(Rollout { observed, replaced });
    }

    fn restore_snapshot(&mut self, nodes: &[String]) {
        self.world.restore = Some((CHANGE, CHANGE - 8.0));
        for node in nodes {
            self.restart(node, unit::KUBELET, CHANGE, CHANGE);
        }
        if self.random.chance(0.3) {
            self.world.process_mut("w1", APPLICATION).stop(CHANGE - 7.0, 137);
            let (kubelet, pod) =
                (self.world.process("w1", unit::KUBELET), self.world.process("w1", APPLICATION));
            self.world.volume_lost = kubelet.works_from() + pod.lag + self.random.between(3.0, 15.0);
            self.holds_from = NEVER;
        }
    }

    fn draw_new_fault(&mut self, operation: Operation) {
        let is_judged = |(node, name): &&(String, &'static str)| {
            let kind = self.world.process(node, name).kind;
            let is_visible = match self.world.access {
                Access::WithoutKubeconfig => matches!(kind, Kind::Unit | Kind::StaticPod),
                Access::WithoutCredential => false,
                _ => kind != Kind::Application,
            };
            is_visible && *name != unit::AGENT
        };
        let candidates = Vec::from_iter(self.restarted.iter().filter(is_judged).cloned());
        if candidates.is_empty() || self.random.chance(0.4) {
            return;
        }
        let (node, name) = candidates[self.random.between(0.0, candidates.len() as f64) as usize].clone();
        let secs = match operation {
            _ if !self.has_facts() => 1.5,
            Operation::RestartKubelet => 9.0,
            _ => 3.9,
        };
        let booted = self.world.machine_mut(&node).off.end;
        match self.random.between(0.0, 10.0) as u8 {
            0..=5 => {
                let count = self.random.between(1.0, 5.0) as usize;
                self.crash(&node, name, count, secs);
            }
            6 if operation == Operation::Reboot => {
                self.world.machine_mut(&node).faults.push((
                    booted..NEVER,
                    FaultKind::DiskUnavailable,
                    "/srv/data",
                ));
                self.holds_from = NEVER;
            }
            7 if booted < NEVER => {
                let off = self.world.machine_mut(&node).off.start;
                self.world.power_off(&node, off..NEVER);
            }
            8 => {
                self.crash(&node, name, 1, secs);
                self.world.process_mut(&node, name).runs.pop();
            }
            _ => self.crash(&node, name, usize::MAX, secs),
        }
    }

    /// Returns when the last restarted process works, and the API shows that, as far as the workstation can know.
    fn last_recovery(&self) -> f64 {
        let world = &self.world;
        let recovery = |(node, name): &(String, &'static str)| {
            let (process, machine) =
                (world.process(node, name), world.machines.iter().find(|it| it.name == *node).unwrap());
            let started = process.runs[process.runs.len() - 1].start;
            match (process.kind, world.access) {
                (Kind::Unit, _) if process.works_from() == NEVER => NEVER,
                (Kind::Application, _) => CHANGE,
                (Kind::Unit, Access::Full) if *name == unit::KUBELET => {
                    let node_updated = process
                        .runs
                        .iter()
                        .find(|it| it.start >= machine.off.end)
                        .map(|it| it.start + machine.lag);
                    // The node reports whole seconds, so the Lease may be from just before the start.
                    let has_paused = process.runs[process.runs.len() - 2].end < started - 3.0;
                    let renewed = started + process.lag - if has_paused { 0.0 } else { 3.0 };
                    process.works_from().max(renewed).max(node_updated.unwrap_or(0.0))
                }
                (Kind::Unit, _) => process.works_from(),
                (Kind::StaticPod, Access::WithoutKubeconfig) if process.works_from() < NEVER => started,
                (Kind::StaticPod, Access::WithoutKubeconfig) => NEVER,
                (_, Access::WithoutKubeconfig) => CHANGE,
                _ => process.works_from() + process.lag,
            }
        };
        self.restarted.iter().map(recovery).fold(CHANGE, f64::max)
    }
}
