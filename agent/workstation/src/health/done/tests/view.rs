//! Shows a simulated cluster as its nodes and its API report it, with a fake clock.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use time::OffsetDateTime;

use super::world::{Access, CHANGE, FLANNEL, Kind, Machine, Process, Random, Run, World};
use crate::client::node_api::{Cause, NodeError};
use crate::health::done::Source;
use crate::health::{Api, ApiFailure, Observation};
use crate::project::cluster_file::{self, Cluster};
use host::api::events::{Event, Involved};
use host::api::objects::{Controller, Lease, Node, Pod, Time, Truth};
use model::health::{Facts, StaticPod, Unit};
use model::node_api::views::{Fault, FaultKind, NodeStatus};
use model::paths::unit;
use model::status::State;

const EPOCH: f64 = 1_800_000_000.0;
/// The node lifecycle controller's grace period.
const NODE_GRACE_SECS: f64 = 40.0;

pub struct Simulation {
    pub world: World,
    pub time: Cell<f64>,
    /// The number of requests to the node API.
    pub requests: Cell<usize>,
    /// When the API does not respond to the workstation, although no node reports a fault.
    pub api_timeouts: Vec<Range<f64>>,
    random: RefCell<Random>,
    origin: Instant,
    /// Parsing takes most of the time, so each state of a pod is parsed once.
    pods: RefCell<BTreeMap<(usize, usize, bool, bool), Pod>>,
}

fn of<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn date(time: f64) -> Time {
    Time(OffsetDateTime::from_unix_timestamp((EPOCH + time) as i64).unwrap())
}

fn boot_id(machine: &Machine, time: f64) -> String {
    format!("{}-{}", machine.name, time >= machine.off.end)
}

fn namespace(process: &str) -> &'static str {
    if process == FLANNEL { "kube-flannel" } else { "kube-system" }
}

impl Simulation {
    pub fn new(world: World, random: Random, time: f64) -> Self {
        let (time, random) = (time.into(), random.into());
        let (api_timeouts, pods) = (Vec::new(), RefCell::default());
        Self { world, time, requests: 0.into(), api_timeouts, random, origin: Instant::now(), pods }
    }

    pub fn observation(&self, time: f64, is_selected: &dyn Fn(&cluster_file::Node) -> bool) -> Observation {
        let (world, mut observation) = (&self.world, Observation::empty(date(time).0));
        let fails = || time < world.unreliable_until && self.random.borrow_mut().chance(0.1);
        if world.access != Access::WithoutKubeconfig {
            let failure = ApiFailure { cause: "connection refused".into(), ..ApiFailure::default() };
            let responds = world.has_api(time) && !self.api_timeouts.iter().any(|it| it.contains(&time));
            observation.api = Some((responds && !fails()).then(|| self.api(time)).ok_or(failure));
        }
        let nodes = world.cluster.nodes.iter().zip(&world.machines);
        for (node, machine) in
            nodes.filter(|(it, _)| world.access != Access::WithoutCredential && is_selected(it))
        {
            let silent = || NodeError::new(node, Cause::Unreachable, "not responding", "power it on");
            let report = (!machine.off.contains(&time) && !fails()).then(|| self.report(machine, time));
            observation.reports.insert(machine.name.clone(), report.ok_or_else(silent));
            self.requests.set(self.requests.get() + 1);
        }
        observation
    }

    fn report(&self, machine: &Machine, time: f64) -> NodeStatus {
        let booted = if time >= machine.off.end { machine.off.end } else { 0.0 };
        let fault = |kind, name: &str| Fault {
            kind,
            name: name.into(),
            cause: "failing".into(),
            remedy: "repair it".into(),
        };
        let active = machine.faults.iter().filter(|(period, ..)| period.contains(&time));
        let mut faults = Vec::from_iter(active.map(|(_, kind, name)| fault(*kind, name)));
        let (mut facts, mut running) = (Facts::default(), Vec::new());
        for (index, process) in
            self.world.processes.iter().enumerate().filter(|(_, it)| it.node == machine.name)
        {
            let ((number, run), is_running) = (process.run_at(time), process.is_running(time));
            let (name, id, age_secs) = (process.name, format!("{index}-{number}"), (time - run.start) as u64);
            let restarts =
                process.runs[..number].iter().rev().take_while(|it| it.exit_code == 1).count() as u32;
            running.extend(is_running.then(|| id.clone()));
            if process.kind == Kind::Unit {
                let (state, detail) = match (is_running, run.exit_code) {
                    _ if name == unit::AGENT && process.is_ready(time) => ("active", "exited"),
                    (true, _) if name != unit::AGENT => ("active", "running"),
                    (false, 1) => ("activating", "auto-restart"),
                    _ => ("activating", "start"),
                };
                faults.extend((detail == "auto-restart").then(|| fault(FaultKind::Service, name)));
                let (name, state, detail) = (name.into(), state.into(), detail.into());
                facts.units.push(Unit {
                    name,
                    enabled: true,
                    state,
                    detail,
                    invocation_id: id,
                    age_secs,
                    restarts,
                    ..Unit::default()
                });
            } else if process.kind == Kind::StaticPod {
                let is_failing = !is_running || (name == "kube-apiserver" && !self.world.has_api(time));
                faults.extend(is_failing.then(|| fault(FaultKind::Container, name)));
                let state = if is_running { "running" } else { "exited" }.into();
                facts.static_pods.push(StaticPod {
                    name: name.into(),
                    container_id: Some(id),
                    state,
                    age_secs,
                    restarts,
                    ..StaticPod::default()
                });
            }
        }
        facts.running_containers = Some(running.into_iter().collect());
        let is_done = self.world.process(&machine.name, unit::AGENT).is_ready(time);
        NodeStatus {
            boot_id: boot_id(machine, time),
            uptime_secs: (time - booted) as u64,
            clock: (EPOCH + time) as u64,
            agent: Some(if is_done { State::Done } else { State::Running }),
            joined: true,
            faults,
            facts: (self.world.access != Access::WithoutFacts).then_some(facts),
            ..NodeStatus::default()
        }
    }

    fn api(&self, time: f64) -> Api {
        let world = &self.world;
        let processes = world.processes.iter().enumerate().filter(|(_, it)| it.kind != Kind::Unit);
        let pods = Vec::from_iter(processes.map(|(index, it)| self.pod(index, it, time)));
        let lease = |machine: &Machine| {
            let lag = world.process(&machine.name, unit::KUBELET).lag;
            let mut lease = Lease::default();
            lease.metadata.name.clone_from(&machine.name);
            lease.spec.renew_time = Some(date(world.shown_time(&machine.name, lag, time)));
            lease
        };
        let event = (time >= world.volume_lost).then(|| Event {
            involved_object: Involved { namespace: "shop".into(), name: "db".into(), uid: "db-w1".into() },
            reason: Event::FAILED_MOUNT.into(),
            message: r#"MountVolume.NewMounter initialization failed for volume "data" : path "/data" does not exist"#.into(),
            last_timestamp: Some(date(time)),
        });
        let volume = |_| {
            let spec =
                json!({ "claimRef": { "namespace": "shop", "name": "data" }, "local": { "path": "/data" } });
            json!({ "metadata": { "name": "data" }, "spec": spec, "status": { "phase": "Bound" } })
        };
        let daemon_sets = ["kube-proxy", FLANNEL].map(|name| self.workload(name, &pods, time));
        Api {
            kubeadm: Some(of(json!({ "metadata": { "name": "kubeadm-config", "uid": "1" } }))),
            server_time: Some(date(time).0),
            nodes: world.machines.iter().map(|it| self.node(it, time)).collect(),
            leases: world.machines.iter().map(lease).collect(),
            daemon_sets: daemon_sets.into_iter().filter(|it| it.desired() > 0).collect(),
            deployments: vec![self.workload("coredns", &pods, time)],
            dns_slices: vec![of(
                json!({ "endpoints": [{ "addresses": ["10.244.0.2"], "conditions": { "ready": true } }] }),
            )],
            ca: world.is_ca_expiring.then(|| date(time + 86400.0).0),
            volumes: event.iter().map(volume).collect(),
            events: event.into_iter().collect(),
            pods,
            ..Api::default()
        }
    }

    fn node(&self, machine: &Machine, time: f64) -> Node {
        let shown = self.world.shown_time(&machine.name, machine.lag, time);
        let (status, message) = match self.world.cluster.images.has_pod_network() {
            _ if time - shown > NODE_GRACE_SECS => ("Unknown", "Kubelet stopped posting node status."),
            true => ("True", "kubelet is posting ready status"),
            false => ("False", "container runtime network not ready: NetworkReady=false"),
        };
        let role = if machine.name == "cp1" { "control-plane" } else { "worker" };
        let mut node: Node = of(json!({
            "metadata": { "name": machine.name, "uid": "1", "labels": { format!("node-role.kubernetes.io/{role}"): "" } },
            "status": { "conditions": [{ "type": "Ready", "status": status, "message": message }] },
        }));
        node.spec.unschedulable = machine.is_cordoned;
        node.status.conditions[0].heartbeat = Some(date(shown));
        node.status.node_info.boot_id = boot_id(machine, shown);
        node
    }

    fn pod(&self, index: usize, process: &Process, time: f64) -> Pod {
        let shown = self.world.shown_time(&process.node, process.lag, time);
        let ((number, run), is_running, is_ready) =
            (process.run_at(shown), process.is_running(shown), process.is_ready(shown));
        let parse = || {
            let terminated = |run: &Run| json!({ "terminated": { "exitCode": run.exit_code, "startedAt": date(run.start), "finishedAt": date(run.end) } });
            let container = json!({
                "name": process.name,
                "ready": is_ready,
                "restartCount": number,
                "containerID": format!("containerd://{index}-{number}"),
                "state": if is_running { json!({ "running": { "startedAt": date(run.start) } }) } else { terminated(&run) },
                "lastState": process.runs[..number].last().map_or(json!({}), terminated),
            });
            let (name, node) = (process.name, &process.node);
            let (namespace, owner, labels) = match process.kind {
                Kind::StaticPod => {
                    (namespace(name), "Node", json!({ "tier": "control-plane", "component": name }))
                }
                Kind::Deployment => (namespace(name), "Deployment", json!({ "k8s-app": "kube-dns" })),
                Kind::DaemonSet => (namespace(name), "DaemonSet", json!({})),
                _ => ("shop", "StatefulSet", json!({})),
            };
            let owner = json!({ "apiVersion": "apps/v1", "kind": owner, "name": name, "controller": true });
            let claim = (process.kind == Kind::Application)
                .then(|| json!([{ "persistentVolumeClaim": { "claimName": "data" } }]));
            let mirror =
                (process.kind == Kind::StaticPod).then(|| json!({ "kubernetes.io/config.mirror": "1" }));
            let id = format!("{name}-{node}");
            of(json!({
                "metadata": { "name": id, "uid": id, "namespace": namespace, "labels": labels, "ownerReferences": [owner],
                    "annotations": mirror.unwrap_or(json!({})) },
                "spec": { "nodeName": node, "volumes": claim, "containers": [{ "readinessProbe": process.warm_up }] },
                "status": { "phase": "Running", "podIP": "10.244.0.2", "containerStatuses": [container],
                    "conditions": [{ "type": "Ready", "status": if is_ready { "True" } else { "False" } }] },
            }))
        };
        let mut pod =
            self.pods.borrow_mut().entry((index, number, is_running, is_ready)).or_insert_with(parse).clone();
        // The node lifecycle controller marks the pods of a lost node.
        if time - shown > 2.0 * NODE_GRACE_SECS {
            pod.status.conditions[0].status = Truth::False;
        }
        pod
    }

    fn workload(&self, name: &str, pods: &[Pod], time: f64) -> Controller {
        let own = Vec::from_iter(pods.iter().filter(|it| it.workload().1 == name));
        let mut workload: Controller =
            of(json!({ "metadata": { "name": name, "namespace": namespace(name), "uid": "1" } }));
        let (status, count) = (&mut workload.status, own.len());
        (status.desired_number_scheduled, status.replicas, status.updated_replicas) = (count, count, count);
        status.available_replicas = own.iter().filter(|it| it.is_ready()).count();
        if let Some(rollout) = self.world.rollout.as_ref().filter(|_| name == FLANNEL && time >= CHANGE) {
            workload.metadata.generation = 1;
            if time >= rollout.observed {
                status.observed_generation = 1;
                status.updated_replicas = rollout.replaced.iter().filter(|it| **it <= time).count();
            }
        }
        workload
    }
}

impl Source for &Simulation {
    fn cluster(&self) -> Option<&Cluster> {
        Some(&self.world.cluster)
    }

    fn observe(&self, is_selected: &dyn Fn(&cluster_file::Node) -> bool) -> Observation {
        let longest = if self.world.access == Access::WithoutFacts { 0.4 } else { 3.0 };
        let duration = self.random.borrow_mut().delay(longest);
        self.sleep(Duration::from_secs_f64(duration));
        self.observation(self.time.get(), is_selected)
    }

    fn now(&self) -> Instant {
        self.origin + Duration::from_secs_f64(self.time.get())
    }

    fn sleep(&self, duration: Duration) {
        self.time.set(self.time.get() + duration.as_secs_f64());
    }
}

pub fn seconds_since_epoch(time: f64) -> i64 {
    date(time).0.unix_timestamp()
}
