//! /etc/chrony/chrony.conf (chrony.conf(5)).

use std::fmt::Write;

use super::WRITTEN_BY;
use crate::role::NodeSpec;
use crate::role::types::HostOrAddress;

/// The configuration of chrony; `None` where no servers are given, and the distribution's file stays.
pub fn chrony(spec: &NodeSpec) -> Option<String> {
    if spec.network.time.ntp.is_empty() {
        return None;
    }
    let mut text = String::from(WRITTEN_BY);
    for server in &spec.network.time.ntp {
        let _ = match server {
            // A name may stand for many machines; a pool also replaces those that stop answering.
            HostOrAddress::Name(name) => writeln!(text, "pool {name} iburst maxsources 4"),
            HostOrAddress::Address(address) => writeln!(text, "server {address} iburst"),
        };
    }
    text.push_str(
        "
driftfile /var/lib/chrony/chrony.drift
logdir /var/log/chrony
maxupdateskew 100.0
# A Windows domain controller without an upstream source reports an error of 10 s. The default limit is 3 s.
maxdistance 16
# Step the clock at any time. A VM that was suspended for an hour would need twelve hours to catch up by slewing.
makestep 1 -1
rtcsync
",
    );
    Some(text)
}
