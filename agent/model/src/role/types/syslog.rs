//! The address of a syslog server.

use std::fmt;
use std::str::FromStr;

use url::{Position, Url};

use super::{HostOrAddress, InvalidValue, string_type};
use crate::text::url::has_credentials;

/// How log messages are sent to the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    Udp,
    Tcp,
    Tls,
}

/// Each transport with its URL scheme and its default port.
const TRANSPORTS: [(Transport, &str, u16); 3] =
    [(Transport::Udp, "udp", 514), (Transport::Tcp, "tcp", 514), (Transport::Tls, "tls", 6514)];

/// A URL such as `tcp://logs.example.org:514`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyslogUrl {
    pub transport: Transport,
    pub host: HostOrAddress,
    pub port: u16,
}

impl FromStr for SyslogUrl {
    type Err = InvalidValue;
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let parse = || {
            let url = Url::parse(text)
                .ok()
                .filter(|it| it[Position::BeforePath..].is_empty() && !has_credentials(text))?;
            let (transport, _, default_port) =
                TRANSPORTS.into_iter().find(|(_, name, _)| *name == url.scheme())?;
            let port = Some(url.port().unwrap_or(default_port)).filter(|port| *port > 0)?;
            Some(Self { transport, host: url.host_str()?.parse().ok()?, port })
        };
        parse().ok_or_else(|| {
            InvalidValue::new(
                "is not a syslog URL: expected udp://, tcp:// or tls://, a host and an optional port",
            )
        })
    }
}

impl fmt::Display for SyslogUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}:{}", TRANSPORTS[self.transport as usize].1, self.host, self.port)
    }
}

string_type!(SyslogUrl, "URL of a syslog server", r"^(udp|tcp|tls)://[a-z0-9.-]+(:\d{1,5})?$");
