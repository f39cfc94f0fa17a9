//! A NetworkPolicy that nothing would enforce is refused, and a new cluster enforces policies.

use std::fs;

use workstation::project::{cluster_file, new};

use crate::cli::Workstation;
use crate::support::{NOW, Scratch};

const ADDONS: &str = "addons = [\"flannel\", \"network-policies\"]";
const POLICY: &str = "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny}, spec: {podSelector: {}}}";
const REFUSED: &str = "error: manifests: flannel alone does not enforce NetworkPolicy deny in m.yaml";

#[test]
fn new_cluster_has_the_addon() {
    for example in [None, Some("template"), Some("stacked"), Some("single"), Some("external-etcd")] {
        let scratch = Scratch::new();
        let (cluster, _) = cluster_file::load(&new::create(&scratch.0, example, NOW).unwrap()[0]).unwrap();
        assert_eq!(cluster.images.addons, ["flannel", "network-policies"], "{example:?}");
    }
}

#[test]
fn policy_without_enforcement_stops_only_the_commands_that_install_it() {
    let Some(here) = Workstation::empty() else { return };
    here.expect("new", 0, "wrote");
    let file =
        fs::read_to_string(here.0.path("cluster.toml")).unwrap() + "[[manifests]]\nsource = 'm.yaml'\n";
    let write = |file: String, manifest: &str| {
        here.0.write("cluster.toml", &file);
        here.0.write("m.yaml", manifest);
    };
    write(file.clone(), POLICY);
    here.expect("render", 0, "wrote");

    let flannel = file.replace(ADDONS, "");
    for manifest in [POLICY, &format!("{{apiVersion: v1, kind: List, items: [{POLICY}]}}")] {
        write(flannel.clone(), manifest);
        for line in ["check", "render", "apply --yes"] {
            assert!(here.expect(line, 78, REFUSED).contains(ADDONS));
        }
    }
    for line in ["kubeconfig --dry-run", "render --node w1 --dry-run"] {
        here.expect(line, 0, "warning: manifests: flannel alone");
    }

    let enforcer =
        format!("{POLICY}\n---\n{{apiVersion: apps/v1, kind: DaemonSet, metadata: {{name: kube-router}}}}");
    for (file, manifest) in [
        (flannel.replace("[security]", "[security]\nignore_network_policies = true"), POLICY),
        (file.replace(ADDONS, "addons = []"), POLICY),
        (file.replace("network-policies", "own-firewall"), POLICY),
        (flannel.clone(), &enforcer),
    ] {
        write(file, manifest);
        here.expect("check", 0, "cluster.toml: ok");
    }
}
