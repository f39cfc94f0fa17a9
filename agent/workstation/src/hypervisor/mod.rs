//! Creates and deletes a cluster's VMs on vSphere and libvirt.
//!
//! A driver implements the few verbs of [`Hypervisor`]. The plan, the order, the safety rules and the parallelism exist
//! once, above it. The hypervisor holds all state: Kindling finds its VMs by their [`Mark`].

mod connect;
mod delete;
mod deploy;
mod disk_name;
mod driver;
mod error;
mod inventory;
mod libvirt;
mod lineage;
mod mark;
mod parallel;
mod plan;
mod replace;
mod site;
mod tool;
mod vm;
mod vsphere;

pub use connect::connect;
pub use delete::Deletion;
pub use driver::{Change, Hypervisor, Image, NewVm};
pub use error::{HypervisorError, Problem};
pub use inventory::{Found, Inventory, not_taken_over};
pub use lineage::Lineage;
pub use mark::{ClusterId, Mark};
pub use plan::{Action, Options as PlanOptions, Plan};
pub use replace::Replacement;
pub use site::{Event, Site, Step};
pub use vm::{AttachedDisk, DataDisk, Details, DiskKind, Listing, Power, Vm};
