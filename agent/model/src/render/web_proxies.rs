//! The environment by which a container runtime asks registries through an HTTP proxy (systemd.exec(5), EnvironmentFile=).

use std::net::IpAddr;

use ipnet::IpNet;
use url::Url;

use crate::render::WRITTEN_BY;
use crate::role::NodeSpec;
use crate::role::types::ProxyUrl;
use crate::text::url::percent_encoded;

/// The variables, which hold the proxy's password, or `None` without a proxy. A runtime asks the cluster's own machines, too: registries may run there.
pub fn web_proxies(spec: &NodeSpec) -> Option<String> {
    let proxies = &spec.network.proxies;
    let mut text = String::from(WRITTEN_BY);
    let login = proxies
        .login()
        .map(|(user, password)| [user, password.expose()].map(percent_encoded).join(":") + "@");
    for (key, url) in proxies.given() {
        let url = url.to_string().replacen("://", &format!("://{}", login.as_deref().unwrap_or_default()), 1);
        text += &format!("{}={url}\n", key.to_ascii_uppercase());
    }
    proxies.given().next()?;
    Some(format!("{text}NO_PROXY={}\n", bypassed(spec).join(",")))
}

/// Returns the proxy through which the container runtime reaches `url`.
pub fn proxy_for<'s>(spec: &'s NodeSpec, url: &Url) -> Option<&'s ProxyUrl> {
    let proxies = &spec.network.proxies;
    let proxy = if url.scheme() == "https" { &proxies.https_proxy } else { &proxies.http_proxy };
    let entries = bypassed(spec);
    proxy.as_ref().filter(|_| !entries.iter().flat_map(|it| it.split(',')).any(|it| bypasses(it, url)))
}

/// Matches an entry of NO_PROXY as Go does; see [`crate::role::types::NoProxy`].
fn bypasses(entry: &str, url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    if let Ok(network) = entry.parse::<IpNet>() {
        return host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|it| network.contains(&it));
    }
    let (name, port) = entry.split_once(':').map_or((entry, None), |(name, port)| (name, port.parse().ok()));
    let is_below = host.ends_with(&format!(".{}", name.trim_start_matches(['*', '.'])));
    (host == name || is_below) && port.is_none_or(|port| Some(port) == url.port_or_known_default())
}

/// Lists the destinations that bypass the proxy.
fn bypassed(spec: &NodeSpec) -> Vec<String> {
    let mut without = vec!["localhost".to_owned(), "127.0.0.0/8".to_owned()];
    let subnet = spec.network.address.subnet();
    without.push(subnet.to_string());
    without.extend(spec.network.address6.map(|address| address.subnet().to_string()));
    without.extend(spec.hosts.values().filter(|address| !subnet.contains(*address)).map(ToString::to_string));
    without.push(spec.endpoint.host.to_string());
    without.extend(spec.endpoint.vip.map(|vip| vip.to_string()));
    without.extend(spec.hosts.keys().map(ToString::to_string));
    if let Some(kubernetes) = spec.kubernetes() {
        let networking = &kubernetes.networking;
        without.extend([networking.pod_cidrs(), networking.service_cidrs()]);
        without.extend([".svc".to_owned(), format!(".{}", networking.dns_domain)]);
    }
    // The proxy does not have the node's /etc/hosts.
    without.extend(spec.network.site.extra_hosts.keys().map(ToString::to_string));
    without.extend(spec.network.proxies.no_proxy.iter().map(ToString::to_string));
    without
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_match_as_in_go() {
        let matching = |url: &str| {
            let entries = [
                "example.org",
                ".example.org",
                "*.example.org",
                "example.org:8443",
                "10.1.0.0/16",
                "fd00::/64",
            ];
            Vec::from_iter(entries.into_iter().filter(|entry| bypasses(entry, &url.parse().unwrap())))
        };
        assert_eq!(matching("https://example.org"), ["example.org"]);
        assert_eq!(matching("https://example.org:8443"), ["example.org", "example.org:8443"]);
        assert_eq!(matching("https://a.example.org"), ["example.org", ".example.org", "*.example.org"]);
        assert_eq!(matching("http://10.1.2.3:5000"), ["10.1.0.0/16"]);
        assert_eq!(matching("http://[fd00::5]"), ["fd00::/64"]);
        assert!(matching("https://notexample.org").is_empty());
    }
}
