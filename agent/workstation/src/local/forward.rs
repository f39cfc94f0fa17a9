//! Forwards a port on 127.0.0.1 into a network namespace, with systemd-socket-proxyd. The proxy outlives `kindling up`.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::UpError;
use super::process::{self, Daemon, MARK, Owner};
use super::state::StateDirectory;
use super::tools::{self, Tool, text};
use host::poll::Poller;

/// systemd-socket-activate(1) listens on the host, systemd-socket-proxyd(8) takes that socket along into the namespace.
pub const LISTENER: Tool = Tool { program: "systemd-socket-activate", deb: "systemd", rpm: "systemd" };
const PROXY: &str = "/usr/lib/systemd/systemd-socket-proxyd";
/// The proxy on hosts whose /lib is no link.
const PROXY_ELSEWHERE: &str = "/lib/systemd/systemd-socket-proxyd";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Forward {
    pub listen: SocketAddr,
    pub to: SocketAddr,
    /// The network namespace in which the proxy connects.
    pub netns: PathBuf,
}

impl Forward {
    fn args(&self, proxy: &str) -> Vec<String> {
        let words = [
            &tools::path(LISTENER.program),
            &format!("--listen={}", self.listen),
            // The listener hands on no other variable of its environment, and the process is found by this one.
            &format!("--setenv={MARK}"),
            // The proxy relies on systemd to ignore SIGPIPE. Otherwise one client that disconnects can kill it.
            "env",
            "--ignore-signal=PIPE",
            "nsenter",
            &format!("--net={}", text(&self.netns)),
            proxy,
            &self.to.to_string(),
        ];
        words.map(str::to_owned).into()
    }
}

/// Starts the proxy in the background, unless it runs; returns when it listens.
pub fn start(state_directory: &StateDirectory, forward: &Forward) -> Result<(), UpError> {
    let log = state_directory.root().join("forward.log");
    if process::find(state_directory, Owner::Forwarder).is_empty() {
        port_is_free(forward.listen)?;
        let proxy = if Path::new(PROXY).exists() { PROXY } else { PROXY_ELSEWHERE };
        let args = forward.args(proxy);
        let daemon = Daemon {
            args,
            directory: state_directory.root().into(),
            stdout: log.clone(),
            stderr: log.clone(),
        };
        process::start(state_directory, Owner::Forwarder, &daemon)?;
    }
    wait_until_it_listens(state_directory, forward.listen, &log)
}

pub fn wait_until_it_listens(
    state_directory: &StateDirectory,
    listen: SocketAddr,
    log: &Path,
) -> Result<(), UpError> {
    let poller = Poller::new(Duration::from_secs(10), Duration::from_millis(20));
    loop {
        if TcpStream::connect_timeout(&listen, Duration::from_secs(1)).is_ok() {
            return Ok(());
        }
        if process::is_gone(state_directory, Owner::Forwarder) || !poller.again() {
            return Err(UpError::new(
                format!(
                    "the API port forwarder is not listening on {listen}: {}",
                    process::tail(log, 3).join(" ")
                ),
                "fix the error above; if the port is in use, pass a different port with --port",
            ));
        }
    }
}

/// Fails if another process listens on the port: its responses would be mistaken for the cluster's.
pub fn port_is_free(listen: SocketAddr) -> Result<(), UpError> {
    TcpListener::bind(listen).map(drop).map_err(|error| {
        UpError::new(
            format!("cannot listen on {listen}: {error}"),
            "stop the process that is listening on that port, or pass a different port with --port",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_socket_is_the_hosts_and_the_connections_are_the_namespaces() {
        let forward = Forward {
            listen: ([127, 0, 0, 1], 40001).into(),
            to: ([10, 0, 0, 10], 6443).into(),
            netns: "/run/netns/kindling-ab12cd".into(),
        };
        assert_eq!(
            forward.args(PROXY).join(" ").split_once("systemd-socket-activate ").map(|(_, rest)| rest),
            Some(
                "--listen=127.0.0.1:40001 --setenv=KINDLING_MACHINE env --ignore-signal=PIPE \
                 nsenter --net=/run/netns/kindling-ab12cd /usr/lib/systemd/systemd-socket-proxyd 10.0.0.10:6443"
            )
        );
    }
}
