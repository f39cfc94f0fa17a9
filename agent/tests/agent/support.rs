//! A cluster's nodes on hosts in memory. Shared by several test programs, none of which uses all of it.
#![allow(dead_code)]

use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use host::fake::Fake;
use model::pki::Pair;
use model::role::etcd_version::EtcdVersion;
use model::role::types::{RuntimeName, Secret};
use model::role::{Kubernetes, NodeSpec, Registry, Role};
use model::status::{ConsoleLine, Status};
use model::text::input::Source;
use node::bootstrap::apply::apply;
use node::bootstrap::plan::plan;
use node::system::console::Observer;
use node::system::facts::{Facts, Interface};
use node::system::status_record::load;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair};
use time::{Duration, OffsetDateTime};
use workstation::project::cluster_file::Cluster;
use workstation::project::secrets::Secrets;
use workstation::project::seeds;

pub fn secrets() -> &'static Secrets {
    static SECRETS: OnceLock<Secrets> = OnceLock::new();
    SECRETS.get_or_init(|| {
        let now = OffsetDateTime::now_utc();
        let secrets = Secrets::generate(now).expect("keys can be made");
        let ca = || authority(now);
        Secrets { ca: ca(), front_proxy_ca: ca(), etcd_ca: ca(), ..secrets }
    })
}

/// A CA that signs within a tenth of the time that one of RSA takes: thousands of machines have it sign.
pub fn authority(now: OffsetDateTime) -> Pair {
    let key = KeyPair::generate().expect("P-256");
    let mut params = CertificateParams::default();
    (params.not_before, params.not_after) = (now - Duration::hours(1), now + Duration::days(3650));
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "kubernetes");
    let certificate = params.self_signed(&key).expect("its own key");
    let own = "what rcgen writes is PEM";
    Pair { certificate: certificate.pem().parse().expect(own), key: key.serialize_pem().parse().expect(own) }
}

const NEWEST: &str = "v1.37.2";
const CLUSTER: &str = r#"
version = 1
name = "test"
kubernetes = "v1.37.2"
[endpoint]
host = "kubeapi.test"
vip = "10.0.0.10"
by = "ENDPOINT"
port = PORT
[network]
gateway = "10.0.0.2"
ntp = ["ntp.test"]
timezone = "Asia/Shanghai"
[nodes]
cp1 = { role = "control-plane", address = "10.0.0.11/24" }
cp2 = { role = "control-plane", address = "10.0.0.12/24" }
cp3 = { role = "control-plane", address = "10.0.0.13/24" }
w1 = { role = "worker", address = "10.0.0.21/24", labels = { zone = "a" } }
"#;

/// `cp2@v1.32.3` is cp2 of a cluster of that version; without one it is the newest.
fn split(node: &str) -> (&str, &str) {
    node.split_once('@').unwrap_or((node, NEWEST))
}

/// `xcp1` is cp1 of the same cluster with an external etcd.
pub fn cluster(node: &str, proxy: &str) -> Cluster {
    let proxy = format!("proxy = \"{proxy}\"");
    let (node, version) = split(node);
    let text = if node.starts_with("etcd") || node.starts_with('x') {
        CLUSTER.replace("ENDPOINT", "stacked").replace("PORT", "6443")
            + "etcd1 = { role = \"etcd\", address = \"10.0.0.41/24\" }\n\
               etcd2 = { role = \"etcd\", address = \"10.0.0.42/24\" }\n\
               etcd3 = { role = \"etcd\", address = \"10.0.0.43/24\" }\n"
    } else if node.starts_with("ha") {
        CLUSTER.replace("ENDPOINT", "load-balancer").replace("PORT", &format!("6443\n{proxy}"))
            + "ha1 = { role = \"load-balancer\", address = \"10.0.0.31/24\" }\n\
               ha2 = { role = \"load-balancer\", address = \"10.0.0.32/24\" }\n"
    } else {
        CLUSTER.replace("ENDPOINT", "stacked").replace("PORT", &format!("8443\n{proxy}"))
    };
    let text = text.replace(NEWEST, version);
    Cluster::parse(Source::new("cluster.toml", text)).unwrap_or_else(|e| panic!("{e}")).0
}

pub fn spec(node: &str) -> NodeSpec {
    spec_with(node, "haproxy")
}

/// With this in front of the API servers.
pub fn spec_with(node: &str, proxy: &str) -> NodeSpec {
    let cluster = cluster(node, proxy);
    let node = cluster.node(split(node).0.trim_start_matches('x')).expect("the node is in the cluster");
    let role = seeds::role_file(&cluster, secrets(), node).to_toml();
    NodeSpec::parse(Source::new("role.toml", role)).unwrap_or_else(|e| panic!("{e}")).0
}

pub fn facts(spec: &NodeSpec, host: &Fake) -> Facts {
    let record = load(host).ok().flatten();
    let interface = Interface {
        name: "eth0".into(),
        mac: None,
        up: true,
        addresses: vec![ipnet::Ipv4Net::new(spec.address(), 24).expect("24 is a prefix")],
    };
    Facts {
        interfaces: vec![interface],
        cpus: 2,
        memory_mb: 2048,
        machine_id: Some("0123456789abcdef0123456789abcdef".into()),
        kubeadm: spec.kubernetes().map(|kubernetes| kubernetes.version),
        containerd: Some((1, 7)),
        etcd: EtcdVersion::read("3.7.0"),
        addons: vec!["flannel".into()],
        kindling_began: record.is_some(),
        joined: record.as_ref().is_some_and(Status::has_joined),
        joined_with: record.map(|status| status.joined).unwrap_or_default(),
        ..Facts::default()
    }
}

#[derive(Default)]
pub struct Told(pub Vec<String>);

impl Observer for Told {
    fn on_line(&mut self, line: &ConsoleLine) {
        // Without the space by which work is told from waits.
        self.0.push(line.to_string().trim_end().to_owned());
    }
}

pub fn run(spec: &NodeSpec, host: &Fake) -> Status {
    run_told(spec, host).0
}

/// The outcome, and what was said on the way to it.
pub fn run_told(spec: &NodeSpec, host: &Fake) -> (Status, Told) {
    let (facts, mut told) = (facts(spec, host), Told::default());
    let status = apply(spec, &facts, &plan(spec, &facts), host, &mut told);
    (status, told)
}

/// The role file of a node, as cloud-init writes it and keeps it.
pub fn role_text(node: &str) -> String {
    static TEXTS: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());
    let render = || {
        let cluster = cluster(node, "haproxy");
        let node = cluster.node(split(node).0.trim_start_matches('x')).expect("the node is in the cluster");
        seeds::role_file(&cluster, secrets(), node).to_toml()
    };
    // Thousands of machines are made of few texts.
    TEXTS
        .lock()
        .expect("no thread panics with the lock")
        .entry(node.to_owned())
        .or_insert_with(render)
        .clone()
}

pub fn cloud_init(host: &Fake, node: &str) {
    let text = role_text(node);
    let content = STANDARD.encode(&text);
    let user_data = format!("#cloud-config\nwrite_files:\n- encoding: \"b64\"\n  content: \"{content}\"\n");
    host.put("/etc/kindling/role.toml", &text);
    host.put("/var/lib/cloud/instances/i-1/user-data.txt", &user_data);
    host.put("/var/lib/cloud/instances/i-1/obj.pkl", &format!("\u{1}X\u{1}{user_data}\u{2}"));
    // Some hypervisors hand it over in base64, and an older render wrote the file as it is.
    let lines = |text: &str| text.lines().map(|line| format!("      {line}\n")).collect::<String>();
    host.put("/var/lib/cloud/instances/i-1/vendor-data.txt", &format!("#cloud-config\n{}", lines(&text)));
    host.put("/var/lib/cloud/seed/nocloud/user-data", &STANDARD.encode(&user_data));
    host.put("/var/lib/cloud/data/instance-id", "i-1\n");
    let json =
        serde_json::json!({ "write_files": [{ "content": content }, { "content": text }] }).to_string();
    host.put("/run/cloud-init/combined-cloud-config.json", &json);
    host.put("/run/cloud-init/instance-data-sensitive.json", "{}");
}

pub fn machine(node: &str) -> Fake {
    let host = Fake::new();
    cloud_init(&host, node);
    let (node, version) = split(node);
    host.kubeadm.set(Some(version.parse().expect("a version")));
    // A worker and a joining control plane find a cluster that others made.
    let joins = matches!(node, "cp2" | "xcp2" | "w1");
    host.cluster_is_up.set(joins);
    if joins {
        host.cluster.borrow_mut().members = vec![("cp1".into(), "https://10.0.0.11:2380".into())];
    }
    host.etcd_is_up.set(node.starts_with('x'));
    host
}

/// What a machine with a kubelet has of Kubernetes.
pub fn kubernetes(spec: &mut NodeSpec) -> Option<&mut Kubernetes> {
    match &mut spec.role {
        Role::ControlPlane(role) => Some(&mut role.kubernetes),
        Role::Worker(kubernetes) => Some(kubernetes),
        Role::LoadBalancer(_) | Role::Etcd(_) => None,
    }
}

pub fn with_runtime(node: &str, runtime: RuntimeName) -> NodeSpec {
    let mut spec = spec(node);
    kubernetes(&mut spec).unwrap_or_else(|| panic!("{node} has no runtime")).runtime = runtime;
    spec
}

/// A registry that wants a login, by a CA of its own.
pub fn registry_with_login(host: &str) -> Registry {
    Registry {
        host: host.to_owned(),
        mirrors: Vec::new(),
        insecure: false,
        plain_http: false,
        ca: Some(secrets().ca.certificate.parse().expect("a certificate")),
        username: Some("admin".into()),
        password: Some(Secret::new("a password".to_owned())),
    }
}
