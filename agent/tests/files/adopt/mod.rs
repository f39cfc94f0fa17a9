//! `kindling adopt` against prepared API responses. The suite `adopt` migrates a real cluster.

mod foreign;

use std::collections::BTreeMap;
use std::fs;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::{Value, json};
use time::OffsetDateTime;

use crate::support::{Scratch, cluster, dummies};
use host::api::read::Reader;
use host::kube::KubeError;
use model::identity::Part;
use workstation::adopt::{self, Site};
use workstation::client::migration::Migration;
use workstation::client::node_api::{Cause, NodeError};
use workstation::project::secrets::Secrets;
use workstation::project::seeds::hypervisor::Target;
use workstation::project::{cluster_file, seeds};

static KEYS: std::sync::LazyLock<Secrets> =
    std::sync::LazyLock::new(|| Secrets::generate(OffsetDateTime::now_utc()).unwrap());

/// What a kubelet 1.32.3 reported, with the hardened settings changed back to their defaults.
static KUBELET: std::sync::LazyLock<Value> = std::sync::LazyLock::new(|| {
    serde_json::from_str(include_str!("../../data/survey/configz.json")).unwrap()
});

const ENCRYPTION: &str = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources: [{providers: [{aescbc: {keys: [{name: a, secret: canary}]}}]}]\n";

/// Two control plane nodes and a worker. The fields are named after the objects that they become.
struct Existing {
    config: Value,
    kubelet: Value,
    /// The additional flags of each control plane node, by component.
    flags: [BTreeMap<&'static str, Vec<&'static str>>; 2],
    own_kubelet: Value,
    token_keys: Vec<String>,
    nodes: Vec<Value>,
    /// The pods besides the control plane's.
    pods: Vec<Value>,
    /// The command line: `--vip`, and each `--load-balancer`.
    vip: Option<&'static str>,
    load_balancers: Vec<(&'static str, &'static str)>,
    scratch: Scratch,
}

fn node(name: &str, address: u8, labels: Value) -> Value {
    let status = json!({
        "addresses": [{ "type": "InternalIP", "address": format!("10.0.0.{address}") }],
        "conditions": [{ "type": "Ready", "status": "True" }],
        "nodeInfo": { "containerRuntimeVersion": "containerd://2.1.0" },
    });
    json!({ "metadata": { "name": name, "uid": "1", "labels": labels }, "status": status })
}

fn nodes() -> [Value; 3] {
    let role = json!({ "node-role.kubernetes.io/control-plane": "" });
    [
        node("cp1", 11, role.clone()),
        node("cp2", 12, role),
        node("w1.example.org", 21, json!({ "zone": "a", "node-role.kubernetes.io/worker": "" })),
    ]
}

impl Existing {
    fn new() -> Self {
        let scratch = Scratch::new();
        fs::create_dir_all(scratch.path("copy/pki/etcd")).unwrap();
        let pairs = Part::CAS
            .map(|part| (part, [&*KEYS.authority(part).certificate, KEYS.authority(part).key.expose()]));
        let account = &KEYS.service_account;
        for (part, texts) in
            pairs.into_iter().chain([(Part::ServiceAccount, [&*account.public, account.key.expose()])])
        {
            part.files()
                .into_iter()
                .zip(texts)
                .for_each(|(name, text)| drop(scratch.write(&format!("copy/pki/{name}"), text)));
        }
        let der = STANDARD
            .decode(String::from_iter(account.public.lines().filter(|it| !it.starts_with("---"))))
            .unwrap();
        let hex = model::digest::sha256(der);
        let digest =
            Vec::from_iter((0..64).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()));
        Self {
            config: json!({
                "apiVersion": "kubeadm.k8s.io/v1beta4", "clusterName": "kubernetes", "kubernetesVersion": "v1.37.2", "controlPlaneEndpoint": "api.test:6443",
                "networking": { "dnsDomain": "cluster.local", "podSubnet": "10.244.0.0/16", "serviceSubnet": "10.96.0.0/12" },
            }),
            kubelet: json!({ "cgroupDriver": "systemd", "clusterDNS": ["10.96.0.10"], "syncFrequency": "0s", "logging": { "verbosity": 0 } }),
            flags: Default::default(),
            own_kubelet: json!({}),
            token_keys: vec![URL_SAFE_NO_PAD.encode(digest)],
            nodes: nodes().into(),
            pods: Vec::new(),
            vip: Some("10.0.0.10"),
            load_balancers: Vec::new(),
            scratch,
        }
    }

    fn with_flags(mut self, component: &'static str, flags: &[&'static str]) -> Self {
        self.flags.iter_mut().for_each(|it| it.entry(component).or_default().extend(flags));
        self
    }

    fn with_file(self, name: &str, text: &str) -> Self {
        self.scratch.write(&format!("copy/{name}"), text);
        self
    }

    fn pods(&self) -> Vec<Value> {
        let pod = |n: usize, component: &str| {
            let (node, flags) =
                (format!("cp{}", n + 1), self.flags[n].get(component).cloned().unwrap_or_default());
            let probe = json!({ "initialDelaySeconds": 10, "periodSeconds": 10, "timeoutSeconds": 15, "failureThreshold": 8 });
            let requests = match component {
                "kube-apiserver" => json!({ "cpu": "250m" }),
                "etcd" => json!({ "cpu": "100m", "memory": "100Mi" }),
                _ => json!({ "cpu": "200m" }),
            };
            let container = json!({
                "resources": { "requests": requests }, "livenessProbe": probe, "startupProbe": probe,
                "name": component, "image": format!("registry.k8s.io/{component}:v1.37.2"), "command": ([vec![component], flags].concat()),
                "volumeMounts": [{ "name": "own", "mountPath": "/config" }],
            });
            json!({
                "metadata": { "name": format!("{component}-{node}"), "labels": { "component": component }, "annotations": { "kubernetes.io/config.mirror": "1" } },
                "spec": { "nodeName": node, "dnsPolicy": "ClusterFirst", "containers": [container], "volumes": [{ "name": "own", "hostPath": { "path": "/etc/kubernetes" } }] },
            })
        };
        (0..2)
            .flat_map(|n| {
                ["kube-apiserver", "kube-controller-manager", "etcd"].map(|component| pod(n, component))
            })
            .chain(self.pods.clone())
            .collect()
    }

    /// Returns the summary, or the refusal.
    fn adopt(&self, dry_run: bool) -> Result<String, String> {
        let (gateways, vip) = (vec!["10.0.0.2/24".parse().unwrap()], self.vip.map(|it| it.parse().unwrap()));
        let site = Site {
            name: None,
            gateways,
            vip,
            serves_cluster: |address, _| address.to_string() == "10.0.0.10:6443",
            load_balancers: self
                .load_balancers
                .iter()
                .map(|(name, ip)| (name.parse().unwrap(), ip.parse().unwrap()))
                .collect(),
            dns: Vec::new(),
            copy: self.scratch.path("copy"),
        };
        let summary = adopt::prepare(self, &site)
            .and_then(|it| it.write(&self.scratch.path("new"), Vec::new(), dry_run));
        summary.map(|it| it.to_string()).map_err(|error| error.cause())
    }

    fn written(&self, name: &str) -> String {
        fs::read_to_string(self.scratch.path("new").join(name)).unwrap()
    }
}

impl Reader for Existing {
    fn text(&self, path: &str) -> Result<String, KubeError> {
        let map = |key: &str, text: String| json!({ "metadata": { "name": "a", "uid": "1" }, "data": { key: text } });
        let ca = json!({ "clusters": [{ "cluster": { "certificate-authority-data": STANDARD.encode(&*KEYS.ca.certificate) } }] });
        let response = match path.split('?').next().unwrap().rsplit('/').next().unwrap() {
            "kubeadm-config" => map("ClusterConfiguration", self.config.to_string()),
            "kubelet-config" => map("kubelet", self.kubelet.to_string()),
            "cluster-info" => map("kubeconfig", ca.to_string()),
            "extension-apiserver-authentication" => {
                map("requestheader-client-ca-file", KEYS.front_proxy_ca.certificate.to_string())
            }
            "jwks" => {
                json!({ "keys": Vec::from_iter(self.token_keys.iter().map(|id| json!({ "kid": id }))) })
            }
            "configz" => {
                let mut config = KUBELET.clone();
                config.as_object_mut().unwrap().extend(
                    self.kubelet
                        .as_object()
                        .cloned()
                        .unwrap()
                        .into_iter()
                        .filter(|(key, _)| ["podPidsLimit", "failSwapOn"].contains(&key.as_str())),
                );
                let own = self.own_kubelet.as_object().filter(|_| path.contains("/w1"));
                config.as_object_mut().unwrap().extend(own.cloned().unwrap_or_default());
                json!({ "kubeletconfig": config })
            }
            "nodes" => json!({ "items": self.nodes }),
            "pods" => json!({ "items": self.pods() }),
            "services" => {
                json!({ "items": [{ "metadata": { "namespace": "web", "name": "ingress" }, "spec": { "type": "LoadBalancer" } }] })
            }
            "persistentvolumes" => json!({ "items": [] }),
            _ => {
                let address = host::route::Target::new("api.test", 6443);
                return Err(KubeError::Status {
                    address,
                    status: 404,
                    path: path.into(),
                    message: String::new(),
                });
            }
        };
        Ok(response.to_string())
    }
}

#[test]
fn flags_files_and_kubelet_settings_reach_a_seed_that_only_joins() {
    let admission = "apiVersion: apiserver.config.k8s.io/v1\nkind: AdmissionConfiguration\nplugins: [{name: EventRateLimit, path: limits.yaml}]\n";
    let mut existing = Existing::new()
        .with_flags(
            "kube-apiserver",
            &[
                "--encryption-provider-config=/config/enc.yaml",
                "--admission-control-config-file=/srv/admission.yaml",
            ],
        )
        .with_flags(
            "kube-apiserver",
            &["--event-ttl", "7h", "--secure-port=6443", "--service-account-issuer=https://issuer.test"],
        )
        .with_flags("kube-controller-manager", &["--node-cidr-mask-size=25", "--controllers=*,-ttl"])
        .with_file("enc.yaml", ENCRYPTION)
        .with_file("admission.yaml", admission)
        .with_file("limits.yaml", "kind: Configuration\n");
    existing.flags[0].entry("etcd").or_default().push("--log-level=warn");
    existing.kubelet["podPidsLimit"] = 5000.into();
    existing.kubelet["failSwapOn"] = false.into();
    existing.own_kubelet = json!({ "maxPods": 150, "syncFrequency": "2m0s" });

    let preview = existing.adopt(true).unwrap();
    assert!(!existing.scratch.path("new").exists() && preview.contains("would write"));
    let summary = existing.adopt(false).unwrap();
    for omitted in [
        "controller_manager_args.controllers",
        "etcd_args.log-level: the flag differs",
        "kubelet.failSwapOn",
        "labels.node-role.kubernetes.io/worker",
    ] {
        assert!(
            summary.contains(omitted) && existing.written("cluster.toml").contains(omitted),
            "{omitted}: {summary}"
        );
    }
    assert!(
        existing.written("secrets.toml").contains("canary")
            && !(summary + &existing.written("cluster.toml")).contains("canary")
    );
    assert!(existing.written("files/admission.yaml").contains("/etc/kubernetes/files/limits.yaml"));

    let (cluster, _) = cluster_file::load(&existing.scratch.path("new/cluster.toml")).unwrap();
    let source = model::text::input::Source::new("secrets.toml", existing.written("secrets.toml"));
    let (secrets, _) = Secrets::parse(source, Some(&cluster), OffsetDateTime::now_utc()).unwrap();
    assert_eq!(secrets.identity(), KEYS.identity());
    let role = seeds::role_file(&cluster, &secrets, cluster.node("cp1").unwrap());
    let control_plane = role.control_plane.as_ref().unwrap();
    assert!(
        role.adopted
            && role.version == 4
            && control_plane.joins
            && role.images.addons.is_empty()
            && !role.setup.kube_proxy.enabled
    );
    assert_eq!(
        json!(control_plane.arguments),
        json!({
            "api_server_args": {
                "admission-control-config-file": "/etc/kubernetes/files/admission.yaml", "encryption-provider-config": "/etc/kubernetes/files/enc.yaml",
                "event-ttl": "7h", "service-account-issuer": "https://issuer.test",
            },
            "controller_manager_args": { "node-cidr-mask-size-ipv4": "25" },
        })
    );
    assert!(role.setup.component_files().iter().any(|it| it.content == ENCRYPTION));
    assert_eq!(json!(role.kubelet), json!({ "podPidsLimit": 5000 }));
    let worker = &cluster.node("w1.example.org").unwrap().settings;
    assert_eq!(
        json!(worker),
        json!({ "labels": { "zone": "a" }, "kubelet": { "maxPods": 150, "syncFrequency": "2m0s" } })
    );
    assert!(adopt::check_unused(&existing.scratch.path("new")).is_err());
}

#[test]
fn unsafe_cluster_is_refused_with_all_reasons_and_nothing_is_written() {
    let edited = |edit: &dyn Fn(&mut Existing)| {
        let mut existing = Existing::new();
        edit(&mut existing);
        existing
    };
    let with_flag = |flag| Existing::new().with_flags("kube-apiserver", &[flag]);
    let encrypted = || with_flag("--encryption-provider-config=/config/enc.yaml");
    for (existing, reasons) in [
        (
            edited(&|it| it.config["controlPlaneEndpoint"] = Value::Null),
            &["controlPlaneEndpoint: the cluster has none"][..],
        ),
        (
            edited(&|it| it.config["controlPlaneEndpoint"] = "10.0.0.11:6443".into()),
            &["the endpoint is node cp1"],
        ),
        (edited(&|it| it.config["apiVersion"] = "kubeadm.k8s.io/v1beta1".into()), &["v1beta4"]),
        (
            edited(&|it| it.config["kubernetesVersion"] = "v1.36.3".into()),
            &["cp1: the API server runs", "cp2: the API server runs"],
        ),
        (edited(&|it| it.config["etcd"]["external"] = json!({})), &["external etcd"]),
        (edited(&|it| it.config["networking"]["podSubnet"] = Value::Null), &["no pod CIDR"]),
        (edited(&|it| it.kubelet["cgroupDriver"] = "cgroupfs".into()), &["kubelet.cgroupDriver"]),
        (
            edited(&|it| it.token_keys.push("other".into())),
            &["service account key: the cluster trusts more than one"],
        ),
        (edited(&|it| it.token_keys[0] = "other".into()), &["sa.pub is not the one"]),
        (
            edited(&|it| fs::remove_file(it.scratch.path("copy/pki/ca.key")).unwrap()),
            &["ca.key: cannot read"],
        ),
        (
            edited(&|it| drop(it.flags[1].insert("kube-apiserver", vec!["--oidc-client-id=a"]))),
            &["oidc-client-id: the flag differs"],
        ),
        (Existing::new().with_file("pki/ca.crt", &dummies().ca.certificate), &["ca.crt is not the one"]),
        (Existing::new().with_flags("etcd", &["--quota-backend-bytes=9000000000"]), &["another quota"]),
        (
            Existing::new().with_flags("etcd", &["--initial-advertise-peer-urls=https://10.0.0.11:2380"]),
            &["cp2: the etcd member is at"],
        ),
        (
            with_flag("--token-auth-file=/config/../../copy/../outside").with_file("../outside", "canary"),
            &["copy /outside from"],
        ),
        (encrypted(), &["copy /etc/kubernetes/enc.yaml from a control plane node"]),
        (encrypted().with_file("enc.yaml", &ENCRYPTION.replace("aescbc", "kms")), &["needs a plugin"]),
        (
            with_flag("--anonymous-auth=false").with_flags("kube-apiserver", &["--authorization-mode=RBAC"]),
            &["anonymous-auth", "authorization-mode"],
        ),
        (
            with_flag("--service-account-issuer=a")
                .with_flags("kube-apiserver", &["--service-account-issuer=b"]),
            &["the flag is repeated"],
        ),
    ] {
        let refusal = existing.adopt(false).expect_err(reasons[0]);
        assert!(
            reasons.iter().all(|it| refusal.contains(it)) && !refusal.contains("canary"),
            "{reasons:?}: {refusal}"
        );
        assert!(!existing.scratch.path("new").exists());
    }
}

#[test]
fn next_step_finishes_the_current_replacement_first() {
    let cluster = cluster(
        "version = 1\nname = 'a'\nkubernetes = 'v1.37.2'\nadopted = true\nendpoint = { by = 'stacked', vip = '10.0.0.10' }\nnetwork.gateway = '10.0.0.2'\n\
         nodes.cp1 = { role = 'control-plane', address = '10.0.0.11/24' }\nnodes.'w1.example.org' = { role = 'worker', address = '10.0.0.21/24' }",
    );
    let reports = Vec::from_iter(
        cluster.nodes.iter().map(|it| (it, Err(NodeError::new(it, Cause::Unreachable, "", "")))),
    );
    let next = |edit: &dyn Fn(&mut Vec<Value>)| {
        let mut live = nodes().to_vec();
        edit(&mut live);
        let migration =
            Migration::of(&cluster, &serde_json::from_value::<Vec<_>>(live.into()).unwrap(), &reports);
        assert!(!migration.can_finish);
        migration.next
    };
    assert!(next(&|_| {}).starts_with("add cp2 to the cluster file"));
    assert_eq!(next(&|live| drop(live.remove(1))), "run `kindling node remove w1.example.org`");
    assert!(
        next(&|live| live[0]["spec"]["unschedulable"] = true.into())
            .starts_with("power off the old machine of cp1")
    );
    let migrate = |live: &mut Vec<Value>| {
        live.iter_mut().for_each(|it| it["metadata"]["labels"]["kindling/image"] = "1".into())
    };
    assert_eq!(next(&migrate), "stop keepalived on the old host that still owns VIP 10.0.0.10");
}

/// A script that created all VMs would duplicate the addresses of the running machines.
#[test]
fn only_the_named_node_gets_a_seed_and_a_vm() {
    let cluster = cluster(&format!("adopted = true\n{}", workstation::project::new::EXAMPLES[1].1));
    let scratch = Scratch::new();
    let all = seeds::write(&cluster, &dummies(), &scratch.0, None, None, false).unwrap();
    assert!(all.iter().all(|it| it.path.parent() == Some(&scratch.0)) && scratch.path("admin.conf").exists());
    for (target, directory) in
        [(Target::Vsphere, "vsphere"), (Target::Libvirt, "libvirt"), (Target::Proxmox, "proxmox")]
    {
        seeds::write(&cluster, &dummies(), &scratch.0, Some("node1"), Some(target), false).unwrap();
        let settings = fs::read_to_string(scratch.path(directory).join("settings")).unwrap();
        let nodes = settings.split("\nnodes=").nth(1).unwrap().split('\'').nth(1).unwrap();
        assert!(nodes.split(' ').next() == Some("node1") && nodes.lines().count() == 1, "{settings}");
    }
}
