//! What an operator chooses for `kindling up` and `kindling down`.

use std::path::PathBuf;
use std::time::Duration;

use super::{DriverChoice, DriverName};

pub const DEFAULT_CPUS: u32 = 2;
pub const DEFAULT_DISK_GB: u32 = 20;

#[derive(Debug, Clone)]
pub struct UpOptions {
    /// The cluster file.
    pub cluster: PathBuf,
    /// The folder that `kindling render` wrote.
    pub seeds: PathBuf,
    /// The folder that `image/bake` wrote.
    pub image: PathBuf,
    pub driver: DriverChoice,
    /// The state folder; `.kindling/CLUSTER` below the current folder where `None`.
    pub state: Option<PathBuf>,
    /// Virtual CPUs of each machine; QEMU only, as machines in namespaces share the host's.
    pub cpus: u32,
    /// MiB of each machine, but `worker_memory_mb` wins for those that are no control plane. `None` chooses by role and
    /// host; QEMU only.
    pub memory_mb: Option<u32>,
    pub worker_memory_mb: Option<u32>,
    /// Largest size of a disk; QEMU only.
    pub disk_gb: u32,
    /// The API's port on 127.0.0.1; a free one where `None`.
    pub port: Option<u16>,
    /// How long to wait for the cluster. `None` stands for 900 s with machines in namespaces, and with QEMU for 1800 s as
    /// often as machines are powered on in turn.
    pub timeout: Option<Duration>,
    /// Stops and removes what is there before.
    pub restart: bool,
    /// Cuts the power of all machines that run, and starts them again on the same disks.
    pub power_cycle: bool,
    /// Makes machines and network, powers on none and waits for none.
    pub only_prepare: bool,
    /// Powers on all machines at the same moment, also emulated ones that outnumber the processors.
    pub at_once: bool,
    /// The `kindling` that goes on as the switch; this very program where `None`.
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

    /// How long to wait for a cluster whose machines are powered on in so many `groups`, one after the other.
    pub(super) fn timeout(&self, driver: DriverName, groups: u32) -> Duration {
        self.timeout.unwrap_or(match driver {
            DriverName::Machines => Duration::from_secs(900),
            DriverName::Qemu => Duration::from_secs(1800) * groups,
        })
    }
}

#[derive(Debug, Clone)]
pub struct DownOptions {
    /// The cluster whose default state folder is meant, unless `state` names one.
    pub cluster: PathBuf,
    pub state: Option<PathBuf>,
    /// Leaves the state folder with disks and logs; `up` starts the machines from it again.
    pub keep: bool,
    pub dry_run: bool,
}
