//! The responses of the node API that the workstation interprets. Clients ignore unknown fields.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use super::Id;
use crate::health::Facts;
use crate::status::State;

/// The health of one node, as the node itself sees it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub image: Option<String>,
    pub boot_id: String,
    pub uptime_secs: u64,
    /// The node's clock, in seconds since the epoch.
    pub clock: u64,
    /// Whether the clock follows an NTP server; `None` in a container, which uses its host's clock.
    #[serde(default)]
    pub clock_synchronized: Option<bool>,
    /// The agent's state in this boot; `None` until the agent starts.
    pub agent: Option<State>,
    /// The step that the agent is running, or that failed.
    pub step: Option<Step>,
    pub joined: bool,
    pub owns_vip: bool,
    pub has_etcd_data: bool,
    /// Whether a restore keeps this node's etcd member from starting.
    pub fenced: bool,
    /// Whether a restore is running on this node, or will resume at its next boot.
    #[serde(default)]
    pub restoring: bool,
    /// Whether the kernel is known to lack what the add-on `network-policies` needs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_nft_queue: bool,
    /// The credentials that this node refuses.
    pub revoked: BTreeSet<Id>,
    pub faults: Vec<Fault>,
    /// Conditions that do not make the node unhealthy, such as a repaired file system.
    #[serde(default)]
    pub warnings: Vec<Fault>,
    /// What the faults are derived from; `None` if the agent is too old to report it.
    #[serde(default)]
    pub facts: Option<Facts>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    pub number: usize,
    pub total: usize,
    pub id: String,
    /// What the step does, or what it is waiting for.
    pub detail: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    pub kind: FaultKind,
    /// The step, unit, container, mount point or server. With the kind, it identifies the fault over time.
    pub name: String,
    pub cause: String,
    pub remedy: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    Step,
    Service,
    Container,
    Etcd,
    Clock,
    /// /var is full, or a file system is damaged.
    Disk,
    Revocations,
    /// A data disk has no free bytes or inodes.
    DiskFull,
    /// A data disk is not mounted, or a file system is read-only or does not respond.
    DiskUnavailable,
    /// A unit keeps exiting. A static pod that does so is a fault of its container.
    RestartLoop,
    /// The container runtime does not respond.
    Runtime,
    DnsServer,
    TimeServer,
    /// The last attempt to take or copy a snapshot has failed.
    Backup,
    /// A check could not run, or a newer node reports another kind of fault.
    #[serde(other)]
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    pub unit: String,
    pub enabled: bool,
    /// systemd's ActiveState and SubState.
    pub state: String,
    pub detail: String,
    pub restarts: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Container {
    pub id: String,
    pub namespace: String,
    pub pod: String,
    pub name: String,
    /// `created`, `running`, `exited` or `unknown`.
    pub state: String,
    pub restarts: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredSnapshot {
    pub name: String,
    /// The time in the format of RFC 3339.
    pub taken: String,
    pub revision: u64,
    pub bytes: u64,
    pub kubernetes: String,
    pub pre_upgrade: bool,
    /// Whether the snapshot includes an encryption configuration.
    pub has_keys: bool,
    /// Whether it includes that configuration in encrypted form, as a copy off the node does.
    #[serde(default)]
    pub has_sealed_keys: bool,
    /// The keys that the snapshot's live values need, each as `PROVIDER/KEY`. `None` if it has not been checked yet.
    #[serde(default)]
    pub needs_keys: Option<BTreeSet<String>>,
    /// The damage that the last check found.
    #[serde(default)]
    pub damage: Option<String>,
}

/// The UIDs of a node's pods, by the fingerprint of the key that has signed their service account token.
pub type PodTokens = BTreeMap<String, BTreeSet<String>>;

/// The etcd data from before the last restore on one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviousData {
    /// Each restore raises the revision, so the highest revision among the members marks the newest data.
    pub revision: u64,
    /// When etcd last wrote the data, in the format of RFC 3339.
    pub written: String,
    /// The name under which `save-previous-data` stores it.
    pub snapshot: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningOperation {
    pub id: Id,
    pub operation: String,
    pub operator: String,
    pub dry_run: bool,
    pub seconds: u64,
    /// The last progress message.
    pub message: Option<String>,
}

/// What a node's own etcd member reports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EtcdView {
    pub members: Vec<EtcdMember>,
    pub has_quorum: bool,
    /// `None` if the member serves no clients, as after a start without quorum.
    pub status: Option<EtcdStatus>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EtcdMember {
    /// The ID in hexadecimal, as etcd logs it.
    pub id: String,
    pub name: String,
    pub address: Option<Ipv4Addr>,
    pub learner: bool,
    pub started: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EtcdStatus {
    pub cluster_id: String,
    pub version: String,
    pub is_leader: bool,
    pub revision: u64,
    pub bytes: u64,
    pub bytes_in_use: u64,
    /// The cluster's active alarms: `NOSPACE` or `CORRUPT`, with the member that raised each.
    pub alarms: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ClockView {
    /// The node's time, in seconds since the epoch.
    pub time: u64,
    /// A container uses its host's clock, and has no time server.
    pub in_container: bool,
    pub synchronized: bool,
    /// The time server that chrony follows.
    pub source: Option<String>,
    /// How far the clock is behind that server.
    pub offset_secs: Option<f64>,
}
