//! Checks the declared DNS and NTP servers, and remembers which of them have ever responded.

use std::net::IpAddr;
use std::time::Duration;

use crate::system::config::network;
use crate::system::facts::IN_CONTAINER;
use crate::system::files;
use crate::system::query::query;
use host::dns_probe::Pending;
use host::error::StepError;
use host::{Host, may_exist};
use model::file_spec::FileSpec;
use model::health::{Facts, Server};
use model::paths::{RESPONSIVE_SERVERS, unit};
use model::role::NodeSpec;

const DNS_PORT: u16 = 53;
const DNS_TIMEOUT: Duration = Duration::from_millis(1500);
/// The timeout in a container for a server that has never responded. A local cluster usually has no DNS server.
const ABSENT_DNS_TIMEOUT: Duration = Duration::from_millis(300);
/// chrony needs the network, and may have to resolve a name, before a server can respond.
const CHRONY_START_SECS: u64 = 60;

fn marker(protocol: &str, address: &str) -> String {
    format!("{RESPONSIVE_SERVERS}/{protocol}-{address}")
}

fn observe(host: &dyn Host, protocol: &str, address: String, responds: bool) -> Server {
    let marker = marker(protocol, &address);
    let is_marked = may_exist(host, &marker);
    if responds
        && !is_marked
        && let Err(error) = files::write(host, &FileSpec::public(marker, ""))
    {
        log::warn!("{error}");
    }
    Server { address, responds, has_responded: responds || is_marked }
}

pub(super) struct DnsProbes<'a> {
    host: &'a dyn Host,
    probes: Vec<(String, Pending)>,
}

pub(super) fn probe_dns<'a>(host: &'a dyn Host, spec: &NodeSpec) -> Result<DnsProbes<'a>, StepError> {
    Ok(DnsProbes::start(host, network::current(host, spec.network.address)?.dns))
}

impl<'a> DnsProbes<'a> {
    fn start(host: &'a dyn Host, servers: Vec<String>) -> Self {
        let start = |server: String| {
            let address = server.parse::<IpAddr>().ok()?;
            let is_expected = !may_exist(host, IN_CONTAINER) || may_exist(host, marker("dns", &server));
            let timeout = if is_expected { DNS_TIMEOUT } else { ABSENT_DNS_TIMEOUT };
            Some((server, host.probe_dns((address, DNS_PORT).into(), timeout)))
        };
        Self { host, probes: servers.into_iter().filter_map(start).collect() }
    }

    pub(super) fn finish(self) -> Result<Vec<Server>, StepError> {
        let finish = |(address, probe): (String, Pending)| match probe() {
            Ok(responds) => Ok(observe(self.host, "dns", address, responds)),
            Err(error) => Err(StepError::transient(
                format!("cannot probe the DNS server {address}: {error}"),
                "run `kindling node network NODE`",
            )),
        };
        self.probes.into_iter().map(finish).collect()
    }
}

fn declared_ntp(spec: &NodeSpec) -> Vec<String> {
    spec.network.time.ntp.iter().map(ToString::to_string).collect()
}

/// Reads chrony's view, because public NTP servers block a client that sends additional requests.
pub(super) fn time(host: &dyn Host, spec: &NodeSpec, facts: &Facts) -> Result<Vec<Server>, StepError> {
    let declared = declared_ntp(spec);
    let Some(chrony) = facts.unit(unit::CHRONY).filter(|it| it.state == "active" && !declared.is_empty())
    else {
        // A container uses its host's clock. Elsewhere, the stopped unit is the fault.
        let unused = declared.into_iter().filter(|_| facts.in_container);
        return Ok(unused.map(|address| Server { address, ..Server::default() }).collect());
    };
    let is_starting = chrony.age_secs < CHRONY_START_SECS;
    let servers =
        time_servers(host, declared).or_else(|error| if is_starting { Ok(Vec::new()) } else { Err(error) });
    Ok(servers?.into_iter().filter(|it| it.responds || !is_starting).collect())
}

/// A server responds if one of its addresses has replied to one of the last two polls. chrony's own reachability takes
/// eight polls, which can be more than two hours.
pub(super) fn time_servers(host: &dyn Host, declared: Vec<String>) -> Result<Vec<Server>, StepError> {
    // The third field is the configured name, and the sixth is the reachability register in octal (chronyc(1)).
    let sources = query(host, "chronyc", &["-c", "-N", "sources"])?;
    let has_replied = |line: &str, name: &str| {
        let reach = line.split(',').nth(5).and_then(|it| u8::from_str_radix(it, 8).ok());
        line.split(',').nth(2) == Some(name) && reach.is_some_and(|polls| polls & 0b11 != 0)
    };
    let server = |name: String| {
        let responds = sources.lines().any(|line| has_replied(line, &name));
        observe(host, "ntp", name, responds)
    };
    Ok(declared.into_iter().map(server).collect())
}

/// Checks the servers that have never responded, so that a later outage is a fault even if no client has requested this
/// node's status before.
pub fn discover(host: &dyn Host, spec: &NodeSpec) {
    let unmarked = |protocol, servers: Vec<String>| {
        Vec::from_iter(servers.into_iter().filter(|it| !may_exist(host, marker(protocol, it))))
    };
    let dns = network::current(host, spec.network.address).map(|it| it.dns).unwrap_or_default();
    let (dns, ntp) = (DnsProbes::start(host, unmarked("dns", dns)), unmarked("ntp", declared_ntp(spec)));
    // The node's status reports these errors.
    if !ntp.is_empty() {
        drop(time_servers(host, ntp));
    }
    drop(dns.finish());
}
