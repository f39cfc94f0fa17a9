//! `kindling up`, `power` and `down` on the command line, and the programs that `up` runs.

use std::path::PathBuf;
use std::time::Duration;

use clap_complete::ArgValueCompleter;
use model::status::exit;

use super::{DownOptions, DriverChoice, Power, UpError, UpOptions};
use crate::help::shell;

// Not `Up`: clap names a group of arguments by each of the two, and they must differ.
#[derive(clap::Args)]
pub struct UpFlags {
    #[arg(long, default_value = "cluster.toml")]
    cluster: PathBuf,
    /// The folder that `kindling render` wrote
    #[arg(long, default_value = "seeds")]
    seeds: PathBuf,
    /// The folder that the image was baked into
    #[arg(long, default_value = "build/image/ubuntu")]
    image: PathBuf,
    /// qemu; machines: systemd-nspawn in namespaces, as root; auto: what is there already, else qemu where KVM can be
    /// used and machines where not
    #[arg(long, value_enum, default_value = "auto", hide_possible_values = true)]
    driver: DriverChoice,
    /// Only print which driver it would be
    #[arg(long)]
    which_driver: bool,
    /// Where disks, logs and the kubeconfig lie; default .kindling/CLUSTER
    #[arg(long)]
    state: Option<PathBuf>,
    /// Virtual CPUs of each machine (qemu)
    #[arg(long, default_value_t = 2)]
    cpus: u32,
    /// Memory of each machine in MiB (qemu); default 2048, and emulated 4096 for a control plane, 3072 for a worker,
    /// less where the host has less
    #[arg(long)]
    memory: Option<u32>,
    /// Memory of machines that are no control plane, in MiB (qemu)
    #[arg(long)]
    worker_memory: Option<u32>,
    /// Size of each disk in GiB (qemu)
    #[arg(long, default_value_t = 20)]
    disk: u32,
    /// Port on 127.0.0.1 that leads to the API; default: a free one
    #[arg(long)]
    port: Option<u16>,
    /// Seconds to wait for the cluster; default 900 for machines, 1800 for qemu, as often as machines come in turn
    #[arg(long)]
    timeout: Option<u64>,
    /// Remove what is there and begin anew
    #[arg(long, conflicts_with = "power_cycle")]
    restart: bool,
    /// Cut the power of all machines and start them again on the same disks
    #[arg(long)]
    power_cycle: bool,
    /// Make machines and network, and power on none: `kindling power on` does
    #[arg(long, conflicts_with = "power_cycle")]
    prepare: bool,
    /// Power on emulated machines all at the same moment too, also where they outnumber the processors
    #[arg(long)]
    at_once: bool,
    #[arg(long)]
    json: bool,
}

impl UpFlags {
    pub fn run(self) -> u8 {
        let (options, json) = (self.options(), self.json);
        if self.which_driver {
            return show(super::which_driver(&options), json, |_| exit::DONE);
        }
        let result = super::up(&options);
        if self.prepare {
            return show(
                result.map(|_| "prepared the disks and the network; no node was powered on"),
                false,
                |_| exit::DONE,
            );
        }
        show(result, json, |result| result.exit_code())
    }

    fn options(&self) -> UpOptions {
        UpOptions {
            driver: self.driver,
            state: self.state.clone(),
            cpus: self.cpus,
            memory_mb: self.memory,
            worker_memory_mb: self.worker_memory,
            disk_gb: self.disk,
            port: self.port,
            timeout: self.timeout.map(Duration::from_secs),
            restart: self.restart,
            power_cycle: self.power_cycle,
            only_prepare: self.prepare,
            at_once: self.at_once,
            ..UpOptions::new(self.cluster.clone(), self.seeds.clone(), self.image.clone())
        }
    }
}

#[derive(clap::Args)]
pub struct PowerOptions {
    /// on, off, or new-disk: on, with an empty disk instead of the old one
    #[arg(value_enum)]
    what: Power,
    #[arg(required = true, add = ArgValueCompleter::new(shell::nodes))]
    nodes: Vec<String>,
    /// The state folder that `up` was given; default .kindling/CLUSTER
    #[arg(long)]
    state: Option<PathBuf>,
    #[arg(long, default_value = "cluster.toml")]
    cluster: PathBuf,
}

#[derive(clap::Args)]
pub struct DownFlags {
    #[arg(long, default_value = "cluster.toml")]
    cluster: PathBuf,
    /// The state folder that `up` was given
    #[arg(long)]
    state: Option<PathBuf>,
    /// Keep disks and logs, so that `up` can start the machines again
    #[arg(long)]
    keep: bool,
    #[arg(long)]
    json: bool,
}

impl PowerOptions {
    pub fn run(self) -> u8 {
        let Self { what, nodes, state, cluster } = self;
        let done = super::state_folder(state, &cluster).and_then(|state| super::power(&state, &nodes, what));
        show(done.map(|()| format!("{what}: {}", nodes.join(", "))), false, |_| exit::DONE)
    }
}

impl DownFlags {
    pub fn run(self) -> u8 {
        let Self { cluster, state, keep, json } = self;
        show(super::down(&DownOptions { cluster, state, keep }), json, |_| exit::DONE)
    }
}

/// Prints a result as text or as JSON, and returns the exit code.
fn show<T: serde::Serialize + std::fmt::Display>(
    result: Result<T, UpError>,
    json: bool,
    code: impl Fn(&T) -> u8,
) -> u8 {
    match result {
        Ok(value) => {
            if json {
                println!(
                    "{}",
                    serde_json::to_string_pretty(&value).expect("a result is serializable as JSON")
                );
            } else {
                println!("{value}");
            }
            code(&value)
        }
        Err(error) => {
            eprintln!("kindling: {error}");
            error.exit_code()
        }
    }
}

/// The exit code of a program that serves until it is killed.
pub fn serve(result: std::io::Result<()>) -> u8 {
    match result {
        Ok(()) => exit::DONE,
        Err(error) => {
            eprintln!("kindling: {error}");
            exit::FAILED
        }
    }
}
