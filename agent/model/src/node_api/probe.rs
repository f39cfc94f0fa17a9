//! The target and the result of a connection test from a node.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use url::{Host, Url};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Target {
    Name(String),
    Port(Host, u16),
    Url(Url),
}

/// No message quotes the text, which may contain a password.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTarget {
    #[error("the target is not a name, HOST:PORT, or an http:// or https:// URL")]
    Malformed,
    #[error("the target is an address without a port")]
    NoPort,
    #[error("the URL contains credentials, which a probe does not send")]
    Credentials,
}

impl FromStr for Target {
    type Err = InvalidTarget;

    fn from_str(text: &str) -> Result<Self, InvalidTarget> {
        if text.contains("://") {
            let url = Url::parse(text).ok().filter(|it| ["http", "https"].contains(&it.scheme()));
            let url = url.ok_or(InvalidTarget::Malformed)?;
            let has_login = !url.username().is_empty() || url.password().is_some();
            return if has_login { Err(InvalidTarget::Credentials) } else { Ok(Self::Url(url)) };
        }
        if text.parse::<IpAddr>().is_ok() {
            return Err(InvalidTarget::NoPort);
        }
        let (host, port) = text.rsplit_once(':').map_or((text, None), |(host, port)| (host, Some(port)));
        match (Host::parse(host), port.map(str::parse)) {
            (Ok(Host::Domain(name)), None) => Ok(Self::Name(name)),
            (Ok(host), Some(Ok(port @ 1..))) => Ok(Self::Port(host, port)),
            _ => Err(InvalidTarget::Malformed),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) => f.write_str(name),
            Self::Port(host, port) => write!(f, "{host}:{port}"),
            Self::Url(url) => f.write_str(url.as_str()),
        }
    }
}

impl TryFrom<String> for Target {
    type Error = InvalidTarget;

    fn try_from(text: String) -> Result<Self, InvalidTarget> {
        text.parse()
    }
}

impl From<Target> for String {
    fn from(target: Target) -> Self {
        target.to_string()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    Dns,
    Tcp,
    Proxy,
    Tls,
    Http,
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// What the stages have found. With a proxy, the addresses are the proxy's.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeResult {
    /// The proxy's URL, without its credentials.
    pub proxy: Option<String>,
    pub addresses: Vec<IpAddr>,
    pub connected_to: Option<SocketAddr>,
    pub http_status: Option<u16>,
    pub milliseconds: u64,
    pub failure: Option<Failure>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub stage: Stage,
    pub cause: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_is_a_name_a_port_or_a_url() {
        for text in ["example.org", "db:5432", "10.0.0.1:22", "[fd00::1]:53", "https://example.org:8443/v2/"]
        {
            assert_eq!(text.parse::<Target>().unwrap().to_string(), text);
        }
        for (text, error) in [
            ("10.0.0.1", InvalidTarget::NoPort),
            ("fd00::1", InvalidTarget::NoPort),
            ("https://user:password@example.org", InvalidTarget::Credentials),
            ("file:///etc/shadow", InvalidTarget::Malformed),
            ("db:0", InvalidTarget::Malformed),
            ("db:http", InvalidTarget::Malformed),
            ("example.org/v2", InvalidTarget::Malformed),
            ("", InvalidTarget::Malformed),
        ] {
            assert_eq!(text.parse::<Target>(), Err(error), "{text}");
        }
    }
}
