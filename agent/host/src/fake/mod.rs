//! A host in memory, for failures that cannot be staged on a real one: the power is cut at the n-th
//! effect, for every n. It models what the agent relies on: files, services, and the traces of kubeadm.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::Duration;

mod api;
mod cluster;
mod database;
mod disk;
mod dns;
mod effects;
mod etcd;
mod files;
mod formation;
mod kubeadm;
mod kubelet;
mod objects;
mod outcome;
mod pods;
mod programs;
mod requests;
mod snapshots;
mod upgrade;

use super::{Command, CommandError, Host, Output};

use crate::error::StepError;
use crate::kube::{Credentials, KubeError, Method, Request, Server};
pub use cluster::{ClusterState, FakeDns, FakePod, Peer};
pub use database::FakeDatabase;
use disk::Before;
pub use disk::{Disk, Unsynced};
pub use formation::control_plane;
use model::formation::{PATH as FORMATION_PATH, Voter};
use model::role::S3;
use model::role::types::KubernetesVersion;
use model::status::Clock;

/// What happens to the effect at which the power is cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cut {
    /// The effect never happened.
    Before,
    /// The effect happened in part: a file cut short, a command that got half-way.
    Half,
    /// The effect happened, and the agent could not record it.
    After,
}

/// An effect that does not come to its end.
#[derive(Debug, Clone, Copy)]
struct Interruption {
    /// Counted from 1.
    at: usize,
    cut: Cut,
    /// The machine dies with it; otherwise only this one call fails.
    by_power: bool,
}

/// Runs a real program on the files of a host in memory; `None` for the commands that the fake answers.
pub type Real = fn(&Fake, &Command) -> Option<Result<String, String>>;

#[derive(Clone, Default)]
pub struct Fake {
    pub disk: RefCell<Disk>,
    /// What a power cut does to files that no sync has reached.
    pub unsynced: Cell<Unsynced>,
    before: RefCell<Before>,
    relied_on: Cell<Option<Clock>>,
    /// The units that run.
    active: RefCell<BTreeMap<String, Running>>,
    /// The drop-ins that systemd has read: those of its start or of its last reload.
    drop_ins: RefCell<Vec<PathBuf>>,
    hostname: RefCell<String>,
    /// Whether the cluster's API answers without this node, as another machine has made the cluster.
    pub cluster_is_up: Cell<bool>,
    /// The state of the cluster, which outlives this machine's disk.
    pub cluster: RefCell<ClusterState>,
    /// etcd's database, if a test needs its size.
    pub database: RefCell<Option<FakeDatabase>>,
    /// How often containerd must be restarted until its CRI plugin loads.
    pub cri_restarts: Cell<u32>,
    /// The answers of other machines' agents about their disks, by address; a disk without an entry is new.
    pub peers_say: RefCell<BTreeMap<Ipv4Addr, Peer>>,
    /// The settings with which etcd started without data.
    pub etcd_began_with: RefCell<String>,
    /// The votes of the other machines.
    pub voters: RefCell<BTreeMap<Ipv4Addr, Voter>>,
    /// How many control planes the seeds name, and those of the others where they differ.
    pub control_planes: Cell<u8>,
    pub seeds_of_others: Cell<Option<u8>>,
    /// How often `kubeadm join` waits in vain for the kubelet's certificate to be signed.
    pub unsigned: Cell<u32>,
    /// The version of kubeadm and the kubelet; the newest that is known, if it is not set.
    pub kubeadm: Cell<Option<KubernetesVersion>>,
    /// The etcd pod never comes up.
    pub etcd_never_starts: Cell<bool>,
    /// Whether the server of the bucket for snapshots does not answer.
    pub s3_is_away: Cell<bool>,
    /// As in Kubernetes' own etcd 3.5 images, whose etcdctl has etcdutl's `snapshot` commands.
    pub lacks_etcdutl: Cell<bool>,
    /// kubeadm ends after it has added the etcd member, and before it has given it its vote.
    pub dies_before_promotion: Cell<bool>,
    /// Whether a majority of an external etcd's members answers without this machine.
    pub etcd_is_up: Cell<bool>,
    /// The seconds that this machine's member takes to tell etcdctl its status.
    pub etcd_answers_after: Cell<u64>,
    /// The version that every member of an external etcd reports.
    pub etcd_version: RefCell<String>,
    /// The version that all members of the control planes' etcd have agreed on.
    pub etcd_cluster_version: RefCell<String>,
    /// The list that the other members of an external etcd keep; with `None` no member answers.
    pub etcd_members: RefCell<Option<Vec<serde_json::Value>>>,
    /// The guestinfo variables of a VM on VMware.
    pub guestinfo: RefCell<BTreeMap<String, String>>,
    /// What `kubeadm certs renew all` writes, by path.
    pub renewed: RefCell<BTreeMap<String, String>>,
    /// Whether the controller manager here leads: it ends when the API server does.
    pub leads: Cell<bool>,
    /// Static pods whose container has ended, and when the kubelet starts the next one.
    pub resting: RefCell<BTreeMap<String, Duration>>,
    /// Containers of static pods that were started anew, by name.
    containers: RefCell<BTreeMap<String, Container>>,
    /// Every effect and every query, in order.
    pub log: RefCell<Vec<String>>,
    effects: Cell<usize>,
    interruption: Cell<Option<Interruption>>,
    dead: Cell<bool>,
    /// The effect, counted as for a power cut, in which the machine is frozen for a minute.
    pub frozen_at: Cell<Option<usize>>,
    clock: Cell<Duration>,
    /// A wrong wall clock in seconds since the epoch, and the time at which it is set right.
    pub wrong_clock: Cell<Option<(u64, Duration)>>,
    /// The words of kubeadm's commands that fail, and what they print.
    pub kubeadm_fails: RefCell<BTreeMap<String, String>>,
    /// Real programs, which are asked first.
    pub real: Cell<Option<Real>>,
    /// A program that does not end in time.
    pub hangs: RefCell<Option<String>>,
    queries: Cell<usize>,
    /// The query that fails, counted from 1; it changes nothing, and the next one succeeds.
    failing_query: Cell<Option<usize>>,
    /// Files that are there and cannot be read, and why.
    pub unreadable: RefCell<BTreeMap<PathBuf, io::ErrorKind>>,
    /// The free part of /var in bytes; its whole size is 100 GB.
    pub free: Cell<u64>,
    /// Whether none of chrony's servers answers.
    pub no_time_server: Cell<bool>,
    /// The time until which the API calls this machine's Node Ready, though its kubelet has ended.
    ready_until: Cell<Duration>,
    /// When the units that a boot starts have started.
    started_at: Cell<Duration>,
}

/// A unit that runs, with what it has read.
#[derive(Debug, Clone, Default)]
struct Running {
    /// The drop-ins of its start.
    drop_ins: Vec<PathBuf>,
    /// Its configuration at its start, and at its last reload; empty for most units.
    started_with: String,
    runs_with: String,
    /// The time until which systemd calls it `reloading`.
    reloads_until: Duration,
    /// The time until which the process before it ends, where the restart was not waited for.
    ends_until: Duration,
}

/// A static pod's container: how often it was started, when, and with which certificate of the API server.
#[derive(Debug, Clone, Default)]
struct Container {
    starts: u32,
    started: Duration,
    certificate: Option<String>,
}

impl Fake {
    /// A machine after cloud-init: the image's files, nothing of ours.
    pub fn new() -> Self {
        let fake = Self {
            etcd_version: RefCell::new("3.7.0".into()),
            etcd_cluster_version: RefCell::new("3.6.0".into()),
            control_planes: Cell::new(3),
            free: Cell::new(50_000_000_000),
            ..Self::default()
        };
        for (path, text) in [
            ("/etc/hostname", "localhost\n"),
            ("/etc/resolv.conf", "nameserver 10.0.0.2\n"),
            ("/etc/machine-id", "0123456789abcdef0123456789abcdef\n"),
            ("/etc/fstab", "/dev/vda2 / ext4 defaults 0 1\n/swap.img none swap sw 0 0\n"),
            ("/proc/swaps", "Filename Type Size Used Priority\n/swap.img file 1048576 0 -2\n"),
            ("/proc/modules", ""),
            ("/proc/sys/net/ipv4/ip_forward", "0\n"),
            ("/proc/sys/net/ipv4/ip_nonlocal_bind", "0\n"),
            ("/proc/sys/net/bridge/bridge-nf-call-iptables", "0\n"),
            ("/proc/sys/net/bridge/bridge-nf-call-ip6tables", "0\n"),
            ("/proc/stat", "btime 1000\n"),
            ("/proc/sys/kernel/random/uuid", "5e1f7a52-0d6c-4c0e-9d2f-0c6f3b8f1a77\n"),
            ("/proc/1/stat", "1 (systemd) S 0 1 1 0 -1 4194560 1 1 1 1 1 1 1 1 20 0 1 0 100 1 1\n"),
            ("/usr/share/zoneinfo/Asia/Shanghai", "TZif2"),
            (
                "/usr/share/kindling/images.json",
                r#"[{"name": "registry.k8s.io/pause:3.10", "digest": "sha256:1"}]"#,
            ),
            ("/usr/share/kindling/addons/flannel.yaml", "net: @PODS@\n"),
        ] {
            fake.put(path, text);
        }
        // What the image has where the agent writes, and keeps for a reset.
        for (path, text) in [
            ("/etc/hosts", "127.0.0.1 localhost\n"),
            ("/etc/chrony/chrony.conf", "pool 2.debian.pool.ntp.org iburst\n"),
            ("/etc/containerd/config.toml", "version = 2\n"),
            ("/etc/haproxy/haproxy.cfg", "global\n"),
            ("/etc/nginx/nginx.conf", "events {}\n"),
        ] {
            fake.put(path, text);
            fake.put(&format!("/usr/share/factory{path}"), text);
        }
        for unit in ["chrony.service", "containerd.service"] {
            fake.disk.borrow_mut().enabled.insert(unit.into());
            fake.start_unit(unit);
        }
        fake.disk.borrow_mut().images.insert("registry.k8s.io/pause:3.10".into(), BTreeSet::new());
        fake
    }

    /// Puts a file on the disk, synced. The role file gets the mode that its seed specifies.
    pub fn put(&self, path: &str, content: &(impl AsRef<[u8]> + ?Sized)) {
        let mode = if path == model::paths::ROLE_FILE { 0o600 } else { 0o644 };
        self.disk.borrow_mut().files.insert(path.into(), (content.as_ref().into(), mode));
        self.before.borrow_mut().reach(Path::new(path));
    }

    pub fn text(&self, path: &str) -> Option<String> {
        self.disk
            .borrow()
            .files
            .get(Path::new(path))
            .map(|(bytes, _)| String::from_utf8_lossy(bytes).into_owned())
    }

    /// Cuts the power at the n-th effect from here, counted from 1.
    pub fn cut_power_at(&self, n: usize, cut: Cut) {
        self.effects.set(0);
        self.interruption.set(Some(Interruption { at: n, cut, by_power: true }));
    }

    /// Has the n-th effect from here fail, counted from 1, and all others succeed.
    pub fn fail_at(&self, n: usize, cut: Cut) {
        self.effects.set(0);
        self.interruption.set(Some(Interruption { at: n, cut, by_power: false }));
    }

    /// Has the n-th query of the disk or of a program from here fail, counted from 1, and all others succeed.
    pub fn fail_query_at(&self, n: usize) {
        self.queries.set(0);
        self.failing_query.set(Some(n));
    }

    pub fn queries(&self) -> usize {
        self.queries.get()
    }

    /// Counts a query; the one that must fail does, as on a disk at its end.
    fn query(&self) -> io::Result<()> {
        self.queries.set(self.queries.get() + 1);
        match self.failing_query.get() == Some(self.queries.get()) {
            true => Err(io::Error::other("Input/output error (os error 5)")),
            false => Ok(()),
        }
    }

    pub fn effects(&self) -> usize {
        self.effects.get()
    }

    pub fn was_cut(&self) -> bool {
        self.dead.get()
    }

    /// Turns a power cut into the death of the process: the machine keeps its files and its running units.
    pub fn keep_running(&self) {
        self.dead.set(false);
        self.interruption.set(None);
    }

    /// Boots the machine. After a power cut the disk has what had reached it.
    pub fn boot(&self) {
        self.forget_kubelet();
        let before = self.before.take();
        if self.dead.replace(false) {
            before.lose(&mut self.disk.borrow_mut(), self.unsynced.get(), self.effects.get());
        }
        self.interruption.set(None);
        self.effects.set(0);
        self.started_at.set(self.clock.get() + Duration::from_secs(5));
        let mut disk = self.disk.borrow_mut();
        disk.files.retain(|path, _| !path.starts_with("/run"));
        let mut put = |path: &str, text: &str| disk.files.insert(path.into(), (text.into(), 0o644));
        put("/proc/modules", "");
        for key in [
            "net/ipv4/ip_forward",
            "net/ipv4/ip_nonlocal_bind",
            "net/bridge/bridge-nf-call-iptables",
            "net/bridge/bridge-nf-call-ip6tables",
        ] {
            put(&format!("/proc/sys/{key}"), "0\n");
        }
        let masked = disk.links.contains_key(Path::new("/etc/systemd/system/swap.target"));
        let swaps = if masked { "Filename\n" } else { "Filename\n/swap.img file 1 0 -2\n" };
        disk.files.insert("/proc/swaps".into(), (swaps.into(), 0o644));
        *self.hostname.borrow_mut() =
            String::from_utf8_lossy(&disk.files[Path::new("/etc/hostname")].0).trim().to_owned();
        let enabled = disk.enabled.clone();
        drop(disk);
        self.reload();
        self.active.borrow_mut().clear();
        enabled.iter().for_each(|unit| self.start_unit(unit));
        let started: Vec<String> = self.containers.borrow().keys().cloned().collect();
        started.iter().for_each(|name| self.start_container(name));
        if enabled.contains("kubelet.service") {
            self.start_kubelet();
        }
    }

    /// Counts an effect. `Err`: the power was cut before it; else how it is cut, `Cut::Before` where it is not.
    fn effect(&self, what: String) -> io::Result<Cut> {
        self.log.borrow_mut().push(what);
        if self.dead.get() {
            return Err(self.error());
        }
        self.effects.set(self.effects.get() + 1);
        if self.frozen_at.get() == Some(self.effects.get()) {
            self.log.borrow_mut().push("frozen".into());
            self.sleep(Duration::from_secs(60));
            self.cluster.borrow_mut().pass_leases_on("cp9");
        }
        match self.interruption.get().filter(|interruption| interruption.at == self.effects.get()) {
            Some(Interruption { cut, by_power, .. }) => {
                self.dead.set(by_power);
                if cut == Cut::Before { Err(self.error()) } else { Ok(cut) }
            }
            None => Ok(Cut::Before),
        }
    }

    fn end(&self, cut: Cut) -> io::Result<()> {
        if cut == Cut::Before { Ok(()) } else { Err(self.error()) }
    }

    /// Why an effect did not come to its end.
    fn error(&self) -> io::Error {
        if self.dead.get() {
            io::Error::other("the power was cut")
        } else {
            io::ErrorKind::StorageFull.into()
        }
    }
}
