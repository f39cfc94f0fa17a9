//! What a setting or a kind of machine changes in the rendered files: each `.toml` in tests/data/render is the role file
//! of a node. Whole files are compared in `golden.rs`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use model::render::{self, ClusterState};
use model::role::emulated;
use model::role::etcd_version::EtcdVersion;
use model::role::types::Secret;
use model::role::{NodeSpec, Role};
use model::text::input::Source;
use node::bootstrap::runtime;
use node::bootstrap::runtime::{containerd, crio, docker};

const PAUSE: &str = "registry.k8s.io/pause:3.10";

pub fn data() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/render")
}

fn role_file(case: &str) -> String {
    fs::read_to_string(data().join(format!("{case}.toml"))).unwrap_or_else(|error| panic!("{case}: {error}"))
}

fn parse(text: String) -> NodeSpec {
    NodeSpec::parse(Source::new("role.toml", text)).unwrap_or_else(|report| panic!("{report}")).0
}

pub fn spec(case: &str) -> NodeSpec {
    parse(role_file(case))
}

/// The names of all role files.
pub fn cases() -> Vec<String> {
    let paths = fs::read_dir(data()).unwrap().map(|entry| entry.unwrap().path());
    let role_files = paths.filter(|path| path.extension().is_some_and(|extension| extension == "toml"));
    let mut names: Vec<String> =
        role_files.map(|path| path.file_stem().unwrap().to_str().unwrap().to_owned()).collect();
    names.sort();
    names
}

/// A control plane of a cluster of this version and runtime.
pub fn control_plane(version: &str, runtime: &str) -> NodeSpec {
    let text = role_file("external")
        .replace("kubernetes = \"v1.34.4\"", &format!("kubernetes = \"{version}\""))
        .replace("runtime = \"containerd\"", &format!("runtime = \"{runtime}\""));
    parse(text)
}

/// Checks that each part is in the text.
#[track_caller]
pub fn has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is missing in\n{text}");
    }
}

#[test]
fn a_short_name_stands_in_hosts_only_where_one_machine_has_it() {
    has(
        &render::hosts(&spec("behind-load-balancer")),
        &[
            "\n10.0.0.10 kubeapi.kang.org kubeapi\n",
            "\n10.0.0.101 master1.kang.org master1\n",
            "\n10.0.0.104 node1.kang.org\n10.0.0.105 node1.other.org\n",
        ],
    );
    let external = render::hosts(&spec("worker"));
    assert!(!external.contains("api.example.org"), "only the resolver knows the endpoint:\n{external}");
}

#[test]
fn containerds_configuration_goes_by_its_version() {
    let spec = spec("behind-load-balancer");
    let config = |minor, is_container| {
        let version = containerd::ContainerdVersion { major: 2, minor };
        let machine = containerd::Machine { is_container, is_emulated: false };
        containerd::config(spec.kubernetes().unwrap(), version, PAUSE, machine)
    };
    has(
        &config(0, true),
        &[
            "\nversion = 3\n",
            "\n  sandbox = \"registry.k8s.io/pause:3.10\"\n",
            "\n[plugins.\"io.containerd.cri.v1.images\"]\n  image_pull_with_sync_fs = true\n",
            "\n[plugins.\"io.containerd.cri.v1.runtime\"]\n  restrict_oom_score_adj = true\n",
            "\n    SystemdCgroup = true\n",
            "\n  bin_dir = \"/opt/cni/bin\"\n",
            "\n[plugins.\"io.containerd.cri.v1.images\".registry]\n  config_path = \"/etc/containerd/certs.d\"\n",
            "registry.configs.\"harbor.kang.org\".auth]\n  username = \"admin\"\n  password = 'dummy\"harbor'\n",
        ],
    );
    has(&config(1, false), &["\n  restrict_oom_score_adj = false\n", "\n  bin_dirs = [\"/opt/cni/bin\"]\n"]);
    let version = containerd::ContainerdVersion { major: 1, minor: 7 };
    let text = containerd::config(spec.kubernetes().unwrap(), version, PAUSE, containerd::Machine::default());
    let (_, cri) = text.split_once("\n[plugins.\"io.containerd.grpc.v1.cri\"]\n").expect("its own table");
    let (cri, _) = cri.split_once("\n[").expect("the next one");
    has(cri, &["  image_pull_with_sync_fs = true\n"]);
}

#[test]
fn containerd_collects_metrics_less_often_on_an_emulated_cpu() {
    let spec = spec("behind-load-balancer");
    for (minor, is_emulated, expected) in [(3, true, Some("30s")), (3, false, None), (2, true, None)] {
        let version = containerd::ContainerdVersion { major: 2, minor };
        let machine = containerd::Machine { is_container: false, is_emulated };
        let text = containerd::config(spec.kubernetes().unwrap(), version, PAUSE, machine);
        let config: toml::Table = toml::from_str(&text).unwrap();
        let period = config["plugins"]["io.containerd.cri.v1.runtime"].get("stats_collect_period");
        assert_eq!(period.and_then(toml::Value::as_str), expected, "2.{minor}, {machine:?}");
    }
}

#[test]
fn docker_gets_the_registries_their_cas_and_logins() {
    let spec = spec("worker");
    let kubernetes = spec.kubernetes().unwrap();
    has(
        &docker::config(kubernetes, false),
        &[
            "\"native.cgroupdriver=systemd\"",
            "\"containerd-namespace\": \"k8s.io\"",
            "\"containerd-snapshotter\": true",
            "\"bridge\": \"none\"",
            "\"iptables\": false",
            "\"max-size\": \"10m\"",
            "\"insecure-registries\": [\n    \"plain.kang.org:5000\"\n  ]",
            "\"registry-mirrors\": [\n    \"https://docker.m.daocloud.io\"\n  ]",
        ],
    );
    let trust: BTreeMap<PathBuf, String> = docker::trust(kubernetes).into_iter().collect();
    let paths: Vec<&Path> = trust.keys().map(PathBuf::as_path).collect();
    let [hub, harbor] = ["docker.io/hosts.toml", "harbor.kang.org/ca.crt"]
        .map(|name| Path::new("/etc/docker/certs.d").join(name));
    assert_eq!(paths, [hub.as_path(), harbor.as_path()]);
    has(
        &trust[&hub],
        &["\n[host.\"https://docker.m.daocloud.io\"]\ncapabilities = [\"pull\", \"resolve\"]\n"],
    );
    has(&trust[&harbor], &["-----BEGIN CERTIFICATE-----\nMIIBizCCATGg"]);
    let logins = runtime::registries::registry_credentials(kubernetes).expect("harbor has a login");
    has(&logins, &["\"harbor.kang.org\": {\n      \"auth\": \"YWRtaW46ZHVtbXkiaGFyYm9y\"\n    }"]);
}

#[test]
fn crio_gets_mirrors_in_their_order_and_the_file_of_logins() {
    let spec = spec("crio");
    let kubernetes = spec.kubernetes().unwrap();
    has(
        &crio::config(kubernetes, PAUSE, false),
        &[
            "\ncgroup_manager = \"systemd\"\nconmon_cgroup = \"pod\"\n",
            "\npause_image = \"registry.k8s.io/pause:3.10\"\n",
            "\nglobal_auth_file = \"/var/lib/kubelet/config.json\"\n",
        ],
    );
    has(
        &crio::registries(kubernetes),
        &[
            r#"
[[registry]]
prefix = "docker.io"
location = "docker.io"
insecure = false

[[registry.mirror]]
location = "docker.m.daocloud.io"
insecure = false

[[registry.mirror]]
location = "harbor.kang.org/dockerhub"
insecure = false
"#,
            r#"
prefix = "plain.kang.org:5000"
location = "plain.kang.org:5000"
insecure = true

[[registry.mirror]]
location = "plain.kang.org:5000"
insecure = true
"#,
        ],
    );
}

#[test]
fn a_machines_own_kubelet_settings_win_over_the_clusters() {
    let spec = spec("worker");
    has(
        &render::kubelet_patch(spec.kubernetes().unwrap()).expect("it has settings of its own"),
        &[
            "\n  \"memory.available\": \"200Mi\"\n  \"nodefs.available\": \"10%\"\n",
            "\nmaxPods: 200\n",
            "\nreservedMemory:\n- \"limits\":\n    \"memory\": \"1Gi\"\n  \"numaNode\": 0\n",
        ],
    );
}

#[test]
fn nginx_leads_to_every_api_server_and_answers_the_watcher() {
    let own = spec("load-balancer-nginx");
    has(
        &render::nginx(&own),
        &[
            "\nload_module /usr/lib/nginx/modules/ngx_stream_module.so;\n",
            "\n        least_conn;\n",
            "\n        server 10.0.0.101:6443 max_fails=1 fail_timeout=5s; # master1.kang.org\n",
            "\n        server 10.0.0.103:6443 max_fails=1 fail_timeout=5s; # master3.kang.org\n",
            "\n        include /var/lib/kindling/nginx-servers.conf*;\n",
            "\n        listen 10.0.0.10:6443 so_keepalive=30s:10s:3;\n        proxy_pass control-planes;\n",
            "\n        proxy_connect_timeout 500ms;\n",
            "\n        proxy_timeout 4h;\n",
            "\n        listen 127.0.0.1:8888;\n        location = /healthz {\n            return 200;\n",
        ],
    );
    has(&render::watched(&own).expect("it holds the VIP"), &["\nproxy = \"nginx\"\n"]);
    has(&render::nginx(&spec("stacked-nginx")), &["\n        listen 10.0.0.10:8443 "]);
}

#[test]
fn the_proxy_on_a_control_plane_binds_the_vip_beside_the_api_server() {
    let spec = spec("stacked-haproxy");
    has(
        &render::haproxy(&spec),
        &[
            "\n    bind 10.0.0.10:8443 transparent\n",
            "\n    server cp2 10.0.0.12:6443 check-sni cp2 verifyhost cp2\n",
        ],
    );
    has(&render::sysctl_conf(&spec, false), &["\nnet.ipv4.ip_forward = 1\nnet.ipv4.ip_nonlocal_bind = 1\n"]);
    has(
        &render::keepalived(&spec, "eth0"),
        &[
            "\n    priority 99\n    advert_int 1.00\n",
            "\n    unicast_src_ip 10.0.0.12\n",
            "\n        10.0.0.11 min_ttl 255\n        10.0.0.13 min_ttl 255\n",
        ],
    );
}

#[test]
fn a_quote_in_the_password_of_haproxys_page_ends_no_word() {
    let mut spec = spec("load-balancer");
    let Role::LoadBalancer(role) = &mut spec.role else { panic!("it is none") };
    role.proxy.stats_password = Some(Secret::new("dummy'stats"));
    has(&render::haproxy(&spec), &[r"    user kindling insecure-password 'dummy'\''stats'"]);
}

#[test]
fn the_watcher_checks_what_the_vip_leads_to() {
    let watched = |case| render::watched(&spec(case));
    let api_server = watched("stacked-direct").expect("there are others");
    has(&api_server, &["\ncheck = \"api-server\"\naddress = \"10.0.0.11:6443\"\n"]);
    let proxy = watched("stacked-haproxy").expect("there are others");
    has(&proxy, &["\ncheck = \"proxy\"\naddress = \"127.0.0.1:8888\"\n", "\nproxy = \"haproxy\"\n"]);
    assert_eq!(watched("stacked-single"), None, "no other machine could hold the VIP");
}

#[test]
fn keepalived_without_peers_neither_tracks_its_weight_nor_sends_to_anyone() {
    let text = render::keepalived(&spec("stacked-single"), "eth0");
    has(&text, &["\n    priority 100\n    advert_int 0.20\n", "\n        10.0.0.10/32 dev eth0\n"]);
    for word in ["track_file", "vrrp_notify_fifo", "unicast"] {
        assert!(!text.contains(word), "{word} in\n{text}");
    }
}

#[test]
fn emulated_machines_advertise_the_vip_less_often() {
    let slow = emulated::suit(spec("load-balancer"), true);
    has(&render::keepalived(&slow, "eth0"), &["\n    advert_int 3.00\n"]);
}

const NEW: ClusterState<'_> = ClusterState::New { token: "5e1f-1" };

#[test]
fn etcds_settings_go_by_its_version_and_a_member_that_comes_back_finds_a_cluster() {
    let spec = spec("etcd");
    let role = spec.etcd().unwrap();
    let file = |version, state| {
        render::etcd(&spec, &role.members, EtcdVersion::read(version).unwrap(), &role.args, state)
    };
    has(
        &file("3.6.8", ClusterState::Existing),
        &[
            "\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
            "\nETCD_FEATURE_GATES=\"InitialCorruptCheck=true\"\n",
        ],
    );
    has(
        &file("3.5.24", NEW),
        &[
            "\nETCD_INITIAL_CLUSTER_TOKEN=\"5e1f-1\"\nETCD_INITIAL_CLUSTER_STATE=\"new\"\n",
            "\nETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=\"true\"\n",
            "\nETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL=\"5s\"\n",
        ],
    );
}

#[test]
fn an_emulated_machine_gets_more_time_and_the_operators_own_flags_win() {
    let own = spec("behind-load-balancer");
    assert_eq!(emulated::suit(own.clone(), false), own, "a real machine gets what its role file says");
    let slow = emulated::suit(own, true);
    assert_eq!(
        (slow.deadlines.cluster, slow.deadlines.kubeadm, slow.deadlines.ready),
        (5400, 2700, 2700),
        "three times the defaults"
    );
    let role = slow.control_plane().unwrap();
    let flag = |args: &BTreeMap<String, String>, name: &str| args.get(name).cloned();
    assert_eq!(flag(&role.arguments.api_server_args, "event-ttl").as_deref(), Some("24h"));
    assert_eq!(
        flag(&role.arguments.api_server_args, "enable-priority-and-fairness").as_deref(),
        Some("false")
    );
    // One of ours beside the operator's might not fit them.
    assert_eq!(
        flag(&role.arguments.controller_manager_args, "leader-elect-lease-duration").as_deref(),
        Some("60s")
    );
    assert_eq!(flag(&role.arguments.controller_manager_args, "leader-elect-retry-period"), None);
    assert_eq!(flag(&role.arguments.scheduler_args, "leader-elect-lease-duration"), None);

    let mut patient = spec("stacked-single");
    patient.deadlines.kubeadm = 4000;
    let slow = emulated::suit(patient, true);
    assert_eq!(slow.deadlines.kubeadm, 4000, "what is longer already stays");
    let role = slow.control_plane().unwrap();
    assert_eq!(flag(&role.arguments.scheduler_args, "leader-elect-lease-duration").as_deref(), Some("120s"));
    assert_eq!(flag(&role.arguments.etcd_args, "election-timeout").as_deref(), Some("5000"));

    let mut member = spec("etcd");
    let Role::Etcd(role) = &mut member.role else { panic!("no member of an external etcd") };
    role.args.clear();
    let slow = emulated::suit(member, true);
    assert_eq!(flag(&slow.etcd().unwrap().args, "heartbeat-interval").as_deref(), Some("500"));
}

/// etcd 3.6 ends where a flag stands beside its experimental name.
#[test]
fn etcd_is_not_told_twice_what_the_operator_says_by_an_experimental_name() {
    let spec = spec("etcd");
    let role = spec.etcd().unwrap();
    let version = EtcdVersion::read("3.6.8").unwrap();
    let file = |flag: &str, value: &str| {
        let own = BTreeMap::from([(flag.to_owned(), value.to_owned())]);
        render::etcd(&spec, &role.members, version, &own, NEW)
    };
    let text = file("experimental-initial-corrupt-check", "false");
    assert!(text.contains("ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=\"false\"\n"), "{text}");
    assert!(
        !text.contains("FEATURE_GATES") && text.contains("ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL"),
        "{text}"
    );
    let text = file("experimental-watch-progress-notify-interval", "10s");
    assert!(text.contains("ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL=\"10s\"\n"), "{text}");
    assert!(!text.contains("ETCD_WATCH_PROGRESS") && text.contains("InitialCorruptCheck=true"), "{text}");
    let text = file("experimental-compact-hash-check-enabled", "true");
    assert!(text.contains("InitialCorruptCheck=true"), "another gate: {text}");
}

#[test]
fn the_sandbox_image_goes_by_the_version_where_kubeadm_could_not_be_asked() {
    for (version, image) in [
        ("v1.32.3", "registry.k8s.io/pause:3.10\""),
        ("v1.33.0", "registry.k8s.io/pause:3.10\""),
        ("v1.34.4", "registry.k8s.io/pause:3.10.1\""),
        ("v1.35.4", "registry.k8s.io/pause:3.10.1\""),
        ("v1.36.3", "registry.k8s.io/pause:3.10.2\""),
        ("v1.37.2", "registry.k8s.io/pause:3.10.2\""),
    ] {
        let spec = control_plane(version, "containerd");
        let facts = node::system::facts::Facts { containerd: Some((1, 7)), ..Default::default() };
        let steps = runtime::steps(&spec, spec.kubernetes().unwrap(), &facts);
        let files = steps.iter().flat_map(|step| step.files());
        assert!(files.into_iter().any(|file| file.content.contains(image)), "{version}");
    }
}

/// In the words of Go's reader, which leaves the proxy out for what it finds in NO_PROXY.
#[test]
fn each_runtime_asks_registries_through_the_proxy_and_its_cluster_without() {
    for runtime_name in ["containerd", "docker", "crio"] {
        let role = role_file("external")
            .replace("runtime = \"containerd\"", &format!("runtime = \"{runtime_name}\""));
        let proxies = "[network]\nhttps_proxy = \"http://proxy.kang.org:3128\"\nno_proxy = [\".kang.example\"]\nextra_hosts = { \"harbor.corp.local\" = \"10.9.0.5\" }";
        let files = |role: String| {
            let spec = parse(role);
            let facts = node::system::facts::Facts { containerd: Some((2, 0)), ..Default::default() };
            let steps = runtime::steps(&spec, spec.kubernetes().unwrap(), &facts);
            let files = steps
                .iter()
                .flat_map(|step| step.files())
                .filter(|file| file.path.ends_with("runtime-proxy.env"));
            files.map(|file| file.content.clone()).collect::<Vec<_>>()
        };
        assert_eq!(files(role.clone()), [""; 0], "{runtime_name}");
        let [text] = &files(role.replacen("[network]", proxies, 1))[..] else {
            panic!("one file for {runtime_name}")
        };
        let line =
            |name: &str| text.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default().to_owned();
        assert_eq!(line("HTTPS_PROXY="), "http://proxy.kang.org:3128");
        assert_eq!(line("HTTP_PROXY="), "");
        let without = line("NO_PROXY=");
        for what in [
            "localhost",
            "127.0.0.0/8",
            "10.0.0.0/24",
            "10.244.0.0/16",
            "10.96.0.0/12",
            ".svc",
            ".cluster.local",
            ".kang.example",
            "harbor.corp.local",
        ] {
            assert!(without.split(',').any(|known| known == what), "{what} is not in {without}");
        }
    }
}

#[test]
fn the_manifest_of_an_add_on_gets_the_clusters_values() {
    let text = "pods: @PODS@\nservices: @SERVICES@\nimage: @IMAGE_REPOSITORY@/a:1\nother: @OTHER@\n";
    let substituted = |case: &str| render::substitute(text, spec(case).kubernetes().unwrap());
    assert_eq!(
        substituted("behind-load-balancer"),
        "pods: 10.244.0.0/16\nservices: 10.96.0.0/12\n\
         image: registry.aliyuncs.com/google_containers/a:1\nother: @OTHER@\n"
    );
    assert!(substituted("external").contains("image: registry.k8s.io/a:1"));
    let backend = |flannel: &str| {
        let spec = parse(role_file("behind-load-balancer").replacen(
            "[network]",
            &format!("{flannel}\n[network]"),
            1,
        ));
        render::substitute("@FLANNEL_BACKEND@", spec.kubernetes().unwrap())
    };
    assert_eq!(backend(""), "{\"Port\":8472,\"Type\":\"vxlan\"}");
    assert_eq!(backend("[flannel]\nvxlan_port = 4789\n"), "{\"Port\":4789,\"Type\":\"vxlan\"}");
    assert_eq!(backend("[flannel]\nbackend = \"host-gw\"\n"), "{\"Type\":\"host-gw\"}");
}

#[test]
fn stored_role_file_with_a_stray_percent_sign_in_a_mirror_only_warns() {
    let entry = "\n[[registries]]\nhost = \"a.test\"\nmirrors = [\"https://b.test/100%\"]\n";
    let (_, warnings) = NodeSpec::parse(Source::new("role.toml", role_file("external") + entry)).unwrap();
    assert!(warnings.to_string().contains("`%25`"), "{warnings}");
}
