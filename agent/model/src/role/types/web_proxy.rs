//! The address of an HTTP proxy, and what is reached without one.

use std::fmt;
use std::str::FromStr;

use ipnet::Ipv4Net;

use super::{InvalidValue, string_type};
use crate::role::shared::{CAPITALS, has_capitals, host_of, is_registry_host, path_of};
use crate::text::input::Unquoted;

/// The URL of an HTTP proxy, `http://proxy.example.org:3128`, without a login and without a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxyUrl(String);

impl ProxyUrl {
    /// The host without its port.
    pub fn host(&self) -> &str {
        let host = host_of(&self.0);
        host.split_once(':').map_or(host, |(host, _)| host)
    }
}

// People write logins into it.
impl Unquoted for ProxyUrl {}

impl FromStr for ProxyUrl {
    type Err = InvalidValue;
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        if text.contains('@') {
            return Err(InvalidValue::new("contains credentials, which do not belong in this file"));
        }
        if has_capitals(text) {
            return Err(InvalidValue::new(CAPITALS));
        }
        let is_of_web = text.starts_with("http://") || text.starts_with("https://");
        if !is_of_web || !is_registry_host(host_of(text)) || !path_of(text).is_empty() {
            return Err(InvalidValue::new(
                "is not an HTTP proxy URL: expected http:// or https://, a host and an optional port",
            ));
        }
        Ok(Self(text.trim_end_matches('/').to_owned()))
    }
}

impl fmt::Display for ProxyUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
string_type!(ProxyUrl, "URL of an HTTP proxy", r"^https?://[a-z0-9.-]+(:\d{1,5})?/?$");

/// What is reached without the proxy, as Go's programs read it (<https://pkg.go.dev/golang.org/x/net/http/httpproxy#Config>): a name,
/// which counts for all names below it; `.example.org` for these alone; an address or a network. All but a network may have a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NoProxy(String);

impl FromStr for NoProxy {
    type Err = InvalidValue;
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let host = text.strip_prefix("*.").or_else(|| text.strip_prefix('.')).unwrap_or(text);
        if is_registry_host(host) || text.parse::<Ipv4Net>().is_ok() {
            return Ok(Self(text.to_owned()));
        }
        if has_capitals(host) {
            return Err(InvalidValue::new(format!("`{text}` {CAPITALS}")));
        }
        Err(InvalidValue::new(format!(
            "`{text}` is neither a host nor a network, such as .example.org or 10.1.0.0/16"
        )))
    }
}

impl fmt::Display for NoProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
string_type!(NoProxy, "host, domain or network", r"^(\*?\.)?[a-z0-9][a-z0-9.-]*(:\d{1,5}|/\d{1,2})?$");
