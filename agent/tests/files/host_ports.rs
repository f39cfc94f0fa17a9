//! `check` names the workloads in `[[manifests]]` that claim one of Kindling's ports, and accepts harmless ones.

use model::text::input::Source;
use workstation::project::cluster_file::{self, Cluster};

use crate::support::Scratch;

const FILE: &str = r#"version = 1
name = "ports"
kubernetes = "v1.37.2"
endpoint = { vip = "10.0.0.10", by = "stacked", proxy = "haproxy" }
network = { gateway = "10.0.0.2" }
manifests = [{ source = "m.yaml" }]
[nodes]
cp1 = { role = "control-plane", address = "10.0.0.11/24" }
w1 = { role = "worker", address = "10.0.0.21/24", labels = { edge = "true" } }
"#;
const ANYWHERE: &str = "tolerations: [{operator: Exists}]";

fn pod(settings: &str, port: &str) -> String {
    format!("{{containers: [{{name: c, image: i, ports: [{{{port}}}]}}], {settings}}}")
}

fn object(kind: &str, spec: &str) -> String {
    format!("# A comment\napiVersion: apps/v1\nkind: {kind}\nmetadata: {{name: web}}\nspec: {spec}\n")
}

fn daemon_set(settings: &str, port: &str) -> String {
    object("DaemonSet", &format!("{{template: {{spec: {}}}}}", pod(settings, port)))
}

/// Returns the warnings, or the errors.
fn check(file: &str, manifest: &str) -> Result<String, String> {
    let scratch = Scratch::new();
    scratch.write("m.yaml", manifest);
    let result = Cluster::parse(Source::new(scratch.path("cluster.toml"), file));
    let messages =
        |report: model::text::input::Report| report.problems.into_iter().map(|it| it.message).collect();
    result.map(|(_, report)| messages(report)).map_err(messages)
}

#[test]
fn claim_is_refused_only_on_nodes_where_the_pod_can_run_and_the_port_is_used() {
    let affinity = |operator: &str| {
        let term = format!(
            "{{matchExpressions: [{{key: node-role.kubernetes.io/control-plane, operator: {operator}}}]}}"
        );
        format!(
            "{ANYWHERE}, affinity: {{nodeAffinity: {{requiredDuringSchedulingIgnoredDuringExecution: {{nodeSelectorTerms: [{term}]}}}}}}"
        )
    };
    let (host_network, selector) =
        (format!("{ANYWHERE}, hostNetwork: true"), format!("{ANYWHERE}, nodeSelector: {{edge: 'true'}}"));
    for (settings, port, refusal) in [
        (
            ANYWHERE,
            "hostPort: 8443",
            Some("8443/TCP as a hostPort, but that is the port of the API endpoint on cp1"),
        ),
        (ANYWHERE, "<<: {hostPort: 8443, hostIP: 10.0.0.10}", Some("the API endpoint on cp1")),
        (&host_network, "containerPort: 8443", Some("8443/TCP on the host network")),
        (&affinity("Exists"), "hostPort: 6443", Some("the API server on cp1")),
        ("nodeName: cp1", "hostPort: 2380", Some("etcd on cp1")),
        (ANYWHERE, "hostPort: 8888", Some("the endpoint's proxy on cp1")),
        (ANYWHERE, "hostPort: 10257", Some("the controller manager on cp1")),
        (ANYWHERE, "hostPort: 6440", Some("the node API on cp1, w1")),
        ("nodeSelector: {kubernetes.io/os: linux}", "hostPort: 10250", Some("the kubelet on w1")),
        ("", "hostPort: 8472, protocol: UDP", Some("flannel's VXLAN on w1")),
        ("", "hostPort: 8443", None),
        (&selector, "hostPort: 8443", None),
        (&affinity("DoesNotExist"), "hostPort: 8443", None),
        (ANYWHERE, "containerPort: 8443", None),
        (ANYWHERE, "containerPort: 8443, hostPort: 443", None),
        (ANYWHERE, "hostPort: 8443, protocol: UDP", None),
        (ANYWHERE, "hostPort: 8443, hostIP: 127.0.0.1", None),
        (ANYWHERE, "hostPort: 8472", None),
    ] {
        match (check(FILE, &daemon_set(settings, port)), refusal) {
            (Err(error), Some(text)) => assert!(
                error.starts_with("DaemonSet web at line 5 of m.yaml claims port ") && error.contains(text),
                "{error}"
            ),
            (result, _) => assert_eq!((result, refusal), (Ok(String::new()), None), "{settings} {port}"),
        }
    }
}

#[test]
fn reserved_ports_follow_the_cluster_file() {
    let top = |line: &str| FILE.replace("[nodes]", &format!("{line}\n[nodes]"));
    let etcd = format!("{FILE}e1 = {{ role = \"etcd\", address = \"10.0.0.41/24\" }}\n");
    for (file, settings, port, is_refused) in [
        (FILE.replace("proxy = ", "port = 9443, proxy = "), ANYWHERE, "hostPort: 8443", false),
        (FILE.replace("proxy = ", "port = 9443, proxy = "), ANYWHERE, "hostPort: 9443", true),
        (FILE.replace("\"haproxy\"", "\"none\""), ANYWHERE, "hostPort: 8443", false),
        (FILE.replace(".11/24\"", ".11/24\", taints = []"), "", "hostPort: 8443", true),
        (etcd, ANYWHERE, "hostPort: 2379", false),
        (top("flannel.vxlan_port = 4789"), "", "hostPort: 8472, protocol: UDP", false),
        (top("addons = []\nkube_proxy.enabled = false"), "", "hostPort: 10256", false),
    ] {
        let result = check(&file, &daemon_set(settings, port));
        assert_eq!(result.is_err(), is_refused, "{file} {port}: {result:?}");
    }
}

#[test]
fn every_kind_of_workload_is_checked_unless_it_runs_no_pod() {
    let pod = pod("", "hostPort: 10250");
    let template = format!("template: {{spec: {pod}}}");
    for (kind, spec, is_refused) in [
        ("Pod", pod.clone(), true),
        ("StatefulSet", format!("{{{template}}}"), true),
        ("Rollout", format!("{{{template}}}"), true),
        ("CronJob", format!("{{jobTemplate: {{spec: {{{template}}}}}}}"), true),
        ("Deployment", format!("{{replicas: 0, {template}}}"), false),
        ("Job", format!("{{suspend: true, {template}}}"), false),
    ] {
        assert_eq!(check(FILE, &object(kind, &spec)).is_err(), is_refused, "{kind}");
    }
}

#[test]
fn claim_that_may_be_harmless_is_a_warning() {
    let proxy = daemon_set(&format!("{ANYWHERE}, hostNetwork: true"), "containerPort: 10257");
    assert!(check(FILE, &proxy).unwrap().contains("the controller manager on cp1"));
    assert!(check(FILE, &daemon_set("", "hostPort: 30080")).unwrap().contains("NodePort"));
}

#[test]
fn conflict_does_not_prevent_a_diagnosis_or_a_repair() {
    let scratch = Scratch::new();
    scratch.write("cluster.toml", FILE);
    scratch.write("m.yaml", &daemon_set(ANYWHERE, "hostPort: 8443"));
    let path = scratch.path("cluster.toml");
    assert!(cluster_file::load(&path).is_err());
    assert!(
        cluster_file::load_for_maintenance(&path).is_ok() && cluster_file::load_for_access(&path).is_ok()
    );
}
