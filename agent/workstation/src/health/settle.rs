//! Repeats the cluster's checks until the findings that follow a restart of its components have cleared.

use std::time::Duration;

use super::{Finding, Reason};
use host::poll::Poller;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the findings of the last check. Calls `waiting` whenever the first transient finding changes.
pub fn settle(
    timeout: Duration,
    mut check: impl FnMut() -> Vec<Finding>,
    waiting: impl Fn(&Finding),
) -> Vec<Finding> {
    let (poller, mut reported) = (Poller::new(timeout, POLL_INTERVAL), None);
    loop {
        let findings = check();
        let Some(first) = findings.iter().find(|it| is_transient(it.reason) && !poller.has_expired()) else {
            return findings;
        };
        if reported.replace((first.reason, first.about.clone())) != Some((first.reason, first.about.clone()))
        {
            waiting(first);
        }
        if !poller.again() {
            return findings;
        }
    }
}

fn is_transient(reason: Reason) -> bool {
    use Reason::*;
    matches!(
        reason,
        ApiUnavailable
            | EndpointUnreachable
            | ApiNotReady
            | NodeNotReady
            | NodeNotRegistered
            | NodeLeaseStale
            | NodeFault
            | ComponentUnhealthy
            | EtcdUnreachable
            | PodUnhealthy
            | DnsUnavailable
            | PodNetworkUnreachable
            | WritesFailing
            | ControlPlaneRoleMissing
            | ServingCertificatePending
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_transient_findings_are_awaited_and_all_others_are_returned() {
        let finding = |reason| Finding::of_node(reason, "w1", "", "");
        let [cordoned, dns] = [Reason::NodeCordoned, Reason::DnsUnavailable].map(finding);
        let mut results = vec![vec![cordoned.clone()], vec![cordoned.clone(), dns.clone()]];
        assert_eq!(settle(Duration::MAX, || results.pop().unwrap(), |it| assert_eq!(*it, dns)), [cordoned]);
        assert_eq!(
            settle(Duration::ZERO, || vec![dns.clone()], |_| panic!("the time is up")),
            std::slice::from_ref(&dns)
        );
    }
}
