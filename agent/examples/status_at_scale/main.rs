//! Times `kindling status` for 1,000 simulated nodes, and prints the seconds of each run as a JSON list. Needs root.
//!
//! The simulation enlarges a real, healthy cluster with one worker, whose network this process must start in. Before each
//! run, an untimed `status` goes through the simulated servers to the real cluster, and the responses and their delays are
//! recorded. The timed run gets the same responses, with copies of the worker and its pods. So the objects have real sizes,
//! and the simulation covers whatever `status` requests. tests/system/test_status_time.py runs this program.
//!
//!     status_at_scale KINDLING CLUSTER_DIRECTORY EMPTY_DIRECTORY RUNS

mod kubernetes;
mod nodes;
mod recording;
mod workers;

use std::error::Error;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Instant;

use nix::sched::{CloneFlags, unshare};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde_json::{Value, json};
use time::OffsetDateTime;

use host::api::kubeconfig::Kubeconfig;
use kubernetes::Api;
use model::role::types::Secret;
use nodes::Nodes;
use workers::Workers;
use workstation::client::node_api::Fleet;
use workstation::project::cluster_file;
use workstation::project::secrets::Secrets;

const NODES: usize = 1000;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [kindling, real, directory, runs] = &args[..] else {
        return Err("usage: status_at_scale KINDLING CLUSTER_DIRECTORY EMPTY_DIRECTORY RUNS".into());
    };
    let (real, directory) = (Path::new(real), Path::new(directory));
    // In the original directory, `kindling` would find the local cluster and connect to it.
    let [small_file, large_file, kubeconfig, credential] =
        ["small.toml", "large.toml", "admin.conf", "admin.pem"].map(|name| directory.join(name));
    std::fs::copy(real.join("cluster.toml"), &small_file)?;
    std::fs::copy(real.join("seeds/admin.conf"), &kubeconfig)?;
    std::fs::copy(real.join("seeds/admin.pem"), &credential)?;

    let load = |path| cluster_file::load(path).map(|it| it.0).map_err(|report| report.to_string());
    let small = load(&small_file)?;
    let workers = Arc::new(Workers::of(&small, NODES - small.nodes.len())?);
    std::fs::write(&large_file, workers.add_to(&std::fs::read_to_string(&small_file)?)?)?;
    let large = load(&large_file)?;
    let (secrets, _) = Secrets::load(&real.join("secrets.toml"), None, OffsetDateTime::now_utc())
        .map_err(|report| report.to_string())?;

    // Each client connects from a thread that it starts now, and that stays in the real cluster's network.
    let kube = workstation::client::kubernetes::connect(&Kubeconfig::read(&kubeconfig)?, Some(&small))?;
    let fleet =
        Fleet::new(small, &Secret::new(std::fs::read_to_string(&credential)?)).ok_or("no credential")?;
    enter_private_network()?;
    let api = Api::start(&large, &secrets, kube, Arc::clone(&workers))?;
    let nodes = Nodes::start(&large, &secrets, fleet, Arc::clone(&workers))?;

    let status = |file: &Path, exit: i32| -> Result<Value> {
        let mut command = Command::new("prlimit");
        command.args(["--nofile=1024", kindling, "status", "--json", "--cluster"]).arg(file);
        let output =
            command.arg("--kubeconfig").arg(&kubeconfig).arg("--credential").arg(&credential).output()?;
        let status: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        if output.status.code() != Some(exit) {
            let (file, errors) = (file.display(), String::from_utf8_lossy(&output.stderr));
            return Err(format!(
                "{file}: {}: {errors}{:.3000}",
                output.status,
                status["findings"].to_string()
            )
            .into());
        }
        Ok(status)
    };
    let record = || -> Result<()> {
        api.recording.restart();
        nodes.recording.restart();
        workers.set_present(false);
        status(&small_file, 0)?;
        workers.set_present(true);
        Ok(())
    };

    let (mut seconds, kubelets) =
        (Vec::new(), large.nodes.iter().filter(|it| it.role.runs_kubelet()).count());
    for _ in 0..runs.parse::<u32>()? {
        record()?;
        let start = Instant::now();
        let status = status(&large_file, 0)?;
        seconds.push(start.elapsed().as_secs_f64());
        if status["state"] != "healthy" || status["nodes"].as_array().map(Vec::len) != Some(kubelets) {
            return Err(format!("the status does not show {kubelets} healthy Nodes").into());
        }
    }

    record()?;
    let faulty = workers.last();
    nodes.fill_disk_of(&faulty);
    let findings = status(&large_file, 1)?["findings"].take();
    let named =
        Vec::from_iter(findings.as_array().into_iter().flatten().map(|it| [&it["reason"], &it["node"]]));
    if json!(named) != json!([["disk-full", faulty]]) {
        return Err(format!(
            "the disk of {faulty} is full, but the findings are {:.3000}",
            findings.to_string()
        )
        .into());
    }
    println!("{}", json!(seconds));
    Ok(())
}

/// Moves this thread, and the threads and processes that it starts, to a network in which all node addresses are local.
fn enter_private_network() -> Result<()> {
    unshare(CloneFlags::CLONE_NEWNET)?;
    let script = "ip link set lo up && ip address add 10.0.0.1/16 dev lo";
    if !Command::new("sh").args(["-c", script]).status()?.success() {
        return Err("cannot configure the private network".into());
    }
    let (_, max_files) = getrlimit(Resource::RLIMIT_NOFILE)?;
    Ok(setrlimit(Resource::RLIMIT_NOFILE, max_files, max_files)?)
}
