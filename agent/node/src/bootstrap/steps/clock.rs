//! A clock by which certificates can be made and checked.

use std::time::Duration;

use time::OffsetDateTime;
use time::macros::format_description;

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::certificates::list::ended;
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Command, Host, date};
use model::pki::validity;
use model::role::NodeSpec;

/// Seconds for which a wrong clock is waited for; the unit tries again afterwards.
const SET_WITHIN: u64 = 300;
/// Seconds in which a time server must answer: chrony's burst of four questions takes some 8 s (chrony.conf(5),
/// `iburst`).
const ANSWERED_WITHIN: u64 = 30;

#[derive(Debug, Clone, PartialEq)]
pub struct Clock {
    /// The life of the cluster's CA: no time outside of it can be right.
    life: Option<(OffsetDateTime, OffsetDateTime)>,
    /// Whether chrony runs with servers of the cluster file.
    servers: bool,
    /// Whether the clock is another machine's, as in a system container.
    is_hosts: bool,
}

impl Clock {
    pub fn new(spec: &NodeSpec, servers: bool, is_hosts: bool) -> Self {
        Self { life: validity(&spec.ca), servers, is_hosts }
    }

    /// Waits for a time within the CA's life: a certificate that is made by a wrong clock is of no use once the clock is right.
    fn wait_until_possible(&self, cx: &mut Context<'_>) -> Result<(), StepError> {
        let Some((from, until)) = self.life else { return Ok(()) };
        let host = cx.host;
        let attempt = || {
            let now = date(host);
            let reason = match now {
                now if now < from => format!("is before the cluster's CA was made, {}", text(from)),
                now if now > until => format!("is after the end of the cluster's CA, {}", text(until)),
                _ => return Attempt::Ready(()),
            };
            // The date alone, so that a wait of minutes prints one line, and not one a minute.
            Attempt::not_yet(format!("this machine's clock is wrong: {} {reason}", now.date()))
        };
        wait(
            host,
            RetryPolicy::seconds(SET_WITHIN),
            cx.waiting,
            attempt,
            "set the clock of the hypervisor or of the VM (UTC), or name servers that this machine reaches under [network] ntp in cluster.toml and render again; it is tried again",
        )
    }

    /// Waits for the best time that can be had.
    fn wait_until_right(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        self.wait_until_possible(cx)?;
        let host = cx.host;
        // The certificates were made at the first boot. Later boots need no more than a possible time, unless a certificate
        // has ended by it: a wrong clock must not have it renewed.
        let must_be_right = match cx.completed {
            false => self.servers,
            true => !self.is_hosts && !ended(host).is_empty(),
        };
        if !must_be_right {
            return Ok(CheckResult::matches());
        }
        let answered = wait(
            host,
            RetryPolicy { longest: Duration::from_secs(1), ..RetryPolicy::seconds(ANSWERED_WITHIN) },
            cx.waiting,
            || match synchronised(host) {
                true => Attempt::Ready(()),
                false => Attempt::not_yet("no time server has answered yet"),
            },
            "",
        );
        // Without a network to time servers, as in an air gap, the hypervisor's clock is all that there is.
        let alone =
            || format!("no time server answered within {ANSWERED_WITHIN} s: the machine's own clock counts");
        Ok(CheckResult::Matches(answered.err().map(|_| alone())))
    }
}

impl Reconcile for Clock {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        // Here it may be set at will.
        cx.host.rely_on(None);
        let found = self.wait_until_right(cx)?;
        cx.host.rely_on(Some(cx.host.clock()));
        Ok(found)
    }

    fn act(&self, _: &mut Context<'_>) -> Result<Option<String>, StepError> {
        Ok(None)
    }
}

fn synchronised(host: &dyn Host) -> bool {
    // The last field of the report is the leap status (chronyc(1)).
    host.run(&Command::query("chronyc", ["-c", "tracking"]).timeout(Duration::from_secs(5))).is_ok_and(
        |output| output.stdout.trim().rsplit(',').next().is_some_and(|leap| leap != "Not synchronised"),
    )
}

fn text(time: OffsetDateTime) -> String {
    let format = format_description!("[year]-[month]-[day] [hour]:[minute] UTC");
    time.format(&format).unwrap_or_default()
}
