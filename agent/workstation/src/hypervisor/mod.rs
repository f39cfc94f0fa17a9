//! Creates and deletes a cluster's VMs on vSphere and libvirt.
//!
//! A driver implements the few verbs of [`Hypervisor`]. The plan, the order, the safety rules and the parallelism exist
//! once, above it. The hypervisor holds all state: Kindling finds its VMs by their [`Mark`].

mod connect;
mod disk_name;
mod driver;
mod error;
mod libvirt;
mod lineage;
mod mark;
mod tool;
mod vm;
mod vsphere;

pub use connect::connect;
pub use driver::{Change, Hypervisor, Image, NewVm};
pub use error::{HypervisorError, Problem};
pub use lineage::Lineage;
pub use mark::{ClusterId, Mark};
pub use vm::{AttachedDisk, DataDisk, Details, DiskKind, Listing, Power, Vm};
