use serde_json::json;

use super::*;

const HOSTNAME: &str = "kubernetes.io/hostname";

/// Removes `leaving` from w1, w2 and w3. Returns each node that loses a volume, with `!` for an only copy.
fn losses(leaving: &[&str], pods: &[Value], volumes: &[Value]) -> String {
    let live = [("w1", "a"), ("w2", "b"), ("w3", "b")].map(|(name, rack)| {
        let labels = json!({ HOSTNAME: format!("{name}.example.org"), "rack": rack, "topology.kubernetes.io/zone": rack });
        serde_json::from_value(json!({ "metadata": { "name": name, "uid": name, "labels": labels } })).unwrap()
    });
    let leaving = BTreeSet::from_iter(leaving.iter().copied());
    let mut finder = Finder::new(&live, &leaving);
    pods.iter().for_each(|it| finder.add_pod(it));
    volumes.iter().for_each(|it| finder.add_volume(PersistentVolume(it)));
    let marked = |it: &Stranded| format!("{}{}", it.node, if it.is_only_copy { "!" } else { "" });
    Vec::from_iter(finder.found.iter().map(marked)).join(" ")
}

fn on(key: &str, operator: &str, values: &[&str]) -> Value {
    json!([{ "matchExpressions": [{ "key": key, "operator": operator, "values": values }] }])
}

fn bound(kind: &str, terms: Value) -> Value {
    json!({
        "metadata": { "name": "pv" },
        "spec": {
            kind: { "path": "/srv", "driver": "lvm" },
            "claimRef": { "namespace": "shop", "name": "db-data" },
            "nodeAffinity": { "required": { "nodeSelectorTerms": terms } },
        },
        "status": { "phase": "Bound" },
    })
}

fn pod(node: &str, volume: Value) -> Value {
    json!({ "metadata": { "namespace": "shop", "name": "db" }, "spec": { "nodeName": node, "volumes": [volume] } })
}

#[test]
fn volume_is_stranded_if_no_remaining_node_matches_its_affinity() {
    let by_field =
        json!([{ "matchFields": [{ "key": "metadata.name", "operator": "In", "values": ["w1"] }] }]);
    let either = json!([on(HOSTNAME, "In", &["w2"])[0], on(HOSTNAME, "In", &["w1"])[0]]);
    for (kind, terms, leaving, expected) in [
        ("local", on(HOSTNAME, "In", &["w1"]), &["w1"][..], "w1!"),
        ("local", on(HOSTNAME, "In", &["w1"]), &["w2"], ""),
        ("local", on(HOSTNAME, "In", &["w1.example.org"]), &["w1"], "w1!"),
        ("local", on(HOSTNAME, "In", &["deleted"]), &["deleted"], "deleted!"),
        ("local", on(HOSTNAME, "In", &["deleted"]), &["w1"], ""),
        ("local", on("topology.kubernetes.io/zone", "In", &["a"]), &["w1"], "w1!"),
        ("hostPath", by_field, &["w1", "w2"], "w1!"),
        ("csi", on("topology.topolvm.io/node", "In", &["w1"]), &["w1"], "w1!"),
        ("csi", on("rack", "In", &["a"]), &["w1"], "w1!"),
        ("csi", on("rack", "NotIn", &["b"]), &["w1"], "w1!"),
        ("csi", on("rack", "In", &["b"]), &["w2"], ""),
        ("csi", on("rack", "Exists", &[]), &["w1"], ""),
        ("csi", on(HOSTNAME, "In", &["w1", "w2"]), &["w1"], ""),
        ("csi", either, &["w1", "w2"], "w1! w2!"),
        ("csi", on("topology.kubernetes.io/zone", "In", &["a"]), &["w1"], "w1"),
        ("nfs", Value::Null, &["w1", "w2", "w3"], ""),
    ] {
        let volume = bound(kind, terms);
        assert_eq!(losses(leaving, &[], std::slice::from_ref(&volume)), expected, "{leaving:?}: {volume}");
    }
}

#[test]
fn retained_volume_has_data_and_an_unused_or_deleted_one_has_none() {
    for (phase, policy, has_claim, expected) in [
        ("Bound", "Delete", true, "w1!"),
        ("Released", "Retain", true, "w1!"),
        ("Available", "Retain", true, "w1!"),
        ("Released", "Delete", true, "w1"),
        ("Available", "Retain", false, "w1"),
    ] {
        let mut volume = bound("local", on(HOSTNAME, "In", &["w1"]));
        volume["status"]["phase"] = phase.into();
        volume["spec"]["persistentVolumeReclaimPolicy"] = policy.into();
        if !has_claim {
            volume["spec"]["claimRef"] = Value::Null;
        }
        assert_eq!(losses(&["w1"], &[], &[volume]), expected, "{phase} {policy}");
    }
}

#[test]
fn directory_without_affinity_is_on_the_node_of_its_pod_or_on_any_node() {
    let volumes = [bound("hostPath", Value::Null)];
    let user = [pod("w2", json!({ "persistentVolumeClaim": { "claimName": "db-data" } }))];
    assert_eq!(losses(&["w1", "w2"], &user, &volumes), "w2!");
    assert_eq!(losses(&["w1"], &user, &volumes), "");
    assert_eq!(losses(&["w1"], &[], &volumes), "w1!");
}

#[test]
fn only_a_workloads_writable_host_path_is_an_only_copy() {
    let data = || pod("w1", json!({ "name": "data", "hostPath": { "path": "/srv/data" } }));
    let (mut reader, mut daemon) = (data(), data());
    reader["spec"]["containers"] = json!([{ "volumeMounts": [{ "name": "data", "readOnly": true }] }]);
    daemon["metadata"]["ownerReferences"] = json!([{ "kind": "DaemonSet" }]);
    for (pod, expected) in [
        (data(), "w1!"),
        (reader, ""),
        (daemon, "w1"),
        (pod("w1", json!({ "hostPath": { "path": "/usr/bin/kubectl" } })), ""),
        (pod("w1", json!({ "hostPath": { "path": "/var/log/pods" } })), ""),
        (pod("w1", json!({ "hostPath": { "path": "/srv/a.sock", "type": "Socket" } })), ""),
        (pod("w1", json!({ "name": "tmp", "emptyDir": {} })), "w1"),
    ] {
        assert_eq!(losses(&["w1"], std::slice::from_ref(&pod), &[]), expected, "{pod}");
    }
    let scratch = pod("w1", json!({ "name": "data", "ephemeral": {} }));
    assert_eq!(losses(&["w1"], &[scratch], &[bound("local", on(HOSTNAME, "In", &["w1"]))]), "w1");
}

#[test]
fn volume_is_below_a_mount_only_by_whole_components() {
    let mount = |name: &str| format!("{}/{name}", model::paths::MOUNTS);
    for (path, expected) in [
        (Some(mount("data")), true),
        (Some(mount("data/db")), true),
        (Some("/mnt/data/db".into()), true),
        (Some(mount("data2")), false),
        (Some(mount("data/../other")), false),
        (Some(mount("")), false),
        (None, false),
    ] {
        let volume =
            Stranded { node: "w1".into(), volume: String::new(), is_only_copy: true, path: path.clone() };
        assert_eq!(volume.is_below(&mount("data")), expected, "{path:?}");
    }
}
