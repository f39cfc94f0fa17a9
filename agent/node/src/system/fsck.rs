//! Repairs a data disk that cannot be mounted, and lists the repairs of all file systems.
//!
//! The image's `fsck.repair=yes` makes systemd repair an ext4 file system that is marked as damaged, before each mount.
//! For /var that happens in the initrd, so the journal is the only record.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use serde::Deserialize;

use host::error::StepError;
use host::{Command, CommandError, Host, readable_text};
use model::role::shared::Filesystem;

/// The journal's identifier for fsck's output.
const IDENTIFIER: &str = "systemd-fsck";
/// e2fsck prints this after the label or the device, if a full check has changed anything. A journal replay does not count.
const MODIFIED: &str = ": ***** FILE SYSTEM WAS MODIFIED *****";
const FORCED: &str = ", check forced.";
/// The reasons for a full check that indicate damage. The others are routine, such as a wrong clock.
const DAMAGE: [&str; 2] = ["with errors", "not cleanly unmounted"];
const VAR_LABEL: &str = "kindling-var";
const LOST_AND_FOUND: &str = "/var/lost+found";
const REPAIR_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
const JOURNAL_TIMEOUT: Duration = Duration::from_secs(3);

/// Checks and repairs an unmounted file system. Both tools refuse a device that is in use.
///
/// xfs_repair also refuses a log that was not replayed. Its `-L` would discard data, so that is left to the operator.
pub fn repair(host: &dyn Host, filesystem: Filesystem, device: &str) -> Result<(), CommandError> {
    log::warn!("checking and repairing the file system on {device}");
    let command = match filesystem {
        Filesystem::Ext4 => Command::new("e2fsck", ["-f", "-y", device]),
        Filesystem::Xfs => Command::new("xfs_repair", [device]),
    };
    host.run(&command.timeout(REPAIR_TIMEOUT)).map(drop)
}

/// Adds a successful [`repair`] to the journal, in the words of e2fsck.
pub fn record(host: &dyn Host, device: &str) {
    let line = format!("{device}{MODIFIED}");
    if let Err(error) = host.run(&Command::new("systemd-cat", ["-t", IDENTIFIER, "echo", &line])) {
        log::warn!("cannot record the repair of {device}: {error}");
    }
}

/// Returns the time of the last repair of each file system, in seconds since the epoch.
///
/// A data disk is named by its mount point if it was repaired in this boot. Otherwise it keeps the device name that it
/// had then, which may belong to another disk by now.
pub fn repairs(host: &dyn Host, boot_id: &str) -> BTreeMap<String, u64> {
    #[derive(Deserialize)]
    struct Entry {
        #[serde(rename = "MESSAGE")]
        message: String,
        #[serde(rename = "__REALTIME_TIMESTAMP")]
        micros: String,
        #[serde(rename = "_BOOT_ID")]
        boot_id: String,
    }
    let args = ["--quiet", "--output=json", "-t", IDENTIFIER, "--grep=WAS MODIFIED|check forced"];
    // journalctl fails if nothing matches.
    let printed = host.run(&Command::query("journalctl", args).timeout(JOURNAL_TIMEOUT)).unwrap_or_default();
    let (mut repairs, mut routine) = (BTreeMap::new(), None);
    for entry in printed.stdout.lines().filter_map(|line| serde_json::from_str::<Entry>(line).ok()) {
        let Entry { message, micros, boot_id: boot } = entry;
        let Some(name) = message.strip_suffix(MODIFIED) else {
            let is_routine = message.ends_with(FORCED) && !DAMAGE.iter().any(|it| message.contains(it));
            routine = is_routine.then_some((boot, message));
            continue;
        };
        if routine.take().is_some_and(|(then, reason)| then == boot && reason.starts_with(name)) {
            continue;
        }
        let mount = match name {
            VAR_LABEL => Some("/var".to_owned()),
            _ if boot != boot_id.replace('-', "") => None,
            _ => mounts(host).into_iter().find(|(device, _)| device == name).map(|(_, mount)| mount),
        };
        repairs.insert(mount.unwrap_or(name.to_owned()), micros.parse().unwrap_or(0) / 1_000_000);
    }
    repairs
}

/// Refuses to bootstrap a cluster if a repair has detached files from their directory. They may be etcd's data and
/// every sign that this node had a cluster, whose workers would stop their pods once they see an empty one.
pub fn check_nothing_is_lost(host: &dyn Host) -> Result<(), StepError> {
    let path = Path::new(LOST_AND_FOUND);
    if host.list(path).map_err(|error| StepError::file("read", path, &error))?.is_empty() {
        return Ok(());
    }
    Err(StepError::permanent(
        format!(
            "cannot bootstrap a new cluster: a file system repair has moved files to {LOST_AND_FOUND}, and they may be the data of an existing cluster"
        ),
        "keep this disk, because it may have the only snapshots. Follow \"A file system is damaged\" in docs/storage.md",
    ))
}

/// Whether the kernel has found errors in the ext4 file system at this mount point. The next boot repairs them.
pub fn has_errors(host: &dyn Host, mount: &str) -> bool {
    let device = mounts(host).into_iter().find(|(_, it)| it == mount).map(|(device, _)| device);
    let count = device.and_then(|device| {
        readable_text(host, format!("/sys/fs/ext4/{}/errors_count", device.strip_prefix("/dev/")?))
    });
    count.is_some_and(|count| count.trim() != "0")
}

/// Returns the device and the mount point of each mount.
fn mounts(host: &dyn Host) -> Vec<(String, String)> {
    let text = readable_text(host, "/proc/self/mounts").unwrap_or_default();
    let parse = |line: &str| {
        let mut words = line.split(' ').map(str::to_owned);
        words.next().zip(words.next())
    };
    text.lines().filter_map(parse).collect()
}
