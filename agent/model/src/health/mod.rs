//! What a node observes about itself, and the faults that follow from it.

mod facts;

pub use facts::{
    Backups, CONTAINER_ID_CHARS, Etcd, Facts, FileSystem, Server, Space, StaticPod, Unit, short_container_id,
};
