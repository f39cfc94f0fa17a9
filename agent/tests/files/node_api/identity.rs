//! How the commands treat a secrets file or a node whose keys differ from the ledger's record, and the seeds of a
//! running cluster.

use std::fs;

use serde_json::json;
use time::OffsetDateTime;

use super::{Site, kubernetes};
use host::server::Response;
use model::ledger::summary::Summary;
use model::pki::KeyType;
use workstation::project::secrets::Secrets;
use workstation::project::seeds::{self, existing};
use workstation::rotation::start::{Key, Request};

const CONTROL_PLANES: [&str; 3] = ["master1", "master2", "master3"];

impl Site {
    /// Returns the secrets in each phase of a rotation of the service account key, and after it.
    fn phases(&self) -> Vec<Secrets> {
        let (now, keys, key_type) = (OffsetDateTime::now_utc(), &[Key::ServiceAccount], Some(KeyType::Ecdsa));
        let request = Request { keys, same_key: false, key_type, certificate: None, key: None };
        let first = request.prepare(&self.secrets, now).unwrap().add_to(self.secrets.clone(), now).unwrap();
        std::iter::successors(Some(first), |it| {
            it.rotation.is_some().then(|| it.clone().advanced(now).unwrap())
        })
        .collect()
    }

    fn colleague_rotates(&self, phases: &[Secrets]) {
        let record = &mut self.script.lock().unwrap().ledger.identity;
        phases.iter().for_each(|it| *record = it.propose(record, false).unwrap());
    }

    fn serve_kubernetes(&self) {
        let script = self.script.clone();
        kubernetes::serve_with(
            &self.cluster,
            &self.secrets.ca,
            |_| true,
            move |request| {
                let data = json!({ "identity": json!(script.lock().unwrap().ledger.identity).to_string() });
                let record = json!({ "metadata": { "name": "kindling-setup", "uid": "1" }, "data": data });
                match &*request.path {
                    path if path.ends_with("/kindling-setup") => Some(Response::ok(record.to_string())),
                    path if path.ends_with("/secrets") || path.ends_with("/configmaps") => {
                        Some(Response::ok("{}"))
                    }
                    _ => None,
                }
            },
        );
    }
}

#[test]
fn file_from_before_a_rotation_is_refused_by_every_command_that_would_use_its_keys() {
    let Some(site) = Site::with_nodes(&CONTROL_PLANES) else { return };
    site.serve_kubernetes();
    site.colleague_rotates(&site.phases());
    let before = ["secrets.toml", "seeds/master3/role.toml"].map(|name| site.read(name));
    for (line, code) in
        [("secrets fetch", 78), ("render --node master3", 78), ("secrets rotate-identity --force --yes", 1)]
    {
        site.expect(line, code, "a key that the cluster has dropped");
    }
    for line in ["render", "render --node master3 --dry-run", "render --node ha1"] {
        let output = site.command(line).env_remove("KINDLING_NO_ENDPOINT_CHECK").output().unwrap();
        assert!(
            String::from_utf8_lossy(&output.stderr).contains("a key that the cluster has dropped"),
            "{line}"
        );
    }
    assert!(before == ["secrets.toml", "seeds/master3/role.toml"].map(|name| site.read(name)));
    fs::remove_file(site.directory.path("secrets.toml")).unwrap();
    site.expect("secrets recover", 78, "the seeds predate a key rotation");
    site.expect("secrets recover --offline", 0, "wrote");
}

#[test]
fn copy_from_the_middle_of_a_rotation_follows_the_cluster() {
    let Some(site) = Site::with_nodes(&CONTROL_PLANES) else { return };
    site.serve_kubernetes();
    let phases = site.phases();
    let use_copy = || site.directory.write("secrets.toml", phases[1].to_toml().expose());
    use_copy();
    site.colleague_rotates(&phases[..3]);
    site.expect("render --node master3", 78, "run `kindling secrets fetch`");
    site.expect("secrets fetch", 0, "to the phase sign");
    site.expect("render --node master3", 0, "created in the cluster");

    use_copy();
    site.colleague_rotates(&phases[3..]);
    site.expect("secrets rotate-identity --revert --yes", 78, "can no longer be reverted");
    site.expect("secrets rotate-identity --yes", 0, "already finished the rotation");
    assert!(!site.read("secrets.toml").contains("[rotation]") && site.take_performed().is_empty());
    assert!(site.read("seeds/master1/role.toml").contains(phases[4].service_account.public.trim()));
}

#[test]
fn rotation_prescribes_a_replacement_for_a_control_plane_node_that_is_off() {
    let Some(site) = Site::with_nodes(&["master1", "master2", "node1", "node2", "node3", "ha1", "ha2"])
    else {
        return;
    };
    site.serve_kubernetes();
    let output = site.command("secrets rotate-identity node-api --yes").output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stderr.contains("kindling render --node master3") && !stderr.contains("--skip"), "{stderr}");
    site.expect(
        "secrets rotate-identity node-api --skip master3 --yes",
        78,
        "kindling render --node master3",
    );
}

#[test]
fn leftover_seeds_move_to_a_backup_so_that_the_file_can_be_recovered() {
    let Some(site) = Site::with_nodes(&[]) else { return };
    let (out, rotated) = (site.directory.path("seeds"), site.phases().pop().unwrap());
    fs::rename(out.join("master3"), out.join("removed")).unwrap();
    seeds::write(&site.cluster, &rotated, &out, None, None, false).unwrap();
    site.expect("secrets recover --offline --secrets new.toml", 78, "belong to different clusters");
    let backup = existing::move_outdated(&out, &rotated, OffsetDateTime::now_utc()).ok().flatten().unwrap();
    assert_eq!(Vec::from_iter(fs::read_dir(backup).unwrap().map(|it| it.unwrap().file_name())), ["removed"]);
    site.expect("secrets recover --offline --secrets new.toml", 0, "wrote");
}

#[test]
fn status_names_the_node_whose_keys_or_ledger_differ() {
    let Some(site) = Site::with_nodes(&CONTROL_PLANES) else { return };
    let (fleet, phases) = (site.fleet("seeds/admin.pem"), site.phases());
    let findings = |others: &Secrets, edit: &dyn Fn(&mut Summary)| {
        let mut script = site.script.lock().unwrap();
        let summary =
            Summary { node_keys: Some(others.key_set()), ..script.ledger.summary(Default::default()) };
        script.summaries = CONTROL_PLANES.map(|name| (name.into(), summary.clone())).into();
        edit(script.summaries.get_mut("master3").unwrap());
        drop(script);
        let found = super::findings(&fleet);
        let found = Vec::from_iter(found.iter().filter(|it| it.about.starts_with("master")));
        Vec::from_iter(found.iter().map(|it| format!("{}: {}; {}", it.about, it.what, it.remedy))).join("\n")
    };
    assert_eq!(findings(&site.secrets, &|_| {}), "");
    assert!(
        findings(&site.secrets, &|it| it.node_keys = Some(phases[4].key_set()))
            .starts_with("master3: the node has other keys")
    );
    site.colleague_rotates(&phases);
    assert_eq!(findings(&phases[4], &|_| {}), "");
    let found = findings(&phases[4], &|it| it.node_keys = Some(site.secrets.key_set()));
    assert!(
        found.starts_with("master3: the node signs with a key that a rotation has dropped")
            && found.ends_with("renew-certs master3` with the current secrets file")
    );
    let found = findings(&phases[4], &|it| it.identity = Default::default());
    assert!(found.starts_with("master3: the node's ledger lacks a phase") && found.contains("port 6440"));
    assert_eq!(
        findings(&phases[4], &|it| it.generation = 3).matches("lacks the newest generation").count(),
        2
    );
    // The agent of release 0.4.0 reports neither.
    assert_eq!(findings(&phases[4], &|it| (it.identity, it.node_keys) = (Default::default(), None)), "");
}

/// Renders with the checks that the test environment turns off. Returns `joins` of each control plane seed file.
fn joins(site: &Site, options: &str) -> Vec<bool> {
    let mut command = site.command(&format!("render --out checked {options}"));
    let output = command.env_remove("KINDLING_NO_ENDPOINT_CHECK").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let files = existing::read_all(&site.directory.path("checked")).unwrap().map(Result::unwrap);
    let mut found = Vec::from_iter(files.filter_map(|it| {
        Some(it.role.get("control_plane")?.get("joins").is_some_and(|it| it.as_bool().unwrap()))
    }));
    std::fs::remove_dir_all(site.directory.path("checked")).unwrap();
    found.dedup();
    found
}

#[test]
fn seeds_for_every_target_only_join_a_cluster_that_responds_at_its_endpoint() {
    let Some(site) = Site::with_nodes(&[]) else { return };
    assert_eq!(joins(&site, "--json"), [false]);
    kubernetes::serve(&site.cluster, &site.secrets.ca, |_| true);
    // The mock creates no token, like a cluster without quorum.
    for options in
        ["--json", "--target vsphere", "--target libvirt", "--target proxmox", "--rescue", "--node master2"]
    {
        assert_eq!(joins(&site, options), [true], "{options}");
    }
    assert_eq!(joins(&site, "--new-cluster"), [false]);
}

#[test]
fn seeds_only_join_while_the_api_is_down_and_a_control_plane_node_runs() {
    let Some(site) = Site::with_nodes(&["node1"]) else { return };
    assert_eq!(joins(&site, "--json"), [false], "a restore on new disks leaves the workers running");
    site.boot("master3", "master3");
    assert_eq!(joins(&site, "--json"), [true]);
    assert_eq!(joins(&site, "--node master2"), [true]);
}
