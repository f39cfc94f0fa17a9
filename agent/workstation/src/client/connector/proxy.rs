//! Opens a connection through a SOCKS5 proxy (RFC 1928, RFC 1929) or an HTTP proxy (RFC 9110, section 9.3.6).
//!
//! `ssh -D` reports an unreachable target only by closing the connection after its greeting. The SOCKS libraries do not
//! distinguish that from a close before the greeting, which is a fault of the proxy.

use std::fmt;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;
use reqwest::Url;

use super::dial::DialError;
use host::route::{NoRoute, Target};

const MAX_RESPONSE_HEAD_BYTES: usize = 16 << 10;
const START_REMEDY: &str = "start the proxy, or correct its URL. For a bastion, run `ssh -N -D PORT BASTION`, and use socks5://127.0.0.1:PORT";
const LOGIN_REMEDY: &str = "set KINDLING_PROXY to the proxy's URL with its user name and password";
const ALLOW_REMEDY: &str = "allow that address and port in the proxy's configuration";

pub(super) mod socks {
    pub const VERSION: u8 = 5;
    pub const NO_AUTHENTICATION: u8 = 0;
    pub const PASSWORD: u8 = 2;
    pub const PASSWORD_VERSION: u8 = 1;
    pub const CONNECT: u8 = 1;
    pub const IPV4: u8 = 1;
    pub const NAME: u8 = 3;
    pub const IPV6: u8 = 4;
    pub const SUCCEEDED: u8 = 0;
    pub const HOST_UNREACHABLE: u8 = 4;
}

/// It has no `Debug`, because of the password.
#[derive(Clone)]
pub struct Proxy {
    is_socks: bool,
    server: Target,
    credentials: Option<(Vec<u8>, Vec<u8>)>,
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.is_socks { "socks5" } else { "http" }, self.server)
    }
}

impl Proxy {
    /// The error continues a sentence about the URL, and does not quote it.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let url = Url::parse(text.trim()).ok().filter(Url::has_host).ok_or("is not a URL")?;
        let (is_socks, default_port) = match url.scheme() {
            "socks5" | "socks5h" => (true, 1080),
            "http" => (false, 80),
            _ => return Err("has an unsupported scheme"),
        };
        if !matches!(url.path(), "" | "/") || url.query().is_some() || url.fragment().is_some() {
            return Err("has a path or a query");
        }
        let [user, password] = [url.username(), url.password().unwrap_or_default()]
            .map(|part| Vec::from_iter(percent_decode_str(part)));
        if user.len().max(password.len()) > u8::MAX.into() {
            return Err("has a user name or a password of more than 255 bytes");
        }
        Ok(Self {
            is_socks,
            server: Target::new(url.host_str().unwrap_or_default(), url.port().unwrap_or(default_port)),
            credentials: (!user.is_empty() || !password.is_empty()).then_some((user, password)),
        })
    }

    pub fn has_credentials(&self) -> bool {
        self.credentials.is_some()
    }

    /// Connects to the proxy itself.
    pub fn open(&self, timeout: Duration) -> Result<TcpStream, NoRoute> {
        let connect = || {
            let mut result = Err(ErrorKind::NotFound.into());
            for address in self.server.to_string().to_socket_addrs()? {
                result = result.or_else(|_| TcpStream::connect_timeout(&address, timeout));
            }
            result
        };
        connect()
            .map_err(|error: io::Error| self.fault(format_args!("is not responding: {error}"), START_REMEDY))
    }

    pub(super) fn dial(&self, target: &Target, timeout: Duration) -> Result<TcpStream, DialError> {
        let deadline = Instant::now() + timeout;
        let mut stream = Timed { stream: self.open(timeout).map_err(DialError::Route)?, deadline };
        if self.is_socks {
            self.greet(&mut stream).map_err(DialError::Route)?;
            self.request_socks(&mut stream, target)?;
        } else {
            self.request_http(&mut stream, target)?;
        }
        let _ = stream.stream.set_read_timeout(None);
        Ok(stream.stream)
    }

    fn fault(&self, what: impl fmt::Display, remedy: &'static str) -> NoRoute {
        NoRoute { cause: format!("the proxy {self} {what}"), remedy, may_be_off: false }
    }

    fn misbehaves(&self) -> NoRoute {
        let protocol = if self.is_socks { "a SOCKS5" } else { "an HTTP" };
        self.fault(format_args!("does not respond like {protocol} proxy"), START_REMEDY)
    }

    fn denies(&self, target: &Target) -> DialError {
        DialError::Route(self.fault(format_args!("does not allow a connection to {target}"), ALLOW_REMEDY))
    }

    fn needs_login(&self) -> NoRoute {
        let what = if self.has_credentials() { "rejects the credentials" } else { "requires credentials" };
        self.fault(what, LOGIN_REMEDY)
    }

    fn greet(&self, stream: &mut Timed) -> Result<(), NoRoute> {
        use socks::*;
        let offer: &[u8] = match self.credentials {
            Some(_) => &[VERSION, 2, NO_AUTHENTICATION, PASSWORD],
            None => &[VERSION, 1, NO_AUTHENTICATION],
        };
        match (stream.exchange(offer).map_err(|_| self.misbehaves())?, &self.credentials) {
            ([VERSION, NO_AUTHENTICATION], _) => Ok(()),
            ([VERSION, PASSWORD], Some((user, password))) => {
                let login = [&[PASSWORD_VERSION][..], &with_length(user), &with_length(password)].concat();
                match stream.exchange(&login) {
                    Ok([_, SUCCEEDED]) => Ok(()),
                    _ => Err(self.needs_login()),
                }
            }
            ([VERSION, _], _) => Err(self.needs_login()),
            _ => Err(self.misbehaves()),
        }
    }

    fn request_socks(&self, stream: &mut Timed, target: &Target) -> Result<(), DialError> {
        use socks::*;
        let (kind, host) = match target {
            Target::Address(SocketAddr::V4(address)) => (IPV4, address.ip().octets().to_vec()),
            Target::Address(SocketAddr::V6(address)) => (IPV6, address.ip().octets().to_vec()),
            Target::Name(name, _) => (NAME, with_length(name.as_bytes())),
        };
        let request = [&[VERSION, CONNECT, 0, kind][..], &host, &target.port().to_be_bytes()].concat();
        let [_, reply, _] = stream.exchange(&request).map_err(|error| match error.kind() {
            ErrorKind::TimedOut | ErrorKind::WouldBlock => DialError::TimedOut,
            _ => DialError::Rejected("the proxy cannot connect to that address".into()),
        })?;
        let why = match reply {
            SUCCEEDED => return skip_socks_address(stream).map_err(|_| DialError::Route(self.misbehaves())),
            2 => return Err(self.denies(target)),
            3 => "the proxy has no route to that network",
            HOST_UNREACHABLE => "the proxy has no route to that host",
            5 => "connection refused",
            // Tailscale's server sends "general failure" for every target that it cannot reach.
            1 | 6 => return Err(DialError::TimedOut),
            _ => {
                return Err(DialError::Route(
                    self.fault(format_args!("fails with SOCKS error {reply}"), ALLOW_REMEDY),
                ));
            }
        };
        Err(DialError::Rejected(why.into()))
    }

    fn request_http(&self, stream: &mut Timed, target: &Target) -> Result<(), DialError> {
        let login = self.credentials.as_ref().map(|(user, password)| {
            format!(
                "Proxy-Authorization: Basic {}\r\n",
                STANDARD.encode([user, &b":"[..], password].concat())
            )
        });
        let request =
            format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{}\r\n", login.unwrap_or_default());
        let (mut head, mut unsent) = (Vec::new(), request.as_bytes());
        // One byte at a time, because the bytes after the head belong to the target.
        while !head.ends_with(b"\r\n\r\n") && head.len() < MAX_RESPONSE_HEAD_BYTES {
            head.extend(stream.exchange::<1>(std::mem::take(&mut unsent)).map_err(
                |error| match error.kind() {
                    ErrorKind::TimedOut | ErrorKind::WouldBlock => DialError::TimedOut,
                    _ => DialError::Route(self.misbehaves()),
                },
            )?);
        }
        let head = String::from_utf8_lossy(&head);
        match head
            .strip_prefix("HTTP/1.")
            .and_then(|rest| rest.split(' ').nth(1)?.get(..3)?.parse::<u16>().ok())
        {
            Some(200..300) => Ok(()),
            Some(401 | 407) => Err(DialError::Route(self.needs_login())),
            Some(403) => Err(self.denies(target)),
            Some(status @ 500..) => {
                Err(DialError::Rejected(format!("the proxy cannot connect to that address: HTTP {status}")))
            }
            _ => Err(DialError::Route(self.misbehaves())),
        }
    }
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    let length = u8::try_from(bytes.len()).unwrap_or(u8::MAX);
    [&[length], &bytes[..length.into()]].concat()
}

pub(super) fn read_array<const N: usize>(stream: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes).map(|()| bytes)
}

/// Reads a field that starts with its length in one byte.
pub(super) fn read_field(stream: &mut impl Read) -> io::Result<Vec<u8>> {
    let [length] = read_array(stream)?;
    let mut bytes = vec![0; length.into()];
    stream.read_exact(&mut bytes).map(|()| bytes)
}

/// Reads the address type, the address and the port at the end of a SOCKS request or reply.
pub(super) fn skip_socks_address(stream: &mut impl Read) -> io::Result<()> {
    match read_array(stream)? {
        [socks::IPV4] => drop(read_array::<4>(stream)?),
        [socks::IPV6] => drop(read_array::<16>(stream)?),
        [socks::NAME] => drop(read_field(stream)?),
        _ => return Err(ErrorKind::InvalidData.into()),
    }
    read_array::<2>(stream).map(drop)
}

/// A stream whose reads share one deadline.
struct Timed {
    stream: TcpStream,
    deadline: Instant,
}

impl Timed {
    fn exchange<const N: usize>(&mut self, request: &[u8]) -> io::Result<[u8; N]> {
        self.stream.write_all(request)?;
        read_array(self)
    }
}

impl Read for Timed {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = self.deadline.checked_duration_since(Instant::now()).filter(|left| !left.is_zero());
        self.stream.set_read_timeout(Some(left.ok_or(ErrorKind::TimedOut)?))?;
        self.stream.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_is_shown_with_its_port_and_without_credentials() {
        for (url, shown) in [
            ("socks5://127.0.0.1:1081", "socks5://127.0.0.1:1081"),
            ("socks5h://me:secret@bastion.example", "socks5://bastion.example:1080"),
            ("http://[fd00::1]:3128/", "http://[fd00::1]:3128"),
            ("HTTP://proxy.example:80\n", "http://proxy.example:80"),
        ] {
            assert_eq!(Proxy::parse(url).map(|it| it.to_string()), Ok(shown.into()));
        }
        let proxy = Proxy::parse("http://a%40b:c%3Ad@proxy.example").unwrap();
        assert_eq!(proxy.credentials, Some((b"a@b".to_vec(), b"c:d".to_vec())));
    }

    #[test]
    fn unusable_url_is_refused() {
        for (url, why) in [
            ("127.0.0.1:1080", "is not a URL"),
            ("localhost:1080", "is not a URL"),
            ("socks4://a:1", "has an unsupported scheme"),
            ("https://a:1", "has an unsupported scheme"),
            ("http://a/proxy.pac", "has a path or a query"),
        ] {
            assert_eq!(Proxy::parse(url).err(), Some(why), "{url}");
        }
    }
}
