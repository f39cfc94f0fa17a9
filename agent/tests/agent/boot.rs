//! The agent's boot sequence on the fake host. Other tests reboot their nodes with these functions.

use std::io::{self, ErrorKind};
use std::net::Ipv4Addr;
use std::path::Path;

use crate::support::{Told, facts, machine, role_text, spec};
use host::fake::{Cut, Fake};
use model::error::{CliError, Exit};
use model::node_api::views::{Fault, FaultKind};
use model::paths::{self, FENCED, RESTORING, ROLE_FILE, STATUS_FILE};
use model::role::NodeSpec;
use model::status::{ConsoleLine, Failure, State, Status};
use node::boot::{self, Environment, OnFailure, PHASES};
use node::system::console::Observer;
use node::system::facts::Facts;
use node::system::status_record;

pub struct Agent<'a> {
    host: &'a Fake,
    pub console: Told,
    /// The node name with which the peer server was started.
    peer_server: Option<String>,
    /// The phase whose call to this environment fails.
    fails_in: &'static str,
}

impl<'a> Agent<'a> {
    pub fn on(host: &'a Fake) -> Self {
        Self { host, console: Told::default(), peer_server: None, fails_in: "" }
    }

    pub fn run(&mut self) -> Exit {
        boot::run(PHASES, self.host, self, Path::new(ROLE_FILE))
    }

    /// Runs the phases that precede the phase `name`.
    pub fn run_until(&mut self, name: &str) -> Exit {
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
        if self.fails_in == "gather-facts" {
            // A library's error may quote anything.
            return Err(io::Error::other(format!("netlink: {}", spec.kubernetes().unwrap().token.expose())));
        }
        Ok(facts(spec, self.host))
    }

    fn start_peer_server(&mut self, spec: &NodeSpec) -> io::Result<()> {
        if self.fails_in == "start-peer-server" {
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
    let exit = agent.run();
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
    let exit = agent.run_until("wait-for-dhcp");
    if exit == Exit::Done {
        return Ok(());
    }
    let failure = status_record::load(host)?.and_then(|it| it.failure).expect("a recorded failure");
    Err(CliError::new(exit, failure.cause, failure.remedy))
}

fn joined(node: &str) -> Fake {
    let host = machine(node);
    assert_eq!(start_agent(&host).state, State::Done);
    host.boot();
    host
}

/// Returns the record, guestinfo and the login banner.
fn published(host: &Fake) -> [String; 3] {
    let guestinfo = host.guestinfo.borrow().get("guestinfo.kindling.status").cloned();
    [host.text(STATUS_FILE), guestinfo, host.text("/run/issue.d/kindling.issue")]
        .map(Option::unwrap_or_default)
}

pub fn on_vmware(host: &Fake) {
    host.put("/sys/class/dmi/id/sys_vendor", "VMware, Inc.\n");
}

/// Checks that the failure of `phase` is shown with its cause and remedy wherever an operator looks, and returns it.
pub fn shown_failure(host: &Fake, console: &Told, phase: &str) -> Failure {
    let status = status_record::load(host).unwrap().unwrap();
    let stops = PHASES.iter().any(|it| it.name == phase && it.on_failure == OnFailure::Stop);
    let failures = if stops { status.failure.as_slice() } else { &status.warnings };
    let failure = failures.iter().find(|it| it.step == phase).unwrap_or_else(|| panic!("{phase}: {status}"));
    assert!(!failure.cause.is_empty() && !failure.remedy.is_empty(), "{failure:?}");
    assert_eq!(status.phase_failure().is_some_and(|it| it.step == phase), stops, "{phase}");
    let [_, guestinfo, banner] = published(host);
    for text in [guestinfo, banner, console.0.join("\n"), status.to_string()] {
        let start = |text: &str| text.chars().take_while(|it| *it != '\n').take(40).collect::<String>();
        let parts = [format!(" {phase}: "), start(&failure.cause), start(&failure.remedy)];
        assert!(parts.iter().all(|it| text.contains(it)), "{phase}: {text}");
    }
    let (faults, warnings) = status_record::problems(&status);
    let reported = if stops || !failure.retry { faults } else { warnings };
    let is_it = |it: &Fault| {
        (it.kind, it.name.as_str()) == (FaultKind::Step, phase)
            && it.cause == failure.cause
            && it.remedy.contains(&failure.remedy)
    };
    let fails_a_step_too =
        !stops && status.failure.as_ref().is_some_and(|it| it.cause.contains(&failure.cause));
    assert!(reported.iter().any(is_it) != fails_a_step_too, "{phase}: {reported:?}");
    failure.clone()
}

#[test]
fn failure_of_each_phase_is_shown_until_a_later_run_succeeds() {
    let unreadable = [
        ("restore-previous-slot", paths::SLOT_KEPT),
        ("forget-previous-seeds", paths::SEED_ID),
        ("complete-seed", "/var/lib/cloud/instance/user-data.txt.i"),
        ("keep-rotated-keys", paths::KEY_HISTORY),
        ("keep-applied-settings", paths::CONFIG_APPLIED),
        ("switch-version", paths::VERSION_SWITCH),
        ("role-file", ROLE_FILE),
        ("identify-cluster", "/etc/kubernetes/pki/sa.key"),
        ("restore-certificates", paths::CERTS_RENEWAL),
        ("restore-manifests", paths::API_SERVER_MANIFEST),
        ("finish-restore", RESTORING),
        ("finish-rejoin", paths::REJOINING),
        ("catch-up", paths::LEDGER),
    ];
    // The first two cannot fail. `reconfigure::reconcile` tests the third, and `guestinfo` the steps of the last.
    let elsewhere = ["delay-retry", "wait-for-dhcp", "reload-settings", "bootstrap"];
    for phase in PHASES.iter().filter(|it| !elsewhere.contains(&it.name)) {
        let (name, host) = (
            phase.name,
            joined(if ["catch-up", "restore-manifests"].contains(&phase.name) { "cp1" } else { "w1" }),
        );
        on_vmware(&host);
        let before = status_record::load(&host).unwrap().unwrap();
        let path = unreadable.iter().find(|it| it.0 == name).map(|it| it.1);
        host.unreadable.borrow_mut().extend(path.map(|path| (path.into(), ErrorKind::Other)));
        if name == "check-fence" {
            host.put(FENCED, "");
        } else if name == "check-address" {
            host.put(paths::ADDRESS_PROBE, "silent");
            host.put("/fake/twin", "");
        } else if name == "restore-manifests" {
            host.put(paths::UPGRADING, "");
        } else if name == "sync-seed" {
            host.put(paths::SEED, "");
            let dry_run = host.clone();
            Agent::on(&dry_run).run_until("delay-retry");
            host.fail_at(dry_run.effects(), Cut::Before);
        }
        let mut agent = Agent { fails_in: name, ..Agent::on(&host) };
        let exit = agent.run();
        let failure = shown_failure(&host, &agent.console, name);
        assert!(failure.cause.contains(path.unwrap_or_default()), "{failure:?}");
        let after = status_record::load(&host).unwrap().unwrap();
        assert_eq!(exit, after.exit_code(), "{name}");
        let has_run_steps = agent.console.0.iter().any(|line| line.starts_with("kindling[1/"));
        assert_eq!(has_run_steps, phase.on_failure == OnFailure::Warn, "{name}");
        let memory = |it: &Status| {
            // A run that reaches the steps plans them again.
            let completed =
                it.steps.iter().filter(|step| step.completed && !has_run_steps).map(|step| step.id.clone());
            (it.role.clone(), it.joined.clone(), Vec::from_iter(completed))
        };
        assert_eq!(memory(&after), memory(&before), "{name}");
        let secret = &spec("w1").kubernetes().unwrap().token.expose()[7..].to_owned();
        assert!(!published(&host).iter().chain(&agent.console.0).any(|it| it.contains(secret)), "{name}");

        host.unreadable.borrow_mut().clear();
        host::Host::remove(&host, "/fake/twin".as_ref()).unwrap();
        host.disk.borrow_mut().files.remove(Path::new(FENCED));
        let status = start_agent(&host);
        assert_eq!((status.state, status.failure, status.warnings), (State::Done, None, vec![]), "{name}");
        assert!(!published(&host)[1..].iter().any(|it| it.contains(name)), "{name}");
    }
}

#[test]
fn phase_fails_visibly_without_a_role_file_and_keeps_a_damaged_record() {
    for record in [None, Some("{ damaged")] {
        let host = Fake::new();
        on_vmware(&host);
        record.into_iter().for_each(|text| host.put(STATUS_FILE, text));
        host.put(paths::KEY_HISTORY, "{ damaged");
        let mut agent = Agent::on(&host);
        assert_eq!(agent.run(), Exit::Config);
        let [stored, guestinfo, _] = published(&host);
        assert!(guestinfo.starts_with("failed: step keep-rotated-keys: "), "{guestinfo}");
        match record {
            Some(text) => assert_eq!(stored, text),
            None => assert!(!shown_failure(&host, &agent.console, "keep-rotated-keys").retry),
        }
    }
}

#[test]
fn syntax_error_beside_a_secret_does_not_publish_the_secret() {
    let secret = spec("w1").kubernetes().unwrap().token.expose()[7..].to_owned();
    for broken in [format!("{secret}\" x"), format!("{secret}!"), format!("{secret}\n")] {
        let host = machine("w1");
        on_vmware(&host);
        host.put(ROLE_FILE, &role_text("w1").replace(&secret, &broken));
        let (_, console) = start_agent_told(&host);
        shown_failure(&host, &console, "role-file");
        assert!(!published(&host).iter().chain(&console.0).any(|it| it.contains(&secret)), "{:?}", console.0);
    }
}

#[test]
fn fenced_node_responds_to_its_peers_but_runs_no_step() {
    let host = joined("cp1");
    host.put(FENCED, "");
    let mut agent = Agent::on(&host);
    assert_eq!(agent.run(), Exit::Config);
    assert_eq!((agent.peer_server.as_deref(), agent.console.0.len()), (Some("cp1"), 1));
    assert!(agent.console.0[0].contains("cp1: FAILED: phase check-fence: this node is fenced"));
}

#[test]
fn ready_step_reverts_the_cordon_of_a_reboot_and_reports_if_it_cannot() {
    for is_rejected in [false, true] {
        let host = joined("w1");
        let mut cluster = host.cluster.borrow_mut();
        cluster.node_says.insert("annotations kindling/cordoned-in-boot".into(), "previous".into());
        (cluster.is_cordoned, cluster.rejects_node_changes) = (true, is_rejected);
        drop(cluster);
        let status = start_agent(&host);
        let remark =
            status.steps.iter().find(|it| it.id == "ready").unwrap().detail.clone().unwrap_or_default();
        assert_eq!(status.state, State::Done, "{status}");
        assert_eq!(
            [host.cluster.borrow().is_cordoned, remark.contains("kubectl uncordon w1")],
            [is_rejected; 2]
        );
    }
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
    assert_eq!(agent.run(), Exit::Config);
    assert!(agent.console.0.iter().any(|line| line.contains("the seed belongs to another cluster")));
    assert!(agent.peer_server.is_none() && host.text(RESTORING).is_some());
}
