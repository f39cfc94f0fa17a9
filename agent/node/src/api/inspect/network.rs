//! Reads this node's network settings, and tests its connections.

use serde_json::{Value, json};

use super::query;
use host::error::StepError;
use host::probe::{self, Path};
use host::{Host, read_text};
use model::node_api::probe::{ProbeResult, Target};
use model::paths::ISCSI_INITIATOR;
use model::render::proxy_for;
use model::role::NodeSpec;

/// Lists the servers that systemd-resolved queries. /etc/resolv.conf has only its stub.
const UPSTREAM_RESOLV_CONF: &str = "/run/systemd/resolve/resolv.conf";

pub fn settings(host: &dyn Host) -> Result<Value, StepError> {
    let lines = |program, args: &[&str]| {
        query(host, program, args).map(|text| json!(Vec::from_iter(text.lines().map(str::trim_end))))
    };
    let iscsi = read_text(host, ISCSI_INITIATOR)?.unwrap_or_default();
    let resolver = read_text(host, UPSTREAM_RESOLV_CONF)?.unwrap_or_default();
    let values = |key| {
        let lines = resolver.lines().filter_map(|line| line.strip_prefix(key));
        Vec::from_iter(lines.flat_map(str::split_whitespace).filter(|value| *value != "."))
    };
    Ok(json!({
        "links": lines("ip", &["-brief", "link"])?,
        "addresses": lines("ip", &["-brief", "address"])?,
        "routes": lines("ip", &["route"])?,
        "routes6": lines("ip", &["-6", "route"])?,
        "resolvers": values("nameserver "),
        "search_domains": values("search "),
        "iscsi_initiator": Vec::from_iter(iscsi.lines().filter_map(|line| line.strip_prefix("InitiatorName="))),
        "listeners": lines("ss", &["--listening", "--tcp", "--udp", "--numeric", "--cgroup", "--no-header"])?,
    }))
}

/// A URL takes the path of an image pull. A node without a valid role file has no proxy.
pub fn probe(spec: Option<&NodeSpec>, target: &Target) -> ProbeResult {
    let (Some(spec), Target::Url(url)) = (spec, target) else { return probe::run(target, &Path::default()) };
    let mut registries = spec.kubernetes().into_iter().flat_map(|it| &it.registries);
    let path = Path {
        proxy: proxy_for(spec, url),
        proxy_login: spec.network.proxies.login(),
        registry: registries.find(|it| it.host == url.authority()),
    };
    probe::run(target, &path)
}
