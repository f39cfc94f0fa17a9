//! Implements `kindling-slot`, the command that updates and inspects a node's A/B slots.
//!
//! A node has two slots, each of which holds a root file system. The node runs from the active slot, and updates are
//! written to the inactive slot. `kindling-slot` can also run programs from the inactive slot.
//!
//! An update has two phases: [`stage`] writes the inactive slot, and [`arm`] creates the boot loader entry for that
//! slot. Both phases run systemd-sysupdate with the transfer definitions (sysupdate.d(5)) in
//! /usr/lib/kindling/sysupdate.

mod checksums;
mod container_images;
mod entries;
mod error;
mod files;
mod inactive;
mod partitions;
mod platform;
mod process;
pub mod publisher;
mod rollback;
mod source;
mod staging;
mod status;
mod sysupdate;
mod version;

pub use error::Error;
pub use inactive::{exec, mount, unmount};
pub use platform::{Platform, slot_disk};
pub use rollback::{check_available, roll_back};
pub use source::Source;
pub use staging::{Outcome, arm, stage};
pub use status::{BootState, Status, list};
