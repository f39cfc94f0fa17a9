//! Updates HAProxy's backend servers (the API servers) through HAProxy's runtime API, without a restart or reload.
//!
//! - An API server that is missing from the backend is added, with the same health checks as the servers in HAProxy's
//!   configuration file.
//! - An API server that left the cluster is put into maintenance mode.
//! - An API server that is about to stop is drained: it gets no new connections, and closes its existing connections
//!   between requests. HAProxy's health check for that server is disabled during the drain. Otherwise, `/readyz` would
//!   fail as soon as the shutdown begins, and the VIP watcher would abort the requests in flight.
//!
//! See <https://docs.haproxy.org/2.6/management.html>, section 9.3.

use std::collections::BTreeMap;
use std::io;
use std::io::{Read, Write};
use std::net::Ipv4Addr;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use model::paths::HAPROXY_SOCKET;
use model::ports::API_SERVER;
use model::render::{HAPROXY_BACKEND as BACKEND, HAPROXY_FULL_HEALTH, haproxy_checks};
use model::role::types::DnsName;

/// API server addresses, keyed by node name.
pub type ApiServers = BTreeMap<DnsName, Ipv4Addr>;

const SOCKET_TIMEOUT: Duration = Duration::from_secs(2);

/// A backend server's state as HAProxy reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerState {
    pub address: Option<Ipv4Addr>,
    mode: Mode,
    /// Whether the server passes its health checks.
    pub is_up: bool,
    /// Whether the latest health check failed to open a TCP connection.
    pub is_unreachable: bool,
    /// HAProxy's counter, which each failed check lowers.
    check_health: u32,
}

impl ServerState {
    /// Whether the server takes new connections, and none of its latest checks has failed.
    pub fn passes_checks(&self) -> bool {
        self.is_up && self.mode == Mode::Ready && self.check_health >= HAPROXY_FULL_HEALTH
    }
}

/// The backend's servers, by name.
pub type Backend = BTreeMap<String, ServerState>;

/// A backend server's administrative state, as set through HAProxy's runtime API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Ready,
    Drain,
    Maintenance,
}

/// Updates HAProxy's backend to match `servers`. Drains `leaving`, the API server that is about to stop.
///
/// HAProxy loses these changes when it restarts. The next call to this function reapplies them, because every call
/// compares `servers` with HAProxy's current state.
pub fn update_backend(servers: &ApiServers, leaving: Option<&DnsName>) -> io::Result<()> {
    let current = backend()?;
    for commands in changes(&current, servers, draining(&current, leaving)) {
        log::info!("sending commands to HAProxy: {commands}");
        let response = send_commands(&commands)?;
        // HAProxy returns no status code. A successful command prints nothing, or "New server registered".
        let unexpected = |line: &&str| !line.trim().is_empty() && !line.contains("New server registered");
        if let Some(line) = response.lines().find(unexpected) {
            return Err(io::Error::other(line.trim().to_owned()));
        }
    }
    Ok(())
}

/// Whether HAProxy has done what it can to send no new connections to `leaving`.
pub fn has_shifted_from(leaving: &DnsName) -> io::Result<bool> {
    Ok(is_shifted(&backend()?, leaving))
}

fn is_shifted(current: &Backend, leaving: &DnsName) -> bool {
    draining(current, Some(leaving)).is_none()
        || current.get(leaving.as_str()).is_none_or(|it| it.mode != Mode::Ready)
}

pub fn backend() -> io::Result<Backend> {
    Ok(current(&send_commands(&format!("show servers state {BACKEND}"))?))
}

pub fn close_connections(server: &str) -> io::Result<()> {
    send_commands(&format!("shutdown sessions server {BACKEND}/{server}")).map(drop)
}

fn send_commands(commands: &str) -> io::Result<String> {
    let mut stream = UnixStream::connect(HAPROXY_SOCKET)?;
    stream.set_read_timeout(Some(SOCKET_TIMEOUT))?;
    stream.set_write_timeout(Some(SOCKET_TIMEOUT))?;
    writeln!(stream, "{commands}")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

/// Parses the output of HAProxy's `show servers state` into the state of each backend server, keyed by name.
///
/// Columns 4 to 7 are the server's name, address, operational state and administrative state. Column 11 is
/// the status of its latest check, and column 13 is the counter of its checks.
fn current(state: &str) -> Backend {
    /// This bit of HAProxy's `srv_admin_state` is set if a runtime API command put the server into maintenance mode.
    const FORCED_MAINTENANCE: u32 = 1;
    /// This bit of HAProxy's `srv_admin_state` is set if a runtime API command put the server into drain mode.
    const FORCED_DRAIN: u32 = 8;
    const RUNNING: &str = "2";
    /// `HCHK_STATUS_L4TOUT` and `HCHK_STATUS_L4CON` in HAProxy's check-t.h.
    const TCP_FAILURES: [&str; 2] = ["7", "8"];
    let server = |line: &str| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let admin: u32 = columns.get(6)?.parse().ok()?;
        let current = ServerState {
            address: columns.get(4)?.parse().ok(),
            mode: match () {
                () if admin & FORCED_MAINTENANCE != 0 => Mode::Maintenance,
                () if admin & FORCED_DRAIN != 0 => Mode::Drain,
                () => Mode::Ready,
            },
            is_up: columns[5] == RUNNING,
            is_unreachable: TCP_FAILURES.contains(columns.get(10)?),
            check_health: columns.get(12)?.parse().ok()?,
        };
        (columns.get(1) == Some(&BACKEND)).then(|| (columns[3].to_owned(), current))
    };
    state.lines().filter(|line| !line.starts_with('#')).filter_map(server).collect()
}

/// Decides whether to drain `leaving`, the API server that is about to stop. Returns `leaving` if another backend
/// server is healthy and accepts new connections. Otherwise returns `None`, because draining the last usable server
/// would leave clients with no API server.
fn draining<'a>(current: &Backend, leaving: Option<&'a DnsName>) -> Option<&'a DnsName> {
    leaving.filter(|leaving| {
        current.iter().any(|(name, other)| {
            name.as_str() != leaving.as_str() && other.is_up && other.mode == Mode::Ready
        })
    })
}

/// Returns the HAProxy runtime API commands that make the `current` backend match `servers` and drain the `leaving`
/// server. Each string holds the commands for one server.
fn changes(current: &Backend, servers: &ApiServers, leaving: Option<&DnsName>) -> Vec<String> {
    let mut commands = Vec::new();
    for (name, address) in servers {
        let server = format!("{BACKEND}/{name}");
        match current.get(name.as_str()) {
            // A new server starts as down until its health checks pass, because a listed node may be powered off.
            None => commands.push(format!(
                "add server {server} {address}:{API_SERVER} {} check-sni {name} verifyhost {name}; \
                 enable health {server}; enable server {server}; set server {server} health down",
                haproxy_checks().join(" ")
            )),
            Some(existing) => {
                let mut line = Vec::new();
                if existing.address != Some(*address) {
                    line.push(format!("set server {server} addr {address}"));
                }
                // The order matters if only the first command runs: a server must never get new connections while its
                // health check is disabled.
                let (mode, command) = if leaving == Some(name) {
                    (Mode::Drain, format!("set server {server} state drain; disable health {server}"))
                } else {
                    (Mode::Ready, format!("enable health {server}; set server {server} state ready"))
                };
                if existing.mode != mode {
                    line.push(command);
                }
                if !line.is_empty() {
                    commands.push(line.join("; "));
                }
            }
        }
    }
    for (name, existing) in current {
        if existing.mode != Mode::Maintenance && !servers.keys().any(|server| server.as_str() == name) {
            commands.push(format!("set server {BACKEND}/{name} state maint"));
        }
    }
    commands
}

#[cfg(test)]
mod tests {
    use super::*;

    const STATE: &str = "1
# be_id be_name srv_id srv_name srv_addr srv_op_state srv_admin_state srv_uweight
3 control-planes 1 api1 10.0.0.1 2 0 1 1 1 10 0 3 7 0 0 0 - 6443 - 0 0 - - 0
3 control-planes 2 api2 10.0.0.2 0 1 1 1 1 10 0 3 7 0 0 0 - 6443 - 0 0 - - 0
3 control-planes 3 api3 10.0.0.3 2 0 1 1 1 10 0 3 7 0 0 0 - 6443 - 0 0 - - 0
";

    fn servers(entries: &[(&str, u8)]) -> ApiServers {
        entries.iter().map(|(n, ip)| (n.parse().unwrap(), Ipv4Addr::new(10, 0, 0, *ip))).collect()
    }

    #[test]
    fn leaving_server_drains_unless_no_other_server_is_up() {
        let (all, leaving) = (servers(&[("api1", 1), ("api3", 3)]), "api1".parse().unwrap());
        let commands_for = |state: &str, leaving| {
            let current = current(state);
            changes(&current, &all, draining(&current, leaving))
        };
        let drain = "set server control-planes/api1 state drain; disable health control-planes/api1";
        let ready = "enable health control-planes/api1; set server control-planes/api1 state ready";
        assert_eq!(commands_for(STATE, Some(&leaving)), [drain]);
        let drains = STATE.replace("10.0.0.1 2 0", "10.0.0.1 2 8");
        assert_eq!(commands_for(&drains, Some(&leaving)), Vec::<String>::new());
        assert_eq!(commands_for(&drains, None), [ready]);
        let alone = drains.replace("10.0.0.3 2 0", "10.0.0.3 0 0");
        assert_eq!(commands_for(&alone, Some(&leaving)), [ready]);
        let only_server = STATE.replace("10.0.0.3 2 0", "10.0.0.3 0 0");
        assert_eq!(
            [STATE, &drains, &only_server].map(|it| is_shifted(&current(it), &leaving)),
            [false, true, true]
        );
    }

    #[test]
    fn commands_are_sent_only_for_differences() {
        let current = current(STATE);
        assert_eq!(changes(&current, &servers(&[("api1", 1), ("api3", 3)]), None), Vec::<String>::new());
        let commands = changes(&current, &servers(&[("api1", 9), ("api2", 2), ("api4", 4)]), None);
        assert_eq!(commands[0], "set server control-planes/api1 addr 10.0.0.9");
        assert_eq!(
            commands[1],
            "enable health control-planes/api2; set server control-planes/api2 state ready"
        );
        assert!(
            commands[2].starts_with("add server control-planes/api4 10.0.0.4:6443 check check-ssl verify")
        );
        assert!(commands[2].contains(" verifyhost api4; "), "{}", commands[2]);
        assert_eq!(commands[3], "set server control-planes/api3 state maint");
        assert_eq!(commands.len(), 4);
    }
}
