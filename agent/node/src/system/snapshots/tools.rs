//! Runs etcdctl and etcdutl, and parses their output.

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;

use host::error::StepError;
use host::{Command, CommandError, Host, Output};

/// The timeout for a command that reads or writes the entire etcd database, which is at most 8 GiB.
pub const DATABASE_TIMEOUT: Duration = Duration::from_secs(1800);

/// The output of `etcdutl snapshot status` for a valid snapshot.
#[derive(Debug, Default, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotStatus {
    pub revision: u64,
    pub total_key: u64,
    pub total_size: u64,
}

/// Verifies the checksum and the database structure of the etcd snapshot at `path`. Reads the entire file.
pub fn check(host: &dyn Host, path: &str) -> Result<SnapshotStatus, StepError> {
    let invalid = |why: &str| {
        StepError::permanent(
            format!("{path} is not a valid etcd snapshot: {why}"),
            "choose another snapshot; `kindling snapshot list` lists the snapshots on the nodes",
        )
    };
    let file = Path::new(path);
    if !host.has_valid_checksum(file).map_err(|error| StepError::file("read", file, &error))? {
        return Err(invalid("its checksum is missing or wrong"));
    }
    let command =
        Command::query("etcdutl", ["snapshot", "status", path, "--write-out=json"]).timeout(DATABASE_TIMEOUT);
    match run_etcdutl(host, &command) {
        Ok(output) => parse(&command, &output),
        Err(error @ CommandError::Failed { .. }) => Err(invalid(&error.to_string())),
        Err(error) => Err(error.into()),
    }
}

/// Turns an etcd database file into a snapshot in place, by appending its checksum. Safe to repeat.
pub fn append_checksum(host: &dyn Host, database: &Path) -> Result<(), StepError> {
    host.has_valid_checksum(database)
        .and_then(|is_done| if is_done { Ok(()) } else { host.append_checksum(database) })
        .map_err(|error| StepError::file("append a checksum to", database, &error))
}

/// Runs a `snapshot` command of etcdutl. Kubernetes' etcd 3.5 images lack that tool, but their etcdctl has the same commands.
pub fn run_etcdutl(host: &dyn Host, command: &Command) -> Result<Output, CommandError> {
    match host.run(command) {
        Err(CommandError::Start { source, .. }) if source.kind() == ErrorKind::NotFound => {
            host.run(&Command { program: "etcdctl".into(), ..command.clone() })
        }
        result => result,
    }
}

/// Runs `command` and parses its output as JSON.
pub fn run_json<T: DeserializeOwned>(host: &dyn Host, command: Command) -> Result<T, StepError> {
    parse(&command, &host.run(&command)?)
}

fn parse<T: DeserializeOwned>(command: &Command, output: &Output) -> Result<T, StepError> {
    serde_json::from_str(&output.stdout).map_err(|error| {
        StepError::permanent(
            format!("cannot parse the output of `{command}`: {error}"),
            "rebuild the node image with the etcd version that kubeadm requires",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use host::linux::Linux;

    #[test]
    fn interrupted_or_repeated_append_gives_a_valid_snapshot() {
        let (host, directory, database) = (Linux::default(), tempfile::tempdir().unwrap(), [7; 8192]);
        let (path, mut snapshot) = (directory.path().join("etcd.db"), Vec::new());
        host::snapshot_checksum::append(&database[..], &mut snapshot).unwrap();
        for (written, padding) in [(0, 0), (1, 512), (31, 512), (32, 0)] {
            std::fs::write(&path, &snapshot[..database.len() + written]).unwrap();
            append_checksum(&host, &path).unwrap();
            let result = std::fs::read(&path).unwrap();
            assert!(result.starts_with(&database) && result.len() == snapshot.len() + padding, "{written}");
            assert!(host.has_valid_checksum(&path).unwrap(), "{written}");
        }
    }
}
