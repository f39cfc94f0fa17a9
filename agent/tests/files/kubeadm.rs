//! kubeadm's documents: the lines that a setting or a kind of machine adds, and whether kubeadm knows every key.

use std::fs;
use std::path::Path;

use crate::render::{cases, control_plane, data, has, spec};
use crate::support::here;
use model::render::{self, Environment};
use model::role::types::KubernetesVersion;
use model::role::{NodeSpec, emulated};
use model::text::yaml;
use node::bootstrap::plan::plan;
use node::system::facts::Facts;
use serde_json::Value;

fn environment(spec: &NodeSpec, container: bool) -> Environment {
    let kubernetes = spec.kubernetes().unwrap();
    Environment {
        cri_socket: model::cri_socket::socket(kubernetes.runtime).into(),
        container,
        kubeadm: kubernetes.version,
        deadlines: spec.deadlines,
        emulated: false,
    }
}

/// kubeadm's documents of a node, by file name. A control plane has both.
fn kubeadm(spec: &NodeSpec, container: bool) -> Vec<(&'static str, String)> {
    kubeadm_on(spec, container, false)
}

/// The documents on a processor that QEMU emulates.
fn kubeadm_emulated(spec: &NodeSpec) -> Vec<(&'static str, String)> {
    kubeadm_on(&emulated::suit(spec.clone(), true), false, true)
}

fn kubeadm_on(spec: &NodeSpec, container: bool, emulated: bool) -> Vec<(&'static str, String)> {
    let Some(kubernetes) = spec.kubernetes() else { return Vec::new() };
    let env = Environment { emulated, ..environment(spec, container) };
    let cp = spec.control_plane();
    let mut files = vec![("kubeadm-join", render::kubeadm_join(spec, kubernetes, cp, &env))];
    if let Some(cp) = cp {
        files.push(("kubeadm-init", render::kubeadm_init(spec, cp, &env)));
    }
    files
}

fn document(files: Vec<(&'static str, String)>, name: &str) -> String {
    files.into_iter().find(|(known, _)| *known == name).unwrap_or_else(|| panic!("there is no {name}")).1
}

fn init(spec: &NodeSpec, container: bool) -> String {
    document(kubeadm(spec, container), "kubeadm-init")
}

#[test]
fn the_api_servers_certificate_and_the_token_are_as_the_endpoint_and_the_operator_want_them() {
    // A single control plane is its own endpoint.
    let names = "  certSANs:\n  - \"10.0.0.11\"\n  - \"127.0.0.1\"\n  - \"localhost\"\netcd:\n";
    has(&init(&spec("external"), false), &["controlPlaneEndpoint: \"10.0.0.11:6443\"\n", names]);
    // 0 hours: the token never expires.
    has(
        &init(&spec("stacked-direct"), false),
        &["  ttl: \"0h\"\n", "  - \"10.0.0.11\"\n  - \"10.0.0.12\"\n  - \"10.0.0.13\"\n"],
    );
}

#[test]
fn an_etcd_on_the_control_planes_gets_the_operators_flags_from_kubeadm() {
    has(
        &init(&spec("behind-load-balancer"), false),
        &[r#"
etcd:
  local:
    extraArgs:
    - name: "election-timeout"
      value: "5000"
    - name: "heartbeat-interval"
      value: "500"
    - name: "quota-backend-bytes"
      value: "8589934592"
---
"#],
    );
}

#[test]
fn a_control_plane_that_joins_has_an_api_server_and_no_taints_where_the_operator_wants_none() {
    has(
        &document(kubeadm(&spec("stacked-haproxy"), false), "kubeadm-join"),
        &[
            "controlPlane:\n  localAPIEndpoint:\n    advertiseAddress: \"10.0.0.12\"\n    bindPort: 6443\n",
            "  taints: []\n",
        ],
    );
}

#[test]
fn a_system_container_shares_its_hosts_swap_and_its_connection_table() {
    let spec = spec("stacked-single");
    let ignored = "  ignorePreflightErrors:\n  - \"SystemVerification\"\n  - \"Swap\"\n";
    let settings = ["\nfailSwapOn: false\n", "\nconntrack:\n  maxPerCore: 0\n  min: 0\n"];
    has(&init(&spec, true), &[&[ignored][..], &settings].concat());
    has(&document(kubeadm(&spec, true), "kubeadm-join"), &[ignored]);
    let own = init(&spec, false);
    assert!(
        !own.contains("ignorePreflightErrors") && settings.iter().all(|part| !own.contains(part)),
        "{own}"
    );
}

#[test]
fn each_component_of_an_emulated_control_plane_has_one_processor_and_more_time() {
    let processors = |text: &str| text.matches("  - name: \"GOMAXPROCS\"\n").count();
    let own = document(kubeadm_emulated(&spec("stacked-single")), "kubeadm-init");
    has(
        &own,
        &[
            "  controlPlaneComponentHealthCheck: \"1350s\"\n  discovery: \"900s\"\n",
            "  - name: \"etcd-healthcheck-timeout\"\n    value: \"10s\"\n",
            "  - name: \"node-monitor-grace-period\"\n    value: \"120s\"\n",
            "    - name: \"election-timeout\"\n      value: \"5000\"\n",
            "patches:\n  directory: \"/etc/kindling/patches\"\n",
        ],
    );
    assert_eq!(processors(&own), 4, "{own}");
    // An external etcd has its flags on its own machines.
    let external = document(kubeadm_emulated(&spec("external-etcd")), "kubeadm-init");
    assert!(processors(&external) == 3 && !external.contains("election-timeout"), "{external}");
}

/// The dotted keys of kubeadm's documents, each with its document's kind in front.
fn keys(text: &str) -> Vec<String> {
    let mut keys = Vec::new();
    for document in text.split("---\n").filter(|document| !document.is_empty()) {
        let document: Value = yaml::read(document).unwrap_or_else(|error| panic!("{error}\n{text}"));
        collect(document["kind"].as_str().expect("a kind"), &document, &mut keys);
    }
    keys
}

/// Adds the keys of the values that are neither mappings nor lists with something in them.
fn collect(path: &str, value: &Value, keys: &mut Vec<String>) {
    match value {
        Value::Object(map) if !map.is_empty() => {
            map.iter().for_each(|(key, value)| collect(&format!("{path}.{key}"), value, keys));
        }
        Value::Array(list) if !list.is_empty() => list.iter().for_each(|item| collect(path, item, keys)),
        _ => keys.push(path.to_owned()),
    }
}

fn is_known(table: &str, key: &str) -> bool {
    table.lines().filter(|line| !line.starts_with('#')).any(|pattern| {
        let (mut pattern, mut key) = (pattern.split('.'), key.split('.'));
        loop {
            match (pattern.next(), key.next()) {
                (None, None) => break true,
                (Some("*"), Some(_)) => {}
                (a, b) if a == b => {}
                _ => break false,
            }
        }
    })
}

#[test]
fn no_kubeadm_document_has_a_key_that_its_api_does_not_know() {
    let table = fs::read_to_string(data().join("kubeadm-keys.txt")).unwrap();
    assert!(is_known(&table, "JoinConfiguration.timeouts.discovery"));
    assert!(!is_known(&table, "JoinConfiguration.discovery.timeout"));
    let mut seen = 0;
    for case in cases() {
        let spec = spec(&case);
        let all = [false, true].into_iter().flat_map(|container| kubeadm(&spec, container));
        for (name, text) in all.chain(kubeadm_emulated(&spec)) {
            let keys = keys(&text);
            let unknown: Vec<&String> = keys.iter().filter(|key| !is_known(&table, key)).collect();
            assert!(unknown.is_empty(), "{case}/{name}: kubeadm does not know {unknown:?}\n{text}");
            seen += keys.len();
        }
    }
    assert!(seen > 300, "only {seen} keys were found in all documents: are they read at all?");
}

#[test]
fn the_real_kubeadm_knows_every_key_and_keeps_what_was_written() {
    for program in here::kubeadms() {
        knows_every_key(&program);
    }
}

fn knows_every_key(program: &Path) {
    let version = std::process::Command::new(program).args(["version", "-o", "short"]).output().unwrap();
    let version: KubernetesVersion = String::from_utf8_lossy(&version.stdout).trim().parse().unwrap();
    for case in cases() {
        let spec = spec(&case);
        let all = [false, true].into_iter().flat_map(|c| kubeadm(&spec, c).into_iter().map(move |f| (c, f)));
        for (container, (name, text)) in all.chain(kubeadm_emulated(&spec).into_iter().map(|f| (false, f))) {
            let kubernetes = spec.kubernetes().unwrap();
            let scratch = tempfile::tempdir().unwrap();
            let path = scratch.path().join(name);
            let discovery = path.with_extension("conf");
            fs::write(&discovery, render::discovery_kubeconfig(&spec, &kubernetes.token)).unwrap();
            // kubeadm refuses another minor version than its own, and looks for the file.
            let text = text
                .replace(&kubernetes.version.to_string(), &version.to_string())
                .replace("/etc/kindling/discovery.conf", discovery.to_str().unwrap());
            fs::write(&path, text).unwrap();
            // kubeadm reads strictly, and warns of keys that it does not know.
            let output = std::process::Command::new(program)
                .args(["config", "migrate", "--old-config"])
                .arg(&path)
                .output()
                .unwrap();
            let errors = String::from_utf8_lossy(&output.stderr);
            let what = format!("{case}/{name} (container: {container}): {errors}");
            assert!(output.status.success(), "{what}");
            assert!(!errors.contains("unknown field") && !errors.contains("strict.go"), "{what}");
            let understood = String::from_utf8_lossy(&output.stdout);
            for part in [spec.name.as_str(), "criSocket", &spec.address().to_string()] {
                assert!(understood.contains(part), "{what}{part} is lost:\n{understood}");
            }
        }
    }
}

/// A kubelet that does not know a gate does not start. What a kubelet needs goes by its own version, which an update or a
/// roll-back changes, and a worker's may be older than the cluster's: so nothing of it is in the cluster's configuration.
#[test]
fn only_kubelets_of_docker_that_know_the_gate_are_told_to_leave_the_new_way_of_exec() {
    let flags = |version: &str, kubelet: &str, runtime: &str| {
        let spec = control_plane(version, runtime);
        assert!(!init(&spec, false).contains("featureGates"), "{version} {runtime}");
        let facts = Facts { kubeadm: Some(kubelet.parse().unwrap()), ..Facts::default() };
        let steps = plan(&spec, &facts);
        let files: Vec<_> = steps.iter().flat_map(|step| step.files()).collect();
        let file = files.into_iter().find(|file| file.path == Path::new("/etc/default/kubelet"))?;
        Some(file.content.lines().last().unwrap().to_owned())
    };
    let (told, nothing) =
        ("KUBELET_EXTRA_ARGS=--feature-gates=ExtendWebSocketsToKubelet=false", "KUBELET_EXTRA_ARGS=");
    assert_eq!(flags("v1.35.4", "v1.35.4", "docker").as_deref(), Some(nothing));
    assert_eq!(flags("v1.36.3", "v1.36.3", "docker").as_deref(), Some(told));
    // Updated, and rolled back.
    assert_eq!(flags("v1.35.4", "v1.36.3", "docker").as_deref(), Some(told));
    assert_eq!(flags("v1.36.3", "v1.35.4", "docker").as_deref(), Some(nothing));
    for runtime in ["containerd", "crio"] {
        assert_eq!(flags("v1.37.2", "v1.37.2", runtime), None, "{runtime}");
    }
}

#[test]
fn cgroup_v1_is_allowed_in_system_containers_alone() {
    for version in ["v1.32.3", "v1.34.4", "v1.37.2"] {
        let spec = control_plane(version, "containerd");
        assert!(init(&spec, true).contains("\nfailCgroupV1: false\n"), "{version}");
        assert!(!init(&spec, false).contains("failCgroupV1"), "{version}");
    }
}

#[test]
fn kubeadms_patience_is_never_below_what_a_first_start_takes_nor_long_with_etcd() {
    let timeouts = |kubeadm: u64| {
        let mut spec = control_plane("v1.37.2", "containerd");
        spec.deadlines.kubeadm = kubeadm;
        let text = init(&spec, false);
        let of = |key: &str| {
            let line =
                text.lines().find_map(|line| line.trim().strip_prefix(key)).expect("the key").to_owned();
            line.trim_matches([':', ' ', '"', 's']).parse::<u64>().expect("seconds")
        };
        [of("controlPlaneComponentHealthCheck"), of("kubernetesAPICall"), of("etcdAPICall"), of("discovery")]
    };
    assert_eq!(timeouts(900), [450, 300, 120, 300]);
    assert_eq!(timeouts(300), [240, 240, 100, 100]);
    assert_eq!(timeouts(3600), [1800, 1200, 120, 1200]);
}

/// The kubelet turns `$$` into `$`, and replaces `$(NAME)`.
#[test]
fn dollar_signs_in_a_flag_survive_the_kubelets_expansion() {
    for (value, escaped) in
        [("x$$y", "x$$$$y"), ("$(KUBERNETES_PORT)", "$$(KUBERNETES_PORT)"), ("(^ä$)|b$", "(^ä$)|b$")]
    {
        let mut spec = spec("external");
        let model::role::Role::ControlPlane(role) = &mut spec.role else {
            panic!("not a control plane node")
        };
        role.arguments.api_server_args.insert("oidc-client-id".into(), value.into());
        has(&init(&spec, false), &[&format!("value: \"{escaped}\"\n")]);
    }
}
