//! The findings about add-ons, and about users' pods that a node's fault keeps from starting.

use std::collections::BTreeSet;

use host::api::addons::WORKLOADS;
use model::health::FileSystem;
use model::node_api::views::FaultKind;

use super::nodes::{facts, fault, report};
use super::*;

const FLANNEL_ON_W1: &str = "kube-flannel-ds-8wqq8";
const NO_NETWORK: &str =
    "Failed to create pod sandbox: failed to setup network for sandbox: no IP addresses available";
const NO_PATH: &str = r#"MountVolume.NewMounter initialization failed for volume "pvc-1" : path "/var/mnt/data/pvc-1" does not exist"#;

fn ago(case: &Case, seconds: i64) -> Time {
    Time(case.now - Duration::seconds(seconds))
}

/// Makes the pod wait without a sandbox. `event` is the reason and the message of the kubelet's event.
fn stall(case: &mut Case, name: &str, waiting: &str, event: Option<(&str, &str)>) {
    let (time, pod) = (ago(case, 30), pod(case, name));
    pod.status = of(json!({
        "phase": "Pending",
        "conditions": [{ "type": "PodReadyToStartContainers", "status": "False" }],
        "containerStatuses": [{ "name": "main", "state": { "waiting": { "reason": waiting } } }],
    }));
    let object = json!({ "uid": pod.metadata.uid });
    let event = event.map(|(reason, message)| json!({ "involvedObject": object, "reason": reason, "message": message, "lastTimestamp": time }));
    case.events.extend(event.map(of::<host::api::events::Event>));
}

/// Makes flannel's pod on w1 ready since `age` seconds, after a run of `run` seconds.
fn restart(case: &mut Case, restarts: u32, exit_code: i64, run: i64, age: i64) {
    let last = json!({ "exitCode": exit_code, "startedAt": ago(case, age + 20 + run), "finishedAt": ago(case, age + 20) });
    let status = json!([{ "name": "kube-flannel", "ready": true, "restartCount": restarts,
        "state": { "running": { "startedAt": ago(case, age) } }, "lastState": { "terminated": last } }]);
    pod(case, FLANNEL_ON_W1).status.container_statuses = of(status);
    report(case, "w1").uptime_secs = 86_400;
}

fn add_pod(case: &mut Case, namespace: &str, name: &str, node: Option<&str>) {
    let owner = json!({ "kind": "StatefulSet", "name": "db", "controller": true });
    case.pods.push(of(json!({
        "metadata": { "namespace": namespace, "name": name, "uid": name, "ownerReferences": [owner] },
        "spec": { "nodeName": node, "volumes": [{ "persistentVolumeClaim": { "claimName": "data" } }] },
        "status": { "phase": "Pending", "conditions": [{ "type": "PodScheduled", "status": if node.is_some() { "True" } else { "False" } }] },
    })));
}

fn install(case: &mut Case, addons: &str) {
    case.setup.insert("addons".into(), addons.into());
}

fn list(case: &mut Case, addon: &str) {
    case.cluster.images.addons.push(addon.into());
}

fn add_provisioner(case: &mut Case, replicas: u32) {
    list(case, "local-path");
    let spec = json!({ "replicas": replicas });
    case.deployments.push(workload("local-path-storage", "local-path-provisioner", spec, json!({})));
}

fn remove_pods(case: &mut Case, prefix: &str) {
    case.pods.retain(|it| !it.name().starts_with(prefix));
}

#[test]
fn declared_addon_must_exist_and_have_its_pods() {
    const ADDON: &[&str] = &["addon-unavailable"];
    check(&[
        (
            "flannel was deleted",
            |it| drop(it.daemon_sets.remove(0)),
            ADDON,
            &["kube-flannel/kube-flannel-ds does not exist", "`kindling apply`"],
        ),
        ("kube-proxy was deleted", |it| drop(it.daemon_sets.remove(1)), ADDON, &["[kube_proxy]"]),
        (
            "kube-proxy is off",
            |it| {
                it.daemon_sets.remove(1);
                it.cluster.setup.kube_proxy.enabled = false
            },
            &[],
            &[],
        ),
        (
            "an adopted cluster has its own",
            |it| {
                it.daemon_sets.clear();
                it.cluster.adopted = true
            },
            &[],
            &[],
        ),
        (
            "MetalLB was deleted",
            |it| {
                list(it, "metallb");
                install(it, "flannel,metallb")
            },
            &["addon-unavailable", "addon-unavailable"],
            &[],
        ),
        (
            "it waits to be applied",
            |it| {
                list(it, "metallb");
                install(it, "flannel")
            },
            &[],
            &[],
        ),
        ("its removal waits to be applied", |it| install(it, "flannel,metallb"), &[], &[]),
        (
            "scaled to zero",
            |it| add_provisioner(it, 0),
            ADDON,
            &["-n local-path-storage scale deployment/local-path-provisioner --replicas 1"],
        ),
        ("its pod is rejected", |it| add_provisioner(it, 1), ADDON, &["has 0 of 1 pods"]),
        (
            "no longer declared",
            |it| {
                add_provisioner(it, 0);
                it.cluster.images.addons.pop();
            },
            &[],
            &[],
        ),
        (
            "flannel selects no node",
            |it| {
                remove_pods(it, "kube-flannel");
                it.daemon_sets[0].status = Default::default()
            },
            ADDON,
            &["rollout undo daemonset/kube-flannel-ds"],
        ),
        ("flannel lacks one pod", |it| remove_pods(it, FLANNEL_ON_W1), &["addon-unavailable@w1"], &[]),
        (
            "on a node that is off",
            |it| {
                power_off(it);
                remove_pods(it, "kube-flannel-ds-6dbv8")
            },
            &["node-not-ready@w2"],
            &[],
        ),
        (
            "CoreDNS is scaled to zero",
            |it| it.deployments[0].spec.replicas = Some(0),
            &["dns-unavailable"],
            &["scale deployment/coredns --replicas 2"],
        ),
        ("a custom add-on", |it| list(it, "mine"), &[], &["your own add-ons were not checked: mine"]),
    ]);
}

#[test]
fn failing_pod_of_an_addon_is_one_finding_with_a_remedy_for_its_cause() {
    const ON_W1: &[&str] = &["pod-unhealthy@w1"];
    check(&[
        (
            "flannel cannot mount a directory, so no pod gets a network",
            |it| {
                stall(
                    it,
                    FLANNEL_ON_W1,
                    "PodInitializing",
                    Some(("FailedMount", "/run/flannel is not a directory")),
                );
                add_pod(it, "shop", "db-0", Some("w1"));
                ["db-0", "coredns-559f6c778d-dhx8r"].into_iter().for_each(|pod| {
                    stall(it, pod, "ContainerCreating", Some(("FailedCreatePodSandBox", NO_NETWORK)))
                });
            },
            ON_W1,
            &["/run/flannel is not a directory", "`kindling reboot w1`"],
        ),
        (
            "its image was changed",
            |it| {
                stall(it, FLANNEL_ON_W1, "ImagePullBackOff", None);
                pod(it, FLANNEL_ON_W1)
                    .metadata
                    .labels
                    .insert("controller-revision-hash".into(), "new".into());
                it.daemon_sets[0].metadata.generation = 2;
            },
            ON_W1,
            &[
                "remedy: if the DaemonSet was edited, run `kubectl -n kube-flannel rollout undo daemonset/kube-flannel-ds`",
            ],
        ),
        (
            "only one node cannot pull it",
            |it| stall(it, FLANNEL_ON_W1, "ErrImagePull", None),
            ON_W1,
            &["remedy: check that w1 can resolve"],
        ),
        (
            "its ConfigMap was deleted",
            |it| {
                stall(
                    it,
                    FLANNEL_ON_W1,
                    "PodInitializing",
                    Some(("FailedMount", r#"configmap "kube-flannel-cfg" not found"#)),
                )
            },
            ON_W1,
            &["reinstalls all objects"],
        ),
        (
            "it is ready between two crashes",
            |it| restart(it, 5, 1, 30, 10),
            ON_W1,
            &["keeps crashing", "-c kube-flannel --previous"],
        ),
        ("it has outlived its last run", |it| restart(it, 5, 1, 30, 60), &[], &[]),
        ("it has crashed once", |it| restart(it, 1, 1, 3, 2), &[], &[]),
        ("it had run for a day", |it| restart(it, 5, 1, 86_000, 2), &[], &[]),
        ("the power had failed", |it| restart(it, 5, 255, 30, 2), &[], &[]),
        (
            "the node has rebooted",
            |it| {
                restart(it, 5, 143, 30, 2);
                report(it, "w1").uptime_secs = 15
            },
            &[],
            &[],
        ),
        (
            "one CoreDNS pod is being replaced",
            |it| {
                stall(it, "coredns-", "ContainerCreating", None);
                pod(it, "coredns-").metadata.creation_timestamp = Some(ago(it, 5))
            },
            &[],
            &[],
        ),
        (
            "and never starts",
            |it| {
                stall(it, "coredns-", "ContainerCreating", None);
                pod(it, "coredns-").metadata.creation_timestamp = Some(ago(it, 300))
            },
            &["pod-unhealthy@cp1"],
            &[],
        ),
        (
            "another pod network",
            |it| {
                it.cluster.images.addons.clear();
                it.daemon_sets[0] =
                    workload("kube-system", "cilium", json!({}), json!({ "desiredNumberScheduled": 1 }));
                stall(it, FLANNEL_ON_W1, "CrashLoopBackOff", None);
                let pod = pod(it, FLANNEL_ON_W1);
                (pod.metadata.namespace, pod.spec.priority) = (Some("kube-system".into()), 2_000_001_000);
                pod.metadata.owner_references[0].name = "cilium".into();
            },
            ON_W1,
            &[],
        ),
    ]);
}

fn add_database(case: &mut Case, volume_node: &str, pod_node: Option<&str>) {
    add_pod(case, "shop", "db-0", pod_node);
    let term = json!({ "matchExpressions": [{ "key": "kubernetes.io/hostname", "operator": "In", "values": [volume_node] }] });
    case.volumes.push(json!({
        "metadata": { "name": "pvc-1" },
        "spec": { "claimRef": { "namespace": "shop", "name": "data" }, "local": { "path": "/var/mnt/data/pvc-1" },
            "nodeAffinity": { "required": { "nodeSelectorTerms": [term] } } },
        "status": { "phase": "Bound" },
    }));
}

fn stalled_database(case: &mut Case, reason: &str, message: &str) {
    add_database(case, "w1", Some("w1"));
    stall(case, "db-0", "ContainerCreating", Some((reason, message)));
}

#[test]
fn pod_of_a_user_is_a_finding_only_if_a_node_is_at_fault() {
    const SANDBOX: &str = "FailedCreatePodSandBox";
    check(&[
        (
            "it crashes in kube-system",
            |it| {
                add_pod(it, "kube-system", "mine", Some("w1"));
                stall(it, "mine", "CrashLoopBackOff", None)
            },
            &[],
            &[],
        ),
        (
            "it lacks a Secret",
            |it| stalled_database(it, "FailedMount", r#"secret "key" not found"#),
            &[],
            &[],
        ),
        (
            "it lacks its runtime",
            |it| stalled_database(it, SANDBOX, r#"no runtime for "kata" is configured"#),
            &[],
            &[],
        ),
        ("it fits on no node", |it| add_database(it, "w1", None), &[], &[]),
        (
            "it gets no address",
            |it| stalled_database(it, SANDBOX, NO_NETWORK),
            &["pod-sandbox-failing@w1"],
            &["shop/db-0", "no IP addresses"],
        ),
        (
            "it has got one since",
            |it| {
                stalled_database(it, SANDBOX, NO_NETWORK);
                pod(it, "db-0").status.conditions[0].status = of(json!("True"))
            },
            &[],
            &[],
        ),
        (
            "that was long ago",
            |it| {
                stalled_database(it, SANDBOX, NO_NETWORK);
                it.events[0].last_timestamp = Some(ago(it, 3000))
            },
            &[],
            &[],
        ),
        (
            "a restore has brought it back without its directory",
            |it| {
                stalled_database(it, "FailedMount", NO_PATH);
                pod(it, "db-0").status.phase = of(json!("Running"))
            },
            &["volume-lost@w1"],
            &["/var/mnt/data/pvc-1 does not exist on w1", "`kubectl -n shop delete pvc/data pod/db-0`"],
        ),
        (
            "the directory is on a disk that is not mounted",
            |it| {
                stalled_database(it, "FailedMount", NO_PATH);
                facts(it, "w1").file_systems =
                    vec![FileSystem { mount: "/var/mnt/data".into(), ..FileSystem::default() }];
                report(it, "w1").faults = vec![fault(FaultKind::DiskUnavailable, "/var/mnt/data")];
            },
            &["disk-unavailable@w1"],
            &[],
        ),
        (
            "its node has been removed",
            |it| add_database(it, "w9", None),
            &["volume-lost@w9"],
            &["w9 has left the cluster"],
        ),
        (
            "its node is being replaced",
            |it| {
                add_database(it, "w3", None);
                it.cluster = cluster(&[("w3", "worker")])
            },
            &["node-not-registered@w3"],
            &[],
        ),
    ]);
}

#[test]
fn key_of_a_finding_survives_the_replacement_of_its_pod() {
    let mut case = answers();
    stall(&mut case, FLANNEL_ON_W1, "CrashLoopBackOff", None);
    let before = evaluate(&case).findings;
    stall(&mut case, FLANNEL_ON_W1, "ErrImagePull", None);
    pod(&mut case, FLANNEL_ON_W1).metadata.name = "kube-flannel-ds-other".into();
    let after = evaluate(&case).findings;
    assert!(before[0] != after[0] && before[0].key() == after[0].key(), "{before:?} {after:?}");
}

#[test]
fn list_of_workloads_matches_the_manifests_in_the_image() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../image/mkosi.extra/usr/share/kindling/addons");
    let mut shipped = BTreeSet::new();
    for path in std::fs::read_dir(directory).unwrap().map(|it| it.unwrap().path()) {
        let (addon, text) =
            (path.file_stem().unwrap().to_str().unwrap(), std::fs::read_to_string(&path).unwrap());
        let is_workload = |it: &&str| {
            ["DaemonSet", "Deployment", "StatefulSet"]
                .iter()
                .any(|kind| it.contains(&format!("\nkind: {kind}\n")))
        };
        for object in
            text.split("\n---").filter(is_workload).map(|it| model::text::yaml::read::<Value>(it).unwrap())
        {
            let parts = [&object["kind"], &object["metadata"]["namespace"], &object["metadata"]["name"]];
            shipped.insert(format!("{addon} {}", parts.map(|it| it.as_str().unwrap()).join(" ")));
        }
    }
    let listed = WORKLOADS.iter().filter(|it| !["coredns", "kube-proxy"].contains(&it.addon));
    assert_eq!(shipped, listed.map(|it| [it.addon, it.kind, it.namespace, it.name].join(" ")).collect());
}
