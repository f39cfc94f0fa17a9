//! A node for which `up` waits: what its console, its disk and the API show of it.

use std::time::{Duration, Instant};

use super::api::ApiNode;
use super::driver::Driver;
use super::machine::Machine;
use super::state::{PowerOn, StateDirectory, wall_clock};
use super::watch::{Phase, Progress, Tail};
use model::status::{ConsoleLine, State};

/// Seconds after which a failed agent that logs nothing is given up: its unit starts it again after 15 s.
const MAX_IDLE_SECS: f64 = 90.0;
/// The same limit for an emulated VM, which may have to wait for a CPU.
const MAX_EMULATED_IDLE_SECS: f64 = 300.0;

/// A node for which `up` waits.
pub struct Watched {
    pub machine: Machine,
    pub progress: Progress,
    pub api: Option<ApiNode>,
    /// Seconds from power-on to the first time the API showed it Ready.
    pub ready_after: Option<f64>,
    /// Whether the node has stopped.
    pub ended: bool,
    was_off: bool,
    on: PowerOn,
    tail: Tail,
    first_look: bool,
    next_check: Instant,
    /// The heartbeat that the API showed first; a later one proves that the kubelet runs.
    first_heartbeat: Option<i64>,
}

impl Watched {
    pub fn new(state_directory: &StateDirectory, machine: &Machine) -> Self {
        let on = state_directory.power_on(&machine.name).unwrap_or(PowerOn { at: 0.0, console: 0 });
        Self {
            machine: machine.clone(),
            progress: Progress::default(),
            api: None,
            ready_after: None,
            ended: false,
            was_off: false,
            tail: Tail::new(state_directory.console(&machine.name), on.console),
            on,
            first_look: true,
            next_check: Instant::now() + Duration::from_secs(1),
            first_heartbeat: None,
        }
    }

    /// A node that is powered on later.
    pub fn waiting(state_directory: &StateDirectory, machine: &Machine) -> Self {
        let progress = Progress {
            phase: Phase::Waiting,
            doing: "waiting to power on until the earlier nodes and their pods are Ready".into(),
            ..Progress::default()
        };
        Self { progress, ..Self::new(state_directory, machine) }
    }

    pub fn since_power_on(&self) -> f64 {
        (wall_clock().as_secs_f64() - self.on.at).max(0.0)
    }

    pub fn look(&mut self, driver: &dyn Driver) {
        if self.progress.phase == Phase::Waiting {
            return;
        }
        let now = self.since_power_on();
        // The time of a line that was there before the watch began is not known.
        let at = if self.first_look && now > 2.0 { None } else { Some(now) };
        self.first_look = false;
        for line in self.tail.lines() {
            if let Some(line) = ConsoleLine::parse(&line) {
                self.progress.hear(&line, at);
            }
        }
        if self.progress.phase == Phase::Failed && self.progress.last_heard.is_none() {
            self.progress.last_heard = Some(now);
        }
        // Reads the environment of every process of this host, so not at each call.
        if self.next_check <= Instant::now() {
            // A starting node executes several binaries in sequence, so a single check may miss it.
            let off = !driver.is_on(&self.machine);
            self.ended = off && self.was_off;
            self.was_off = off;
            self.next_check = Instant::now() + Duration::from_secs(3);
        }
    }

    pub fn take(&mut self, node: &ApiNode) {
        let fresh = match (node.heartbeat, self.first_heartbeat) {
            (Some(now), Some(first)) if now != first => true,
            // The API may still show what it knew before a power cut.
            (Some(now), _) => now as f64 >= self.on.at - 5.0,
            (None, _) => true,
        };
        self.first_heartbeat = self.first_heartbeat.or(node.heartbeat);
        let node = ApiNode { ready: node.ready && fresh, ..node.clone() };
        if node.ready && self.ready_after.is_none() {
            self.ready_after = Some(self.since_power_on());
        }
        self.api = Some(node);
    }

    pub fn is_ready(&self) -> bool {
        let in_api = !self.machine.is_kubernetes_node() || self.api.as_ref().is_some_and(|node| node.ready);
        self.progress.phase == Phase::Done && in_api
    }

    /// Whether waiting cannot help this node any more.
    pub fn is_lost(&self, driver: &dyn Driver) -> bool {
        if self.ended {
            return true;
        }
        if self.progress.phase != Phase::Failed {
            return false;
        }
        // The record on the disk shows whether the agent tries again; a record of an earlier boot does not count.
        let record = driver.status(&self.machine).filter(|s| s.started as f64 >= self.on.at - 1.0);
        let gives_up =
            record.is_some_and(|s| s.state == State::Failed && s.failure.is_some_and(|f| !f.retry));
        let silence = if driver.is_emulated() { MAX_EMULATED_IDLE_SECS } else { MAX_IDLE_SECS };
        gives_up || self.progress.last_heard.is_some_and(|heard| self.since_power_on() - heard > silence)
    }
}
