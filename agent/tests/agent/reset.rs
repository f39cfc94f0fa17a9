//! `kindling reset` on a host in memory: what is left, and what an interrupted one leaves to the next.

use std::path::{Path, PathBuf};

use crate::scrub::leaks;
use crate::support::{
    Told, cloud_init, facts, kubernetes, machine, registry_with_login, run, spec, spec_with, with_runtime,
};
use host::fake::{Cut, Fake};
use model::paths::{CERTS_BEFORE, CERTS_CONFIG, CERTS_RENEWAL, KUBEADM_LOG, Removal, SECRETS, SNAPSHOTS};
use model::role::types::RuntimeName;
use model::role::{NodeSpec, Registry};
use model::status::State;
use node::bootstrap::apply::apply;
use node::bootstrap::plan::plan;
use node::reset::{Reset, describe};
use node::system::facts::Facts;

/// What the image starts anyway, or what has nothing to do with the cluster.
const IMAGES_OWN: [&str; 2] = ["chrony.service", "containerd.service"];
const ROLE_FILE: &str = "/etc/kindling/role.toml";
const FLAGS: &str = "/etc/default/kubelet";

fn reset(force: bool) -> Reset {
    Reset { force, kubeconfig: None, role_file: ROLE_FILE.into() }
}

/// A control plane that joined a cluster of three.
fn member() -> Fake {
    let host = machine("cp2");
    host.cluster.borrow_mut().control_planes = Some([("cp9".to_owned(), "10.0.0.19".to_owned())].into());
    run(&spec("cp2"), &host);
    assert!(host.cluster.borrow().control_planes.as_ref().is_some_and(|list| list["cp2"] == "10.0.0.12"));
    host.cluster.borrow_mut().members.push(("cp3".into(), "https://10.0.0.13:2380".into()));
    host.put(ROLE_FILE, "role");
    // As on an emulated machine.
    model::render::emulated::drop_ins()
        .iter()
        .for_each(|file| host.put(&file.path.to_string_lossy(), &file.content));
    // As on a node of docker.
    let flags =
        "# Written by Kindling from the role file: changes are lost at the next run.\nKUBELET_EXTRA_ARGS=\n";
    host.put(FLAGS, flags);
    host
}

fn left(host: &Fake) -> Vec<String> {
    let disk = host.disk.borrow();
    let ours =
        ["/etc/kubernetes", "/var/lib/etcd", "/var/lib/kindling", "/etc/systemd/system", ROLE_FILE, FLAGS];
    let files = disk.files.keys().filter(|path| ours.iter().any(|folder| path.starts_with(folder)));
    files.map(|path| path.display().to_string()).chain(disk.enabled.iter().cloned()).collect()
}

fn members(host: &Fake) -> Vec<String> {
    host.cluster.borrow().members.iter().map(|(name, _)| name.clone()).collect()
}

#[test]
fn what_the_kubelets_package_brought_stays() {
    let (spec, host) = (spec("cp2"), member());
    host.put(FLAGS, "KUBELET_EXTRA_ARGS=\n");
    reset(false).run(&spec, &host, &mut |_| {}).unwrap_or_else(|e| panic!("{e}"));
    assert!(left(&host).contains(&FLAGS.to_owned()));
}

#[test]
fn a_control_plane_leaves_the_cluster_and_the_machine_clean() {
    let (spec, host) = (spec("cp2"), member());
    assert!(describe(&spec, &host, false).unwrap().contains("remove this machine's etcd member"));
    reset(false).run(&spec, &host, &mut |_| {}).unwrap_or_else(|e| panic!("{e}"));
    assert_eq!(members(&host), ["cp1", "cp3"]);
    assert_eq!(left(&host), IMAGES_OWN);
    assert_eq!(
        host.cluster.borrow().control_planes,
        Some([("cp9".to_owned(), "10.0.0.19".to_owned())].into())
    );
    let log = host.log.borrow().join("\n");
    let order = [
        "kubectl --kubeconfig /etc/kubernetes/admin.conf drain cp2",
        "Patch /api/v1/namespaces/kube-public/configmaps/kindling-endpoints",
        "/v3/cluster/member/remove",
        "delete node cp2",
        "kubeadm reset",
    ];
    let places: Vec<_> = order.iter().map(|what| log.rfind(what)).collect();
    assert!(places.iter().all(Option::is_some) && places.is_sorted(), "{places:?}: {log}");
}

#[test]
fn deleting_the_node_is_retried_after_a_failed_request() {
    let (spec, machine) = (spec("cp2"), member());
    let retried = (1..100).any(|n| {
        let host = machine.clone();
        host.fail_at(n, Cut::After);
        let result = reset(false).run(&spec, &host, &mut |_| {});
        let deletions = host.log.borrow().iter().filter(|line| line.contains("delete node cp2")).count();
        result.is_ok() && deletions == 2
    });
    assert!(retried);
}

/// What kubeadm prints on its way is not its error.
#[test]
fn kubeadms_own_error_comes_first() {
    let (spec, host) = (spec("cp2"), member());
    let said = "[reset] Stopping the kubelet service\n\
                error: failed to remove containers\n\
                To see the stack trace of this error execute with --v=5 or higher\n";
    host.kubeadm_fails.borrow_mut().insert("reset".into(), said.into());
    let error = reset(false).run(&spec, &host, &mut |_| {}).expect_err("kubeadm fails");
    assert!(error.cause.starts_with("failed to remove containers"), "{error}");
    assert!(error.cause.contains("(kubeadm reset: exit status: 1)"), "{error}");
    assert!(error.remedy.contains("/var/log/kindling/kubeadm.log"), "{}", error.remedy);
}

#[test]
fn an_interrupted_reset_is_completed_by_the_next() {
    let spec = spec("cp2");
    for cut in [Cut::Before, Cut::Half, Cut::After] {
        for n in 1.. {
            let host = member();
            host.cut_power_at(n, cut);
            let _ = reset(false).run(&spec, &host, &mut |_| {});
            if !host.was_cut() {
                assert!(n > 10, "only {n} effects");
                break;
            }
            host.boot();
            if host.disk.borrow().files.contains_key(Path::new(ROLE_FILE)) {
                reset(false).run(&spec, &host, &mut |_| {}).unwrap_or_else(|e| panic!("{cut:?} {n}: {e}"));
            }
            assert_eq!(members(&host), ["cp1", "cp3"], "{cut:?} {n}");
            assert_eq!(left(&host), IMAGES_OWN, "{cut:?} {n}");
        }
    }
}

/// Another machine may have taken the lease, and may be adding its own member.
#[test]
fn a_reset_that_was_frozen_for_longer_than_its_lease_removes_no_member() {
    let (spec, machine, mut lost) = (spec("cp2"), member(), 0);
    for n in 1.. {
        let host = machine.clone();
        host.frozen_at.set(Some(host.effects() + n));
        let first = reset(false).run(&spec, &host, &mut |_| {});
        let log = host.log.borrow().clone();
        let Some(at) = log.iter().position(|line| line == "frozen") else { break };
        let why = format!("effect {n}, {}: {first:?}", log[at - 1]);
        let Err(error) = first else { continue };
        lost += 1;
        assert!(error.retry && error.cause.contains("lost the lease kindling-etcd-join"), "{why}");
        assert!(!log[at..].iter().any(|line| line.contains("/v3/cluster/member/remove")), "{why}");
        reset(false).run(&spec, &host, &mut |_| {}).unwrap_or_else(|e| panic!("{why}, then {e}"));
        assert_eq!(
            (members(&host), left(&host)),
            (vec!["cp1".into(), "cp3".into()], IMAGES_OWN.map(str::to_owned).into())
        );
    }
    assert!(lost > 0, "no effect was under the lease");
}

#[test]
fn nothing_is_done_where_the_others_have_no_quorum() {
    let (spec, host) = (spec("cp2"), member());
    host.cluster_is_up.set(false);
    let before = host.outcome();
    let error = reset(false).run(&spec, &host, &mut |_| {}).expect_err("it must be refused");
    assert!(error.cause.contains("no other etcd member answers"), "{error}");
    assert!(host.outcome() == before);

    reset(true).run(&spec, &host, &mut |_| {}).unwrap_or_else(|e| panic!("{e}"));
    // Nobody was asked whether this was the last one.
    let (kept, others): (Vec<String>, Vec<String>) =
        left(&host).into_iter().partition(|path| path.starts_with(SNAPSHOTS));
    assert_eq!(others, IMAGES_OWN);
    assert!(kept.iter().any(|path| path.ends_with("etcd.db")), "{kept:?}");
    assert!(!host.log.borrow().iter().any(|l| l.contains("drain")));
}

#[test]
fn a_worker_says_that_it_needs_an_administrators_kubeconfig() {
    let (spec, host) = (spec("w1"), machine("w1"));
    run(&spec, &host);
    let error = reset(false).run(&spec, &host, &mut |_| {}).expect_err("it must be refused");
    assert!(error.remedy.contains("--kubeconfig"), "{}", error.remedy);
}

/// Every role, with each proxy and runtime that it may have, and registries with all that can be said of them.
fn every_machine() -> Vec<(&'static str, NodeSpec)> {
    let mut all: Vec<(&str, NodeSpec)> =
        ["cp1", "cp2", "xcp1", "xcp2", "w1", "etcd1", "ha1"].map(|node| (node, spec(node))).into();
    all.extend(["cp2", "ha1"].map(|node| (node, spec_with(node, "nginx"))));
    all.extend([RuntimeName::Docker, RuntimeName::Crio].map(|runtime| ("w1", with_runtime("w1", runtime))));
    let own = registry_with_login("harbor.test");
    let mirrored = Registry {
        host: "docker.io".into(),
        mirrors: vec!["https://harbor.test".into()],
        username: None,
        ..own.clone()
    };
    for kubernetes in all.iter_mut().filter_map(|(_, spec)| kubernetes(spec)) {
        kubernetes.registries = vec![own.clone(), mirrored.clone()];
    }
    all
}

/// With every file that a machine can have: of each runtime's, and of emulated processors.
fn bring_up(spec: &NodeSpec, host: &Fake) {
    let facts = Facts { docker: true, cri_dockerd: true, crio: true, emulated: true, ..facts(spec, host) };
    let steps = plan(spec, &facts);
    for file in steps.iter().flat_map(|step| step.files()).filter(|file| file.mode != 0o644) {
        let mut known = SECRETS.iter().chain(Removal::Boot.paths());
        assert!(known.any(|path| file.path.starts_with(path)), "{} goes too late", file.path.display());
    }
    let status = apply(spec, &facts, &steps, host, &mut Told::default());
    assert_eq!(status.state, State::Done, "{}: {:?}", spec.name, status.failure);
}

/// The disk before and after: whatever a step writes is taken away, or is named as what stays.
#[test]
fn a_reset_machine_is_what_it_was_before_kindling_ran_on_it() {
    for (node, spec) in every_machine() {
        let host = machine(node);
        let before = host.disk.borrow().clone();
        bring_up(&spec, &host);
        // A renewal that was ended in its middle.
        for path in [CERTS_CONFIG, CERTS_RENEWAL, &format!("{CERTS_BEFORE}/etc/kubernetes/pki/apiserver.key")]
        {
            host.put(path, "left\n");
        }
        let begun = host.log.borrow().len();
        reset(true).run(&spec, &host, &mut |_| {}).unwrap_or_else(|e| panic!("{node}: {e}"));
        let after = host.disk.borrow().clone();

        let cloud_inits =
            |path: &Path| path.starts_with("/var/lib/cloud") || path.starts_with("/run/cloud-init");
        let stays = |path: &Path| {
            let known = Removal::Nothing.paths().iter().chain(&["/proc", SNAPSHOTS]);
            cloud_inits(path) || known.into_iter().any(|known| path.starts_with(known))
        };
        let files = before.files.keys().chain(after.files.keys());
        let differ: Vec<&PathBuf> = files
            .filter(|path| before.files.get(*path) != after.files.get(*path))
            .chain(after.links.keys())
            .filter(|path| !stays(path))
            .collect();
        assert_eq!(differ, [Path::new(ROLE_FILE)], "{node}");
        assert_eq!(after.enabled, before.enabled, "{node}");
        assert_eq!(leaks(&host, node), Vec::<String>::new(), "{node}");

        let log = host.log.borrow();
        let changed = log[begun..].iter().filter_map(|line| {
            line.strip_prefix("remove ").or(line.strip_prefix("write ")).filter(|path| *path != KUBEADM_LOG)
        });
        let is_public = |path: &str| {
            !SECRETS.contains(&path) && !cloud_inits(Path::new(path)) && !path.starts_with(SNAPSHOTS)
        };
        assert!(changed.map(is_public).is_sorted(), "{node}: keys and passwords go first: {log:#?}");
    }
}

#[test]
fn a_reset_machine_becomes_what_a_new_one_becomes() {
    for (node, spec) in every_machine() {
        let (host, new) = (machine(node), machine(node));
        bring_up(&spec, &new);
        bring_up(&spec, &host);
        reset(node != "cp2" && node != "xcp2")
            .run(&spec, &host, &mut |_| {})
            .unwrap_or_else(|e| panic!("{node}: {e}"));
        // Both machines make what their cluster has once.
        host.cluster.borrow_mut().made_by = None;
        cloud_init(&host, node);
        bring_up(&spec, &host);
        let mut differences = host.differences(&new);
        differences.retain(|path| !path.starts_with(SNAPSHOTS));
        assert_eq!(differences, Vec::<String>::new(), "{node}");
    }
}
