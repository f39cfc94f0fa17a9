//! The agent on a host in memory, where the power can be cut at every single effect.

mod external_etcd;

use std::io::ErrorKind;
use std::path::Path;

use crate::boot::{Agent, reboot, start_agent};
use crate::support::{Told, facts, machine, run, run_told, spec, spec_with};
use crate::sweep;
use host::Host;
use host::fake::{Cut, Fake, Unsynced};
use model::error::Exit;
use model::role::emulated;
use model::status::{State, StepState};
use node::bootstrap::apply::apply;
use node::bootstrap::plan::plan;
use node::system::certificates::issue::Certificates;
use node::system::facts::Facts;
use node::system::status_record::load;

const NODES: [&str; 7] = ["cp1", "cp2", "w1", "ha1", "etcd1", "xcp1", "xcp2"];
/// Those that an older kubeadm joins in another way: 1.32 has the kubelet's certificate before the etcd member, and 1.34
/// hides phases.
const OLDER: [&str; 3] = ["cp2@v1.32.3", "w1@v1.32.3", "cp2@v1.34.4"];

#[test]
fn every_role_comes_up() {
    for node in NODES.into_iter().chain(OLDER) {
        let status = run(&spec(node), &machine(node));
        assert_eq!((status.state, &status.failure), (State::Done, &None), "{node}");
    }
}

#[test]
fn a_second_run_changes_nothing() {
    for node in NODES {
        let (spec, host) = (spec(node), machine(node));
        run(&spec, &host);
        let (before, effects) = (host.disk.borrow().clone(), host.log.borrow().len());
        let status = run(&spec, &host);
        assert_eq!(status.state, State::Done, "{node}");
        for step in &status.steps {
            assert_eq!(step.state, StepState::Unchanged, "{node}: {}", step.id);
        }
        let mut after = host.disk.borrow().clone();
        let log: Vec<String> =
            host.log.borrow()[effects..].iter().filter(|l| !l.starts_with("query")).cloned().collect();
        assert!(log.iter().all(|l| l == "write /var/lib/kindling/status.json"), "{node}: {log:?}");
        let status_file = std::path::Path::new("/var/lib/kindling/status.json");
        after.files.insert(status_file.into(), before.files[status_file].clone());
        assert!(before == after, "{node}");
    }
}

#[test]
fn a_reboot_repeats_no_step() {
    for node in NODES {
        let (spec, host) = (spec(node), machine(node));
        run(&spec, &host);
        let enabled_by_kubeadm = host.disk.borrow().enabled.contains("kubelet.service");
        assert_eq!(
            enabled_by_kubeadm,
            !matches!(node, "ha1" | "etcd1"),
            "{node}: a kubelet that is not enabled is not there after a reboot"
        );
        let status = reboot(&host);
        assert_eq!(status.state, State::Done, "{node}: {:?}", status.failure);
        for step in status.steps.iter().filter(|s| !matches!(s.id.as_str(), "kernel")) {
            assert_eq!((step.state, step.changed <= 1), (StepState::Unchanged, true), "{node}: {}", step.id);
        }
    }
}

#[test]
fn an_updated_control_plane_is_good_when_its_scheduler_runs_too() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    run(&spec, &host);
    host.boot();
    let manifest = Path::new("/etc/kubernetes/manifests/kube-scheduler.yaml");
    host.disk.borrow_mut().files.remove(manifest);
    assert_eq!(start_agent(&host).state, State::Done, "the way back is gone: it has what it has");
    host.put("/sys/firmware/efi/efivars/LoaderBootCountPath-4a67b082-0a4c-41cf-b6c7-440b29bb8c4f", "");
    let status = start_agent(&host);
    let failure = format!("{:?}", status.failure);
    assert!(status.state == State::Failed && failure.contains("kube-scheduler"), "{failure}");
    host.put(manifest.to_str().unwrap(), "pod\n");
    assert_eq!(run(&spec, &host).state, State::Done);
}

/// The power is cut at every single effect, with each of these ends for what programs had not synced; the next run
/// completes, and the machine is what an undisturbed run makes of it.
fn recovers(nodes: &[&str], cut: Cut, ends: &[Unsynced]) {
    for node in nodes {
        let undisturbed = machine(node);
        start_agent(&undisturbed);
        for n in sweep::points((node, cut)) {
            let dead = machine(node);
            dead.cut_power_at(n, cut);
            let exit = Agent::on(&dead).run();
            if !dead.was_cut() {
                assert_eq!(exit, Exit::Done, "{node}");
                assert!(n > 20, "{node}: only {n} effects");
                break;
            }
            for end in ends {
                let host = dead.clone();
                host.unsynced.set(*end);
                let status = reboot(&host);
                let what = format!("{node}, {cut:?} effect {n}, {end:?}");
                let log = host.log.borrow().join("\n");
                assert_eq!(status.state, State::Done, "{what}: {:?}\n{log}", status.failure);
                assert_eq!(host.differences(&undisturbed), Vec::<String>::new(), "{what}\n{log}");
            }
        }
    }
}

/// It differs from one after the effect before where a sync came in between.
#[test]
fn a_power_cut_before_any_effect_is_recovered_from() {
    recovers(&NODES, Cut::Before, &[Unsynced::Mixed]);
}

#[test]
fn a_power_cut_in_the_middle_of_any_effect_is_recovered_from() {
    recovers(&NODES, Cut::Half, &[Unsynced::Kept]);
    recovers(&OLDER, Cut::Half, &[Unsynced::Kept, Unsynced::Mixed]);
}

#[test]
fn a_power_cut_after_any_effect_is_recovered_from() {
    recovers(&NODES, Cut::After, &[Unsynced::Kept, Unsynced::Lost, Unsynced::Empty]);
    recovers(&OLDER, Cut::After, &[Unsynced::Lost, Unsynced::Mixed]);
}

/// Each effect in turn fails once, and the machine lives on: the run passes over it or fails for a while, and the next one
/// completes without a boot.
fn survives(cuts: &[Cut]) {
    for node in NODES {
        let spec = spec(node);
        let undisturbed = machine(node);
        run(&spec, &undisturbed);
        for n in sweep::points(node) {
            let (host, cut) = (machine(node), cuts[n % cuts.len()]);
            host.fail_at(n, cut);
            let first = run(&spec, &host);
            if host.effects() < n {
                assert!(n > 20, "{node}: only {n} effects");
                break;
            }
            let log = host.log.borrow().join("\n");
            let what = format!("{node}, {cut:?} effect {n}");
            let retried = first.failure.as_ref().is_none_or(|failure| failure.retry);
            assert!(retried, "{what}: {:?}\n{log}", first.failure);
            let status = run(&spec, &host);
            assert_eq!(
                status.state,
                State::Done,
                "{what}: {:?}, then {:?}\n{log}",
                first.failure,
                status.failure
            );
            assert_eq!(host.differences(&undisturbed), Vec::<String>::new(), "{what}\n{log}");
        }
    }
}

#[test]
fn an_effect_that_fails_once_is_tried_again() {
    survives(&[Cut::Before]);
}

#[test]
fn an_effect_that_fails_half_way_or_is_only_reported_as_failed_is_recovered_from() {
    survives(&[Cut::Half, Cut::After]);
}

/// Each question to the disk or to a program fails once: what could not be read is never taken for missing, so whatever the
/// run did then, the next one completes and the machine is what an undisturbed run makes of it.
#[test]
fn a_query_that_fails_once_leads_to_no_wrong_act() {
    for node in NODES {
        let spec = spec(node);
        let undisturbed = machine(node);
        run(&spec, &undisturbed);
        for n in sweep::points(node) {
            let host = machine(node);
            host.fail_query_at(n);
            let first = run(&spec, &host);
            if host.queries() < n {
                assert!(n > 50, "{node}: only {n} queries");
                break;
            }
            let log = host.log.borrow().join("\n");
            let what = format!("{node}, query {n}: {:?}", first.failure);
            // A daemon's own check says no by its exit code, whatever the reason: nothing was changed, and the agent stops.
            let may_stop = |cause: &str| cause.contains("failed validation");
            assert!(first.failure.as_ref().is_none_or(|f| f.retry || may_stop(&f.cause)), "{what}\n{log}");
            let status = run(&spec, &host);
            assert_eq!(status.state, State::Done, "{what}, then {:?}\n{log}", status.failure);
            assert_eq!(host.differences(&undisturbed), Vec::<String>::new(), "{what}\n{log}");
        }
    }
}

/// On a machine that is starved for a while.
#[test]
fn a_daemon_that_is_late_with_its_check_has_refused_nothing() {
    let (spec, host) = (spec("ha1"), machine("ha1"));
    *host.hangs.borrow_mut() = Some("haproxy".into());
    let failure = run(&spec, &host).failure.expect("it must fail");
    assert!(failure.retry && failure.cause.contains("timed out after 60 s"), "{failure:?}");
    host.hangs.take();
    assert_eq!(run(&spec, &host).state, State::Done);
}

#[test]
fn the_first_control_plane_joins_when_the_cluster_is_there() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    host.cluster_is_up.set(true);
    // What is left of the machine that it replaces.
    host.cluster.borrow_mut().members = [("cp1", 11), ("cp2", 12), ("cp3", 13)]
        .map(|(n, ip)| (n.into(), format!("https://10.0.0.{ip}:2380")))
        .into();
    host.cluster.borrow_mut().has_old_node = true;
    let status = run(&spec, &host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    let log = host.log.borrow().join("\n");
    assert!(log.contains("run kubeadm join") && !log.contains("run kubeadm init"), "{log}");
    let removed = ["Delete /api/v1/nodes/cp1", "Post /v3/cluster/member/remove", "--skip-phases=preflight"];
    let places: Vec<_> = removed.iter().map(|what| log.find(what)).collect();
    assert!(places.iter().all(Option::is_some) && places.is_sorted(), "{places:?}: {log}");
    let members: Vec<String> = host.cluster.borrow().members.iter().map(|m| m.0.clone()).collect();
    assert_eq!(members, ["cp2", "cp3", "cp1"]);
    // A join does not make it, and the cluster may be of an earlier patch that needed none.
    assert!(host.cluster.borrow().bindings.contains("kubeadm:apiserver-kubelet-client"));
}

#[test]
fn data_that_kindling_did_not_write_is_never_touched() {
    for (node, path) in [
        ("cp1", "/var/lib/etcd/member"),
        ("cp2", "/etc/kubernetes/admin.conf"),
        ("w1", "/etc/kubernetes/kubelet.conf"),
    ] {
        let (spec, host) = (spec(node), machine(node));
        host.put(path, "somebody's\n");
        let status = run(&spec, &host);
        let failure = status.failure.expect("it must fail");
        assert!(failure.cause.contains(path) && !failure.retry, "{failure:?}");
        assert_eq!(host.text(path).as_deref(), Some("somebody's\n"));
        assert!(!host.log.borrow().iter().any(|l| l.contains("run kubeadm")));
    }
}

/// Taken for none, a step that was cut in the middle would count as one that never began.
#[test]
fn a_record_that_cannot_be_read_ends_the_run_and_stays_as_it_is() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    run(&spec, &host);
    let path = "/var/lib/kindling/status.json";
    let good = host.text(path).expect("a run leaves a record");
    let newer = good.replacen("\"version\": 1", "\"version\": 2", 1);
    for (record, cause, remedy) in [
        ("", "the status record is corrupt", "disk errors"),
        (&good[..good.len() / 2], "the status record is corrupt", "disk errors"),
        ("{}", "the status record is corrupt", "disk errors"),
        (&newer, "the status record has format version 2", "boot the image that this node ran previously"),
    ] {
        host.put(path, record);
        let effects = host.effects();
        let (status, told) = run_told(&spec, &host);
        let failure = status.failure.expect("it must fail");
        assert!(status.state == State::Failed && !failure.retry, "{failure:?}");
        assert!(failure.cause.contains(cause) && failure.remedy.contains(remedy), "{failure:?}");
        assert!(
            told.0.len() == 1 && told.0[0].contains("FAILED: cannot load the status record"),
            "{:?}",
            told.0
        );
        assert_eq!((host.effects(), host.text(path).as_deref()), (effects, Some(record)));
    }
    host.put(path, &good);
    // `kindling status` of an ordinary user, and a disk that is at its end.
    for (kind, remedy) in
        [(ErrorKind::PermissionDenied, "run the command as root"), (ErrorKind::Other, "disk errors")]
    {
        host.unreadable.borrow_mut().insert(path.into(), kind);
        let error = load(&host).expect_err("it cannot be read");
        assert!(error.cause.starts_with("cannot read /var/lib/kindling/status.json"), "{error:?}");
        assert!(error.retry && error.remedy.contains(remedy), "{error:?}");
        assert_eq!(run(&spec, &host).failure.map(|failure| failure.cause), Some(error.cause));
    }
    host.unreadable.borrow_mut().clear();
    assert_eq!(run(&spec, &host).state, State::Done);
}

#[test]
fn a_node_whose_cluster_never_answers_says_so_after_its_deadline() {
    let (spec, host) = (spec("w1"), Fake::new());
    let status = run(&spec, &host);
    let failure = status.failure.expect("it must fail");
    assert_eq!(failure.step, "join");
    assert_eq!(failure.cause, "the API server at kubeapi.test:8443 is not reachable yet (waited 1800 s)");
    assert!(failure.retry);
}

#[test]
fn no_secret_reaches_the_record_or_the_plan() {
    for node in NODES {
        let (spec, host) = (spec(node), machine(node));
        let facts = facts(&spec, &host);
        let steps = plan(&spec, &facts);
        let mut told = Told::default();
        apply(&spec, &facts, &steps, &host, &mut told);
        let seen = format!(
            "{steps:?}{spec:?}{}{}",
            told.0.join("\n"),
            host.text("/var/lib/kindling/status.json").unwrap_or_default()
        );
        assert!(!seen.contains("PRIVATE KEY"), "{node}");
        if let Some(kubernetes) = spec.kubernetes() {
            assert!(!seen.contains(&kubernetes.token.expose()[7..]), "{node}");
        }
        for secret in spec
            .vrrp()
            .map(|v| v.password.expose())
            .into_iter()
            .chain(spec.proxy().and_then(|p| p.stats_password.as_ref()).map(|p| p.expose()))
        {
            assert!(!seen.contains(secret), "{node}");
        }
        for line in host.log.borrow().iter() {
            assert!(!line.contains("PRIVATE"), "{line}");
        }
    }
}

#[test]
fn the_proxy_that_is_not_chosen_any_more_does_not_run() {
    let host = machine("ha1");
    let haproxy = spec("ha1");
    let nginx = spec_with("ha1", "nginx");
    for (spec, runs, rests) in [
        (&haproxy, "haproxy.service", "nginx.service"),
        (&nginx, "nginx.service", "haproxy.service"),
        (&haproxy, "haproxy.service", "nginx.service"),
    ] {
        assert_eq!(run(spec, &host).state, State::Done);
        let enabled = host.disk.borrow().enabled.clone();
        assert!(enabled.contains(runs) && !enabled.contains(rests), "{enabled:?}");
    }
}

#[test]
fn in_a_system_container_modules_swap_and_the_clock_are_the_hosts() {
    let (spec, host) = (spec("w1"), machine("w1"));
    let mut facts = facts(&spec, &host);
    facts.container = Some("systemd-nspawn".into());
    facts.modules = ["overlay".into()].into();
    let told = apply(&spec, &facts, &plan(&spec, &facts), &host, &mut Told::default());
    let failure = told.failure.expect("br_netfilter is missing");
    assert_eq!(
        (failure.step.as_str(), failure.remedy.as_str()),
        ("preflight", "run `modprobe br_netfilter` on the host")
    );

    facts.modules.insert("br_netfilter".into());
    let status = apply(&spec, &facts, &plan(&spec, &facts), &host, &mut Told::default());
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    assert_eq!(status.container.as_deref(), Some("systemd-nspawn"));
    let log = host.log.borrow().join("\n");
    for word in ["modprobe", "swapoff", "chrony"] {
        assert!(!log.contains(word), "{word}: {log}");
    }
}

#[test]
fn two_clusters_under_one_ca_are_told_apart_loudly() {
    let (spec, host) = (spec("cp2"), machine("cp2"));
    host.cluster.borrow_mut().foreign = Some([10, 0, 0, 13].into());
    let failure = run(&spec, &host).failure.expect("it must fail");
    assert_eq!(failure.step, "one-cluster");
    assert_eq!(
        failure.cause,
        "split brain: the API servers belong to different clusters that share one CA: kube-system UID 1d2e on 10.0.0.12, 10.0.0.11; kube-system UID 5c0f on 10.0.0.13"
    );
    assert!(!failure.retry);
}

#[test]
fn a_containerd_without_its_cri_plugin_is_restarted() {
    let (spec, host) = (spec("w1"), machine("w1"));
    run(&spec, &host);
    host.boot();
    host.cri_restarts.set(2);
    let status = start_agent(&host);
    let failure = status.failure.expect("one restart is not enough");
    assert_eq!(failure.step, "containerd");
    assert!(
        failure.cause.contains("containerd.service is running, but its `cri` plugin is not loaded"),
        "{}",
        failure.cause
    );
    assert!(failure.retry);
    assert_eq!(run(&spec, &host).state, State::Done);
}

/// What systemd has not read, and what was started before, is without it.
#[test]
fn on_an_emulated_machine_the_runtime_and_the_kubelet_run_with_their_drop_ins() {
    let spec = emulated::suit(spec("w1"), true);
    let (runtime, kubelet) = ("containerd.service", "kubelet.service");
    let apply_emulated = |host: &Fake| {
        let facts = Facts { emulated: true, ..facts(&spec, host) };
        apply(&spec, &facts, &plan(&spec, &facts), host, &mut Told::default())
    };
    let drop_in = |unit: &str| vec![format!("/etc/systemd/system/{unit}.d/50-kindling-emulated.conf").into()];
    for cut in [Cut::Before, Cut::Half, Cut::After] {
        for n in sweep::points(cut) {
            let host = machine("w1");
            host.disk.borrow_mut().enabled.insert(runtime.into());
            host.boot();
            assert_eq!(host.runs_with(runtime), Some(vec![]), "the image starts it as it is");
            host.cut_power_at(n, cut);
            let status = apply_emulated(&host);
            let was_cut = host.was_cut();
            if was_cut {
                host.boot();
                assert_eq!(apply_emulated(&host).state, State::Done, "{cut:?} effect {n}");
            } else {
                assert_eq!(status.state, State::Done, "{:?}", status.failure);
            }
            for unit in [runtime, kubelet] {
                assert_eq!(host.runs_with(unit), Some(drop_in(unit)), "{unit}, {cut:?} effect {n}");
            }
            if !was_cut {
                assert!(n > 20, "only {n} effects");
                break;
            }
        }
    }
}

#[test]
fn no_runtime_runs_where_there_is_nothing_to_run_in_it() {
    let (spec, host) = (spec("ha1"), machine("ha1"));
    host.disk.borrow_mut().enabled.insert("containerd.service".into());
    let status = run(&spec, &host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
    assert!(!host.disk.borrow().enabled.contains("containerd.service"));
}
