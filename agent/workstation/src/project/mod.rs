//! The files in a cluster directory: the cluster file, the secrets and the seeds. Nothing here contacts a cluster.

pub mod batch;
pub mod cluster_file;
pub mod directory;
pub mod files;
pub mod gitignore;
pub mod new;
pub mod recover;
pub mod secrets;
pub mod seeds;
pub mod user_data;
