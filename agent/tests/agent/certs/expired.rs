//! Certificates that expired while a node was off.

use super::*;
use crate::boot::{reboot, start_agent, start_agent_told};

/// A machine that has booted after 400 days, with certificates that lived a year.
fn slept(node: &str) -> Fake {
    let host = machine(node);
    assert_eq!(run(&spec(node), &host).state, State::Done);
    let made = |host: &Fake| {
        let mut files = files(host, Duration::ZERO);
        // Kindling issues the one for an external etcd.
        files.retain(|(path, _)| {
            host.text(path).is_some() && !(node.starts_with('x') && path.contains("etcd"))
        });
        files
    };
    for (path, text) in made(&host) {
        host.put(&path, &text);
    }
    let kubelets = certificate(&host, Duration::ZERO);
    host.put(KUBELET_CERTIFICATE, kubelets.in_one().expose());
    host.sleep(std::time::Duration::from_secs(400 * 86_400));
    *host.renewed.borrow_mut() = made(&host).into_iter().collect();
    host.boot();
    host.log.borrow_mut().clear();
    assert_eq!(
        host.runs_with("kubelet.service"),
        None,
        "{node}: no kubelet starts with an ended certificate"
    );
    host
}

/// Nothing has ended, and all that uses certificates runs with the new ones.
fn assert_awake(host: &Fake, why: &str) {
    let ended: Vec<String> = invalid(host).iter().map(|it| it.describe(host::date(host))).collect();
    assert_eq!(ended, Vec::<String>::new(), "{why}");
    for (path, text) in &*host.renewed.borrow() {
        assert!(host.text(path).as_ref() == Some(text), "{why}: {path} is not the new one");
    }
    assert!(host.runs_with("kubelet.service").is_some(), "{why}: the kubelet does not run");
    for name in ["kube-apiserver", "kube-controller-manager", "kube-scheduler"] {
        assert!(host.uses_new_certificates(name), "{why}: {name} was not started again");
    }
    let disk = host.disk.borrow();
    let left =
        disk.files.keys().find(|path| path.starts_with(CERTS_BEFORE) || path.starts_with(CERTS_RENEWAL));
    assert_eq!(left, None, "{why}");
}

#[test]
fn what_ended_while_a_control_plane_was_off_is_renewed_at_its_boot_without_the_cluster() {
    for node in ["cp1", "cp2", "xcp1"] {
        let host = slept(node);
        let (status, told) = run_told(&spec(node), &host);
        assert_eq!(status.state, State::Done, "{node}: {:?}", status.failure);
        assert_awake(&host, node);
        let said = |line: &String| {
            line.contains(" expired on 2031-03-") && line.contains("renewing the certificates locally")
        };
        assert!(told.0.iter().any(said), "{node}: {:?}", told.0);
        // A file in its place would end the kubelet's own rotation.
        let link = host.disk.borrow().links.get(std::path::Path::new(KUBELET_CERTIFICATE)).cloned();
        assert!(
            link.is_some_and(|target| target.starts_with("/var/lib/kubelet/pki/kubelet-client-")),
            "{node}"
        );
        let log = host.log.borrow().join("\n");
        assert!(!log.contains(lease::CONTROL_PLANE), "{node}: it took a turn: {log}");
        assert!(host.text("/run/kindling/kubeadm-certs.yaml").is_none(), "{node}");
    }
}

/// kubeadm renews nothing beside a file that it cannot read, and issues nothing beside a certificate that has ended.
#[test]
fn what_a_power_cut_left_empty_is_made_again_beside_certificates_that_have_ended() {
    let host = slept("cp1");
    let empty = ["pki/etcd/server.crt", "admin.conf", "manifests/kube-apiserver.yaml"];
    let empty = empty.map(|name| format!("/etc/kubernetes/{name}"));
    empty.iter().for_each(|path| host.put(path, ""));
    let status = run(&spec("cp1"), &host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    assert!(empty.iter().all(|path| host.text(path).is_some_and(|text| !text.is_empty())));
    assert!(invalid(&host).is_empty() && host.runs_with("kubelet.service").is_some());
}

/// Its certificates are Kindling's own.
#[test]
fn a_member_of_an_external_etcd_that_slept_a_year_issues_its_certificates_again() {
    let (spec, host) = (spec("etcd1"), machine("etcd1"));
    assert_eq!(run(&spec, &host).state, State::Done);
    host.sleep(std::time::Duration::from_secs(400 * 86_400));
    host.boot();
    let before: Vec<String> = invalid(&host).iter().map(|it| it.describe(host::date(&host))).collect();
    assert!(
        before.len() == 3 && before.iter().all(|line| line.contains(" expired on 2031-03-")),
        "{before:?}"
    );
    let status = start_agent(&host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    assert!(invalid(&host).is_empty());
}

#[test]
fn a_power_cut_or_an_error_in_the_renewal_at_boot_is_recovered_from() {
    let (spec, machine) = (spec("cp1"), slept("cp1"));
    for cut in [Cut::Before, Cut::Half, Cut::After] {
        for n in sweep::points(cut) {
            let dead = machine.clone();
            dead.cut_power_at(n, cut);
            let status = run(&spec, &dead);
            if !dead.was_cut() {
                assert_eq!(status.state, State::Done, "{:?}", status.failure);
                assert!(n > 20, "only {n} effects were counted");
                break;
            }
            for end in [Unsynced::Kept, Unsynced::Lost, Unsynced::Empty, Unsynced::Mixed] {
                let host = dead.clone();
                host.unsynced.set(end);
                let last = host.log.borrow().last().cloned().unwrap_or_default();
                let why = format!("{cut:?} {n}, {end:?}: {last}");
                let status = reboot(&host);
                assert_eq!(status.state, State::Done, "{why}: {:?}", status.failure);
                assert_awake(&host, &why);
            }
            let host = machine.clone();
            host.fail_at(n, cut);
            let first = run(&spec, &host).failure;
            let why = format!("{cut:?} {n} failed: {first:?}");
            assert!(first.is_none_or(|failure| failure.retry), "{why}");
            assert_eq!(run(&spec, &host).state, State::Done, "{why}");
            assert_awake(&host, &why);
        }
    }
}

/// The agent waits for the machine's lock meanwhile.
#[test]
fn the_timer_leaves_what_has_ended_to_the_agent_where_no_api_answers() {
    let host = slept("cp1");
    let start = host.now();
    let error = renew(&host).expect_err("the API cannot answer");
    assert!(error.retry && error.cause.contains(" expired on 2031-03-"), "{error}");
    assert!(error.remedy.starts_with("run `kindling node renew-certs NODE`"), "{}", error.remedy);
    assert!((host.now() - start).as_secs() < 100, "{:?}", host.now() - start);
}

#[test]
fn no_certificate_is_renewed_by_a_clock_that_is_set_right_soon() {
    let host = control_plane(Duration::days(100));
    host.boot();
    host.no_time_server.set(true);
    let in_two_years = 1_900_000_000 + 2 * 365 * 86_400;
    host.wrong_clock.set(Some((in_two_years, host.now() + std::time::Duration::from_secs(20))));
    assert!(!invalid(&host).is_empty());
    let status = start_agent(&host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    assert!(!host.log.borrow().iter().any(|line| line.contains("certs renew")));
}

/// The role file as it is on the machine.
fn spec_here(host: &Fake) -> NodeSpec {
    let text = host.text("/etc/kindling/role.toml").expect("the role file");
    NodeSpec::parse(Source::new("role.toml", text)).unwrap_or_else(|e| panic!("{e}")).0
}

#[test]
fn worker_with_an_expired_certificate_names_the_remedy_and_also_joins_with_a_fresh_seed() {
    let host = slept("w1");
    let failure = run(&spec_here(&host), &host).failure.expect("it has no token");
    assert!(failure.cause.starts_with("the kubelet's certificate expired on 2031-03-"), "{failure:?}");
    assert!(
        failure.remedy.starts_with("run `kindling node renew-certs w1`") && !failure.retry,
        "{failure:?}"
    );
    cloud_init(&host, "w1");
    let spec = spec_here(&host);
    for cut in [Cut::Before, Cut::Half, Cut::After] {
        for n in sweep::points(cut) {
            let dead = host.clone();
            dead.cut_power_at(n, cut);
            let status = run(&spec, &dead);
            let why = format!("{cut:?} {n}: {}", dead.log.borrow().last().cloned().unwrap_or_default());
            let was_cut = dead.was_cut();
            let ends = [Unsynced::Kept, Unsynced::Lost, Unsynced::Empty, Unsynced::Mixed];
            for end in ends.into_iter().take(if was_cut { 4 } else { 1 }) {
                let host = dead.clone();
                let mut status = status.clone();
                if was_cut {
                    host.unsynced.set(end);
                    host.boot();
                    status = start_agent(&host);
                }
                assert_eq!(status.state, State::Done, "{why}, {end:?}: {:?}", status.failure);
                assert!(
                    invalid(&host).is_empty() && host.runs_with("kubelet.service").is_some(),
                    "{why}, {end:?}"
                );
                assert_eq!(host.text(BOOTSTRAP_CONF), None, "{why}, {end:?}: the token stays");
            }
            if !was_cut {
                assert!(dead.log.borrow().iter().any(|line| line.starts_with("run kubeadm join")));
                assert!(n > 10, "only {n} effects");
                break;
            }
        }
    }
}

/// Returns a control plane node whose certificates were issued while its clock was a month ahead.
fn corrected_clock() -> Fake {
    let host = slept("cp1");
    for (path, text) in files(&host, Duration::days(-30)) {
        host.put(&path, &text);
    }
    host.put(KUBELET_CERTIFICATE, certificate(&host, Duration::days(-30)).in_one().expose());
    host.boot();
    host
}

#[test]
fn certificates_from_the_future_are_renewed_once_the_clock_is_confirmed() {
    let host = corrected_clock();
    let (status, told) = start_agent_told(&host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    assert!(told.0.iter().any(|line| line.contains(" is not valid before ")), "{:?}", told.0);
    assert_awake(&host, "with a time server");

    // A slow clock looks the same, and must not replace good certificates.
    let host = corrected_clock();
    host.no_time_server.set(true);
    let before = host.text("/etc/kubernetes/pki/apiserver.crt");
    let failure = run(&spec("cp1"), &host).failure.unwrap();
    assert!(failure.remedy.contains("kindling node renew-certs cp1"), "{failure:?}");
    assert_eq!(host.text("/etc/kubernetes/pki/apiserver.crt"), before);
    host.put(model::paths::CLOCK_CONFIRMED, "");
    assert_eq!(run(&spec("cp1"), &host).state, State::Done);
    assert_awake(&host, "after the remedy");
}
