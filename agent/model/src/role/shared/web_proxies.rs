//! The HTTP proxy through which container runtimes pull images.

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use super::registries::{Passwords, refuse_secret};
use crate::role::types::{NoProxy, ProxyUrl, Secret};
use crate::text::input::Section;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(default))]
pub struct WebProxies {
    /// The proxy that the container runtime uses for HTTPS registries, which is nearly all registries. kubeadm, the
    /// kubelet and Kindling never use a proxy. If the proxy intercepts TLS, also set `trusted_cas`.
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
    /// CIDRs. The nodes, their subnet, the endpoint, pods, Services, loopback and `extra_hosts` always bypass the proxy.
    #[cfg_attr(feature = "schema", schemars(example = ["harbor.example.org"], extend(
        "default" = [],
        "x-source" = "https://pkg.go.dev/golang.org/x/net/http/httpproxy#Config"
    )))]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub no_proxy: Vec<NoProxy>,

    /// The user name for both proxies. Set the password in secrets.toml, as `password` under `[proxy]`.
    #[cfg_attr(feature = "schema", schemars(example = &"kubernetes", extend("x-default" = "no credentials")))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy_username: Option<String>,

    /// The password for both proxies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy_password: Option<Secret>,
}

impl WebProxies {
    /// Reads the keys from `[network]`.
    pub fn read(s: &mut Section<'_, '_>, passwords: Passwords) -> Self {
        const REMEDY: &str =
            "use a URL such as http://proxy.example.org:3128; for credentials, set `proxy_username`";
        const USER: &str = "specify the user name for the proxy";
        let proxies = Self {
            https_proxy: s.optional_secret("https_proxy", REMEDY),
            http_proxy: s.optional_secret("http_proxy", REMEDY),
            no_proxy: s
                .optional("no_proxy", "use a list of hosts and CIDRs, such as [\".example.org\"]")
                .unwrap_or_default(),
            proxy_username: s.optional("proxy_username", USER),
            proxy_password: match passwords {
                Passwords::Here => s.optional_secret("proxy_password", "render the seed again"),
                Passwords::Elsewhere => {
                    refuse_secret(s, "proxy_password", "[proxy] password = \"...\"");
                    None
                }
            },
        };
        if proxies.proxy_username.as_ref().is_some_and(|name| name.is_empty() || name.contains(':')) {
            s.error("proxy_username", "is empty or contains a colon", USER);
        }
        let dependents = [
            ("no_proxy", !proxies.no_proxy.is_empty()),
            ("proxy_username", proxies.proxy_username.is_some()),
        ];
        for (key, is_set) in dependents {
            if is_set && !s.has("https_proxy") && !s.has("http_proxy") {
                s.warning(
                    key,
                    "has no effect without a proxy",
                    format!("set `https_proxy`, or remove `{key}`"),
                );
            }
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

    pub fn login(&self) -> Option<(&str, &Secret)> {
        self.proxy_username.as_deref().zip(self.proxy_password.as_ref())
    }

    /// Both with their keys.
    pub fn given(&self) -> impl Iterator<Item = (&'static str, &ProxyUrl)> {
        let both = [("https_proxy", &self.https_proxy), ("http_proxy", &self.http_proxy)];
        both.into_iter().filter_map(|(key, url)| Some((key, url.as_ref()?)))
    }
}
