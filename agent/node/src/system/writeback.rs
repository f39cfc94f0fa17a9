//! Runs a command that writes much data, and limits how much of that data waits for the disk.
//!
//! Without a limit, dirty pages could fill 10% of memory. etcd fsyncs every write, and would stall until the kernel had
//! flushed those pages. A cgroup cannot set this limit, because containerd unpacks images in its own process.

use std::ops::ControlFlow;
use std::time::Duration;

use host::error::StepError;
use host::{Command, CommandError, Host, Output, readable_text};

/// How much the dirty pages may grow before they are flushed.
const MAX_DIRTY_GROWTH_KIB: u64 = 32 << 10;
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Replaces [`CHECK_INTERVAL`] on a node with an emulated CPU. Such a node writes slowly, and frequent checks would take
/// CPU time from its control plane components.
const EMULATED_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The command pauses during a flush, because it is faster than most disks. The pause is limited, because a flush also
/// waits for the pods' writes to /var.
const MAX_PAUSE: Duration = Duration::from_millis(500);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(600);

pub struct Writeback<'a> {
    pub host: &'a dyn Host,
    /// A block device that the command writes directly, in addition to /var.
    pub device: Option<&'a str>,
    /// The command is killed as soon as this fails.
    pub check: &'a dyn Fn() -> Result<(), StepError>,
}

impl Writeback<'_> {
    /// Calls `clean_up` if the command had to be killed.
    pub fn run(&self, command: Command, clean_up: &dyn Fn()) -> Result<Output, StepError> {
        let host = self.host;
        let interval = if host::emulated::here() { EMULATED_CHECK_INTERVAL } else { CHECK_INTERVAL };
        let (mut backlog, mut checked) = (Backlog { lowest_kib: dirty_kib(host).unwrap_or(0) }, Ok(()));
        let output = host.run_watched(&command.max_pause(MAX_PAUSE), interval, &mut || {
            if backlog.needs_flush(dirty_kib(host)) {
                self.flush();
            }
            checked = (self.check)();
            if checked.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        if matches!(output, Err(CommandError::Ended { .. } | CommandError::Timeout { .. })) {
            clean_up();
        }
        checked?;
        Ok(output?)
    }

    fn flush(&self) {
        self.host.sync();
        if let Some(device) = self.device
            && let Err(error) = self.host.run(&Command::new("sync", [device]).timeout(FLUSH_TIMEOUT))
        {
            log::warn!("{error}");
        }
    }
}

struct Backlog {
    /// The least amount of dirty pages since the last flush. Pods that keep writing can hold it far above zero.
    lowest_kib: u64,
}

impl Backlog {
    fn needs_flush(&mut self, dirty_kib: Option<u64>) -> bool {
        let Some(dirty_kib) = dirty_kib else { return true };
        let is_over_limit = dirty_kib > self.lowest_kib + MAX_DIRTY_GROWTH_KIB;
        self.lowest_kib = if is_over_limit { dirty_kib } else { self.lowest_kib.min(dirty_kib) };
        is_over_limit
    }
}

fn dirty_kib(host: &dyn Host) -> Option<u64> {
    let text = readable_text(host, "/proc/meminfo")?;
    text.lines().find_map(|line| line.strip_prefix("Dirty:")?.split_whitespace().next()?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_growth_beyond_the_limit_is_flushed() {
        let mut backlog = Backlog { lowest_kib: 500 << 10 };
        for (dirty_mib, expected) in
            [(500, false), (530, false), (540, true), (1, false), (30, false), (40, true)]
        {
            assert_eq!(backlog.needs_flush(Some(dirty_mib << 10)), expected, "{dirty_mib} MiB");
        }
        assert!(backlog.needs_flush(None), "an unknown amount may be over the limit");
    }

    #[test]
    fn kernel_reports_its_dirty_pages() {
        assert!(dirty_kib(&host::linux::Linux::default()).is_some());
    }
}
