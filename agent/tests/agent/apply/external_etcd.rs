//! Bootstrap of external etcd nodes, and of the control plane nodes that use them.

use super::*;

/// What the other members know: this one by its address, with an id of its own.
fn etcd_members(host: &Fake, name: &str, started: bool) {
    let member = |id: u64, name: &str, ip: &str, started: bool| {
        let clients = if started { vec![format!("https://{ip}:2379")] } else { Vec::new() };
        serde_json::json!({ "id": id, "name": name, "peerURLs": [format!("https://{ip}:2380")], "clientURLs": clients })
    };
    *host.etcd_members.borrow_mut() = Some(vec![
        member(1, "etcd2", "10.0.0.42", true),
        member(0xab, name, "10.0.0.41", started),
        member(3, "etcd3", "10.0.0.43", true),
    ]);
}

fn changes_of_members(host: &Fake) -> Vec<String> {
    let log = host.log.borrow();
    log.iter().filter_map(|l| Some(l.strip_prefix("Post /v3/cluster/member/")?.to_owned())).collect()
}

#[test]
fn a_new_disk_of_a_known_etcd_member_becomes_a_new_member() {
    let spec = spec("etcd1");
    let undisturbed = machine("etcd1");
    run(&spec, &undisturbed);
    for cut in [Cut::Before, Cut::Half, Cut::After] {
        for n in sweep::points(cut) {
            let host = machine("etcd1");
            host.etcd_is_up.set(true);
            etcd_members(&host, "etcd1", true);
            host.cut_power_at(n, cut);
            run(&spec, &host);
            let was_cut = host.was_cut();
            if was_cut {
                let status = crate::boot::reboot(&host);
                assert_eq!(status.state, State::Done, "{cut:?} effect {n}: {:?}", status.failure);
            }
            let what = format!("{cut:?} effect {n}: {}", host.log.borrow().join("\n"));
            assert_eq!(host.differences(&undisturbed), Vec::<String>::new(), "{what}");
            let members = host.etcd_members.borrow().clone().expect("they are known");
            let ids: Vec<u64> = members.iter().filter_map(|m| m["id"].as_u64()).collect();
            assert_eq!(ids, [1, 3, 99], "{what}");
            assert_eq!(members[2]["isLearner"], false, "{what}");
            if !was_cut {
                let changes = changes_of_members(&host);
                assert_eq!(changes, ["remove", "add", "promote"]);
                assert_eq!(members[2]["peerURLs"], serde_json::json!(["https://10.0.0.41:2380"]), "{what}");
                break;
            }
        }
    }
}

#[test]
fn the_members_of_a_new_etcd_begin_with_one_list_and_a_token_and_an_empty_one_never_starts_by_itself() {
    let (spec, host) = (spec("etcd1"), machine("etcd1"));
    assert_eq!(run(&spec, &host).state, State::Done);
    let url = |n: u8| format!("etcd{n}=https://10.0.0.4{n}:2380");
    let initial = |text: &str| -> Vec<String> {
        text.lines().filter_map(|line| line.strip_prefix("ETCD_INITIAL_CLUSTER")).map(str::to_owned).collect()
    };
    let begun = initial(&host.etcd_began_with.borrow());
    assert_eq!(begun[0], format!("=\"{},{},{}\"", url(1), url(2), url(3)));
    assert!(begun[1].starts_with("_TOKEN=\"5e1f7a52-") && begun[2] == "_STATE=\"new\"", "{begun:?}");
    // etcd refuses to start without data where its own name is not in the list.
    let kept = initial(&host.text("/etc/default/etcd").expect("its settings"));
    assert_eq!(kept, [format!("=\"{},{}\"", url(2), url(3)), "_STATE=\"existing\"".into()]);
}

#[test]
fn an_etcd_member_that_runs_with_other_settings_is_restarted_in_one_run() {
    let (spec, host) = (spec("etcd1"), machine("etcd1"));
    run(&spec, &host);
    host.put("/etc/default/etcd", "ETCD_NAME=other\n");
    let status = run(&spec, &host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
}

#[test]
fn a_clock_that_is_set_back_ends_the_wait_and_the_next_run_has_new_certificates() {
    let (spec, host) = (spec("etcd1"), machine("etcd1"));
    // It waits for a majority when its clock is set right.
    etcd_members(&host, "etcd1", true);
    let ahead = host::Host::wall_clock(&host) + 3 * 3600;
    host.wrong_clock.set(Some((ahead, std::time::Duration::from_secs(120))));
    let failure = run(&spec, &host).failure.expect("it must not wait on");
    assert!(failure.retry && failure.cause.contains("clock was set back by 180 minutes"), "{failure:?}");
    let certificate = || host.text("/etc/etcd/pki/client.crt").expect("it was issued");
    let too_early = certificate();
    host.etcd_is_up.set(true);
    assert_eq!(run(&spec, &host).state, State::Done);
    assert_ne!(certificate(), too_early);
}

#[test]
fn an_etcd_member_that_the_others_wait_for_changes_nothing_there() {
    let (spec, host) = (spec("etcd1"), machine("etcd1"));
    host.etcd_is_up.set(true);
    etcd_members(&host, "etcd1", false);
    let status = run(&spec, &host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    assert_eq!(changes_of_members(&host), Vec::<String>::new());
}

#[test]
fn without_a_majority_a_known_etcd_member_with_a_new_disk_waits_and_starts_nothing() {
    let (spec, host) = (spec("etcd1"), machine("etcd1"));
    etcd_members(&host, "etcd1", true);
    let failure = run(&spec, &host).failure.expect("it must fail");
    assert_eq!(failure.cause, "cannot add this host to the existing etcd cluster: no quorum (waited 1800 s)");
    assert!(failure.retry && changes_of_members(&host).is_empty());
    assert_eq!(host.text("/var/lib/etcd/member/wal/0.wal"), None);
}

#[test]
fn etcd_data_that_kindling_did_not_write_is_left_alone() {
    let (spec, host) = (spec("etcd1"), machine("etcd1"));
    host.put("/var/lib/etcd/member/wal/0.wal", "somebody's");
    let failure = run(&spec, &host).failure.expect("it must fail");
    assert!(failure.cause.starts_with("/var/lib/etcd/member exists but") && !failure.retry, "{failure:?}");
    assert_eq!(host.text("/var/lib/etcd/member/wal/0.wal").as_deref(), Some("somebody's"));
}

#[test]
fn a_control_plane_says_which_members_of_an_external_etcd_it_waits_for() {
    let (spec, host) = (spec("xcp1"), machine("xcp1"));
    host.etcd_is_up.set(false);
    let failure = run(&spec, &host).failure.expect("it must fail");
    assert_eq!(
        failure.cause,
        "etcd: 0 of 3 members are healthy, quorum requires 2: etcd1 (10.0.0.41) is not responding, \
         etcd2 (10.0.0.42) is not responding, etcd3 (10.0.0.43) is not responding (waited 1800 s)"
    );
    assert!(failure.retry && !host.log.borrow().iter().any(|line| line.contains("run kubeadm")));
}

#[test]
fn a_control_plane_refuses_an_external_etcd_that_kubeadm_excludes() {
    let (spec, host) = (spec("xcp1"), machine("xcp1"));
    *host.etcd_version.borrow_mut() = "3.5.16".into();
    let failure = run(&spec, &host).failure.expect("it must fail");
    assert_eq!(
        failure.cause,
        "etcd1 (10.0.0.41) runs etcd 3.5.16, but kubeadm requires external etcd 3.5.24 or later"
    );
    assert!(!failure.retry && !host.log.borrow().iter().any(|line| line.contains("run kubeadm")));
}

#[test]
fn certificates_are_issued_again_in_the_second_half_of_their_life() {
    let (spec, host) = (spec("etcd1"), machine("etcd1"));
    run(&spec, &host);
    let certificate = || host.text("/etc/etcd/pki/server.crt");
    let first = certificate();
    let day = std::time::Duration::from_secs(86_400);
    host.sleep(180 * day);
    run(&spec, &host);
    assert_eq!(certificate(), first);
    host.sleep(4 * day);
    let status = run(&spec, &host);
    let record = status.steps.iter().find(|s| s.id == "certificates").expect("the step");
    assert_eq!(record.detail.as_deref(), Some("issued server, peer, client"));
    assert_ne!(certificate(), first);
    assert!(status.steps.iter().all(|s| s.id == "certificates" || s.state == StepState::Unchanged));
}

#[test]
fn certificates_with_other_names_are_issued_again() {
    let host = machine("etcd1");
    let issue = |node: &str| {
        Certificates::of_etcd_member(&spec(node)).expect("it is one").ensure(&host).expect("a CA")
    };
    assert_eq!(issue("etcd1"), ["server", "peer", "client"]);
    assert_eq!(issue("etcd1"), Vec::<String>::new());
    assert_eq!(issue("etcd2"), ["server", "peer"]);
}
