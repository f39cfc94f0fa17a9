//! What a node observes about itself, and the faults that follow from it.

mod facts;
mod faults;
mod restarts;

pub use facts::{
    Backups, CONTAINER_ID_CHARS, Etcd, Facts, FailedCheck, FileSystem, PreviousRun, Runtime, Server, Space,
    StaticPod, Unit, VAR, short_container_id,
};
pub use faults::{
    CONTAINER_DISK_BYTES, Diagnosis, FULL_REMEDY, Log, MIN_FREE_PERCENT, NOSPACE_REMEDY, alarm_remedy,
    diagnose,
};
pub use restarts::{LOOP_WINDOW_SECS, RECENT_RESTARTS};

#[cfg(test)]
mod tests;
