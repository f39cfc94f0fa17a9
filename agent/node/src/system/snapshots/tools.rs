//! etcd's own programs, and what they print.

use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;

use host::error::StepError;
use host::{Command, Host};

/// The time for a program that reads or writes the whole database, which has 8 GiB at most.
pub const LONG: Duration = Duration::from_secs(1800);

/// What etcd says of a snapshot whose hash is right.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Content {
    pub revision: u64,
    pub total_key: u64,
    pub total_size: u64,
}

/// Has etcd read a snapshot as a whole.
pub fn check(host: &dyn Host, path: &str) -> Result<Content, StepError> {
    ask(host, Command::query("etcdutl", ["snapshot", "status", path, "--write-out=json"]).timeout(LONG))
        .map_err(|error| {
            StepError::permanent(
                format!("{path} is not a whole snapshot of etcd: {error}"),
                "choose another one: `kindling snapshot list` shows those of this machine",
            )
        })
}

/// The JSON that a program prints.
pub fn ask<T: DeserializeOwned>(host: &dyn Host, command: Command) -> Result<T, StepError> {
    let output = host.run(&command)?;
    serde_json::from_str(&output.stdout).map_err(|error| {
        StepError::permanent(
            format!("`{command}` printed something else than was asked for: {error}"),
            "bake the image with the etcd that its kubeadm asks for",
        )
    })
}
