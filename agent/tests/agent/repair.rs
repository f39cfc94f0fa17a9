//! Files of kubeadm and the kubelet that a power cut left empty after the join: `kubeadm upgrade` and the kubelet's renewal
//! of its certificate write without a sync.

use crate::boot::{reboot, start_agent};
use crate::support::{cloud_init, machine, run, spec};
use crate::sweep;
use host::fake::{Cut, Fake, Unsynced};
use model::role::NodeSpec;
use model::status::State;
use model::text::input::Source;

/// The files that are written after the join, too.
pub fn written(host: &Fake) -> Vec<String> {
    let disk = host.disk.borrow();
    let paths = disk.files.iter().filter(|(_, (content, _))| !content.is_empty());
    let paths = paths.map(|(path, _)| path.display().to_string());
    // The agent writes the CAs and the service accounts' keys, and the kubelet makes its serving certificate once.
    let others = ["ca.", "/sa.", "/pki/kubelet."];
    let is_written = |path: &String| {
        ["/etc/kubernetes/", "/var/lib/kubelet/"].iter().any(|folder| path.starts_with(folder))
            && !others.iter().any(|other| path.contains(other))
    };
    paths.filter(is_written).collect()
}

/// What differs from an undisturbed machine, but for what the agent writes in another form than kubeadm and the kubelet.
fn differences(host: &Fake, undisturbed: &Fake) -> Vec<String> {
    let mut names = host.differences(undisturbed);
    let is_another_form = |name: &String| {
        name == "links or images"
            || ["kubelet.conf", "manifests/etcd.yaml"].iter().any(|end| name.ends_with(end))
            || name.starts_with("/var/lib/kubelet/pki/kubelet-client-")
    };
    names.retain(|name| !is_another_form(name));
    names
}

#[test]
fn a_control_plane_writes_again_what_was_left_empty() {
    for node in ["cp1", "cp2", "xcp1"] {
        let (spec, undisturbed) = (spec(node), machine(node));
        assert_eq!(run(&spec, &undisturbed).state, State::Done, "{node}");
        let paths = written(&undisturbed);
        assert!(paths.len() > 15, "{node}: {paths:?}");
        for path in &paths {
            let host = undisturbed.clone();
            host.put(path, "");
            let status = reboot(&host);
            assert_eq!(status.state, State::Done, "{node}, {path}: {:?}", status.failure);
            assert!(host.text(path).is_some_and(|text| !text.is_empty()), "{node}, {path}");
            assert_eq!(differences(&host, &undisturbed), Vec::<String>::new(), "{node}, {path}");
        }
    }
}

#[test]
fn a_repair_that_a_power_cut_ends_is_completed() {
    let (spec, undisturbed) = (spec("cp1"), machine("cp1"));
    run(&spec, &undisturbed);
    let torn = undisturbed.clone();
    written(&undisturbed).iter().for_each(|path| torn.put(path, ""));
    torn.boot();
    for cut in [Cut::Before, Cut::Half, Cut::After] {
        for n in sweep::points(cut) {
            let dead = torn.clone();
            dead.cut_power_at(n, cut);
            let first = run(&spec, &dead);
            if !dead.was_cut() {
                assert_eq!(first.state, State::Done, "{:?}", first.failure);
                assert!(n > 20, "only {n} effects");
                break;
            }
            for end in [Unsynced::Lost, Unsynced::Empty] {
                let host = dead.clone();
                host.unsynced.set(end);
                host.boot();
                let why = format!(
                    "{cut:?} {n}, {end:?}: {}",
                    host.log.borrow().last().cloned().unwrap_or_default()
                );
                let status = start_agent(&host);
                assert_eq!(status.state, State::Done, "{why}: {:?}", status.failure);
                assert_eq!(differences(&host, &undisturbed), Vec::<String>::new(), "{why}");
            }
        }
    }
}

/// With kubeadm's own manifest an etcd that loses its data later would make a second cluster.
#[test]
fn an_etcd_manifest_that_is_written_again_makes_no_cluster() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    run(&spec, &host);
    let manifest = "/etc/kubernetes/manifests/etcd.yaml";
    host.put(manifest, "");
    host.boot();
    assert_eq!(start_agent(&host).state, State::Done);
    let text = host.text(manifest).expect("it is there again");
    assert!(text.contains("--initial-cluster-state=existing"), "{text}");
}

/// With kubeadm's manifest and no data etcd would make a second cluster.
#[test]
fn an_etcd_manifest_is_not_written_again_where_the_members_data_is_gone() {
    let (spec, host) = (spec("cp1"), machine("cp1"));
    run(&spec, &host);
    host.put("/etc/kubernetes/manifests/etcd.yaml", "");
    host.disk.borrow_mut().files.retain(|path, _| !path.starts_with("/var/lib/etcd"));
    host.boot();
    let failure = start_agent(&host).failure.expect("it must not go on");
    assert!(!failure.retry && failure.cause.contains("this etcd member's data is missing"), "{failure:?}");
    assert_eq!(host.text("/etc/kubernetes/manifests/etcd.yaml").as_deref(), Some(""));
}

#[test]
fn a_worker_asks_for_the_seed_that_it_needs_and_joins_again_with_it() {
    let machine = machine("w1");
    run(&spec("w1"), &machine);
    for path in written(&machine) {
        let host = machine.clone();
        host.put(&path, "");
        host.boot();
        let here = |host: &Fake| {
            let text = host.text("/etc/kindling/role.toml").expect("the role file");
            NodeSpec::parse(Source::new("role.toml", text)).unwrap_or_else(|e| panic!("{e}")).0
        };
        let failure = start_agent(&host).failure.unwrap_or_else(|| panic!("{path}"));
        assert!(failure.cause.starts_with(&format!("{path} is missing or truncated")), "{failure:?}");
        assert!(
            !failure.retry && failure.remedy.starts_with("run `kindling render --node w1`"),
            "{failure:?}"
        );
        cloud_init(&host, "w1");
        let status = run(&here(&host), &host);
        assert_eq!(status.state, State::Done, "{path}: {:?}", status.failure);
        assert!(host.text(&path).is_some_and(|text| !text.is_empty()), "{path}");
    }
}
