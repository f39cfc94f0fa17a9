//! Implements `kindling up`, `power` and `down`.

use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use serde_json::json;

use super::flags::{LocalCluster, NodeNames};
use crate::console::Console;
use crate::local::options::{DEFAULT_CPUS, DEFAULT_DISK_GB};
use crate::local::{self, DownOptions, DriverChoice, Power, Switch, UpOptions};
use model::error::CliError;
use model::error::{CliResult, Exit};
use model::text::duration;

// Not `Up`: clap names an argument group after both the struct and the variant, and the names must differ.
#[derive(clap::Args)]
pub struct UpFlags {
    #[command(flatten)]
    local: LocalCluster,
    /// The directory that `kindling render` wrote [default: seeds in the cluster directory]
    #[arg(long, value_name = "DIRECTORY")]
    seeds: Option<PathBuf>,
    /// The directory that `kindling image build` wrote [default: build/image/ubuntu, or build/image/debian if only that exists]
    #[arg(long, value_name = "DIRECTORY")]
    image: Option<PathBuf>,
    /// qemu (VMs), machines (systemd-nspawn containers; needs root), or auto: the existing cluster's driver, otherwise qemu if KVM works
    #[arg(long, value_enum, default_value = "auto", hide_possible_values = true)]
    driver: DriverChoice,
    /// Print the driver that would be used, and exit
    #[arg(long)]
    which_driver: bool,
    /// The port on 127.0.0.1 that forwards to the API server [default: a free port]
    #[arg(long)]
    port: Option<u16>,
    /// How long to wait for the cluster [default: 15m for containers, 30m for each group of VMs]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_or_seconds)]
    timeout: Option<Duration>,
    /// Delete the existing nodes with their disks, and create new ones
    #[arg(long, conflicts_with = "power_cycle")]
    recreate: bool,
    /// Cut the power of all nodes, then boot them from the same disks
    #[arg(long)]
    power_cycle: bool,
    /// Create the nodes and the network, but leave the nodes powered off
    #[arg(long, conflicts_with = "power_cycle")]
    prepare: bool,
    /// Check the inputs and print what would be done; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// The vCPUs of each VM
    #[arg(long, value_name = "N", default_value_t = DEFAULT_CPUS, help_heading = "QEMU options")]
    cpus: u32,
    /// The memory of each VM [default: 2048; without KVM, up to 4096 for control plane nodes and 3072 for workers]
    #[arg(long, value_name = "MIB", help_heading = "QEMU options")]
    memory: Option<u32>,
    /// The memory of each VM that is not a control plane node
    #[arg(long, value_name = "MIB", help_heading = "QEMU options")]
    worker_memory: Option<u32>,
    /// The size of each disk
    #[arg(long, value_name = "GIB", default_value_t = DEFAULT_DISK_GB, help_heading = "QEMU options")]
    disk: u32,
    /// Without KVM, power on all VMs at once even if they outnumber this host's CPUs
    #[arg(long, help_heading = "QEMU options")]
    at_once: bool,
}

impl UpFlags {
    pub fn run(self) -> CliResult {
        let options = self.options();
        if self.which_driver {
            let result = &local::which_driver(&options)?;
            Console { json: self.json }.result(result, result);
            return Ok(Exit::Done);
        }
        if self.dry_run {
            let result = &local::preview(&options)?;
            Console { json: self.json }.result(result, result);
            return Ok(Exit::Done);
        }
        let result = local::up(&options)?;
        if !self.prepare {
            Console { json: self.json }.result(&result, &result);
            return Ok(result.exit_code());
        }
        let nodes = Vec::from_iter(result.nodes.iter().map(|node| &node.machine.name));
        Console { json: self.json }.result(
            &serde_json::json!({ "verdict": "prepared", "nodes": nodes }),
            "prepared the disks and the network; no node was powered on",
        );
        Ok(Exit::Done)
    }

    fn options(&self) -> UpOptions {
        UpOptions {
            driver: self.driver,
            state: self.local.state.clone(),
            cpus: self.cpus,
            memory_mb: self.memory,
            worker_memory_mb: self.worker_memory,
            disk_gb: self.disk,
            port: self.port,
            timeout: self.timeout,
            restart: self.recreate,
            power_cycle: self.power_cycle,
            only_prepare: self.prepare,
            at_once: self.at_once,
            ..UpOptions::new(
                self.local.file.path().into(),
                self.seeds.clone().unwrap_or_else(|| self.local.file.directory().seeds()),
                self.image.clone().unwrap_or_else(crate::image::default_directory),
            )
        }
    }
}

#[derive(clap::Args)]
pub struct PowerOptions {
    #[arg(value_enum, value_name = "ACTION")]
    what: Power,
    #[command(flatten)]
    names: NodeNames,
    #[command(flatten)]
    local: LocalCluster,
    /// Check that the nodes exist; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl PowerOptions {
    pub fn run(self) -> CliResult {
        let Self { what, names, local, dry_run, json } = self;
        let nodes = names.get();
        if nodes.is_empty() {
            return Err(CliError::new(Exit::Usage, "no node is selected", "pass node names"));
        }
        local.warn_if_unused_file_is_missing();
        local::power(
            &local::state_directory(local.state, local.file.path())?,
            local.file.path(),
            &nodes,
            what,
            dry_run,
        )?;
        let prefix = if dry_run { "dry run: would power " } else { "" };
        let action = what.to_possible_value().map(|it| it.get_name().to_owned());
        let result = json!({ "version": 1, "dry_run": dry_run, "action": action, "nodes": nodes });
        Console { json }.result(&result, format!("{prefix}{what}: {}", nodes.join(", ")));
        Ok(Exit::Done)
    }
}

#[derive(clap::Args)]
pub struct DownFlags {
    #[command(flatten)]
    local: LocalCluster,
    /// Keep the disks and logs, so that `kindling up` can start the nodes again
    #[arg(long)]
    keep: bool,
    /// Print what would be stopped and deleted; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl DownFlags {
    pub fn run(self) -> CliResult {
        let Self { local, keep, dry_run, json } = self;
        local.warn_if_unused_file_is_missing();
        let options = DownOptions { cluster: local.file.path().into(), state: local.state, keep, dry_run };
        let result = &local::down(&options)?;
        Console { json }.result(result, result);
        Ok(Exit::Done)
    }
}

#[derive(clap::Args)]
pub struct SwitchFlags {
    /// The directory of the sockets
    #[arg(long)]
    folder: PathBuf,
}

impl SwitchFlags {
    pub fn run(self) -> CliResult {
        Switch { directory: self.folder }.run().map(|()| Exit::Done).map_err(|error| {
            CliError::new(
                Exit::Failed,
                format!("the Ethernet switch failed: {error}"),
                "run `kindling up` again",
            )
        })
    }
}
