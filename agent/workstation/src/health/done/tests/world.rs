//! The true state of a simulated cluster, as a function of time in seconds.

use std::ops::Range;

use crate::project::cluster_file::Cluster;
use model::node_api::views::FaultKind;
use model::paths::unit;
use model::text::input::Source;

pub const NEVER: f64 = f64::INFINITY;
/// The time at which an operation acts.
pub const CHANGE: f64 = 5000.0;
pub const FLANNEL: &str = "kube-flannel-ds";
pub const APPLICATION: &str = "db";
pub const COMPONENTS: [&str; 4] = ["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"];

/// SplitMix64.
pub struct Random(pub u64);

impl Random {
    pub fn between(&mut self, low: f64, high: f64) -> f64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        low + (high - low) * ((mixed ^ (mixed >> 31)) >> 11) as f64 / (1u64 << 53) as f64
    }

    pub fn chance(&mut self, probability: f64) -> bool {
        self.between(0.0, 1.0) < probability
    }

    /// Most delays are short, so that one long delay is often the last thing that is outdated.
    pub fn delay(&mut self, longest: f64) -> f64 {
        let longest = if self.chance(0.15) { longest } else { longest.min(1.0) };
        self.between(0.0, longest)
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Kind {
    Unit,
    StaticPod,
    DaemonSet,
    Deployment,
    Application,
}

#[derive(Debug, Clone, Copy)]
pub struct Run {
    pub start: f64,
    pub end: f64,
    pub exit_code: i64,
}

#[derive(Debug)]
pub struct Process {
    pub node: String,
    pub name: &'static str,
    pub kind: Kind,
    pub runs: Vec<Run>,
    /// How long the readiness probe fails after a start, if there is one. For the agent, how long its steps take.
    pub warm_up: Option<f64>,
    /// How long the kubelet takes to report a change. For the kubelet, that is the delay of its Lease.
    pub lag: f64,
}

impl Process {
    /// Returns the latest run that has started by `time`, and its number.
    pub fn run_at(&self, time: f64) -> (usize, Run) {
        let number = self.runs.partition_point(|it| it.start <= time) - 1;
        (number, self.runs[number])
    }

    pub fn is_running(&self, time: f64) -> bool {
        time < self.run_at(time).1.end
    }

    pub fn is_ready(&self, time: f64) -> bool {
        self.is_running(time) && time >= self.run_at(time).1.start + self.warm_up.unwrap_or(0.0)
    }

    /// The time from which the process works without another interruption.
    pub fn works_from(&self) -> f64 {
        let last = self.runs[self.runs.len() - 1];
        if last.end == NEVER { last.start + self.warm_up.unwrap_or(0.0) } else { NEVER }
    }

    pub fn stop(&mut self, time: f64, exit_code: i64) {
        self.runs.truncate(self.run_at(time).0 + 1);
        let last = self.runs.last_mut().unwrap();
        if last.end > time {
            (last.end, last.exit_code) = (time, exit_code);
        }
    }

    pub fn start(&mut self, time: f64) {
        self.runs.push(Run { start: time, end: NEVER, exit_code: 0 });
    }
}

#[derive(Debug)]
pub struct Machine {
    pub name: String,
    /// The power is off in this period, after which a new boot begins.
    pub off: Range<f64>,
    /// How long the kubelet takes to update the Node.
    pub lag: f64,
    pub is_cordoned: bool,
    pub faults: Vec<(Range<f64>, FaultKind, &'static str)>,
}

/// What the workstation can query.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Access {
    Full,
    /// The agents are of release 0.5.0.
    WithoutFacts,
    WithoutKubeconfig,
    WithoutCredential,
}

/// A new template of flannel's DaemonSet.
#[derive(Debug)]
pub struct Rollout {
    pub observed: f64,
    /// When the API shows that each pod has been replaced.
    pub replaced: Vec<f64>,
}

#[derive(Debug)]
pub struct World {
    pub cluster: Cluster,
    pub access: Access,
    pub machines: Vec<Machine>,
    pub processes: Vec<Process>,
    pub rollout: Option<Rollout>,
    /// When etcd gets the data of a snapshot, and when that was taken.
    pub restore: Option<(f64, f64)>,
    /// When the kubelet reports that the application's volume is gone.
    pub volume_lost: f64,
    /// Requests fail at random until this time.
    pub unreliable_until: f64,
    pub is_ca_expiring: bool,
}

impl World {
    /// A healthy cluster of `cp1`, `w1`, `w2` and so on. `settings` are the first lines of its cluster file.
    pub fn new(workers: usize, settings: &str, access: Access) -> Self {
        let nodes = (1..=workers)
            .map(|n| format!("w{n} = {{ role = 'worker', address = '10.0.0.{}/24' }}\n", 20 + n));
        let text = format!(
            "version = 1\nname = 'simulated'\nkubernetes = 'v1.37.2'\n{settings}\n\
             endpoint = {{ host = '10.0.0.10', vip = '10.0.0.10', by = 'stacked', proxy = 'haproxy' }}\n\
             network = {{ gateway = '10.0.0.2' }}\n\
             [nodes]\ncp1 = {{ role = 'control-plane', address = '10.0.0.11/24' }}\n{}",
            String::from_iter(nodes)
        );
        let cluster = Cluster::parse(Source::new("cluster.toml", text)).unwrap_or_else(|it| panic!("{it}")).0;
        let (mut machines, mut processes) = (Vec::new(), Vec::new());
        for name in cluster.nodes.iter().map(|it| it.name.to_string()) {
            let mut add = |process, kind, warm_up| {
                let runs = vec![Run { start: 0.0, end: NEVER, exit_code: 0 }];
                processes.push(Process { node: name.clone(), name: process, kind, runs, warm_up, lag: 0.0 });
            };
            add(unit::KUBELET, Kind::Unit, None);
            add(unit::CHRONY, Kind::Unit, None);
            add(unit::AGENT, Kind::Unit, Some(2.0));
            add("kube-proxy", Kind::DaemonSet, None);
            if cluster.images.has_pod_network() {
                add(FLANNEL, Kind::DaemonSet, Some(3.0));
            }
            if name == "cp1" {
                COMPONENTS.into_iter().for_each(|it| add(it, Kind::StaticPod, Some(3.0)));
            }
            if name == "w1" {
                add("coredns", Kind::Deployment, Some(3.0));
                add(APPLICATION, Kind::Application, None);
            }
            machines.push(Machine {
                name,
                off: NEVER..NEVER,
                lag: 0.0,
                is_cordoned: false,
                faults: Vec::new(),
            });
        }
        let (rollout, restore, volume_lost) = (None, None, NEVER);
        Self {
            cluster,
            access,
            machines,
            processes,
            rollout,
            restore,
            volume_lost,
            unreliable_until: 0.0,
            is_ca_expiring: false,
        }
    }

    pub fn process(&self, node: &str, name: &str) -> &Process {
        self.processes.iter().find(|it| it.name == name && it.node == node).unwrap()
    }

    pub fn process_mut(&mut self, node: &str, name: &str) -> &mut Process {
        self.processes.iter_mut().find(|it| it.name == name && it.node == node).unwrap()
    }

    pub fn machine_mut(&mut self, name: &str) -> &mut Machine {
        self.machines.iter_mut().find(|it| it.name == name).unwrap()
    }

    /// Cuts the power until `off.end`, without starting any process.
    pub fn power_off(&mut self, node: &str, off: Range<f64>) {
        self.processes.iter_mut().filter(|it| it.node == node).for_each(|it| it.stop(off.start, 255));
        self.machine_mut(node).off = off;
    }

    pub fn has_api(&self, time: f64) -> bool {
        ["etcd", "kube-apiserver"].iter().all(|it| self.process("cp1", it).is_ready(time))
    }

    /// Returns the time whose state the API shows at `time`. Only a running kubelet reports anything.
    pub fn shown_time(&self, node: &str, lag: f64, time: f64) -> f64 {
        let latest = time - lag;
        let reported = latest.min(self.process(node, unit::KUBELET).run_at(latest).1.end - 0.001);
        let kubelet = self.process(node, unit::KUBELET).run_at(reported).1;
        match self.restore {
            Some((restored, taken)) if time >= restored && kubelet.start < restored => taken,
            _ => reported,
        }
    }
}
