//! `kindling certs` and `kindling certs renew` on a control plane in memory: what is due, in which order it is done, and what
//! a power cut at any instant leaves to the next run; and the agent on machines whose certificates ended while they were off.

mod expired;

use std::net::Ipv4Addr;

use crate::support::{cloud_init, machine, run, run_told, secrets, spec};
use crate::sweep;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use host::api::lease;
use host::error::StepError;
use host::fake::{Cut, Fake, Unsynced};
use host::{Host, date};
use model::paths::{BOOTSTRAP_CONF, CERTS_BEFORE, CERTS_RENEWAL, KUBELET_CERTIFICATE};
use model::pki::{Leaf, Pair, issue};
use model::role::NodeSpec;
use model::status::State;
use model::text::input::Source;
use node::certs::renew::{Renewal, due};
use node::system::certificates::list::{Renewer, entries, invalid};
use time::Duration;

const PAIRS: &[&str] = &[
    "apiserver",
    "apiserver-kubelet-client",
    "apiserver-etcd-client",
    "front-proxy-client",
    "etcd/server",
    "etcd/peer",
    "etcd/healthcheck-client",
];
const CONFS: &[&str] = &["admin", "controller-manager", "scheduler"];

/// A certificate that lives a year, issued `age` ago.
fn certificate(host: &Fake, age: Duration) -> Pair {
    let leaf =
        Leaf { common_name: "x", organization: None, names: &[], server: false, life: Duration::days(365) };
    issue(&secrets().ca, &leaf, date(host) - age).expect("the CA signs")
}

/// The files of a renewal, issued `age` ago.
fn files(host: &Fake, age: Duration) -> Vec<(String, String)> {
    let pair = || certificate(host, age);
    let mut files = Vec::new();
    for name in PAIRS {
        let pair = pair();
        files.push((format!("/etc/kubernetes/pki/{name}.crt"), pair.certificate.to_string()));
        files.push((format!("/etc/kubernetes/pki/{name}.key"), pair.key.expose().to_owned()));
    }
    for name in CONFS {
        let certificate = STANDARD.encode(&*pair().certificate);
        let text =
            format!("users:\n- user:\n    client-certificate-data: {certificate}\n    client-key-data: k\n");
        files.push((format!("/etc/kubernetes/{name}.conf"), text));
    }
    files
}

/// A control plane of three whose certificates are so old, and that kubeadm gives new ones.
fn publish(host: &Fake, list: &[(&str, &str)]) {
    let list = list.iter().map(|(name, address)| ((*name).to_owned(), (*address).to_owned()));
    host.cluster.borrow_mut().control_planes = Some(list.collect());
}

fn control_plane(age: Duration) -> Fake {
    let host = machine("cp1");
    assert_eq!(run(&spec("cp1"), &host).state, State::Done);
    host.cluster_is_up.set(true);
    publish(&host, &[("cp1", "10.0.0.11"), ("cp2", "10.0.0.12")]);
    for (path, text) in files(&host, age) {
        host.put(&path, &text);
    }
    let admin = host.text("/etc/kubernetes/admin.conf").expect("it was just written");
    host.put("/root/.kube/config", &admin);
    *host.renewed.borrow_mut() = files(&host, Duration::ZERO).into_iter().collect();
    host.log.borrow_mut().clear();
    host
}

/// Another machine in the same state: bringing one up takes longer than a renewal.
fn again(host: &Fake) -> Fake {
    let copy = host.clone();
    copy.boot();
    copy
}

fn renew_telling(host: &Fake, told: &mut Vec<String>) -> Result<String, StepError> {
    let spec = spec("cp1");
    Renewal { host, spec: &spec, remaining_percent: 33, force: false }
        .run(&mut |line| told.push(line.to_owned()))
}

fn renew(host: &Fake) -> Result<String, StepError> {
    renew_telling(host, &mut Vec::new())
}

/// Everything is new, in use, and nothing of the renewal is left.
fn assert_renewed(host: &Fake, why: &str) {
    for (path, text) in &*host.renewed.borrow() {
        assert!(host.text(path).as_ref() == Some(text), "{why}: {path} is not the new one");
    }
    assert_eq!(host.text("/root/.kube/config"), host.text("/etc/kubernetes/admin.conf"), "{why}");
    for name in ["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"] {
        assert!(host.uses_new_certificates(name), "{why}: {name} was not started again");
    }
    let disk = host.disk.borrow();
    let left = disk
        .files
        .keys()
        .find(|path| path.starts_with("/var/lib/kindling/certs-before") || path.ends_with("certs-renewal"));
    assert_eq!(left, None, "{why}");
    assert_eq!(host.cluster.borrow().lease_holder(lease::CONTROL_PLANE), Some(""), "{why}");
}

/// What was interrupted after the lease was given up, or at it, leaves a lease that ends by itself.
fn assert_ended(host: &Fake, why: &str) {
    if host.cluster.borrow().lease_holder(lease::CONTROL_PLANE) == Some("") {
        assert_renewed(host, why);
    } else {
        assert!(host.text(CERTS_RENEWAL).is_none(), "{why}");
    }
}

#[test]
fn what_is_not_due_is_left_alone() {
    let host = control_plane(Duration::days(200));
    let before = host.effects();
    assert!(
        renew(&host)
            .expect("nothing to do")
            .starts_with("no certificates are due for renewal; the next certificate expires on ")
    );
    assert_eq!(host.effects(), before);
}

#[test]
fn what_is_due_is_renewed_and_the_pods_restart_in_the_order_in_which_they_need_each_other() {
    let host = control_plane(Duration::days(300));
    let manifests = |host: &Fake| {
        let mut disk = host.disk.borrow().clone();
        disk.files.retain(|path, _| path.starts_with("/etc/kubernetes/manifests"));
        disk
    };
    let (before, start) = (manifests(&host), host.now());
    renew(&host).unwrap_or_else(|e| panic!("{e}"));
    assert_renewed(&host, "undisturbed");
    assert_eq!(manifests(&host), before, "what kubeadm wrote, an upgrade finds again");
    let log = host.log.borrow().join("\n");
    let order = [
        "certs-renewal",
        "run kubeadm certs renew all",
        "stop --timeout=30 etcd-",
        "stop --timeout=30 kube-apiserver-",
        "stop --timeout=30 kube-controller-manager-0 kube-scheduler-0",
    ];
    let places: Vec<_> = order.iter().map(|what| log.find(what)).collect();
    assert!(places.iter().all(Option::is_some) && places.is_sorted(), "{places:?}: {log}");
    // A startup probe is waited for once, not for each of the four.
    assert!(host.now() - start < std::time::Duration::from_secs(20), "{:?}", host.now() - start);
    assert!(renew(&host).expect("nothing to do").starts_with("no certificates are due for renewal"));
}

/// Each further restart within minutes has the kubelet wait twice as long.
#[test]
fn what_ended_with_the_api_server_has_the_new_certificates_and_is_not_stopped_again() {
    let host = control_plane(Duration::days(300));
    host.leads.set(true);
    renew(&host).unwrap_or_else(|e| panic!("{e}"));
    assert_renewed(&host, "as the leader");
    let log = host.log.borrow().join("\n");
    assert!(log.contains("stop --timeout=30 kube-scheduler-0"), "{log}");
}

/// What kubeadm prints on its way is not its error.
#[test]
fn kubeadms_own_error_comes_first() {
    let host = control_plane(Duration::days(300));
    let said = "W1129 16:01:02.003456 1 a.go:1] deprecated\n\
                error: certificate apiserver can't be renewed: no CA\n\
                To see the stack trace of this error execute with --v=5 or higher\n";
    host.kubeadm_fails.borrow_mut().insert("certs renew all".into(), said.into());
    let error = renew(&host).expect_err("kubeadm fails");
    assert!(
        error.cause.starts_with("certificate apiserver can't be renewed: no CA (kubeadm certs renew: "),
        "{error}"
    );
    assert!(error.remedy.contains(" --kubeadm`"), "{}", error.remedy);
    let log = host.text("/var/log/kindling/kubeadm.log").expect("kubeadm's output");
    assert!(log.contains("$ kubeadm certs renew all\nW1129"), "{log}");
}

#[test]
fn a_power_cut_at_any_effect_is_recovered_from() {
    let machine = control_plane(Duration::days(300));
    for cut in [Cut::Before, Cut::Half, Cut::After] {
        for n in sweep::points(cut) {
            let dead = again(&machine);
            dead.cut_power_at(n, cut);
            let first = renew(&dead);
            if !dead.was_cut() {
                first.unwrap_or_else(|e| panic!("{e}"));
                assert!(n > 20, "only {n} effects were counted");
                break;
            }
            for end in [Unsynced::Kept, Unsynced::Lost, Unsynced::Empty, Unsynced::Mixed] {
                let host = dead.clone();
                host.unsynced.set(end);
                host.boot();
                host.sleep(std::time::Duration::from_secs(20));
                let last = host.log.borrow().last().cloned().unwrap_or_default();
                let why = format!("{cut:?} {n}, {end:?}: {last}");
                // Until the next renewal it is a control plane like any other.
                let up = host.clone();
                let status = crate::boot::start_agent(&up);
                assert_eq!(status.state, State::Done, "{why}: {:?}", status.failure);
                renew(&host).unwrap_or_else(|e| panic!("{why}: {e}"));
                assert_ended(&host, &why);
            }
        }
    }
}

#[test]
fn nothing_is_renewed_while_an_upgrade_is_or_may_be_under_way() {
    let host = control_plane(Duration::days(300));
    let mut upgrade = crate::upgrade::stored(&crate::upgrade::upgrade_spec());
    host.cluster.borrow_mut().upgrade = Some(upgrade.clone());
    assert!(
        renew(&host).expect("it is left for later").starts_with("renewal skipped: an upgrade is in progress")
    );
    upgrade.insert("wish".into(), "\"of a later version\"".into());
    host.cluster.borrow_mut().upgrade = Some(upgrade);
    let error = renew(&host).expect_err("it cannot be read");
    assert!(error.cause.contains("kindling-upgrade"), "{error}");
    assert!(!host.log.borrow().iter().any(|line| line.contains("certs renew")));
}

#[test]
fn certificates_close_to_expiry_are_renewed_in_any_upgrade_state() {
    let machine = control_plane(Duration::days(360));
    for desired_state in ["run", "pause", "abort", "unknown to this version"] {
        let host = again(&machine);
        let mut upgrade = crate::upgrade::stored(&crate::upgrade::upgrade_spec());
        upgrade.insert("wish".into(), format!("{desired_state:?}"));
        host.cluster.borrow_mut().upgrade = Some(upgrade);
        renew(&host).unwrap_or_else(|error| panic!("{desired_state}: {error}"));
        assert_renewed(&host, desired_state);
    }
}

/// Another control plane may have begun its own restarts.
#[test]
fn a_machine_that_was_frozen_for_longer_than_its_lease_restarts_nothing() {
    let machine = control_plane(Duration::days(300));
    let mut lost = 0;
    for n in 1.. {
        let host = again(&machine);
        host.frozen_at.set(Some(n));
        let first = renew(&host);
        let log = host.log.borrow().clone();
        let Some(at) = log.iter().position(|line| line == "frozen") else { break };
        let why = format!("effect {n}, {}: {first:?}", log[at - 1]);
        // What is frozen at its end has nothing left to do.
        let Err(error) = first else { continue };
        lost += 1;
        assert!(error.retry && error.cause.contains("lost the Lease kindling-control-plane"), "{why}");
        let later = log[at..].iter().find(|line| line.contains(" stop ") || line.contains("certs renew"));
        assert_eq!(later, None, "{why}");
        renew(&host).unwrap_or_else(|e| panic!("{why}: {e}"));
        assert_renewed(&host, &why);
    }
    assert!(lost > 20, "only {lost} effects were under the lease");
}

/// The machine lives on, and the next renewal is a day later.
#[test]
fn an_effect_that_fails_once_leaves_a_control_plane_that_works_and_is_renewed() {
    let machine = control_plane(Duration::days(300));
    for cut in [Cut::Before, Cut::Half, Cut::After] {
        for n in sweep::points(cut) {
            let host = again(&machine);
            host.fail_at(n, cut);
            let first = renew(&host);
            if host.effects() < n {
                first.unwrap_or_else(|e| panic!("{e}"));
                break;
            }
            let why = format!("{cut:?} {n}: {:?}", first.map_err(|error| error.cause));
            assert_eq!(run(&spec("cp1"), &host).state, State::Done, "{why}");
            host.sleep(std::time::Duration::from_secs(86_400));
            renew(&host).unwrap_or_else(|e| panic!("{why}: {e}"));
            assert_ended(&host, &why);
        }
    }
}

/// What could not be read is neither a container that has gone nor one that is new.
#[test]
fn a_query_that_fails_once_passes_no_component_over() {
    let machine = control_plane(Duration::days(300));
    for n in sweep::points("queries") {
        let host = again(&machine);
        host.fail_query_at(n);
        let first = renew(&host);
        if host.queries() < n {
            first.unwrap_or_else(|e| panic!("{e}"));
            assert!(n > 50, "only {n} queries");
            break;
        }
        let why = format!("query {n}: {first:?}");
        if first.is_ok() {
            assert_renewed(&host, &why);
            continue;
        }
        host.sleep(std::time::Duration::from_secs(86_400));
        renew(&host).unwrap_or_else(|e| panic!("{why}: {e}"));
        assert_ended(&host, &why);
    }
}

#[test]
fn while_another_control_plane_is_away_nothing_is_touched() {
    let host = control_plane(Duration::days(300));
    host.cluster.borrow_mut().away = Some(Ipv4Addr::new(10, 0, 0, 12));
    let error = renew(&host).expect_err("the others do not answer");
    assert!(error.cause.contains("the API server at 10.0.0.12 is not ready") && error.retry, "{error}");
    assert!(!host.log.borrow().iter().any(|line| line.contains("kubeadm") || line.contains("crictl")));
}

#[test]
fn a_control_plane_that_is_in_the_role_file_and_not_in_the_cluster_is_not_waited_for() {
    let host = control_plane(Duration::days(300));
    host.cluster.borrow_mut().away = Some(Ipv4Addr::new(10, 0, 0, 12));
    // cp2 is away and was in the cluster, so the renewal waits for it.
    assert!(renew(&host).expect_err("cp2 is away").cause.contains("10.0.0.12"));
    publish(&host, &[("cp1", "10.0.0.11"), ("cp4", "10.0.0.14")]);
    renew(&host).unwrap_or_else(|e| panic!("{e}"));
    assert_renewed(&host, "without cp2");
}

#[test]
fn a_certificate_that_ends_within_days_does_not_wait_for_them() {
    let host = control_plane(Duration::days(360));
    host.cluster.borrow_mut().away = Some(Ipv4Addr::new(10, 0, 0, 12));
    let mut told = Vec::new();
    renew_telling(&host, &mut told).unwrap_or_else(|e| panic!("{e}"));
    assert!(
        told.iter().any(|line| line.ends_with("continuing because a certificate expires within 7 days")),
        "{told:?}"
    );
    assert_renewed(&host, "alone");
}

#[test]
fn nothing_is_issued_by_a_clock_that_cannot_be_right() {
    let host = control_plane(Duration::days(300));
    host.wrong_clock.set(Some((1_577_836_800, std::time::Duration::MAX)));
    let error = renew(&host).expect_err("it is 2020");
    assert!(
        error.cause.starts_with("cannot renew certificates: this node's date (2020-01-01") && error.retry,
        "{error}"
    );
    assert!(!host.log.borrow().iter().any(|line| line.contains("kubeadm")));
}

#[test]
fn two_control_planes_never_renew_at_once() {
    let host = control_plane(Duration::days(300));
    host.cluster.borrow_mut().hold_lease(lease::CONTROL_PLANE, "cp2");
    let start = host.now();
    let mut told = Vec::new();
    renew_telling(&host, &mut told).unwrap_or_else(|e| panic!("{e}"));
    assert_eq!(told[0], "cp2 is renewing its certificates");
    // The lease's holder gave no sign of life any more.
    assert!((host.now() - start).as_secs() >= 30);
}

#[test]
fn each_certificate_is_told_with_who_renews_it_the_first_to_end_first() {
    let host = control_plane(Duration::days(300));
    let list = entries(&host);
    assert!(list.is_sorted_by_key(|e| e.ends));
    let of = |path: &str| list.iter().find(|e| e.path == path).map(|e| e.renewed_by);
    assert_eq!(of("/etc/kubernetes/pki/apiserver.crt"), Some(Renewer::Kubeadm));
    assert_eq!(of("/etc/kubernetes/pki/ca.crt"), Some(Renewer::Manual));
    assert_eq!(of("/root/.kube/config"), Some(Renewer::Copy));
    // Seven pairs, three kubeconfigs and root's.
    assert_eq!(due(&list, date(&host), 33).len(), 11);
    assert_eq!(due(&list, date(&host), 10).len(), 0);
}

/// The API shows the ended one until the kubelet has reported the next.
#[test]
fn a_container_that_had_just_ended_by_itself_is_not_taken_for_the_next() {
    let host = control_plane(Duration::days(300));
    let again_at = host.now() + std::time::Duration::from_secs(60);
    host.resting.borrow_mut().insert("kube-scheduler".into(), again_at);
    renew(&host).unwrap_or_else(|e| panic!("{e}"));
    assert_renewed(&host, "with a scheduler that rested");
}
