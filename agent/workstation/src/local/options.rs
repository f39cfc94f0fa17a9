//! The options of `kindling up` and `kindling down`.

use std::path::PathBuf;
use std::time::Duration;

use super::{DriverChoice, DriverName};

pub const DEFAULT_CPUS: u32 = 2;
pub const DEFAULT_DISK_GB: u32 = 20;

#[derive(Debug, Clone)]
pub struct UpOptions {
    /// The cluster file.
    pub cluster: PathBuf,
    /// The directory that `kindling render` wrote.
    pub seeds: PathBuf,
    /// The directory that `image/bake` wrote.
    pub image: PathBuf,
    pub driver: DriverChoice,
    /// The state directory. The default is `.kindling/CLUSTER`.
    pub state: Option<PathBuf>,
    /// The vCPUs of each VM. nspawn containers share the host's CPUs.
    pub cpus: u32,
    /// The memory of each VM; `worker_memory_mb` overrides it for all but control plane nodes. The default depends on
    /// the role and the host.
    pub memory_mb: Option<u32>,
    pub worker_memory_mb: Option<u32>,
    /// Largest size of a disk; QEMU only.
    pub disk_gb: u32,
    /// The API's port on 127.0.0.1; a free one where `None`.
    pub port: Option<u16>,
    /// How long to wait for the cluster. The default is 900 s for nspawn, and 1800 s for each boot stage with QEMU.
    pub timeout: Option<Duration>,
    /// Stops and removes the existing cluster first.
    pub restart: bool,
    /// Cuts the power of all running nodes, and boots them from the same disks.
    pub power_cycle: bool,
    /// Creates the nodes and the network, but powers on no node.
    pub only_prepare: bool,
    /// Powers on all nodes together, even emulated VMs that outnumber the CPUs.
    pub at_once: bool,
    /// The `kindling` binary that runs the switch. The default is this binary.
    pub program: Option<PathBuf>,
}

impl UpOptions {
    pub fn new(cluster: PathBuf, seeds: PathBuf, image: PathBuf) -> Self {
        Self {
            cluster,
            seeds,
            image,
            driver: DriverChoice::Auto,
            state: None,
            cpus: DEFAULT_CPUS,
            memory_mb: None,
            worker_memory_mb: None,
            disk_gb: DEFAULT_DISK_GB,
            port: None,
            timeout: None,
            restart: false,
            power_cycle: false,
            only_prepare: false,
            at_once: false,
            program: None,
        }
    }

    /// The flags that only QEMU uses and that differ from their defaults.
    pub(super) fn qemu_flags(&self) -> impl Iterator<Item = &'static str> {
        let flags = [
            ("--cpus", self.cpus != DEFAULT_CPUS),
            ("--memory", self.memory_mb.is_some()),
            ("--worker-memory", self.worker_memory_mb.is_some()),
            ("--disk", self.disk_gb != DEFAULT_DISK_GB),
        ];
        flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag))
    }

    /// Returns how long to wait for a cluster that boots in `groups` stages.
    pub(super) fn timeout(&self, driver: DriverName, groups: u32) -> Duration {
        self.timeout.unwrap_or(match driver {
            DriverName::Machines => Duration::from_secs(900),
            DriverName::Qemu => Duration::from_secs(1800) * groups,
        })
    }
}

#[derive(Debug, Clone)]
pub struct DownOptions {
    /// The cluster file that selects the default state directory.
    pub cluster: PathBuf,
    pub state: Option<PathBuf>,
    /// Keeps the state directory with the disks and logs, so that `up` can start the nodes again.
    pub keep: bool,
    pub dry_run: bool,
}
