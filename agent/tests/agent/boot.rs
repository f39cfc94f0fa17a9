//! The agent's boot sequence on the fake host. Other tests reboot their nodes with these functions.

use std::io::{self, ErrorKind};
use std::net::Ipv4Addr;
use std::path::Path;

use crate::support::{Told, facts, machine, role_text};
use host::fake::Fake;
use model::error::{CliError, CliResult, Exit};
use model::paths::{CONFIG_APPLIED, FENCED, KEY_HISTORY, REJOINING, RESTORING, ROLE_FILE, SLOT_KEPT};
use model::role::NodeSpec;
use model::status::{ConsoleLine, State, Status};
use node::boot::{self, Environment, PHASES};
use node::system::console::Observer;
use node::system::facts::Facts;
use node::system::status_record;

pub struct Agent<'a> {
    host: &'a Fake,
    pub console: Told,
    /// The node name with which the peer server was started.
    peer_server: Option<String>,
    is_port_taken: bool,
}

impl<'a> Agent<'a> {
    pub fn on(host: &'a Fake) -> Self {
        Self { host, console: Told::default(), peer_server: None, is_port_taken: false }
    }

    pub fn run(&mut self) -> CliResult {
        boot::run(PHASES, self.host, self, Path::new(ROLE_FILE))
    }

    /// Runs the phases that precede the phase `name`.
    pub fn run_until(&mut self, name: &str) -> CliResult {
        let end = PHASES.iter().position(|phase| phase.name == name).unwrap();
        boot::run(&PHASES[..end], self.host, self, Path::new(ROLE_FILE))
    }
}

impl Observer for Agent<'_> {
    fn on_line(&mut self, line: &ConsoleLine) {
        self.console.on_line(line);
    }
}

impl Environment for Agent<'_> {
    fn gather_facts(&self, spec: &NodeSpec) -> io::Result<Facts> {
        Ok(facts(spec, self.host))
    }

    fn start_peer_server(&mut self, spec: &NodeSpec) -> io::Result<()> {
        if self.is_port_taken {
            return Err(ErrorKind::AddrInUse.into());
        }
        self.peer_server = Some(spec.name.to_string());
        Ok(())
    }

    fn start_link_probe(&self, _: &str, _: Vec<Ipv4Addr>) {}

    fn print(&mut self, text: &str) {
        self.console.0.push(text.into());
    }

    fn is_service(&self) -> bool {
        true
    }
}

/// Runs the whole boot sequence, and returns the status that it has recorded.
pub fn start_agent(host: &Fake) -> Status {
    start_agent_told(host).0
}

/// Also returns the lines on the console.
pub fn start_agent_told(host: &Fake) -> (Status, Told) {
    let mut agent = Agent::on(host);
    let exit = agent.run().unwrap_or_else(|error| panic!("{}", error.cause()));
    let status = status_record::load(host).unwrap().expect("a status record");
    assert_eq!(exit, status.exit_code(), "{:?}", status.failure);
    (status, agent.console)
}

pub fn reboot(host: &Fake) -> Status {
    host.boot();
    start_agent(host)
}

/// Reboots the node, and runs the boot sequence up to the phases that need the network.
pub fn reboot_and_recover(host: &Fake) -> Result<(), CliError> {
    host.boot();
    let mut agent = Agent::on(host);
    assert_eq!(agent.run_until("wait-for-dhcp")?, Exit::Done, "{:?}", agent.console.0);
    Ok(())
}

fn joined(node: &str) -> Fake {
    let host = machine(node);
    assert_eq!(start_agent(&host).state, State::Done);
    host.boot();
    host
}

#[test]
fn unreadable_state_stops_the_boot_only_if_the_node_could_lose_data_or_settings() {
    for (path, stops) in [
        (SLOT_KEPT, false),
        ("/var/lib/cloud/instance/user-data.txt.i", false),
        (KEY_HISTORY, true),
        (CONFIG_APPLIED, true),
        (RESTORING, true),
        (REJOINING, true),
    ] {
        let host = joined("w1");
        host.unreadable.borrow_mut().insert(path.into(), ErrorKind::Other);
        let mut agent = Agent::on(&host);
        match agent.run() {
            Err(error) => assert!(stops && error.cause().contains(path), "{path}: {}", error.cause()),
            Ok(exit) => assert_eq!((exit, stops), (Exit::Done, false), "{path}: {:?}", agent.console.0),
        }
        assert_eq!(agent.console.0.is_empty(), stops, "{path}: no step runs after the boot has stopped");
    }
}

#[test]
fn boot_continues_if_the_peer_server_cannot_start() {
    let host = joined("cp1");
    assert_eq!(Agent { is_port_taken: true, ..Agent::on(&host) }.run().unwrap(), Exit::Done);
}

#[test]
fn fenced_node_responds_to_its_peers_but_runs_no_step() {
    let host = joined("cp1");
    host.put(FENCED, "");
    let mut agent = Agent::on(&host);
    assert!(agent.run().unwrap_err().cause().starts_with("this node is fenced"));
    assert_eq!((agent.peer_server.as_deref(), agent.console.0.len()), (Some("cp1"), 0));
}

#[test]
fn refused_role_file_is_recorded_and_lets_the_previous_seed_apply_again() {
    const SEMAPHORE: &str = "/var/lib/cloud/instances/i-0/sem/config_write_files";
    let host = joined("w1");
    host.put(SEMAPHORE, "");
    host.put(ROLE_FILE, &role_text("w1").replace("name = ", "nome = "));
    let failure = start_agent(&host).failure.unwrap();
    assert_eq!((failure.step.as_str(), failure.retry), ("role-file", false));
    assert!(host.text("/run/issue.d/kindling.issue").unwrap().contains("FAILED in step role-file"));
    assert_eq!(host.text(SEMAPHORE), None);
}

#[test]
fn seed_of_another_cluster_does_not_finish_a_restore() {
    let host = joined("cp1");
    let foreign = crate::support::authority(time::OffsetDateTime::now_utc());
    let own = &crate::support::secrets().ca;
    let role = role_text("cp1")
        .replace(own.certificate.to_string().trim(), foreign.certificate.to_string().trim())
        .replace(own.key.expose().trim(), foreign.key.expose().trim());
    host.put(ROLE_FILE, &role);
    host.disk.borrow_mut().files.remove(Path::new(model::paths::ACCEPTED_ROLE_FILE));
    host.put(RESTORING, "");
    let mut agent = Agent::on(&host);
    assert_eq!(agent.run().unwrap(), Exit::Config);
    assert!(agent.console.0.iter().any(|line| line.contains("the seed belongs to another cluster")));
    assert!(agent.peer_server.is_none() && host.text(RESTORING).is_some());
}
