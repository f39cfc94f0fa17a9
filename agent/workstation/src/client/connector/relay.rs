//! Gives reqwest, which accepts no custom transport, the connector's connections through a SOCKS5 server on loopback.
//!
//! The SOCKS user name is the target, because a request's URL has the name in the server's certificate instead. A random
//! password keeps other users of this host out.

use std::collections::HashMap;
use std::io::{self, ErrorKind, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use reqwest::Url;

use super::dial::{DialError, lock};
use super::proxy::{read_array, read_field, skip_socks_address, socks};
use host::route::Target;
use model::digest::hex;

/// Each client has a shorter connection timeout.
const DIAL_TIMEOUT: Duration = Duration::from_secs(15);

type Dial = fn(&Target, Duration) -> Result<TcpStream, DialError>;

pub struct Relay(Arc<Shared>);

struct Shared {
    port: u16,
    password: String,
    dial: Dial,
    /// The error of the latest attempt for each target. A SOCKS reply cannot carry it.
    errors: Mutex<HashMap<Target, DialError>>,
}

impl Relay {
    /// Serves until the process exits.
    pub(super) fn start(dial: Dial) -> io::Result<Self> {
        // A relayed connection needs three file descriptors instead of one.
        let (_, maximum) = getrlimit(Resource::RLIMIT_NOFILE)?;
        setrlimit(Resource::RLIMIT_NOFILE, maximum, maximum)?;
        let mut secret = [0; 16];
        aws_lc_rs::rand::fill(&mut secret).map_err(|_| io::Error::other("cannot generate random numbers"))?;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let port = listener.local_addr()?.port();
        let shared = Arc::new(Shared { port, password: hex(&secret), dial, errors: Mutex::default() });
        let relay = Self(shared.clone());
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let shared = shared.clone();
                std::thread::spawn(move || shared.serve(client));
            }
        });
        Ok(relay)
    }

    pub fn url(&self, target: &Target) -> Url {
        let mut url = Self::closed_url();
        url.set_port(Some(self.0.port))
            .and(url.set_username(&target.to_string()))
            .and(url.set_password(Some(&self.0.password)))
            .expect("the URL has a host");
        url
    }

    /// A proxy URL at which nothing can listen.
    pub fn closed_url() -> Url {
        Url::parse("socks5h://127.0.0.1:0").expect("the URL is valid")
    }

    pub(super) fn last_error(&self, target: &Target) -> Option<DialError> {
        lock(&self.0.errors).get(target).cloned()
    }
}

impl Shared {
    fn serve(&self, mut client: TcpStream) -> io::Result<()> {
        client.set_read_timeout(Some(DIAL_TIMEOUT))?;
        let target = self.accept(&mut client)?;
        client.set_read_timeout(None)?;
        lock(&self.errors).remove(&target);
        let reply = |code| [socks::VERSION, code, 0, socks::IPV4, 0, 0, 0, 0, 0, 0];
        match (self.dial)(&target, DIAL_TIMEOUT) {
            Ok(server) => {
                client.write_all(&reply(socks::SUCCEEDED))?;
                std::thread::scope(|scope| {
                    scope.spawn(|| forward(&client, &server));
                    forward(&server, &client);
                });
                Ok(())
            }
            Err(error) => {
                lock(&self.errors).insert(target, error);
                client.write_all(&reply(socks::HOST_UNREACHABLE))
            }
        }
    }

    /// Reads the greeting, the credentials and the request.
    fn accept(&self, client: &mut TcpStream) -> io::Result<Target> {
        let (_version, _methods) = (read_array::<1>(client)?, read_field(client)?);
        client.write_all(&[socks::VERSION, socks::PASSWORD])?;
        let (_version, user, password) = (read_array::<1>(client)?, read_field(client)?, read_field(client)?);
        verify_slices_are_equal(&password, self.password.as_bytes())
            .map_err(|_| ErrorKind::PermissionDenied)?;
        client.write_all(&[socks::PASSWORD_VERSION, socks::SUCCEEDED])?;
        read_array::<3>(client)?;
        skip_socks_address(client)?;
        let user = String::from_utf8_lossy(&user);
        let target =
            user.rsplit_once(':').and_then(|(host, port)| Some(Target::new(host, port.parse().ok()?)));
        target.ok_or_else(|| ErrorKind::InvalidData.into())
    }
}

/// Copies one direction. Its end closes both directions, because HTTP needs no half-closed connection.
fn forward(mut from: &TcpStream, mut to: &TcpStream) {
    let _ = to.set_nodelay(true);
    let _ = io::copy(&mut from, &mut to);
    let _ = to.shutdown(Shutdown::Both);
}
