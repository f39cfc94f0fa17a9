//! The workstation's commands against the node API's real TLS server and gate, in a private network namespace.
//!
//! Only the backend is simulated, to stage faults. tests/system/test_manual.py tests real nodes.

mod access;
mod adopt;
mod apply;
mod commands;
mod connector;
mod dhcp;
mod disruption;
mod endings;
mod formats;
mod identity;
mod kubernetes;
mod ledger;
mod probe;
mod removal;
mod rollouts;
mod snapshots;
mod team;

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use nix::sched::{CloneFlags, unshare};
use serde_json::json;

use crate::support::{Scratch, here};
use host::error::StepError;
use model::config::change::{Change, Comparison};
use model::config::trial::{Phase, Trial};
use model::health::Facts;
use model::ledger::Ledger;
use model::ledger::sealed::Sealed;
use model::ledger::summary::{KeyUse, Summary};
use model::node_api::Problem;
use model::node_api::call::{Call, LogEvent, View};
use model::node_api::config::Config;
use model::node_api::operation::{Operation, OperationRequest, Outcome, Progress};
use model::node_api::operator::Operator;
use model::node_api::views::{NodeStatus, PodTokens};
use model::role::types::{PrivateKey, Secret};
use model::status::State;
use node::api::gate::{self, Backend, Reply};
use workstation::client::node_api::Fleet;
use workstation::project::cluster_file::{self, Cluster};
use workstation::project::secrets::Secrets;
use workstation::project::seeds;

#[derive(Default)]
struct Script {
    /// Each operation that was not a dry run, as `NODE KIND`.
    performed: Vec<String>,
    /// The operation that fails, in the same form.
    failing: String,
    outcomes: BTreeMap<String, Outcome>,
    /// Whether a node reboots into a configuration change before it has reported the operation's result.
    reboots_at_once: bool,
    /// The nodes that become unreachable shortly after their first status request since a shutdown, with their addresses.
    powering_off: BTreeMap<String, std::net::Ipv4Addr>,
    trial: Option<Trial>,
    /// What every node logs.
    log: Vec<String>,
    /// The content of each uploaded file, by its name.
    uploaded: BTreeMap<String, Vec<u8>>,
    /// How every node differs from the cluster file.
    changes: Vec<Change>,
    /// What the control plane nodes share.
    ledger: Ledger,
    api_server: KeyUse,
    snapshots: Vec<serde_json::Value>,
    /// The summaries of the nodes whose ledger is not the shared one, by node name.
    summaries: BTreeMap<String, Summary>,
    previous_data: Option<serde_json::Value>,
    ca_key: Option<PrivateKey>,
    pod_tokens: PodTokens,
    adjust: Option<Adjust>,
    /// The settings with which the nodes probe.
    spec: Option<model::role::NodeSpec>,
}

/// Changes a node's status, given the node's name and [`Script::performed`].
type Adjust = Box<dyn FnMut(&str, &[String], &mut NodeStatus) + Send>;

struct SimulatedNode(String, Arc<Mutex<Script>>);

impl Backend for SimulatedNode {
    fn serve(&self, call: Call, _: &Operator, config: &Config) -> Result<Reply, StepError> {
        let mut script = self.1.lock().unwrap();
        Ok(Reply::Json(match call {
            Call::Get(View::Status) => {
                if script.performed.contains(&format!("{} shutdown", self.0))
                    && let Some(address) = script.powering_off.remove(&self.0)
                {
                    let line = format!("sleep 0.5; ip route add unreachable {address} table local");
                    std::thread::spawn(move || Command::new("sh").args(["-c", &line]).status());
                }
                let mut status = NodeStatus {
                    agent: Some(State::Done),
                    joined: true,
                    clock: time::OffsetDateTime::now_utc().unix_timestamp().unsigned_abs(),
                    revoked: config.revoked.clone(),
                    facts: Some(Facts::default()),
                    ..NodeStatus::default()
                };
                let Script { adjust, performed, .. } = &mut *script;
                adjust.iter_mut().for_each(|adjust| adjust(&self.0, performed, &mut status));
                json!(status)
            }
            Call::Get(View::PodTokens) => json!(script.pod_tokens),
            Call::Get(View::Etcd) => json!({ "members": [], "has_quorum": true, "status": {
                "cluster_id": "7", "version": "3.7.0", "is_leader": true, "revision": 1, "bytes": 1, "bytes_in_use": 1, "alarms": [] } }),
            Call::Logs(request) => {
                let lines = script.log.clone();
                return Ok(Reply::Logs(Box::new(move |send| {
                    lines.into_iter().try_for_each(|line| send(LogEvent::Line(line)))?;
                    (0..if request.follow { 3000 } else { 0 }).try_for_each(|_| {
                        std::thread::sleep(Duration::from_millis(100));
                        send(LogEvent::Line("tick".into()))
                    })
                })));
            }
            Call::Start(_, OperationRequest { operation: Operation::Apply { revision, .. }, .. })
                if script.reboots_at_once =>
            {
                script.trial = Some(Trial { phase: Phase::Healthy, ..Trial::new(&revision, 1, 60) });
                json!({})
            }
            Call::Get(View::Trial) => json!(script.trial),
            Call::Confirm(_) => {
                script.trial.as_mut().unwrap().phase = Phase::Committed;
                json!({})
            }
            Call::Start(id, request) => {
                let name =
                    format!("{} {}", self.0, json!(request.operation).to_string().split('"').nth(1).unwrap());
                let failure =
                    Outcome::Failed(Problem { cause: "staged failure".into(), remedy: "check NODE".into() });
                let outcome =
                    if name == script.failing && !request.dry_run { failure } else { Outcome::Done };
                script.outcomes.insert(id.to_string(), outcome);
                script.performed.extend((!request.dry_run).then_some(name));
                json!({})
            }
            Call::Progress(id) => {
                let outcome = script.outcomes.get(&id.to_string()).cloned();
                let outcome =
                    outcome.ok_or_else(|| StepError::permanent("unknown operation", "repeat it"))?;
                json!(Progress { outcome, lines: Vec::new() })
            }
            Call::Upload { file, offset, bytes, .. } => {
                let content = script.uploaded.entry(file.to_string()).or_default();
                content.truncate(offset as usize);
                content.extend(bytes);
                json!({})
            }
            Call::Compare(_) => {
                let class = script.changes.iter().map(|it| it.class).max().unwrap_or_default();
                json!(Comparison {
                    joined: true,
                    changes: script.changes.clone(),
                    class,
                    ..Comparison::default()
                })
            }
            Call::Get(View::Ledger) => {
                json!(
                    script
                        .summaries
                        .get(&self.0)
                        .cloned()
                        .unwrap_or_else(|| script.ledger.summary(script.api_server.clone()))
                )
            }
            Call::Get(View::Snapshots) => json!(script.snapshots),
            Call::Get(View::PreviousData) => json!(script.previous_data),
            Call::MergeLedger(other) => {
                let key = &script.ca_key.clone().unwrap();
                script.ledger.merge(other.open(key).unwrap());
                json!(Sealed::new(&script.ledger, key).unwrap())
            }
            Call::Stage(_) => {
                script.performed.push(format!("{} stage", self.0));
                json!({})
            }
            Call::FetchSnapshot => {
                let data = [
                    &[7; 512][..],
                    aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &[7; 512]).as_ref(),
                ]
                .concat();
                let line = json!({ "result": { "blob": STANDARD.encode(data) } }).to_string();
                return Ok(Reply::File(Box::new(std::io::Cursor::new(line))));
            }
            Call::Probe(target) => json!(node::api::inspect::network::probe(script.spec.as_ref(), &target)),
            Call::Get(View::Clock) => {
                json!({ "time": 0, "in_container": false, "synchronized": true, "source": "10.0.0.123", "offset_secs": 0.25 })
            }
            Call::Get(View::Network) => json!({ "resolvers": ["10.0.0.53"] }),
            _ => json!([]),
        }))
    }
}

/// A rendered cluster of the reference topology.
struct Site {
    directory: Scratch,
    cluster: Cluster,
    secrets: Secrets,
    script: Arc<Mutex<Script>>,
}

impl Site {
    /// Moves this thread, and all threads and processes that it starts, into a new network namespace.
    fn with_nodes(names: &[&str]) -> Option<Self> {
        if unshare(CloneFlags::CLONE_NEWNET).is_err() {
            here::skip("a network namespace needs root");
            return None;
        }
        let script = "ip link set lo up && ip address add 10.0.0.1/24 dev lo";
        assert!(Command::new("sh").args(["-c", script]).status().unwrap().success());
        let (directory, now) = (Scratch::new(), time::OffsetDateTime::now_utc());
        workstation::project::new::create(&directory.0, Some("lecture"), now).unwrap();
        let cluster = cluster_file::load(&directory.path("cluster.toml")).unwrap().0;
        let secrets = Secrets::load(&directory.path("secrets.toml"), None, now).unwrap().0;
        let site = Self { directory, cluster, secrets, script: Arc::default() };
        site.script.lock().unwrap().ca_key = Some(site.secrets.ca.key.clone());
        site.expect("render", 0, "admin.pem");
        names.iter().for_each(|name| site.boot(name, name));
        Some(site)
    }

    fn config(&self, name: &str) -> Config {
        seeds::node_api::config(&self.cluster, &self.secrets, self.cluster.node(name).unwrap())
            .unwrap()
            .unwrap()
    }

    fn address(&self, name: &str) -> (std::net::Ipv4Addr, u16) {
        (self.cluster.node(name).unwrap().address.ip(), self.cluster.node_api_port())
    }

    /// Starts the node `name` with its original seed, at the address of the node `at`.
    fn boot(&self, name: &str, at: &str) {
        let backend = SimulatedNode(name.to_owned(), Arc::clone(&self.script));
        gate::start(TcpListener::bind(self.address(at)).unwrap(), self.config(name), backend).unwrap();
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kindling"));
        command.args(line.split(' ')).current_dir(&self.directory.0).stdin(Stdio::null());
        command
    }

    /// Checks the exit code and a part of the output. Returns standard output.
    #[track_caller]
    fn expect(&self, line: &str, code: i32, fragment: &str) -> String {
        let output = self.command(line).output().unwrap();
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        let is_right =
            output.status.code() == Some(code) && (stdout.contains(fragment) || stderr.contains(fragment));
        assert!(is_right, "{line}: {}\n{stdout}{stderr}", output.status);
        stdout
    }

    fn fleet(&self, credential: &str) -> Fleet {
        Fleet::new(
            self.cluster.clone(),
            &Secret::new(fs::read_to_string(self.directory.path(credential)).unwrap()),
        )
        .unwrap()
    }

    fn take_performed(&self) -> Vec<String> {
        std::mem::take(&mut self.script.lock().unwrap().performed)
    }
}

/// Returns what `kindling status` finds through the node API alone.
fn findings(fleet: &Fleet) -> Vec<workstation::health::Finding> {
    let observed = workstation::health::Observer::new(None, None, Some(fleet)).observe();
    workstation::health::evaluate(Some(&fleet.cluster), &observed).findings
}
