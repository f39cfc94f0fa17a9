//! Waits until the system clock is accurate enough to issue and validate certificates.

use std::time::Duration;

use time::OffsetDateTime;
use time::macros::format_description;

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::certificates::list::{from_the_future, invalid};
use crate::system::clock::is_synchronized;
use host::date;
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use model::pki::renew::CA_REMEDY;
use model::pki::validity;
use model::role::NodeSpec;

/// How long to wait for a wrong clock to be corrected. After this timeout, the step fails and systemd restarts the
/// agent, which tries again.
const CLOCK_SET_TIMEOUT_SECS: u64 = 300;
/// How long to wait for an NTP server to respond. The timeout allows for chrony's initial burst of four requests, which
/// takes about 8 s (chrony.conf(5), `iburst`).
const NTP_TIMEOUT_SECS: u64 = 30;

#[derive(Debug, Clone, PartialEq)]
pub struct Clock {
    /// The validity period of the cluster CA. If the system time is outside this period, the clock is considered wrong.
    ca_validity: Option<(OffsetDateTime, OffsetDateTime)>,
    /// Whether chrony is configured with NTP servers from `[network] ntp` in cluster.toml.
    servers: bool,
    /// Whether the node is a system container, which shares its host's clock and cannot set it.
    shares_host_clock: bool,
}

impl Clock {
    pub fn new(spec: &NodeSpec, servers: bool, shares_host_clock: bool) -> Self {
        Self { ca_validity: validity(&spec.ca), servers, shares_host_clock }
    }

    /// Waits until the system time is within the cluster CA's validity period. The wait is needed because a certificate
    /// that is issued while the clock is wrong becomes invalid once the clock is corrected.
    fn wait_until_plausible(&self, cx: &mut Context<'_>) -> Result<(), StepError> {
        let Some((from, until)) = self.ca_validity else { return Ok(()) };
        let host = cx.host;
        let attempt = || {
            let now = date(host);
            let reason = match now {
                now if now < from => format!("is before the cluster CA was issued ({})", text(from)),
                now if now > until => format!("is after the cluster CA's expiry date ({})", text(until)),
                _ => return Attempt::Ready(()),
            };
            // Omit the time of day, so that a long wait logs one line instead of one per minute.
            let cause = if now > until {
                "this node's clock is wrong, or the CA has expired"
            } else {
                "this node's clock is wrong"
            };
            Attempt::not_yet(format!("{cause}: {} {reason}", now.date()))
        };
        wait(
            host,
            RetryPolicy::seconds(CLOCK_SET_TIMEOUT_SECS),
            cx.waiting,
            attempt,
            &format!(
                "set the hypervisor or VM clock to the correct time (UTC); the agent retries automatically. To use NTP instead, list reachable servers under [network] ntp in cluster.toml, then run `kindling render` again. If the clock is right, {CA_REMEDY}"
            ),
        )
    }

    /// Waits until the clock is within the cluster CA's validity period. If certificates are about to be issued or
    /// renewed, also waits for NTP synchronization.
    fn wait_until_accurate(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        self.wait_until_plausible(cx)?;
        let host = cx.host;
        // The first boot issues the certificates. Later boots need only a plausible time, unless a certificate
        // appears to be invalid: a wrong clock must not trigger a renewal.
        let needs_ntp = match cx.completed {
            false => self.servers,
            true => {
                let is_consistent = || invalid(host).is_empty() && from_the_future(host).is_empty();
                !self.shares_host_clock && !is_consistent()
            }
        };
        if !needs_ntp {
            return Ok(CheckResult::matches());
        }
        let synced = wait(
            host,
            RetryPolicy { longest: Duration::from_secs(1), ..RetryPolicy::seconds(NTP_TIMEOUT_SECS) },
            cx.waiting,
            || match is_synchronized(host) {
                true => Attempt::Ready(()),
                false => Attempt::not_yet("no NTP server has responded yet"),
            },
            "",
        );
        // If no time server is reachable, as in an air-gapped network, fall back to the hypervisor's clock.
        let fallback_message =
            || format!("no NTP server responded within {NTP_TIMEOUT_SECS} s; using the local clock");
        Ok(CheckResult::Matches(synced.err().map(|_| fallback_message())))
    }
}

impl Reconcile for Clock {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        // The clock may jump during this step, so do not treat a backward jump as an error until the step is done.
        cx.host.rely_on(None);
        let result = self.wait_until_accurate(cx)?;
        cx.host.rely_on(Some(cx.host.clock()));
        Ok(result)
    }

    fn act(&self, _: &mut Context<'_>) -> Result<Option<String>, StepError> {
        Ok(None)
    }
}

fn text(time: OffsetDateTime) -> String {
    let format = format_description!("[year]-[month]-[day] [hour]:[minute] UTC");
    time.format(&format).unwrap_or_default()
}
