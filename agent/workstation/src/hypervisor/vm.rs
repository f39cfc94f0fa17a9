//! What a hypervisor reports about VMs and disks.

use serde::Serialize;

use super::error::Problem;
use super::mark::{ClusterId, Mark};
use crate::project::cluster_file::placement::OwnSize;

#[derive(Debug, Clone, Default)]
pub struct Listing {
    /// Every VM whose name could conflict with a node's, and every VM with a mark. No templates.
    pub vms: Vec<Vm>,
    /// The data disks that Kindling has created for any cluster, attached or not.
    pub data_disks: Vec<DataDisk>,
    /// The hosts that could not be listed. While there is one, no VM counts as absent.
    pub gaps: Vec<Problem>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Vm {
    pub uuid: String,
    /// How the driver addresses the VM. Never its name.
    pub handle: String,
    pub name: String,
    pub host: Option<String>,
    pub mark: Option<Mark>,
    /// `false` from the first call of [`super::Hypervisor::create`] until its last.
    pub is_finished: bool,
    pub power: Power,
    /// Whether the hypervisor still stores any part of the seed's secrets.
    pub has_seed: bool,
    /// A value is `None` if the hypervisor does not report it.
    pub size: OwnSize,
    /// The cluster and the node in the notes or the title that the scripts of `render --target` have written.
    pub script_label: Option<(String, String)>,
    /// The status that the node's agent has reported to the hypervisor.
    pub agent_status: Option<String>,
}

impl Vm {
    pub fn is_agent_done(&self) -> bool {
        self.agent_status.as_ref().is_some_and(|it| it.starts_with("done"))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Power {
    /// Includes a VM that is paused or suspended.
    On,
    Off,
    /// The VM's host is not connected, so the VM may be running.
    Unknown,
}

/// The current state of one VM.
#[derive(Debug, Clone, PartialEq)]
pub struct Details {
    pub power: Power,
    /// In lowercase, with colons.
    pub macs: Vec<String>,
    pub disks: Vec<AttachedDisk>,
    pub has_snapshots: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttachedDisk {
    pub path: String,
    pub kind: DiskKind,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DiskKind {
    /// The system disk or the seed, which are deleted with the VM.
    System,
    /// A data disk that Kindling or its script has created for this node.
    Data { serial: String },
    /// Any other disk, such as a CSI volume.
    Foreign,
}

/// A data disk, which outlives its VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DataDisk {
    #[serde(skip)]
    pub cluster: ClusterId,
    pub node: String,
    pub serial: String,
    pub path: String,
    /// The host that stores the disk, if other hosts cannot reach it.
    pub host: Option<String>,
}
