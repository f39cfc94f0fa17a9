//! Times `kindling node status` or a dry run of `kindling apply --cluster` against 1,000 simulated nodes, and prints the
//! result as JSON. Needs root.
//!
//! Each node is the node API's real TLS server and gate, with its own address and certificate, in a private network
//! namespace. The responses and the Kubernetes API are simulated.
//!
//!     thousand_nodes KINDLING EMPTY_DIRECTORY UNRESPONSIVE_NODES status|apply

#[path = "../tests/files/node_api/kubernetes.rs"]
mod kubernetes;

use std::error::Error;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use nix::sched::{CloneFlags, unshare};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde_json::{Value, json};
use time::OffsetDateTime;

use host::error::StepError;
use model::config::change::{Change, Class, Comparison};
use model::node_api::call::Call;
use model::node_api::config::Config;
use model::node_api::operator::Operator;
use model::node_api::views::NodeStatus;
use model::status::State;
use node::api::gate::{self, Backend, Reply};
use workstation::project::secrets::Secrets;
use workstation::project::secrets::kubeconfig::kubeconfig;
use workstation::project::seeds::node_api::{admin_credential, config};
use workstation::project::{cluster_file, files};

const NODES: u32 = 1000;
/// Stands for the network latency and for the checks of a real node.
const RESPONSE_DELAY: Duration = Duration::from_millis(300);
/// Stands for the dry runs of kubeadm on a real node.
const COMPARISON_DELAY: Duration = Duration::from_secs(1);
const SETTINGS: &str = r#"version = 1
name = "large"
kubernetes = "v1.37.2"
pods = "172.16.0.0/12"
endpoint = { by = "stacked", vip = "10.0.0.10" }
network = { gateway = "10.0.0.2" }
[nodes]
"#;

struct HealthyNode;

impl Backend for HealthyNode {
    fn serve(&self, call: Call, _: &Operator, _: &Config) -> Result<Reply, StepError> {
        if matches!(call, Call::Compare(_)) {
            std::thread::sleep(COMPARISON_DELAY);
            let changes = vec![Change::drift("/etc/hosts", Class::Reload, Vec::new())];
            return Ok(Reply::Json(json!(Comparison { joined: true, changes, ..Comparison::default() })));
        }
        std::thread::sleep(RESPONSE_DELAY);
        let clock = OffsetDateTime::now_utc().unix_timestamp().unsigned_abs();
        Ok(Reply::Json(json!(NodeStatus { agent: Some(State::Done), clock, ..NodeStatus::default() })))
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [kindling, directory, unresponsive, what] = &args[..] else {
        return Err("usage: thousand_nodes KINDLING EMPTY_DIRECTORY UNRESPONSIVE_NODES status|apply".into());
    };
    let unresponsive: usize = unresponsive.parse()?;
    unshare(CloneFlags::CLONE_NEWNET)?;
    Command::new("sh").args(["-c", "ip link set lo up && ip address add 10.0.0.1/16 dev lo"]).status()?;
    let (_, max_files) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, max_files, max_files)?;

    let line = |index: u32| {
        let (role, address) =
            (if index < 3 { "control-plane" } else { "worker" }, Ipv4Addr::from(0x0a00_0100 + index));
        format!("n{index} = {{ role = \"{role}\", address = \"{address}/16\" }}\n")
    };
    let [cluster_path, credential] =
        ["cluster.toml", "admin.pem"].map(|name| Path::new(directory).join(name));
    std::fs::write(&cluster_path, SETTINGS.to_owned() + &String::from_iter((0..NODES).map(line)))?;
    let cluster = cluster_file::load(&cluster_path).map_err(|report| report.to_string())?.0;
    let secrets = Secrets::generate(OffsetDateTime::now_utc())?;
    files::write(
        &credential,
        admin_credential(&secrets)?.ok_or("no credential")?.expose().as_bytes(),
        0o600,
    )?;
    // The last nodes hang, which is the worst case: their timeouts start last.
    let mut hung = Vec::new();
    for node in cluster.nodes.iter().rev() {
        let listener = TcpListener::bind((node.address.ip(), cluster.node_api_port()))?;
        if hung.len() < unresponsive {
            hung.push(listener);
        } else {
            gate::start(listener, config(&cluster, &secrets, node)?.ok_or("no settings")?, HealthyNode)?;
        }
    }

    let is_apply = what == "apply";
    let admin_conf = Path::new(directory).join("admin.conf");
    files::write(&admin_conf, kubeconfig(&cluster, &secrets).expose().as_bytes(), 0o600)?;
    files::write(&cluster_path.with_file_name("secrets.toml"), secrets.to_toml().expose().as_bytes(), 0o600)?;
    kubernetes::serve(&cluster, &secrets.ca, |_| true);

    let start = Instant::now();
    let mut status = Command::new("prlimit");
    status
        .env("KUBECONFIG", admin_conf)
        .args(["--nofile=1024", kindling])
        .args(if is_apply { ["apply", "--dry-run"] } else { ["node", "status"] })
        .args(["--json", "--cluster"])
        .arg(cluster_path)
        .arg("--credential")
        .arg(credential);
    let output: Value = serde_json::from_slice(&status.output()?.stdout)?;
    let seconds = start.elapsed().as_secs_f64();
    let responded = if is_apply {
        output["diff"]["nodes"].as_array().map_or(0, Vec::len)
    } else {
        output["nodes"].as_array().into_iter().flatten().filter(|it| it["result"]["agent"] == "done").count()
    };
    if responded + unresponsive != NODES as usize {
        return Err(format!("only {responded} nodes have responded").into());
    }
    println!("{}", json!({ "nodes": NODES, "unresponsive": unresponsive, "seconds": seconds }));
    Ok(())
}
