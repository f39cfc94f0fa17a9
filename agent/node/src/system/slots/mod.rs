//! Implements `kindling-slot`, which updates the inactive A/B root slot, inspects the slots, and runs programs from
//! the inactive slot.
//!
//! An update has two phases: [`stage`] writes the inactive slot, and [`arm`] creates its boot loader entry. Both
//! phases run systemd-sysupdate with the transfer definitions in /usr/lib/kindling/sysupdate.

mod checksums;
mod container_images;
mod entries;
mod error;
mod files;
mod inactive;
mod partitions;
mod platform;
mod process;
mod rollback;
mod source;
mod staging;
mod status;
mod sysupdate;
mod version;

pub use error::Error;
pub use inactive::{exec, mount, unmount};
pub use platform::Platform;
pub use rollback::{check_available, roll_back};
pub use source::Source;
pub use staging::{Outcome, arm, stage};
pub use status::{Status, list};
