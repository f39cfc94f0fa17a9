//! Tests `kindling reset` on the fake host: the drain, the files that remain, and interrupted resets.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::scrub::leaks;
use crate::support::{
    Told, cloud_init, facts, kubernetes, machine, registry_with_login, run, spec, spec_with, with_runtime,
};
use crate::sweep;
use host::Host;
use host::api::connection::Connection;
use host::fake::{Cut, Fake, FakePod};
use host::kube::Credentials;
use model::paths::{CERTS_BEFORE, CERTS_CONFIG, CERTS_RENEWAL, KUBEADM_LOG, Removal, SECRETS, SNAPSHOTS};
use model::role::types::RuntimeName;
use model::role::{NodeSpec, Registry};
use model::status::State;
use node::bootstrap::apply::apply;
use node::bootstrap::plan::plan;
use node::reset::{Reset, describe};
use node::system::facts::Facts;
use serde_json::{Value, json};

/// The services that the image enables even without a role.
const IMAGE_SERVICES: [&str; 2] = ["chrony.service", "containerd.service"];
const ROLE_FILE: &str = "/etc/kindling/role.toml";
const FLAGS: &str = "/etc/default/kubelet";

fn reset(force: bool) -> Reset {
    Reset { force, kubeconfig: None, role_file: ROLE_FILE.into() }
}

/// A control plane node that joined a cluster of three.
fn member() -> Fake {
    let host = machine("cp2");
    host.cluster.borrow_mut().control_planes = Some([("cp9".to_owned(), "10.0.0.19".to_owned())].into());
    run(&spec("cp2"), &host);
    assert!(host.cluster.borrow().control_planes.as_ref().is_some_and(|list| list["cp2"] == "10.0.0.12"));
    host.cluster.borrow_mut().members.push(("cp3".into(), "https://10.0.0.13:2380".into()));
    host.put(ROLE_FILE, "role");
    // The files of an emulated node.
    model::render::emulated::drop_ins()
        .iter()
        .for_each(|file| host.put(&file.path.to_string_lossy(), &file.content));
    // The kubelet flags of a Docker node.
    let flags =
        "# Written by Kindling from the role file: changes are lost at the next run.\nKUBELET_EXTRA_ARGS=\n";
    host.put(FLAGS, flags);
    host
}

fn left(host: &Fake) -> Vec<String> {
    let disk = host.disk.borrow();
    let ours =
        ["/etc/kubernetes", "/var/lib/etcd", "/var/lib/kindling", "/etc/systemd/system", ROLE_FILE, FLAGS];
    let files = disk.files.keys().filter(|path| ours.iter().any(|directory| path.starts_with(directory)));
    files.map(|path| path.display().to_string()).chain(disk.enabled.iter().cloned()).collect()
}

fn members(host: &Fake) -> Vec<String> {
    host.cluster.borrow().members.iter().map(|(name, _)| name.clone()).collect()
}

fn pod(node: &str, name: &str) -> FakePod {
    let metadata = json!({ "name": name, "namespace": "shop", "uid": name });
    FakePod { object: json!({ "metadata": metadata, "spec": { "nodeName": node } }), ..FakePod::default() }
}

fn add_pods<const N: usize>(host: &Fake, pods: [FakePod; N]) {
    host.cluster.borrow_mut().pods.extend(pods);
}

fn evicted(host: &Fake) -> Vec<Value> {
    let cluster = host.cluster.borrow();
    let pods = cluster.pods.iter().filter(|pod| pod.evicted_at.is_some());
    pods.map(|pod| pod.object["metadata"]["name"].clone()).collect()
}

#[test]
fn drain_evicts_the_same_pods_as_kubectl() {
    let (spec, host) = (spec("cp2"), member());
    let owned = |name: &str, api_version: &str, kind: &str, owner: &str| {
        let mut pod = pod("cp2", name);
        pod.object["metadata"]["ownerReferences"] =
            json!([{ "apiVersion": api_version, "kind": kind, "name": owner, "controller": true }]);
        pod
    };
    let (mut mirror, mut cache) = (pod("cp2", "mirror"), owned("cache", "apps/v1", "ReplicaSet", "cache"));
    mirror.object["metadata"]["annotations"] = json!({ "kubernetes.io/config.mirror": "1" });
    cache.object["spec"]["volumes"] = json!([{ "emptyDir": {} }]);
    let mut finished = owned("finished", "apps/v1", "DaemonSet", "logs");
    finished.object["status"] = json!({ "phase": "Failed" });
    let daemon = owned("daemon", "apps/v1", "DaemonSet", "logs");
    let orphan = owned("orphan", "apps/v1", "DaemonSet", "deleted");
    let custom = owned("custom", "apps.example/v1", "DaemonSet", "logs");
    add_pods(
        &host,
        [mirror, daemon, pod("w1", "elsewhere"), cache, pod("cp2", "unmanaged"), finished, orphan, custom],
    );
    host.cluster
        .borrow_mut()
        .answers
        .insert("/apis/apps/v1/namespaces/shop/daemonsets/logs".into(), json!({}));
    reset(false).run(&spec, &host, &mut |_| {}).unwrap_or_else(|e| panic!("{e}"));
    assert!(host.cluster.borrow().is_cordoned);
    assert_eq!(evicted(&host), ["cache", "unmanaged", "finished", "orphan", "custom"]);
}

#[test]
fn drain_waits_for_budgets_and_termination_but_not_for_replacement_pods() {
    let (spec, host) = (spec("cp2"), member());
    let (start, protected_for) = (host.now(), Duration::from_secs(60));
    let protected = FakePod { protected_until: start + protected_for, ..pod("cp2", "db") };
    add_pods(&host, [protected, FakePod { is_replaced: true, ..pod("cp2", "operator") }]);
    let mut drained_at = None;
    let mut report = |line: &str| {
        if line.starts_with("[2/") {
            drained_at = Some(host.now());
        }
    };
    reset(false).run(&spec, &host, &mut report).unwrap_or_else(|e| panic!("{e}"));
    let evicted_at = host.cluster.borrow().pods[0].evicted_at.expect("db is evicted");
    assert!(evicted_at >= start + protected_for);
    assert!(drained_at >= Some(evicted_at + Duration::from_secs(20)), "db was still terminating");
}

#[test]
fn blocked_drain_times_out_and_leaves_the_node_in_the_cluster() {
    let (spec, host) = (spec("cp2"), member());
    add_pods(&host, [FakePod { protected_until: Duration::MAX, ..pod("cp2", "db") }]);
    let (start, before) = (host.now(), host.outcome());
    let error = reset(false).run(&spec, &host, &mut |_| {}).expect_err("the budget blocks the drain");
    assert!(error.retry && error.cause.starts_with("cannot drain node cp2: cannot evict shop/db"), "{error}");
    assert!((180..190).contains(&(host.now() - start).as_secs()));
    assert!(host.outcome() == before);
    assert_eq!(members(&host), ["cp1", "cp2", "cp3"]);
}

const KUBECONFIG: &str = "/root/admin/config";

fn put_kubeconfig(host: &Fake, cluster: &str, user: &str) {
    host.put(KUBECONFIG, &format!("clusters:\n- cluster: {{{cluster}}}\nusers:\n- user: {{{user}}}\n"));
}

#[test]
fn worker_is_drained_and_deleted_through_the_server_in_its_kubeconfig() {
    let (spec, host) = (spec("w1"), machine("w1"));
    run(&spec, &host);
    add_pods(&host, [pod("w1", "web")]);
    put_kubeconfig(&host, "server: 'https://10.0.0.13:6443'", "token: s3cret");
    let reset = Reset { kubeconfig: Some(KUBECONFIG.into()), ..reset(false) };
    host.cluster.borrow_mut().away = Some([10, 0, 0, 13].into());
    let error = reset.run(&spec, &host, &mut |_| {}).expect_err("the server is down");
    assert!(error.retry && error.cause.contains("10.0.0.13:6443 is not responding"), "{error}");
    host.cluster.borrow_mut().away = None;
    reset.run(&spec, &host, &mut |_| {}).unwrap_or_else(|e| panic!("{e}"));
    assert_eq!(evicted(&host), ["web"]);
    assert!(host.log.borrow().iter().any(|line| line == "Delete /api/v1/nodes/w1"));
    assert_eq!(left(&host), IMAGE_SERVICES);
}

/// Returns the first server's address, TLS name and CA, and the credentials.
fn connect(cluster: &str, user: &str) -> Result<[String; 4], String> {
    let host = Fake::new();
    for (path, text) in [
        ("/root/admin/ca.crt", "CA"),
        ("/root/admin/pki/a.crt", "CERT"),
        ("/a.key", "KEY"),
        ("/token", "from-file\n"),
    ] {
        host.put(path, text);
    }
    put_kubeconfig(&host, cluster, user);
    let connection = Connection::read(&host, KUBECONFIG.as_ref(), "node's CA").map_err(|e| e.to_string())?;
    let credentials = match connection.credentials {
        Credentials::Certificate(pem) => pem.expose().to_owned(),
        Credentials::Bearer(token) => format!("Bearer {}", token.expose()),
        Credentials::Anonymous => String::new(),
    };
    let server = connection.servers[0].clone();
    Ok([server.address.to_string(), server.name.unwrap_or_default(), server.ca, credentials])
}

#[test]
fn kubeconfig_may_use_tokens_files_and_host_names() {
    for (cluster, user, expected) in [
        (
            "server: 'https://kubeapi.test:8443', certificate-authority: ca.crt",
            "client-certificate: pki/a.crt, client-key: /a.key, token: unused",
            ["10.0.0.10:8443", "kubeapi.test", "CA", "CERT\nKEY"],
        ),
        (
            "server: 'https://10.0.0.11', tls-server-name: api.test, certificate-authority-data: Q0E=",
            "client-certificate-data: Q0VSVA==, client-key-data: S0VZ",
            ["10.0.0.11:443", "api.test", "CA", "CERT\nKEY"],
        ),
        ("server: '10.0.0.11:6443'", "token: t", ["10.0.0.11:6443", "", "node's CA", "Bearer t"]),
        (
            "server: 'https://other.test:1', insecure-skip-tls-verify: true",
            "token: t, tokenFile: /token",
            ["10.0.0.10:1", "kubernetes", "node's CA", "Bearer from-file"],
        ),
    ] {
        assert_eq!(connect(cluster, user).unwrap_or_else(|e| panic!("{cluster}: {e}")), expected);
    }
}

#[test]
fn unusable_kubeconfig_is_rejected_without_quoting_secrets() {
    let server = "server: 'https://10.0.0.11'";
    for (cluster, user, expected) in [
        (server, "exec: {command: s3cret}", "credential plugins are not supported"),
        (server, "token: s3cret, as: admin", "`as` is not supported"),
        (server, "client-key-data: s3cret*", "`client-key-data` that is not base64"),
        (server, "tokenFile: missing", "/root/admin/missing, which cannot be read"),
        (server, "token: [s3cret", "the file "),
        (
            "server: a.test, proxy-url: 'http://a:s3cret@proxy.test'",
            "token: t",
            "`proxy-url` is not supported",
        ),
        ("server: 'https://a.test/s3cret'", "token: t", "`server` that is not of the form"),
    ] {
        let error = connect(cluster, user).expect_err(expected);
        assert!(error.contains(expected) && !error.contains("s3cret"), "{error}");
    }
}

#[test]
fn kubelet_flags_file_from_the_package_is_kept() {
    let (spec, host) = (spec("cp2"), member());
    host.put(FLAGS, "KUBELET_EXTRA_ARGS=\n");
    reset(false).run(&spec, &host, &mut |_| {}).unwrap_or_else(|e| panic!("{e}"));
    assert!(left(&host).contains(&FLAGS.to_owned()));
}

#[test]
fn control_plane_node_is_removed_from_the_cluster_and_cleaned_up() {
    let (spec, host) = (spec("cp2"), member());
    add_pods(&host, [pod("cp2", "web")]);
    assert!(describe(&spec, &host, false).unwrap().contains("remove this node's etcd member"));
    reset(false).run(&spec, &host, &mut |_| {}).unwrap_or_else(|e| panic!("{e}"));
    assert_eq!(members(&host), ["cp1", "cp3"]);
    assert_eq!(left(&host), IMAGE_SERVICES);
    assert_eq!(
        host.cluster.borrow().control_planes,
        Some([("cp9".to_owned(), "10.0.0.19".to_owned())].into())
    );
    let log = host.log.borrow().join("\n");
    let order = [
        "Patch /api/v1/nodes/cp2",
        "Post /api/v1/namespaces/shop/pods/web/eviction",
        "Patch /api/v1/namespaces/kube-public/configmaps/kindling-endpoints",
        "/v3/cluster/member/remove",
        "Delete /api/v1/nodes/cp2",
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
        let deletions =
            host.log.borrow().iter().filter(|line| line.contains("Delete /api/v1/nodes/cp2")).count();
        result.is_ok() && deletions == 2
    });
    assert!(retried);
}

/// kubeadm's progress output must not hide its error.
#[test]
fn kubeadm_error_is_reported_first() {
    let (spec, host) = (spec("cp2"), member());
    let output = "[reset] Stopping the kubelet service\n\
                error: failed to remove containers\n\
                To see the stack trace of this error execute with --v=5 or higher\n";
    host.kubeadm_fails.borrow_mut().insert("reset".into(), output.into());
    let error = reset(false).run(&spec, &host, &mut |_| {}).expect_err("kubeadm fails");
    assert!(error.cause.starts_with("failed to remove containers"), "{error}");
    assert!(error.cause.contains("(kubeadm reset: exit status: 1)"), "{error}");
    assert!(error.remedy.contains(" --kubeadm`"), "{}", error.remedy);
}

#[test]
fn interrupted_reset_is_completed_by_the_next_reset() {
    let spec = spec("cp2");
    for cut in [Cut::Before, Cut::Half, Cut::After] {
        for n in sweep::points(cut) {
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
            assert_eq!(left(&host), IMAGE_SERVICES, "{cut:?} {n}");
        }
    }
}

/// Another node may have acquired the Lease, and may be adding its etcd member.
#[test]
fn reset_paused_beyond_its_lease_removes_no_etcd_member() {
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
        assert!(error.retry && error.cause.contains("lost the Lease kindling-etcd-join"), "{why}");
        assert!(!log[at..].iter().any(|line| line.contains("/v3/cluster/member/remove")), "{why}");
        reset(false).run(&spec, &host, &mut |_| {}).unwrap_or_else(|e| panic!("{why}, then {e}"));
        assert_eq!(
            (members(&host), left(&host)),
            (vec!["cp1".into(), "cp3".into()], IMAGE_SERVICES.map(str::to_owned).into())
        );
    }
    assert!(lost > 0, "no effect was under the lease");
}

#[test]
fn reset_without_quorum_requires_force() {
    let (spec, host) = (spec("cp2"), member());
    add_pods(&host, [pod("cp2", "web")]);
    host.cluster_is_up.set(false);
    let before = host.outcome();
    let error = reset(false).run(&spec, &host, &mut |_| {}).expect_err("it must be refused");
    assert!(error.cause.contains("no other etcd member is reachable"), "{error}");
    assert!(host.outcome() == before);

    reset(true).run(&spec, &host, &mut |_| {}).unwrap_or_else(|e| panic!("{e}"));
    // A forced reset keeps the snapshots, because this may have been the last etcd member.
    let (kept, others): (Vec<String>, Vec<String>) =
        left(&host).into_iter().partition(|path| path.starts_with(SNAPSHOTS));
    assert_eq!(others, IMAGE_SERVICES);
    assert!(kept.iter().any(|path| path.ends_with("etcd.db")), "{kept:?}");
    assert!(!host.cluster.borrow().is_cordoned && evicted(&host).is_empty());
}

#[test]
fn worker_requires_an_admin_kubeconfig() {
    let (spec, host) = (spec("w1"), machine("w1"));
    run(&spec, &host);
    let error = reset(false).run(&spec, &host, &mut |_| {}).expect_err("it must be refused");
    assert!(error.remedy.contains("--kubeconfig"), "{}", error.remedy);
}

/// Every role with each supported proxy and runtime, and with all registry settings.
fn every_node() -> Vec<(&'static str, NodeSpec)> {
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

/// Bootstraps the node with every optional file, including those for each runtime and for emulated CPUs.
fn bring_up(spec: &NodeSpec, host: &Fake) {
    let facts = Facts { docker: true, cri_dockerd: true, crio: true, emulated: true, ..facts(spec, host) };
    let steps = plan(spec, &facts);
    for file in steps.iter().flat_map(|step| step.files()).filter(|file| file.mode != 0o644) {
        let mut known = SECRETS.iter().chain(Removal::Boot.paths());
        assert!(known.any(|path| file.path.starts_with(path)), "{} is removed too late", file.path.display());
    }
    let status = apply(spec, &facts, &steps, host, &mut Told::default());
    assert_eq!(status.state, State::Done, "{}: {:?}", spec.name, status.failure);
}

/// Every file that a step writes must be removed, or be listed as a file that a reset keeps.
#[test]
fn reset_restores_the_disk_to_its_state_before_bootstrap() {
    for (node, spec) in every_node() {
        let host = machine(node);
        let before = host.disk.borrow().clone();
        bring_up(&spec, &host);
        // The files of an interrupted certificate renewal.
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
        assert!(changed.map(is_public).is_sorted(), "{node}: secrets must be removed first: {log:#?}");
    }
}

#[test]
fn reset_node_bootstraps_like_a_new_node() {
    for (node, spec) in every_node() {
        let (host, new) = (machine(node), machine(node));
        bring_up(&spec, &new);
        bring_up(&spec, &host);
        reset(node != "cp2" && node != "xcp2")
            .run(&spec, &host, &mut |_| {})
            .unwrap_or_else(|e| panic!("{node}: {e}"));
        // Both nodes must run the one-time cluster setup.
        host.cluster.borrow_mut().made_by = None;
        cloud_init(&host, node);
        bring_up(&spec, &host);
        let mut differences = host.differences(&new);
        differences.retain(|path| !path.starts_with(SNAPSHOTS));
        assert_eq!(differences, Vec::<String>::new(), "{node}");
    }
}

#[test]
fn only_copy_of_a_volume_must_be_abandoned() {
    let (spec, host) = (spec("cp2"), member());
    assert_eq!(reset(false).check_volumes(&spec, &host, false).unwrap(), [""; 0]);
    let volume = json!({
        "metadata": { "name": "pv-1" },
        "spec": { "hostPath": { "path": "/srv" }, "claimRef": { "namespace": "shop", "name": "db" } },
    });
    let list = json!({ "items": [volume] });
    host.cluster.borrow_mut().answers.insert(host::api::paths::PERSISTENT_VOLUMES.into(), list);
    let refusal = reset(false).check_volumes(&spec, &host, false).unwrap_err();
    assert!(refusal.cause.contains("cp2 has the only copy of PersistentVolume pv-1"), "{refusal}");
    assert!(reset(false).check_volumes(&spec, &host, true).unwrap()[0].contains("abandoning"));
}
