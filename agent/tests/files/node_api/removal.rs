//! `kindling node remove`, `reset` and `replace` keep a node that has the only copy of a volume.

use std::time::Duration;

use serde_json::{Value, json};

use super::{Site, kubernetes};
use host::server::Response;
use workstation::client::kubernetes::{connect, owner_kubeconfig};
use workstation::client::node_api::Runner;
use workstation::lifecycle::Drain;
use workstation::lifecycle::replace::Departure;

const REFUSAL: &str = "node2 has the only copy of PersistentVolume pv-1 (claim shop/db, /srv)";

/// Serves a cluster whose only volume is on node2.
fn serve_volume(site: &Site) {
    let on_node = json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": ["node2"] });
    let spec = json!({
        "local": { "path": "/srv" },
        "claimRef": { "namespace": "shop", "name": "db" },
        "nodeAffinity": { "required": { "nodeSelectorTerms": [{ "matchExpressions": [on_node] }] } },
    });
    let volume = json!({ "metadata": { "name": "pv-1" }, "spec": spec, "status": { "phase": "Bound" } });
    kubernetes::serve_with(
        &site.cluster,
        &site.secrets.ca,
        |_| true,
        move |request| {
            let items = Vec::from_iter(request.path.ends_with("/persistentvolumes").then_some(&volume));
            Some(Response::ok(json!({ "items": items }).to_string()))
        },
    );
}

#[test]
fn no_selected_node_is_changed_until_the_volume_is_abandoned() {
    let Some(site) = Site::with_nodes(&["master1", "node1", "node2"]) else { return };
    serve_volume(&site);
    for line in [
        "node remove node2 --dry-run",
        "node remove node2 --yes --no-drain",
        "node remove node1 node2 --yes",
        "node reset node2 --dry-run",
        "node reset node2 --yes --force",
    ] {
        site.expect(line, 1, REFUSAL);
    }
    let output: Value = serde_json::from_str(&site.expect("node remove node2 --yes --json", 1, "")).unwrap();
    assert!(output["nodes"][0]["error"]["remedy"].as_str().unwrap().contains("--abandon-volumes"));
    site.expect("node remove node2 --dry-run --abandon-volumes", 0, "abandoning PersistentVolume pv-1");
    assert!(site.take_performed().is_empty());

    site.script.lock().unwrap().powering_off =
        ["node1", "node2"].map(|it| (it.into(), site.address(it).0)).into();
    site.expect("node remove node1 --yes", 0, "delete the VM");
    site.expect("node disk node1", 1, "not responding");
    assert!(site.take_performed().contains(&"node1 reset".into()));
    site.expect("node remove node2 --yes --abandon-volumes", 0, "abandoning PersistentVolume pv-1");
    assert!(site.take_performed().contains(&"node2 reset".into()));
}

#[test]
fn dead_node_and_old_node_of_an_adopted_cluster_keep_their_volumes() {
    let Some(site) = Site::with_nodes(&["master1"]) else { return };
    serve_volume(&site);
    site.expect("node remove node2 --gone --yes", 1, REFUSAL);
    assert!(site.take_performed().is_empty());
    site.expect("node remove node2 --gone --yes --abandon-volumes", 0, "abandoning");
    assert_eq!(site.take_performed(), ["master1 delete-node"]);

    site.directory.write("cluster.toml", &format!("adopted = true\n{}", site.read("cluster.toml")));
    site.expect("node remove node2 --yes", 1, REFUSAL);
    site.expect("node remove node2 --dry-run --no-drain --abandon-volumes", 0, "would delete Node node2");
}

#[test]
fn volumes_that_cannot_be_listed_need_the_flag_too() {
    let Some(site) = Site::with_nodes(&["master1", "node1", "ha1"]) else { return };
    site.expect("node reset node1 --force --yes", 1, "the volumes cannot be listed");
    // This mock has no PersistentVolumes, and responds with HTTP 404.
    kubernetes::serve(&site.cluster, &site.secrets.ca, |_| true);
    site.expect("node remove node1 --yes", 1, "the volumes cannot be listed");
    std::fs::rename(site.directory.path("seeds/admin.conf"), site.directory.path("moved.conf")).unwrap();
    site.expect("node remove node1 --yes --kubeconfig moved.conf", 1, "HTTP 404");
    site.expect("node remove node1 --yes --kubeconfig missing.conf", 1, "add --abandon-volumes");
    assert!(site.take_performed().is_empty());

    site.expect("node reset ha1 --yes", 0, "");
    site.expect("node reset node1 --force --yes --abandon-volumes", 0, "cannot list the abandoned volumes");
    assert_eq!(site.take_performed(), ["ha1 reset", "node1 reset"]);
}

#[test]
fn volumes_of_another_cluster_prove_nothing() {
    let Some(site) = Site::with_nodes(&["master1", "node1"]) else { return };
    let mut other = site.cluster.clone();
    other.nodes.iter_mut().for_each(|node| node.name = format!("other-{}", node.name).parse().unwrap());
    kubernetes::serve_with(&other, &site.secrets.ca, |_| true, |_| Some(Response::ok(r#"{"items":[]}"#)));
    site.expect("node remove node1 --yes", 1, "has no node of the cluster file");
}

#[test]
fn removal_needs_no_hypervisor_unless_it_must_delete_data() {
    let Some(site) = Site::with_nodes(&["master1", "node1"]) else { return };
    serve_volume(&site);
    let path = site.directory.path("cluster.toml");
    std::fs::write(&path, std::fs::read_to_string(&path).unwrap() + "\n[vsphere]\n").unwrap();
    let remove = |flags: &str| {
        let mut command = site.command(&format!("node remove node1 --yes{flags}"));
        let output = command.env("PATH", &site.directory.0).output().unwrap();
        (output.status.code(), String::from_utf8(output.stderr).unwrap())
    };
    assert_eq!((remove(" --delete-data").0, site.take_performed()), (Some(78), Vec::new()));
    site.script.lock().unwrap().powering_off.insert("node1".into(), site.address("node1").0);
    let (code, errors) = remove("");
    assert!(code == Some(0) && errors.contains("the VMs will not be deleted"), "{errors}");
    assert!(site.take_performed().contains(&"node1 reset".into()));
}

/// Runs the cluster's part of `kindling node replace`. Returns the operations, or the refusal.
fn depart(site: &Site, node: &str, edit: impl FnOnce(&mut Departure<'_>)) -> Result<String, String> {
    let connect = || connect(&owner_kubeconfig(&site.cluster, &site.secrets).unwrap(), None);
    let mut departure = Departure {
        drain: Drain { is_skipped: false, timeout: Duration::from_secs(60) },
        force: false,
        abandons_volumes: false,
        kept_mounts: Vec::new(),
        is_on: Some(true),
        connect: &connect,
    };
    edit(&mut departure);
    let fleet = site.fleet("seeds/admin.pem");
    let result = departure.run(&Runner::new(&fleet, false, false), site.cluster.node(node).unwrap());
    let performed = site.take_performed().join(", ");
    // Only a node that shuts down has been touched.
    assert_eq!(result == Ok(true), !performed.is_empty(), "{performed}");
    result.map(|_| performed).map_err(|it| it.cause)
}

#[test]
fn replacement_gives_up_only_the_volumes_outside_the_data_disks() {
    let Some(site) = Site::with_nodes(&["master1", "node2"]) else { return };
    serve_volume(&site);
    let drained = Ok("master1 drain, node2 reset, master1 delete-node, node2 shutdown".into());
    assert!(
        depart(&site, "node2", |it| it.kept_mounts.push("/var/mnt/data".into()))
            .unwrap_err()
            .contains(REFUSAL)
    );
    assert_eq!(depart(&site, "node2", |it| it.kept_mounts.push("/srv".into())), drained);
    assert_eq!(depart(&site, "node2", |it| it.abandons_volumes = true), drained);
}

#[test]
fn replacement_cuts_the_power_only_of_a_node_that_is_dead_or_given_up() {
    let Some(site) = Site::with_nodes(&["master1", "node1", "ha1"]) else { return };
    serve_volume(&site);
    assert!(depart(&site, "node3", |_| {}).unwrap_err().starts_with("the Node is Ready"));
    assert_eq!(depart(&site, "node3", |it| it.is_on = Some(false)), Ok(String::new()));
    assert_eq!(depart(&site, "node3", |it| it.drain.is_skipped = true), Ok(String::new()));
    assert_eq!(depart(&site, "ha2", |_| {}), Ok(String::new()));
    for is_on in [None, Some(false)] {
        assert!(
            depart(&site, "node1", |it| it.is_on = is_on)
                .unwrap_err()
                .contains("not in a VM that Kindling owns")
        );
    }
    assert!(depart(&site, "ha1", |_| {}).unwrap_err().contains("the only load-balancer node that is ready"));
    assert_eq!(depart(&site, "ha1", |it| it.force = true), Ok("ha1 reset, ha1 shutdown".into()));
}
