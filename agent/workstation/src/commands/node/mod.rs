//! Implements `kindling node`, which inspects and changes nodes through the node API.

mod cancel;
mod flags;
pub(super) mod inspect;
mod logs;
mod probe;
mod removal;
mod renew;
mod replace;
mod shutdown;
mod vms;

use std::time::Duration;

use crate::commands::flags::{ClusterAccess, Context, FleetAccess, Selector};
use crate::commands::rolling::{Change, Confirmed, Goal};

use crate::health::done;
use crate::lifecycle::{self, REPAIR_TIMEOUT};
use flags::PowerFlags;
use model::error::CliResult;
use model::node_api::call::LogSource;
use model::node_api::operation::{Operation, SERVICES};
use model::text::duration;

const PRUNE_KEEPS: &str = "keeping the journal, the audit logs and all etcd snapshots; to remove them, pass --logs, --snapshots or --replaced";

#[derive(clap::Args)]
#[group(id = "node-options")]
pub struct Options {
    #[command(flatten)]
    access: FleetAccess,
    /// Print JSON
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Show the agent's state, and each failing step, service or container
    Status {
        #[command(flatten)]
        selector: Selector,
        /// Show every step of the agent's last run instead
        #[arg(long)]
        steps: bool,
    },
    /// Print the journal, or the log of one unit or container
    Logs {
        #[command(flatten)]
        flags: logs::LogFlags,
        #[command(flatten)]
        source: logs::SourceFlags,
    },
    /// Print the kernel log of the current boot
    Dmesg(logs::LogFlags),
    /// List the services that Kindling manages, and all failed units
    Services(Selector),
    /// List the containers, including those that have exited
    Containers(Selector),
    /// List the certificates and their expiry dates
    Certs {
        #[command(flatten)]
        selector: Selector,
        /// Exit with code 1 if a certificate expires within this time
        #[arg(long, value_name = "DURATION", default_value = "30d", value_parser = duration::parse)]
        expires_within: Duration,
    },
    /// List the images in the A/B slots
    Slots(Selector),
    /// Show the usage of the local file systems
    Disk {
        #[command(flatten)]
        selector: Selector,
        /// Show what uses the space in /var instead
        #[arg(long)]
        usage: bool,
    },
    /// Free space in /var; without a flag, remove only unused images and rotated container logs
    Prune {
        #[command(flatten)]
        confirmed: Confirmed,
        /// Remove the container images that no container uses, except the preloaded ones
        #[arg(long)]
        images: bool,
        /// Remove the rotated files of the journal, the audit log and the containers' logs
        #[arg(long)]
        logs: bool,
        /// Remove the etcd snapshots, except the newest, the one from before the last upgrade, and those of replaced data
        #[arg(long)]
        snapshots: bool,
        /// Remove the snapshots of the etcd data that restores and rejoins have replaced; `restore --undo` needs them
        #[arg(long)]
        replaced: bool,
    },
    /// Show the links, addresses, routes, resolvers and listening ports, and the clock's state
    Network(Selector),
    /// Test a name, a TCP port or a URL from the nodes, and show which stage fails
    Probe(probe::Probe),
    /// Print the Prometheus metrics
    Metrics(Selector),
    /// List the operations that are running, such as a restore or a drain
    Operations(Selector),
    /// Cancel a running operation
    Cancel(cancel::Cancel),
    /// Restart a service or a control plane component
    Restart {
        /// The service
        #[arg(value_parser = SERVICES)]
        service: String,
        #[command(flatten)]
        change: Change,
        /// Restart etcd even if that breaks quorum, or during an upgrade
        #[arg(long)]
        force: bool,
    },
    /// Drain nodes and power them off; with --all, shut down the whole cluster in order, without evictions
    Shutdown(PowerFlags),
    /// Take nodes out of the cluster, and erase their keys and configuration
    Reset {
        #[command(flatten)]
        flags: removal::RemovalFlags,
        /// Only erase the node: do not drain it, and keep its Node and its etcd membership
        #[arg(long)]
        force: bool,
    },
    /// Give a node a new VM on vSphere or libvirt, in the declared size and with its data disks
    Replace(replace::ReplaceFlags),
    /// Reset nodes and delete their VMs or power them off, remove dead nodes from the cluster, or drain the old nodes of an adopted cluster
    Remove {
        #[command(flatten)]
        flags: removal::RemovalFlags,
        #[command(flatten)]
        vms: vms::VmFlags,
        /// The node is dead: remove its etcd member and its Node without it
        #[arg(long)]
        gone: bool,
    },
    /// Set a node's stale or corrupt etcd data aside, and add it to etcd as a new member
    Rejoin(Confirmed),
    /// Start a node's etcd member again after a restore was cancelled
    Unfence {
        #[command(flatten)]
        change: Change,
        /// Continue although an unreachable member may be restoring a snapshot
        #[arg(long)]
        force: bool,
    },
    /// Renew the certificates that expire soon or are not valid, and restart the components that use them
    RenewCerts(renew::RenewCerts),
    /// Apply the cluster's kubelet-config ConfigMap and the node's own kubelet settings
    UpdateKubelet(Change),
}

impl Options {
    pub fn run(self, cx: &Context) -> CliResult {
        let (fleet, json) = (&self.access.connect()?, self.json);
        let view = inspect::Inspector { fleet, json };
        let access = ClusterAccess { file: self.access.file, kubeconfig: None };
        let stepwise = |timeout| Goal::stepwise(access.observer(fleet), timeout);
        match self.command {
            Command::Status { selector, steps: false } => view.status(&selector),
            Command::Status { selector, steps: true } => view.steps(&selector),
            Command::Logs { flags, source } => flags.run(fleet, source.source(), json),
            Command::Dmesg(flags) => flags.run(fleet, LogSource::Kernel, json),
            Command::Services(selector) => view.table(&selector, &inspect::SERVICES),
            Command::Containers(selector) => view.table(&selector, &inspect::CONTAINERS),
            Command::Certs { selector, expires_within } => view.certs(&selector, expires_within),
            Command::Slots(selector) => view.table(&selector, &inspect::SLOTS),
            Command::Disk { selector, usage } => {
                view.table(&selector, if usage { &inspect::USAGE } else { &inspect::DISK })
            }
            Command::Prune { confirmed, images, logs, snapshots, replaced } => {
                let prune = |images| Operation::Prune { images, logs, snapshots, replaced };
                confirmed.run(fleet, json, &|runner, node| {
                    runner.run(node, prune(images))?;
                    if !(images || logs || snapshots || replaced) {
                        runner.run(node, prune(true))?;
                        runner.report(node, PRUNE_KEEPS);
                    }
                    Ok(())
                })
            }
            Command::Network(selector) => view.network(&selector),
            Command::Probe(probe) => probe.run(fleet, json),
            Command::Metrics(selector) => view.metrics(&selector),
            Command::Operations(selector) => view.table(&selector, &inspect::OPERATIONS),
            Command::Cancel(cancel) => cancel.run(fleet, json),
            Command::Restart { service, change, force } => {
                change.run_to(stepwise(done::TIMEOUT), fleet, json, &|runner, node| {
                    lifecycle::restart(runner, node, &service, force)
                })
            }

            Command::Shutdown(flags) => shutdown::run(&flags, &access, fleet, json),
            Command::Reset { flags, force } => flags.reset(access.file, fleet, json, force),
            Command::Replace(flags) => flags.run(cx, access.file, fleet, json),
            Command::Remove { flags, vms, gone } => flags.remove(cx, &vms, access.file, fleet, json, gone),
            Command::Rejoin(confirmed) => {
                confirmed.run_to(stepwise(REPAIR_TIMEOUT), fleet, json, &lifecycle::rejoin)
            }
            Command::Unfence { change, force } => {
                change.run(fleet, json, &|runner, node| lifecycle::unfence(runner, node, force))
            }
            Command::RenewCerts(renew) => renew.run(cx, &access, fleet, json),
            Command::UpdateKubelet(change) => {
                change.run_to(stepwise(done::TIMEOUT), fleet, json, &lifecycle::update_kubelet)
            }
        }
    }
}
