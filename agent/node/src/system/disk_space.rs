//! Checks the free disk space in /var. That file system holds etcd's data, the kubelet's data and local changes to
//! /etc.

use super::facts::IN_CONTAINER;
use host::error::StepError;
use host::{Command, Host};
use model::health::CONTAINER_DISK_BYTES;
use model::paths::SPACE_RESERVE;

pub use model::health::{FULL_REMEDY, MIN_FREE_PERCENT};

/// The percentage of free space below which the kubelet evicts pods by default (`nodefs.available`).
pub const EVICTION_FREE_PERCENT: u64 = 10;

const RESERVE_BYTES: u64 = 32 << 20;

/// The total size and the free space of /var, in bytes.
pub struct Space {
    all: u64,
    free: u64,
}

impl Space {
    pub fn of_var(host: &dyn Host) -> Result<Self, StepError> {
        let [all, free] =
            numbers(host, &Command::query("df", ["--block-size=1", "--output=size,avail", "/var"]))?;
        let all = if host::exists(host, IN_CONTAINER)? { all.min(CONTAINER_DISK_BYTES) } else { all };
        Ok(Self { all, free })
    }

    /// Returns how many more bytes can be written to /var before its free space drops below `percent` percent.
    pub fn spare(&self, percent: u64) -> u64 {
        self.free.saturating_sub(self.all / 100 * percent)
    }

    /// Fails if writing `bytes` bytes would leave less than `percent` percent of /var free. `what` is a description of
    /// the data to be written, for use in the error message.
    pub fn require_free(&self, what: &str, bytes: u64, percent: u64) -> Result<(), StepError> {
        let needed = bytes + self.all / 100 * percent;
        if self.free >= needed {
            return Ok(());
        }
        let [free, needed, taken] = [self.free, needed, bytes].map(|bytes| bytes >> 20);
        let reserve = needed - taken;
        Err(StepError::transient(
            format!(
                "not enough disk space: /var has {free} MiB free but needs {needed} MiB ({taken} MiB for {what}, plus a reserve of {reserve} MiB)"
            ),
            FULL_REMEDY,
        ))
    }
}

/// Returns the number of bytes that a copy of the directory needs.
pub fn size_of(host: &dyn Host, directory: &str) -> Result<u64, StepError> {
    numbers(host, &Command::query("du", ["--summarize", "--bytes", directory])).map(|[bytes]| bytes)
}

/// Whether the directory is on the same file system as /var.
pub fn is_in_var(host: &dyn Host, directory: &str) -> Result<bool, StepError> {
    // The trailing slash makes stat follow a symlink and trigger an automount.
    let command = Command::query("stat", ["--format=%d", "/var", &format!("{directory}/")]);
    numbers(host, &command).map(|[var, other]| var == other)
}

fn numbers<const N: usize>(host: &dyn Host, command: &Command) -> Result<[u64; N], StepError> {
    let output = host.run(command)?.stdout;
    let numbers: Vec<u64> = output.split_whitespace().filter_map(|word| word.parse().ok()).collect();
    numbers.try_into().map_err(|_| {
        StepError::permanent(
            format!("cannot parse the output of `{command}`: {}", output.trim()),
            "report this error to the Kindling project, and attach the bundle that `kindling support` creates",
        )
    })
}

/// Creates [`SPACE_RESERVE`], unless /var is short of space.
pub fn keep_reserve(host: &dyn Host) -> Result<(), StepError> {
    if !host::exists(host, SPACE_RESERVE)?
        && Space::of_var(host)?.spare(EVICTION_FREE_PERCENT) > RESERVE_BYTES
    {
        host.run(&Command::new("fallocate", [&format!("--length={RESERVE_BYTES}"), SPACE_RESERVE]))?;
    }
    Ok(())
}
