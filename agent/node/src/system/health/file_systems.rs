//! Measures /var and the declared data disks.

use std::time::Duration;

use crate::system::query::unparsable;
use host::error::StepError;
use host::{Command, CommandError, Host, read_text};
use model::health::{FileSystem, Space, VAR};
use model::role::NodeSpec;

/// The mounts as pods see them. The node API's sandbox makes its own mounts read-only.
const MOUNTS: &str = "/proc/1/mountinfo";
const TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout after one file system has hung. The disks often share their storage.
const SHORT_TIMEOUT: Duration = Duration::from_millis(500);
/// After an error, ext4 shows one of the last two options instead of the first.
const READ_ONLY: [&str; 3] = ["ro", "emergency_ro", "shutdown"];

pub fn list(host: &dyn Host, spec: Option<&NodeSpec>) -> Result<Vec<FileSystem>, StepError> {
    let disks = spec.and_then(NodeSpec::kubernetes).into_iter().flat_map(|it| &it.host.disks);
    measure_all(host, [VAR].into_iter().chain(disks.map(|it| it.mount.as_str())))
}

pub(super) fn measure_all<'a>(
    host: &dyn Host,
    mounts: impl IntoIterator<Item = &'a str>,
) -> Result<Vec<FileSystem>, StepError> {
    let (table, mut timeout) = (read_text(host, MOUNTS)?.unwrap_or_default(), TIMEOUT);
    let measure = |mount: &str| {
        let read_only = is_read_only(&table, mount);
        // In a system container, /var may be part of the root file system.
        let mounted = read_only.is_some() || mount == VAR;
        let space = if mounted { space(host, mount, timeout)? } else { None };
        if mounted && space.is_none() {
            timeout = SHORT_TIMEOUT;
        }
        Ok(FileSystem { mount: mount.into(), mounted, read_only: read_only == Some(true), space })
    };
    mounts.into_iter().map(measure).collect()
}

/// Returns `None` if nothing is mounted at `mount`. The format is described in proc_pid_mountinfo(5).
fn is_read_only(table: &str, mount: &str) -> Option<bool> {
    // The last mount hides the earlier ones.
    let line = table.lines().rfind(|line| line.split(' ').nth(4) == Some(mount))?;
    let lists = line.split(' ').nth(5).into_iter().chain(line.split(' ').next_back());
    Some(lists.flat_map(|it| it.split(',')).any(|option| READ_ONLY.contains(&option)))
}

/// Uses a child process, which can be abandoned if the file system hangs.
fn space(host: &dyn Host, mount: &str, timeout: Duration) -> Result<Option<Space>, StepError> {
    let command = Command::query("stat", ["--file-system", "--format=%S %b %a %c %d", mount]);
    let output = match host.run(&command.timeout(timeout)) {
        Err(CommandError::Timeout { .. } | CommandError::Failed { .. }) => return Ok(None),
        result => result?.stdout,
    };
    let numbers = Vec::from_iter(output.split_whitespace().filter_map(|it| it.parse::<u64>().ok()));
    let [block, blocks, free, inodes, free_inodes] = numbers[..] else { return Err(unparsable("stat")) };
    let bytes = |blocks: u64| blocks.saturating_mul(block);
    Ok(Some(Space { bytes: bytes(blocks), free_bytes: bytes(free), inodes, free_inodes }))
}
