//! The HTTP proxy through which container runtimes pull images.

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use crate::role::types::{NoProxy, ProxyUrl};
use crate::text::input::Section;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(default))]
pub struct WebProxies {
    /// The proxy that the container runtime uses for HTTPS registries, which is nearly all registries. kubeadm, the
    /// kubelet and Kindling never use a proxy.
    #[cfg_attr(feature = "schema", schemars(example = &"http://proxy.example.org:3128", extend(
        "x-default" = "no proxy",
        "x-source" = "https://pkg.go.dev/golang.org/x/net/http/httpproxy#Config"
    )))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub https_proxy: Option<ProxyUrl>,

    /// The proxy for registries and mirrors that use plain HTTP.
    #[cfg_attr(feature = "schema", schemars(example = &"http://proxy.example.org:3128", extend(
        "x-default" = "no proxy",
        "x-source" = "https://pkg.go.dev/golang.org/x/net/http/httpproxy#Config"
    )))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http_proxy: Option<ProxyUrl>,

    /// Additional destinations that bypass the proxy: host names, domains such as `.example.org`, IP addresses and
    /// CIDRs. The nodes, their subnet, the endpoint, pods, Services and loopback always bypass the proxy.
    #[cfg_attr(feature = "schema", schemars(example = ["harbor.example.org"], extend(
        "default" = [],
        "x-source" = "https://pkg.go.dev/golang.org/x/net/http/httpproxy#Config"
    )))]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub no_proxy: Vec<NoProxy>,
}

impl WebProxies {
    /// Reads the keys from `[network]`.
    pub fn read(s: &mut Section<'_, '_>) -> Self {
        const REMEDY: &str = "use a URL such as http://proxy.example.org:3128";
        let proxies = Self {
            https_proxy: s.optional_secret("https_proxy", REMEDY),
            http_proxy: s.optional_secret("http_proxy", REMEDY),
            no_proxy: s
                .optional("no_proxy", "use a list of hosts and CIDRs, such as [\".example.org\"]")
                .unwrap_or_default(),
        };
        if !proxies.no_proxy.is_empty() && !s.has("https_proxy") && !s.has("http_proxy") {
            s.warning("no_proxy", "has no effect without a proxy", "set `https_proxy`, or remove `no_proxy`");
        }
        if s.has("http_proxy") && !s.has("https_proxy") {
            s.warning(
                "http_proxy",
                "applies only to plain HTTP registries, but nearly all registries use HTTPS",
                "also set `https_proxy`; most proxies use the same URL for both",
            );
        }
        proxies
    }

    /// Both with their keys.
    pub fn given(&self) -> impl Iterator<Item = (&'static str, &ProxyUrl)> {
        let both = [("https_proxy", &self.https_proxy), ("http_proxy", &self.http_proxy)];
        both.into_iter().filter_map(|(key, url)| Some((key, url.as_ref()?)))
    }
}
