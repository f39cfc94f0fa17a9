//! Runs etcdctl and etcdutl, and parses their output.

use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;

use host::error::StepError;
use host::{Command, Host};

/// The timeout for a command that reads or writes the entire etcd database, which is at most 8 GiB.
pub const DATABASE_TIMEOUT: Duration = Duration::from_secs(1800);

/// The output of `etcdutl snapshot status` for a valid snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotStatus {
    pub revision: u64,
    pub total_key: u64,
    pub total_size: u64,
}

/// Verifies a snapshot with `etcdutl snapshot status`, which reads the entire database.
pub fn check(host: &dyn Host, path: &str) -> Result<SnapshotStatus, StepError> {
    run_json(
        host,
        Command::query("etcdutl", ["snapshot", "status", path, "--write-out=json"]).timeout(DATABASE_TIMEOUT),
    )
    .map_err(|error| {
        StepError::permanent(
            format!("{path} is not a valid etcd snapshot: {error}"),
            "choose another snapshot; `kindling snapshot list` lists the snapshots on this node",
        )
    })
}

/// Runs `command` and parses its output as JSON.
pub fn run_json<T: DeserializeOwned>(host: &dyn Host, command: Command) -> Result<T, StepError> {
    let output = host.run(&command)?;
    serde_json::from_str(&output.stdout).map_err(|error| {
        StepError::permanent(
            format!("cannot parse the output of `{command}`: {error}"),
            "rebuild the node image with the etcd version that the image's kubeadm requires",
        )
    })
}
