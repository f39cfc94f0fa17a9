//! A control plane decides with the others whether there is a cluster, and who forms it, on a host in memory.

use std::net::Ipv4Addr;
use std::time::Duration;

use crate::boot::start_agent_told;
use crate::dns::without_upstream;
use crate::support::{machine, run, run_told, spec};
use host::Host;
use host::api::lease::FORMATION;
use host::fake::{Cut, Fake, Peer, control_plane};
use model::formation::{Ballot, Formation, Participant, Vote, Voter};
use model::role::Role;
use model::status::State;

/// What cp2, cp3 and so on say of their disks.
fn peers_say(host: &Fake, said: &[Peer]) {
    let peers = (12..).map(|last| Ipv4Addr::new(10, 0, 0, last));
    *host.peers_say.borrow_mut() = peers.zip(said.iter().copied()).collect();
    host.control_planes.set(said.len() as u8 + 1);
}

/// A control plane of a cluster that nobody has formed yet.
fn new_machine(node: &str) -> Fake {
    let host = machine(node);
    host.cluster_is_up.set(false);
    host.cluster.borrow_mut().members.clear();
    host
}

fn has_inited(host: &Fake) -> bool {
    host.log.borrow().iter().any(|line| line.starts_with("run kubeadm init"))
}

#[test]
fn one_machine_of_three_that_is_off_keeps_no_cluster_from_being_formed() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    peers_say(&host, &[Peer::Fresh, Peer::Silent]);
    let status = run(&spec, &host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    assert!(has_inited(&host));
    let waited = host.now();
    assert!(waited > Duration::from_secs(9) && waited < Duration::from_secs(20), "it waited {waited:?}");
}

#[test]
fn each_control_plane_begins_with_the_same_members() {
    for node in ["cp1", "cp2", "cp3"] {
        let host = new_machine(node);
        let status = run(&spec(node), &host);
        assert_eq!(status.state, State::Done, "{node}: {:?}", status.failure);
        let members: Vec<String> = host.cluster.borrow().members.iter().map(|m| m.0.clone()).collect();
        assert_eq!(members, ["cp1", "cp2", "cp3"], "{node}");
        assert!(host.now() < Duration::from_secs(10), "{node} waited {:?}", host.now());
        // What the cluster keeps, joins and upgrades would repeat.
        let made = |line: &String| line.starts_with("run kubeadm init") && line.contains("control-plane");
        assert_eq!(host.log.borrow().iter().filter(|line| made(line)).count(), 1, "{node}");
        assert_eq!(host.cluster.borrow().made_by.as_deref(), Some(node));
    }
}

#[test]
fn what_a_cluster_has_once_is_made_by_one_of_them() {
    let host = new_machine("cp2");
    host.cluster.borrow_mut().made_by = Some("cp1".into());
    let (status, _) = run_told(&spec("cp2"), &host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    let step = status.steps.iter().find(|step| step.id == "cluster").expect("the step");
    assert_eq!(step.detail.as_deref(), Some("already created by cp1"));
    let inits = host.log.borrow().iter().filter(|line| line.starts_with("run kubeadm init")).count();
    assert_eq!(inits, 1);
}

/// A vote for a formation of these control planes, in the first ballot.
fn vote(seats: &[(u8, &str)]) -> Vote {
    let seat = |(n, disk): &(u8, &str)| {
        let name = format!("cp{n}").parse().expect("a name");
        (control_plane(*n), Participant { name, disk: (*disk).to_owned() })
    };
    let formation = Formation { token: "theirs".into(), seats: seats.iter().map(seat).collect() };
    Vote { ballot: Ballot { round: 1, by: control_plane(2) }, formation }
}

fn has_voted(host: &Fake, n: u8, disk: &str, vote: &Vote) {
    let voter = Voter { disk: disk.into(), promised: Some(vote.ballot), vote: Some(vote.clone()) };
    host.voters.borrow_mut().insert(control_plane(n), voter);
}

#[test]
fn a_machine_that_the_others_formed_the_cluster_without_joins_it() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    let theirs = vote(&[(2, "b"), (3, "c")]);
    has_voted(&host, 2, "b", &theirs);
    has_voted(&host, 3, "c", &theirs);
    let failure = run(&spec, &host).failure.expect("their API does not answer");
    assert!(failure.cause.starts_with("a cluster already exists on cp2, cp3"), "{}", failure.cause);
    assert!(failure.retry && !has_inited(&host));
    host.cluster_is_up.set(true);
    host.cluster.borrow_mut().members = vec![("cp2".into(), "https://10.0.0.12:2380".into())];
    assert_eq!(run(&spec, &host).state, State::Done);
    assert!(!has_inited(&host));
}

/// Its token and its members are those that some had voted for already.
#[test]
fn a_vote_that_was_begun_is_completed() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    let own = host.text("/proc/sys/kernel/random/uuid").expect("a mark").trim().to_owned();
    has_voted(&host, 2, "b", &vote(&[(1, &own), (2, "b")]));
    let status = run(&spec, &host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    assert!(host.text("/var/lib/kindling/formation.json").is_some_and(|text| text.contains("theirs")));
    let members: Vec<String> = host.cluster.borrow().members.iter().map(|m| m.0.clone()).collect();
    assert_eq!(members, ["cp1", "cp2"]);
}

/// Half of its machines have other disks now, so its etcd can never have a majority.
#[test]
fn a_formation_that_is_lost_is_not_waited_for() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    has_voted(&host, 2, "b", &vote(&[(1, "the disk before"), (2, "b")]));
    let status = run(&spec, &host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    assert!(host.text("/var/lib/kindling/formation.json").is_some_and(|text| !text.contains("theirs")));
}

#[test]
fn seeds_that_name_other_control_planes_form_no_cluster() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    host.seeds_of_others.set(Some(5));
    let failure = run(&spec, &host).failure.expect("it must fail");
    assert!(
        failure.cause.starts_with("the seed of cp2, cp3 lists different peers than this node's seed"),
        "{}",
        failure.cause
    );
    assert!(failure.remedy.contains("seeds from the same `kindling render`") && !has_inited(&host));
}

#[test]
fn silence_of_a_majority_is_waited_for_and_forms_no_cluster() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    peers_say(&host, &[Peer::Silent; 2]);
    let (status, told) = run_told(&spec, &host);
    let said = "cannot determine whether a cluster already exists on cp2, cp3: no agent is reachable on port 6442 of cp2, cp3";
    assert!(told.0.iter().any(|line| line.contains(said)), "{:?}", told.0);
    let failure = status.failure.expect("it must fail");
    assert!(failure.cause.starts_with(said) && failure.retry, "{}", failure.cause);
    assert!(failure.remedy.starts_with("power on cp2, cp3"), "{}", failure.remedy);
    assert!(host.now() >= Duration::from_secs(1800) && !has_inited(&host));

    // One of them came, and its disk is new.
    peers_say(&host, &[Peer::Silent, Peer::Fresh]);
    let status = run(&spec, &host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    assert!(has_inited(&host));
}

#[test]
fn of_two_control_planes_both_must_answer() {
    let (mut spec, host) = (spec("cp1"), machine("cp1"));
    let Role::ControlPlane(role) = &mut spec.role else { panic!("cp1 is a control plane") };
    role.peers.truncate(1);
    peers_say(&host, &[Peer::Silent]);
    let failure = run(&spec, &host).failure.expect("cp2 is silent");
    let cause =
        "cannot determine whether a cluster already exists on cp2: no agent is reachable on port 6442 of cp2";
    assert!(failure.cause.starts_with(cause) && !has_inited(&host), "{}", failure.cause);
    peers_say(&host, &[Peer::Fresh]);
    assert!(run(&spec, &host).failure.is_none() && has_inited(&host));
}

#[test]
fn an_agent_that_runs_and_gives_no_answer_is_waited_for() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    peers_say(&host, &[Peer::Fresh, Peer::Mute]);
    let failure = run(&spec, &host).failure.expect("it must fail");
    let cause = "cannot determine whether a cluster already exists on cp3: port 6442 of cp3 is open but returns no valid response";
    assert!(failure.cause.starts_with(cause) && !has_inited(&host), "{}", failure.cause);
}

#[test]
fn a_peer_whose_certificate_is_refused_is_an_error_and_not_silent() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    let cp3 = Some(Ipv4Addr::new(10, 0, 0, 13));
    host.cluster.borrow_mut().other_clock = cp3;
    let failure = run(&spec, &host).failure.expect("it must fail");
    assert!(failure.cause.starts_with("the certificate of 10.0.0.13:6442 is not valid"), "{}", failure.cause);
    assert!(failure.retry && failure.remedy.contains("kindling node status"), "{}", failure.remedy);

    host.cluster.borrow_mut().other_clock = None;
    host.cluster.borrow_mut().untrusted = cp3;
    let failure = run(&spec, &host).failure.expect("it must fail");
    assert!(failure.cause.contains("the host at 10.0.0.13:6442 does not belong to"), "{}", failure.cause);
    assert!(
        failure.retry && failure.remedy.contains("seeds from the same `kindling render`"),
        "{}",
        failure.remedy
    );
    assert!(host.now() < Duration::from_secs(60) && !has_inited(&host));
}

#[test]
fn a_cluster_that_answers_is_joined_whatever_answers_at_another_address() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    host.cluster.borrow_mut().untrusted = Some(control_plane(3));
    host.cluster_is_up.set(true);
    host.cluster.borrow_mut().members = vec![("cp2".into(), "https://10.0.0.12:2380".into())];
    let status = run(&spec, &host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    assert!(!has_inited(&host));
}

#[test]
fn a_control_plane_with_a_new_disk_never_makes_a_second_cluster() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    peers_say(&host, &[Peer::Member; 2]);
    let failure = run(&spec, &host).failure.expect("it must fail");
    assert!(
        failure
            .cause
            .starts_with("a cluster already exists on cp2, cp3, but its API server is not responding yet"),
        "{}",
        failure.cause
    );
    assert!(failure.retry && host.now() >= Duration::from_secs(1800));
    assert!(!host.log.borrow().iter().any(|l| l.contains("kubeadm init")));

    // The API of the others answers at last.
    host.cluster_is_up.set(true);
    host.cluster.borrow_mut().members = vec![("cp2".into(), "https://10.0.0.12:2380".into())];
    let status = run(&spec, &host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    assert!(!host.log.borrow().iter().any(|l| l.contains("kubeadm init")));
}

#[test]
fn one_peer_that_has_the_cluster_counts_more_than_others_that_are_new_or_off() {
    let (mut spec, host) = (spec("cp1"), machine("cp1"));
    let Role::ControlPlane(role) = &mut spec.role else { panic!("cp1 is a control plane") };
    role.peers.push(Ipv4Addr::new(10, 0, 0, 14));
    for (said, who) in [
        ([Peer::Fresh, Peer::Silent, Peer::Member], "10.0.0.14"),
        ([Peer::Silent, Peer::Member, Peer::Fresh], "cp3"),
    ] {
        peers_say(&host, &said);
        let failure = run(&spec, &host).failure.expect("it must fail");
        let cause = format!("a cluster already exists on {who}");
        assert!(failure.cause.starts_with(&cause) && failure.retry, "{said:?}: {}", failure.cause);
    }
    assert!(!host.log.borrow().iter().any(|l| l.contains("kubeadm init")));

    // The one that is off had nothing that is known of.
    peers_say(&host, &[Peer::Fresh, Peer::Silent, Peer::Fresh]);
    let (status, told) = run_told(&spec, &host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    let said = "bootstrapping the cluster without cp3 (no response yet)";
    assert!(told.0.iter().any(|line| line.contains(said)), "{:?}", told.0);
}

#[test]
fn machines_that_say_they_are_new_are_not_waited_for() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    assert_eq!(run(&spec, &host).state, State::Done);
    assert!(host.now() < Duration::from_secs(5), "it waited {:?}", host.now());
}

/// Two new control planes beside a single one, which is off: they are a majority of three.
#[test]
fn a_seed_that_the_cluster_helped_to_render_never_forms_one() {
    let (mut spec, host) = (spec("cp1"), machine("cp1"));
    let Role::ControlPlane(role) = &mut spec.role else { panic!("cp1 is a control plane") };
    role.joins = true;
    let failure = run(&spec, &host).failure.expect("the cluster is off");
    assert!(failure.retry && !has_inited(&host), "{}", failure.cause);
    assert!(host.now() >= Duration::from_secs(1800));
    host.cluster_is_up.set(true);
    host.cluster.borrow_mut().members = vec![("cp2".into(), "https://10.0.0.12:2380".into())];
    assert_eq!(run(&spec, &host).state, State::Done);
    assert!(!has_inited(&host));
}

/// The disk of cp2 was replaced after the vote, and cp2 and cp3 formed the cluster while cp1 was off.
#[test]
fn a_machine_whose_formation_came_to_nothing_asks_for_an_empty_disk() {
    let (spec, host) = (spec("cp1"), new_machine("cp1"));
    let own = host.text("/proc/sys/kernel/random/uuid").expect("a mark").trim().to_owned();
    has_voted(&host, 2, "b", &vote(&[(1, &own), (2, "b")]));
    host.etcd_never_starts.set(true);
    let failure = run(&spec, &host).failure.expect("its etcd has no majority");
    assert!(failure.retry && has_inited(&host), "{}", failure.cause);

    has_voted(&host, 2, "c", &vote(&[(2, "c"), (3, "d")]));
    let failure = run(&spec, &host).failure.expect("cp2 has another disk");
    assert!(failure.cause.ends_with("cannot complete: the disk was replaced on cp2"), "{}", failure.cause);
    assert!(!failure.retry && failure.remedy.contains("a new disk"), "{}", failure.remedy);

    host.cluster_is_up.set(true);
    host.cluster.borrow_mut().members =
        [2, 3].map(|n| (format!("cp{n}"), format!("https://10.0.0.1{n}:2380"))).into();
    host.cluster.borrow_mut().made_by = Some("cp3".into());
    host.cluster.borrow_mut().made_with = "another".into();
    let failure = run(&spec, &host).failure.expect("it has no part in that cluster");
    assert!(failure.cause.starts_with("cp3 bootstrapped the cluster without this node"), "{}", failure.cause);
    assert!(!failure.retry && failure.remedy.contains("a new disk"), "{}", failure.remedy);
}

/// January 2020: a battery that is empty, a template that was never set.
const LONG_AGO: u64 = 1_577_836_800;

#[test]
fn nothing_is_made_by_a_clock_that_cannot_be_right() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    host.wrong_clock.set(Some((LONG_AGO, Duration::MAX)));
    let failure = run(&spec, &host).failure.expect("it must fail");
    assert!(
        failure.cause.contains("clock is wrong: 2020-01-01 is before the cluster CA was issued"),
        "{}",
        failure.cause
    );
    assert!(failure.retry && failure.step == "clock" && failure.remedy.contains("[network] ntp"));
    assert!(!host.log.borrow().iter().any(|l| l.contains("kubeadm init") || l.contains("/etc/kubernetes")));

    host.wrong_clock.set(Some((LONG_AGO, host.now() + Duration::from_secs(100))));
    let status = run(&spec, &host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    let clock = status.steps.iter().find(|step| step.id == "clock").unwrap();
    assert!(clock.seconds.unwrap() > 95.0, "it did not wait for the clock");
}

#[test]
fn time_servers_that_do_not_answer_are_waited_for_once() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    host.no_time_server.set(true);
    let (status, told) = run_told(&spec, &host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    assert!(told.0.iter().any(|l| l.contains("waiting: no NTP server has responded yet")), "{:?}", told.0);
    let clock = |status: &model::status::Status| {
        status.steps.iter().find(|step| step.id == "clock").cloned().unwrap()
    };
    assert_eq!(
        clock(&status).detail.as_deref(),
        Some("no NTP server responded within 30 s; using the local clock")
    );
    assert!(clock(&run(&spec, &host)).seconds.unwrap() < 1.0, "a second run waited again");
}

/// A first control plane whose power was cut before its etcd recorded anything.
fn with_blank_log() -> Fake {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    let log = "/var/lib/etcd/member/wal/0000000000000000-0000000000000000.wal";
    // Each effect in turn, until the cut came in the middle of kubeadm init.
    let cut = (1..200).find(|n| {
        let other = machine("cp1");
        other.cut_power_at(*n, Cut::Half);
        run(&spec, &other);
        other.text(log).is_some()
    });
    host.cut_power_at(cut.expect("kubeadm init is an effect"), Cut::Half);
    run(&spec, &host);
    host.boot();
    host
}

#[test]
fn an_etcd_that_recorded_nothing_before_the_power_cut_begins_anew() {
    let host = with_blank_log();
    let (status, told) = start_agent_told(&host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    let said = "rerunning an interrupted kubeadm init; removed incomplete files: ";
    let line = told.0.iter().find(|line| line.contains(said)).expect("it says so");
    assert!(line.ends_with("/var/lib/etcd/member (the etcd write-ahead log was empty)"), "{line}");
}

#[test]
fn an_etcd_that_the_others_know_and_that_lost_its_data_joins() {
    let host = with_blank_log();
    host.cluster_is_up.set(true);
    {
        let cluster = &mut *host.cluster.borrow_mut();
        cluster.made_by = Some("cp2".into());
        let member = |n| (format!("cp{n}"), format!("https://10.0.0.1{n}:2380"));
        cluster.members = (1..=3).map(member).collect();
    }
    host.log.borrow_mut().clear();
    let (status, told) = run_told(&spec("cp1"), &host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    assert!(
        told.0.iter().any(|line| line.ends_with("listed as an etcd member, but its etcd data is missing")),
        "{:?}",
        told.0
    );
    assert!(!has_inited(&host), "it began a second time as the same member");
    assert_eq!(host.cluster.borrow().members.len(), 3);
    assert_eq!(run(&spec("cp1"), &host).state, State::Done, "and stays so");
}

/// kubectl hangs where the VIP moves, and another control plane takes the lease meanwhile.
#[test]
fn add_ons_are_not_applied_again_by_one_that_lost_the_lease_over_it() {
    let applies = |line: &&String| line.contains("kubectl") && line.contains(" apply ");
    let host = machine("cp1");
    host.real.set(Some(|host, command| {
        let mut cluster = host.cluster.borrow_mut();
        let holder = &mut cluster.leases.get_mut("kindling-formation")?["spec"]["holderIdentity"];
        (command.to_string().starts_with("kubectl") && *holder == "cp1").then(|| {
            *holder = "cp2".into();
            Err("Client.Timeout exceeded while awaiting headers".into())
        })
    }));
    let status = run(&spec("cp1"), &host);
    assert!(format!("{status:?}").contains("lost the Lease kindling-formation"), "{status:?}");
    assert_eq!(host.log.borrow().iter().filter(applies).count(), 1);
}

/// After a long pause, a late write could replace the name of a rotated encryption key, or an edited Corefile.
#[test]
fn setup_paused_beyond_its_lease_changes_nothing_in_the_cluster() {
    let is_change = |line: &&String| {
        let prefixes = ["Post ", "Put ", "Patch ", "Delete ", "run kubeadm", "run kubectl"];
        prefixes.iter().any(|prefix| line.starts_with(prefix)) && !line.contains("/leases")
    };
    let mut spec = spec("cp1");
    let Role::ControlPlane(role) = &mut spec.role else { panic!("cp1 is a control plane node") };
    // Only a setting that differs from the default is recorded.
    role.setup.kube_proxy.enabled = false;
    let mut paused_in = Vec::new();
    for effect in 1.. {
        let host = without_upstream("cp1");
        host.frozen_at.set(Some(effect));
        let status = run(&spec, &host);
        let log = host.log.borrow().clone();
        let at = log.iter().position(|line| line == "frozen").expect("the loop stops after the setup");
        if host.cluster.borrow().lease_holder(FORMATION) != Some("cp9") {
            continue;
        }
        let why = format!("effect {effect}, {}: {:?}", log[at - 1], status.failure);
        if host.cluster.borrow().made_by.is_some() {
            assert!(log[at - 1].ends_with("/kube-system/configmaps"), "not the setup's last write: {why}");
            break;
        }
        assert_eq!(log[at..].iter().find(is_change), None, "{why}");
        let failure = status.failure.expect(&why);
        assert!(failure.retry && failure.cause.contains("lost the Lease kindling-formation"), "{why}");
        assert!(host.now() < Duration::from_secs(spec.deadlines.ready), "retried without the Lease: {why}");
        assert_eq!(run(&spec, &host).state, State::Done, "{why}");
        paused_in.push(log[at - 1].clone());
    }
    for write in ["/configmaps/kindling-setup", "/configmaps/coredns"] {
        assert!(paused_in.iter().any(|line| line.ends_with(write)), "{write}: {paused_in:#?}");
    }
}

#[test]
fn first_seed_of_a_grown_cluster_bootstraps_no_second_cluster_at_its_own_address() {
    let mut spec = spec("cp1");
    crate::control_planes::use_as_endpoint(&mut spec);
    let Role::ControlPlane(role) = &mut spec.role else { panic!("cp1 is a control plane node") };
    role.peers.clear();
    for has_member in [true, false] {
        let host = if has_member { machine("cp1") } else { new_machine("cp1") };
        peers_say(&host, &[]);
        host.cluster_is_up.set(has_member);
        host.put("/fake/callers", "10.0.0.12");
        let status = run(&spec, &host);
        let failure = format!("{:?}", status.failure);
        assert_eq!(has_inited(&host), !has_member, "{failure}");
        assert_eq!(
            failure.contains("10.0.0.12 runs an etcd member of this cluster"),
            has_member,
            "{failure}"
        );
    }
}
