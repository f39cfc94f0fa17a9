use super::*;
use crate::node_api::views::{Fault, FaultKind, NodeStatus};

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const DATA: &str = "/data";

fn unit(name: &str) -> Unit {
    let (state, detail) = ("active".into(), "running".into());
    Unit { name: format!("{name}.service"), enabled: true, state, detail, age_secs: 900, ..Unit::default() }
}

fn worker() -> Facts {
    Facts {
        joined: true,
        units: ["kubelet", "containerd", "kindling"].map(unit).into(),
        runtime: Some(Runtime { units: vec![crate::paths::unit::CONTAINERD.into()], error: None }),
        ..Facts::default()
    }
}

fn faults_with(facts: &Facts, log: &str) -> Vec<Fault> {
    diagnose(facts, &|_| log.to_owned()).faults
}

fn kinds(facts: &Facts) -> Vec<FaultKind> {
    faults_with(facts, "").into_iter().map(|it| it.kind).collect()
}

fn with_disk(mount: &str, [bytes, free_bytes, inodes, free_inodes]: [u64; 4]) -> Facts {
    let space = Some(Space { bytes, free_bytes, inodes, free_inodes });
    Facts {
        file_systems: vec![FileSystem { mount: mount.into(), mounted: true, read_only: false, space }],
        ..worker()
    }
}

/// Returns the facts at `now` about a kubelet that exits at the times `exits`, and is restarted after two seconds.
fn kubelet_at(now: u64, exits: &[u64]) -> Facts {
    let restarts = Vec::from_iter(exits.iter().rev().filter_map(|exit| now.checked_sub(exit + 2)));
    let mut facts = worker();
    let kubelet = &mut facts.units[0];
    if exits.iter().any(|exit| (*exit..exit + 2).contains(&now)) {
        (kubelet.state, kubelet.detail) = ("activating".into(), "auto-restart".into());
    }
    kubelet.restarts = restarts.len() as u32;
    kubelet.recent_restarts = restarts.into_iter().take(RECENT_RESTARTS).collect();
    facts
}

#[test]
fn file_system_is_full_without_bytes_or_inodes_whatever_its_size() {
    for (mount, space, expected) in [
        (DATA, [16 * MIB, 16 * MIB, 20, 19], None),
        (DATA, [16 * MIB, 0, 20, 19], Some(FaultKind::DiskFull)),
        (DATA, [16 * MIB, 16 * MIB, 20, 0], Some(FaultKind::DiskFull)),
        (DATA, [10_000 * GIB, 50 * GIB, 0, 0], None),
        (DATA, [10_000 * GIB, 100 * MIB, 0, 0], Some(FaultKind::DiskFull)),
        (DATA, [0, 0, 0, 0], None),
        (VAR, [100 * GIB, GIB, 9000, 9000], Some(FaultKind::Disk)),
        (VAR, [100 * GIB, 3 * GIB, 9000, 9000], None),
        (VAR, [100 * GIB, 50 * GIB, 9000, 3], Some(FaultKind::Disk)),
    ] {
        assert_eq!(kinds(&with_disk(mount, space)), Vec::from_iter(expected), "{mount} {space:?}");
    }
    assert_eq!(kinds(&Facts { in_container: true, ..with_disk(VAR, [100 * GIB, GIB, 0, 0]) }), []);
}

#[test]
fn disk_that_pods_cannot_write_to_is_unavailable() {
    type Change = fn(&mut FileSystem);
    let changes: [(Change, &str); 3] = [
        (|it| it.mounted = false, "not mounted"),
        (|it| it.read_only = true, "read-only"),
        (|it| it.space = None, "does not respond"),
    ];
    for (change, cause) in changes {
        let mut facts = with_disk(DATA, [GIB, GIB, 0, 0]);
        change(&mut facts.file_systems[0]);
        assert_eq!(kinds(&facts), [FaultKind::DiskUnavailable]);
        assert!(faults_with(&facts, "")[0].cause.contains(cause));
    }
}

#[test]
fn disk_that_the_first_boot_has_not_mounted_yet_is_no_fault() {
    let file_systems = vec![FileSystem { mount: DATA.into(), ..FileSystem::default() }];
    assert_eq!(kinds(&Facts { joined: false, file_systems, ..worker() }), []);
}

#[test]
fn restart_loop_is_reported_in_every_sample_and_ends_soon_after_the_last_exit() {
    for period in [3, 7, 25, 60, 280] {
        let exits = Vec::from_iter((0..8).map(|count| count * period));
        for now in exits[2]..exits[7] + period {
            assert_eq!(kinds(&kubelet_at(now, &exits)), [FaultKind::RestartLoop], "{period} {now}");
        }
        assert_eq!(kinds(&kubelet_at(exits[7] + period * 3 / 2 + 13, &exits)), [], "{period}");
    }
}

#[test]
fn ordinary_restart_is_a_fault_only_while_the_unit_is_down() {
    // The last case is a loop that ended long before one more exit.
    for (exits, from) in [(&[5][..], 0), (&[5, 200], 0), (&[0, 3, 6, 5000], 100)] {
        for now in from..5100 {
            let facts = kubelet_at(now, exits);
            let expected = Vec::from_iter(facts.units[0].awaits_restart().then_some(FaultKind::Service));
            assert_eq!(kinds(&facts), expected, "{exits:?} {now}");
        }
    }
    assert_eq!(kinds(&kubelet_at(5, &[5])), [FaultKind::Service]);
    assert_eq!(kinds(&Facts { joined: false, ..kubelet_at(9, &[0, 3, 6, 9]) }), []);
}

#[test]
fn remedy_of_a_crashing_kubelet_starts_with_its_repair() {
    for (log, command) in [
        (
            "x\ndelete the checkpoint \"/var/lib/kubelet/cpu_manager_state\"",
            "reboot NODE --direct --no-drain",
        ),
        ("kubelet config file \"config.yaml\" was empty", "node update-kubelet NODE"),
        ("reading config.yaml\nunknown flag", "node restart kindling NODE"),
    ] {
        let fault = faults_with(&kubelet_at(9, &[0, 3, 6]), log).remove(0);
        assert!(fault.remedy.starts_with(&format!("run `kindling {command}`")), "{fault:?}");
        assert!(fault.cause.ends_with(log.lines().next_back().unwrap()), "{fault:?}");
    }
}

#[test]
fn required_unit_must_run_even_if_it_was_disabled() {
    let mut facts = worker();
    facts.units[0] = Unit { enabled: false, state: "inactive".into(), ..unit("kubelet") };
    assert_eq!(kinds(&facts), []);
    facts.units[0].required = true;
    assert_eq!(kinds(&facts), [FaultKind::Service]);
    facts.units[2].state = "activating".into();
    assert_eq!(kinds(&facts), [FaultKind::Service]);
    assert_eq!(kinds(&Facts { joined: false, ..facts.clone() }), []);
    facts.units[2].age_secs = 10;
    assert_eq!(kinds(&facts), []);
}

#[test]
fn runtime_that_does_not_respond_is_one_fault() {
    let mut facts = worker();
    facts.runtime.as_mut().unwrap().error = Some("timed out".into());
    let hung = faults_with(&facts, "");
    assert_eq!(kinds(&facts), [FaultKind::Runtime]);
    assert_eq!(hung[0].remedy, "run `kindling node restart containerd NODE`");
    facts.units[1].age_secs = 1;
    assert_eq!(kinds(&facts), []);
    facts.units[1].state = "inactive".into();
    assert_eq!(kinds(&facts), [FaultKind::Service]);
    assert!(faults_with(&facts, "")[0].is_same_as(&hung[0]));
}

fn with_pod(name: &str, age_secs: u64, previous: Option<PreviousRun>) -> Facts {
    let (name, container_id, state) = (name.into(), Some("a".into()), "running".into());
    let pod = StaticPod { name, container_id, state, age_secs, restarts: 4, previous, not_ready: None };
    Facts { static_pods: vec![pod], ..worker() }
}

#[test]
fn running_static_pod_is_a_fault_only_between_its_crashes() {
    for (age_secs, (exit_code, run_secs, backoff_secs), is_fault) in [
        (15, (1, 20, 40), true),
        (31, (1, 20, 40), false),
        (1, (1, 20, 1), false),
        (1, (0, 20, 40), false),
        (1, (1, 500, 40), false),
    ] {
        let facts =
            with_pod("kube-scheduler", age_secs, Some(PreviousRun { exit_code, run_secs, backoff_secs }));
        assert_eq!(kinds(&facts), Vec::from_iter(is_fault.then_some(FaultKind::Container)), "{facts:?}");
    }
}

#[test]
fn etcd_member_must_respond_with_quorum_and_without_alarms() {
    let cause = |etcd, age_secs| {
        faults_with(&Facts { etcd, ..with_pod("etcd", age_secs, None) }, "").pop().map(|it| it.cause)
    };
    assert_eq!(cause(Some(Etcd { has_quorum: true, ..Etcd::default() }), 900), None);
    assert_eq!(cause(None, 3), None);
    assert!(cause(None, 900).unwrap().contains("does not respond"));
    assert!(cause(Some(Etcd::default()), 900).unwrap().contains("no quorum"));
    assert!(
        cause(Some(Etcd { alarms: vec!["NOSPACE".into()], ..Etcd::default() }), 900)
            .unwrap()
            .contains("NOSPACE")
    );
}

#[test]
fn dead_server_is_a_fault_if_it_has_ever_responded_and_otherwise_a_warning() {
    let servers = Vec::from([("a", true, true), ("b", false, true), ("c", false, false)].map(
        |(address, responds, has_responded)| Server { address: address.into(), responds, has_responded },
    ));
    let facts = Facts { dns_servers: servers.clone(), time_servers: servers, ..worker() };
    let Diagnosis { faults, warnings } = diagnose(&facts, &|_| String::new());
    for (list, name) in [(faults, "b"), (warnings, "c")] {
        assert_eq!(
            Vec::from_iter(list.iter().map(|it| (it.kind, it.name.as_str()))),
            [(FaultKind::DnsServer, name), (FaultKind::TimeServer, name)]
        );
    }
}

#[test]
fn failed_backup_and_failed_check_are_faults() {
    let backups = Some(Backups { last_attempt_failed: true, ..Backups::default() });
    let facts = Facts { backups, failed_checks: vec![FailedCheck::default()], ..worker() };
    assert_eq!(kinds(&facts), [FaultKind::Unknown, FaultKind::Backup]);
    assert!(faults_with(&facts, "HTTP 403")[1].cause.ends_with("HTTP 403"));
}

#[test]
fn only_a_fault_that_was_not_there_before_is_new() {
    let mut stopped = worker();
    stopped.units[0].state = "failed".into();
    let (earlier, looping) = (faults_with(&stopped, ""), kubelet_at(9, &[0, 3, 6, 9]));
    assert_eq!(looping.new_faults(&[]), ["kubelet.service (restart-loop)"]);
    assert_eq!(kubelet_at(0, &[0]).new_faults(&[]), ["kubelet.service (service)"]);
    let mut restarted = kubelet_at(3, &[0]);
    restarted.units[0].age_secs = 1;
    assert_eq!(restarted.new_faults(&[]), ["kubelet.service (just started)"]);
    assert_eq!(with_disk(DATA, [GIB, 0, 0, 0]).new_faults(&earlier), ["/data (disk-full)"]);
    assert!(looping.new_faults(&earlier).is_empty() && worker().new_faults(&earlier).is_empty());
}

#[test]
fn status_of_another_release_can_be_read() {
    let mut status = serde_json::json!(NodeStatus::default());
    status.as_object_mut().unwrap().remove("facts");
    assert_eq!(serde_json::from_value::<NodeStatus>(status.clone()).unwrap().facts, None);
    status["facts"] = serde_json::json!({ "later": 1, "units": [{ "name": "a.service", "later": 1 }] });
    assert!(serde_json::from_value::<NodeStatus>(status).unwrap().facts.unwrap().unit("a").is_some());
}
