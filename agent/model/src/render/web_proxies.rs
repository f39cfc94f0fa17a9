//! The environment by which a container runtime asks registries through an HTTP proxy (systemd.exec(5), EnvironmentFile=).

use crate::render::WRITTEN_BY;
use crate::role::NodeSpec;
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
    without.extend(proxies.no_proxy.iter().map(ToString::to_string));
    Some(format!("{text}NO_PROXY={}\n", without.join(",")))
}
