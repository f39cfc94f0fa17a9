//! Reads this node's clocks, and decides whether a certificate is valid by them.

use std::time::Duration;

use super::facts::IN_CONTAINER;
use host::{Command, Host, date, may_exist, readable_text};
use model::node_api::views::ClockView;
use model::paths::CLOCK_CONFIRMED;
use time::OffsetDateTime;

/// A certificate that becomes valid within this time is left alone. Its issuer's clock may be slightly ahead.
const MAX_SKEW: time::Duration = time::Duration::minutes(10);
/// USER_HZ, the unit of the times in /proc, on amd64 and arm64.
const TICKS_PER_SEC: u64 = 100;

/// Returns how many seconds after the kernel the init process started. A node's boot counts from there, because a node
/// in a system container shares its host's kernel.
fn init_start_secs(host: &dyn Host) -> Option<u64> {
    // The start time is the 20th field after the name, which is in parentheses (proc_pid_stat(5)).
    let stat = readable_text(host, "/proc/1/stat")?;
    let ticks: u64 = stat.rsplit(')').next()?.split_whitespace().nth(19)?.parse().ok()?;
    Some(ticks / TICKS_PER_SEC)
}

/// Returns the node's boot time, in seconds since the Unix epoch.
pub fn boot_time(host: &dyn Host) -> Option<i64> {
    let stat = readable_text(host, "/proc/stat")?;
    let kernel: i64 = stat.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()?;
    kernel.checked_add_unsigned(init_start_secs(host)?)
}

/// Returns the time since the node's boot. If the start of init is unknown, the result is the upper bound, the kernel's
/// uptime, so that no grace period hides a fault.
pub fn uptime_secs(host: &dyn Host) -> u64 {
    (host.clock().up as u64).saturating_sub(init_start_secs(host).unwrap_or(0))
}

pub fn view(host: &dyn Host) -> ClockView {
    // The report has the source in its second field, the offset in the fifth, and the leap status in the last (chronyc(1)).
    let report = host.run(&Command::query("chronyc", ["-c", "tracking"]).timeout(Duration::from_secs(5)));
    let report = report.ok().map(|it| it.stdout).filter(|it| !it.trim().ends_with("Not synchronised"));
    let field = |index| report.as_ref()?.split(',').nth(index);
    ClockView {
        time: host.wall_clock(),
        in_container: may_exist(host, IN_CONTAINER),
        synchronized: report.is_some(),
        source: field(1).map(str::to_owned),
        offset_secs: field(4).and_then(|it| it.parse().ok()),
    }
}

pub fn is_synchronized(host: &dyn Host) -> bool {
    view(host).synchronized
}

/// Whether a certificate with this start date comes from the future.
pub fn is_ahead(host: &dyn Host, start: OffsetDateTime) -> bool {
    start > date(host) + MAX_SKEW
}

/// Whether a certificate with this validity period must be replaced.
///
/// A certificate from the future counts only if the clock is known to be right, because a slow clock looks the same.
pub fn is_invalid(host: &dyn Host, (start, end): (OffsetDateTime, OffsetDateTime)) -> bool {
    // A container uses its host's clock.
    let is_trusted =
        || may_exist(host, IN_CONTAINER) || may_exist(host, CLOCK_CONFIRMED) || is_synchronized(host);
    end <= date(host) || (is_ahead(host, start) && is_trusted())
}

/// Completes a sentence about a certificate that is not valid at `now`.
pub fn describe((start, end): (OffsetDateTime, OffsetDateTime), now: OffsetDateTime) -> String {
    if start > now {
        format!("is not valid before {}", start.date())
    } else {
        format!("expired on {}", end.date())
    }
}
