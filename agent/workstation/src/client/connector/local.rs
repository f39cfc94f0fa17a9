//! Finds a cluster that `kindling up` has created, and connects to its private network.
//!
//! The nodes' addresses may also exist on the host's network, so a local cluster that cannot be reached is an error.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use ipnet::Ipv4Net;
use nix::sched::{CloneFlags, setns};
use serde::Deserialize;

use super::dial::{DialError, dial_directly, lock};
use super::monitor::Monitor;
pub use super::monitor::{NETWORK as GATEWAY_NETWORK, SOCKET as GATEWAY_SOCKET};
use crate::project::directory::ClusterDirectory;
use host::route::{NoRoute, Target};
use model::digest::sha256;
use model::role::types::ClusterName;

/// The file that marks a state directory.
pub const MARK: &str = ".kindling-state";
/// The file in a state directory that describes the cluster.
pub const STATE: &str = "state.json";
/// The directory of named network namespaces (ip-netns(8)).
pub const NETNS: &str = "/run/netns";

const NOT_RUNNING_REMEDY: &str = "start it with `kindling up`. If this directory now describes real VMs, remove the local cluster with `kindling down`";

/// Returns the part of the names of namespaces and control groups that identifies a state directory.
pub fn id_of(state: &Path) -> String {
    sha256(state.to_string_lossy().as_bytes())[..6].to_owned()
}

/// Returns the name of the network namespace that has the bridge of a cluster in nspawn containers.
pub fn namespace_of(id: &str) -> String {
    format!("kindling-{id}")
}

pub struct LocalNetwork {
    state: PathBuf,
    plan: Plan,
    /// QEMU's monitor has a backlog of one connection.
    monitor: Mutex<()>,
}

/// The keys of [`STATE`] that describe the network.
#[derive(Deserialize)]
struct State {
    plan: Plan,
}

#[derive(Deserialize)]
struct Plan {
    driver: Driver,
    api: Api,
    network: Network,
    #[serde(default)]
    other_networks: Vec<Network>,
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "kebab-case")]
enum Driver {
    Qemu,
    Machines,
}

#[derive(Deserialize)]
struct Api {
    address: Ipv4Addr,
    port: u16,
}

#[derive(Deserialize)]
struct Network {
    subnet: Ipv4Net,
}

impl LocalNetwork {
    /// `None` if the cluster is not a local one.
    pub(super) fn of_cluster(
        directory: &ClusterDirectory,
        name: &ClusterName,
    ) -> Option<Result<Self, NoRoute>> {
        let link = directory.local_link(name);
        if link.is_symlink() {
            return Some(Self::open(&link));
        }
        directory.local_states(name).iter().find_map(|state| Self::in_directory(state))
    }

    /// `None` unless `file` is the kubeconfig in a state directory.
    pub(super) fn of_kubeconfig(file: &Path) -> Option<Result<Self, NoRoute>> {
        Self::in_directory(fs::canonicalize(file).ok()?.parent()?)
    }

    fn in_directory(state: &Path) -> Option<Result<Self, NoRoute>> {
        // Another user's state directory cannot be searched.
        let exists = |name| state.join(name).try_exists().unwrap_or_else(|_| state.is_dir());
        (exists(MARK) && exists(STATE)).then(|| Self::open(state))
    }

    fn open(state: &Path) -> Result<Self, NoRoute> {
        let read = || {
            let state = fs::canonicalize(state)?;
            let State { plan } = serde_json::from_slice(&fs::read(state.join(STATE))?)?;
            Ok(Self { state, plan, monitor: Mutex::default() })
        };
        read().map_err(|error| failure(state, &error))
    }

    pub fn state(&self) -> &Path {
        &self.state
    }

    /// The address at which the Kubernetes API responds.
    pub fn api(&self) -> SocketAddr {
        (self.plan.api.address, self.plan.api.port).into()
    }

    pub fn contains(&self, target: &Target) -> bool {
        let Target::Address(address) = target else { return false };
        let IpAddr::V4(ip) = address.ip() else { return false };
        self.plan.other_networks.iter().chain([&self.plan.network]).any(|it| it.subnet.contains(&ip))
    }

    pub fn has_vms(&self) -> bool {
        self.plan.driver == Driver::Qemu
    }

    fn namespace(&self) -> Option<PathBuf> {
        (!self.has_vms()).then(|| Path::new(NETNS).join(namespace_of(&id_of(&self.state))))
    }

    /// Whether this process already runs in the cluster's network namespace.
    pub fn is_entered(&self) -> bool {
        let identity = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
        let theirs = self.namespace().and_then(|path| identity(&path));
        theirs.is_some() && theirs == identity("/proc/self/ns/net".as_ref())
    }

    /// Runs `work` in the cluster's network namespace, in which its sockets and threads stay. `None` for VMs.
    pub fn enter<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Option<Result<T, NoRoute>> {
        let namespace = self.namespace()?;
        let enter = || Ok(setns(File::open(namespace)?, CloneFlags::CLONE_NEWNET).map(|()| work())?);
        let result: io::Result<T> = std::thread::scope(|scope| {
            scope.spawn(enter).join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        });
        Some(result.map_err(|error| failure(&self.state, &error)))
    }

    pub(super) fn dial(&self, address: SocketAddr, timeout: Duration) -> Result<TcpStream, DialError> {
        if let Some(result) = self.enter(|| dial_directly(address, timeout)) {
            return result.map_err(DialError::Route)?;
        }
        if !self.contains(&address.into()) {
            return Err(DialError::Rejected("the address is outside the local cluster's subnet".into()));
        }
        dial_directly(
            self.with_monitor(|monitor| monitor.forward(address)).map_err(DialError::Route)?,
            timeout,
        )
    }

    /// Checks that the private network exists.
    pub fn check(&self) -> Result<(), NoRoute> {
        self.enter(|| ()).unwrap_or_else(|| self.with_monitor(|_| Ok(())))
    }

    fn with_monitor<T>(&self, work: impl FnOnce(&mut Monitor) -> io::Result<T>) -> Result<T, NoRoute> {
        let _turn = lock(&self.monitor);
        let result = Monitor::connect(&self.state).and_then(|mut monitor| work(&mut monitor));
        result.map_err(|error| failure(&self.state, &error))
    }
}

fn failure(state: &Path, error: &io::Error) -> NoRoute {
    let cluster = format!("the local cluster in {}", state.display());
    let (cause, remedy, may_be_off) = match error.kind() {
        ErrorKind::NotFound | ErrorKind::ConnectionRefused => {
            (format!("{cluster} is not running"), NOT_RUNNING_REMEDY, true)
        }
        ErrorKind::PermissionDenied => (
            format!("cannot access {cluster}: permission denied"),
            "run the command as the user who started the cluster (root for nspawn containers)",
            false,
        ),
        _ => (format!("cannot connect to {cluster}: {error}"), NOT_RUNNING_REMEDY, false),
    };
    NoRoute { cause, remedy, may_be_off }
}
