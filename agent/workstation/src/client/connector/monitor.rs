//! Forwards a port of this host to a VM, through the monitor (QMP) of the QEMU process that is the cluster's gateway.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

/// The monitor's socket in the state directory.
pub const SOCKET: &str = "gateway.sock";
/// The ID of the gateway's user-mode network.
pub const NETWORK: &str = "host";
const TIMEOUT: Duration = Duration::from_secs(10);

/// QEMU serves one client at a time, so two commands cannot add the same forward.
pub struct Monitor(BufReader<UnixStream>);

impl Monitor {
    pub fn connect(state: &Path) -> io::Result<Self> {
        // The path of a socket has at most 108 bytes.
        let directory = File::open(state)?;
        let stream = UnixStream::connect(format!("/proc/self/fd/{}/{SOCKET}", directory.as_raw_fd()))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let mut monitor = Self(BufReader::new(stream));
        monitor.execute(&json!({ "execute": "qmp_capabilities" }))?;
        Ok(monitor)
    }

    /// Returns an address on loopback that leads to `target`. The forward stays until the gateway exits.
    pub fn forward(&mut self, target: SocketAddr) -> io::Result<SocketAddr> {
        if let Some(address) = self.find(target)? {
            return Ok(address);
        }
        let output = self.run(&format!("hostfwd_add {NETWORK} tcp:127.0.0.1:0-{target}"))?;
        self.find(target)?.ok_or_else(|| io::Error::other(output.trim().to_owned()))
    }

    fn find(&mut self, target: SocketAddr) -> io::Result<Option<SocketAddr>> {
        Ok(port_for(&self.run("info usernet")?, target).map(|port| (Ipv4Addr::LOCALHOST, port).into()))
    }

    fn run(&mut self, line: &str) -> io::Result<String> {
        let command = json!({ "execute": "human-monitor-command", "arguments": { "command-line": line } });
        Ok(self.execute(&command)?.as_str().unwrap_or_default().to_owned())
    }

    fn execute(&mut self, command: &Value) -> io::Result<Value> {
        self.0.get_mut().write_all(format!("{command}\n").as_bytes())?;
        // The other messages are the greeting and events.
        for line in (&mut self.0).lines() {
            let message: Value = serde_json::from_str(&line?)?;
            if let Some(result) = message.get("return") {
                return Ok(result.clone());
            } else if let Some(error) = message.get("error") {
                return Err(io::Error::other(error["desc"].to_string()));
            }
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

/// Finds the forward to `target` in the output of `info usernet`.
fn port_for(table: &str, target: SocketAddr) -> Option<u16> {
    table.lines().find_map(|line| match Vec::from_iter(line.split_whitespace())[..] {
        ["TCP[HOST_FORWARD]", _, _, port, ip, to, ..] if format!("{ip}:{to}") == target.to_string() => {
            port.parse().ok()
        }
        _ => None,
    })
}
