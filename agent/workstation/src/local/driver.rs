//! Defines what runs a node: QEMU or systemd-nspawn. Both use the same image and the same seeds.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::UpError;
use super::machine::Machine;
use model::status::Status;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DriverName {
    /// QEMU VMs.
    Qemu,
    /// Machines in namespaces by systemd-nspawn; root.
    Machines,
}

impl std::fmt::Display for DriverName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Qemu => "qemu",
            Self::Machines => "machines",
        })
    }
}

/// Runs nodes. Every method is idempotent.
pub trait Driver: Sync {
    /// Checks that this host can run the driver. The error lists everything that is missing.
    fn check(&self) -> Result<(), UpError>;
    /// Describes the driver and its speed in one line.
    fn describe(&self) -> String;
    /// Whether the nodes' CPUs are emulated.
    fn is_emulated(&self) -> bool {
        false
    }
    /// Creates a node's system disk in `directory`, and the data disks that are not there yet.
    fn create_disks(&self, machine: &Machine, directory: &Path) -> Result<(), UpError>;
    /// Makes the private network, and the way into it from 127.0.0.1:PORT.
    fn network_up(&self) -> Result<(), UpError>;
    /// Sets up everything that a running node needs on the host, but does not start the node.
    fn plug_in(&self, machine: &Machine) -> Result<(), UpError>;
    fn power_on(&self, machine: &Machine) -> Result<(), UpError>;
    /// Cuts the power: all processes of the node stop at once, and its disk is kept.
    fn power_off(&self, machine: &Machine) -> Result<(), UpError>;
    /// Removes what [`Driver::plug_in`] has set up.
    fn unplug(&self, machine: &Machine) -> Result<(), UpError>;
    fn is_on(&self, machine: &Machine) -> bool;
    /// Returns the agent's status record, if the disk can be read while the node runs.
    fn status(&self, machine: &Machine) -> Option<Status>;
    /// Returns the log of QEMU or nspawn, for a node that did not start.
    fn log(&self, machine: &Machine) -> PathBuf;
}
