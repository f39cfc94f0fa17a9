//! The real `kindling adopt` and `kindling node remove` against a mock of a cluster without Kindling.

use std::fs;
use std::process::Stdio;
use std::sync::atomic::{AtomicUsize, Ordering};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use super::{Site, kubernetes};
use host::server::Response;
use model::identity::Part;
use model::pki::{Leaf, issue};

const PAGE_ITEMS: usize = 500;
const MAX_MEMORY_KIB: u64 = 300 << 10;

fn node(n: usize) -> Value {
    let mut labels = Value::from_iter(
        (0..60).map(|at| (format!("feature.node.kubernetes.io/cpu-cpuid.FEATURE{at}"), "true")),
    );
    labels[format!("node-role.kubernetes.io/{}", if n < 3 { "control-plane" } else { "worker" })] = "".into();
    let address = json!({ "type": "InternalIP", "address": format!("10.0.{}.{}", 1 + n / 250, 1 + n % 250) });
    let status = json!({ "addresses": [address], "conditions": [{ "type": "Ready", "status": "True" }] });
    json!({ "metadata": { "name": format!("n{n}"), "uid": "1", "labels": labels }, "status": status })
}

/// The first pods are the control plane's. Each other pod has about 6 kB, and a local volume.
fn pod(n: usize, nodes: usize) -> String {
    if n < 6 {
        let component = ["kube-apiserver", "etcd"][n / 3];
        let metadata = json!({ "name": component, "labels": { "component": component }, "annotations": { "kubernetes.io/config.mirror": "1" } });
        let spec = json!({ "nodeName": format!("n{}", n % 3), "containers": [{ "image": format!("{component}:v1.37.2") }] });
        return json!({ "metadata": metadata, "spec": spec }).to_string();
    }
    let variables = r#"{"name":"SETTING","value":"a value of average length"},"#.repeat(105);
    format!(
        r#"{{"metadata":{{"namespace":"a","name":"p{n}"}},"spec":{{"nodeName":"n{}","containers":[{{"env":[{variables}{{}}]}}],
        "volumes":[{{"persistentVolumeClaim":{{"claimName":"c{n}"}}}}]}}}}"#,
        n % nodes
    )
}

fn volume(n: usize) -> Value {
    json!({ "metadata": { "name": format!("v{n}") }, "spec": { "claimRef": { "namespace": "a", "name": format!("c{n}") }, "local": { "path": "/srv" } } })
}

/// Returns the next page of a list, because the mock does not see the query.
fn page(position: &AtomicUsize, count: usize, item: impl Fn(usize) -> String) -> String {
    let start = position.load(Ordering::SeqCst);
    let end = count.min(start + PAGE_ITEMS);
    position.store(if end < count { end } else { 0 }, Ordering::SeqCst);
    let next = if end < count { end.to_string() } else { String::new() };
    format!(
        r#"{{"metadata":{{"continue":"{next}"}},"items":[{}]}}"#,
        Vec::from_iter((start..end).map(item)).join(",")
    )
}

impl Site {
    /// Serves a cluster at the VIP, and writes its `admin.conf` and its keys. The endpoint's name has no DNS record.
    fn serve_existing(&self, nodes: usize, pods: usize) {
        let secrets = self.secrets.clone();
        fs::create_dir_all(self.directory.path("copy/pki/etcd")).unwrap();
        let account = [&*secrets.service_account.public, secrets.service_account.key.expose()];
        for part in Part::ALL {
            let ca = [&*secrets.authority(part).certificate, secrets.authority(part).key.expose()];
            for (name, text) in
                part.files().into_iter().zip(if part == Part::ServiceAccount { account } else { ca })
            {
                self.directory.write(&format!("copy/pki/{name}"), text);
            }
        }
        let cluster = json!({ "server": "https://api.invalid:6443", "certificate-authority-data": STANDARD.encode(&*secrets.ca.certificate) });
        let user = json!({ "client-certificate-data": STANDARD.encode(&*secrets.admin.certificate), "client-key-data": STANDARD.encode(secrets.admin.key.expose()) });
        let kubeconfig =
            json!({ "clusters": [{ "cluster": cluster }], "users": [{ "user": user }] }).to_string();
        self.directory.write("admin.conf", &kubeconfig);
        let hex = model::identity::fingerprint(account[0]).unwrap();
        let key_id = URL_SAFE_NO_PAD.encode(Vec::from_iter(
            (7..71).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()),
        ));
        let names = &["api.invalid".to_owned()];
        let leaf =
            Leaf { common_name: "mock", organization: None, names, server: true, life: time::Duration::DAY };
        let pair = issue(&secrets.ca, &leaf, time::OffsetDateTime::now_utc()).unwrap();
        let position = AtomicUsize::new(0);
        kubernetes::serve_paths(
            ([10, 0, 0, 10].into(), 6443),
            &pair,
            vec![("/version", "{}".into())],
            move |request| {
                let map = |key: &str, text: &str| {
                    json!({ "metadata": { "name": "a", "uid": "1" }, "data": { key: text } }).to_string()
                };
                let config = json!({
                    "apiVersion": "kubeadm.k8s.io/v1beta4", "clusterName": "old", "kubernetesVersion": "v1.37.2", "controlPlaneEndpoint": "api.invalid:6443",
                    "networking": { "dnsDomain": "cluster.local", "podSubnet": "10.128.0.0/12", "serviceSubnet": "10.96.0.0/12" },
                });
                Some(Response::ok(match request.path.rsplit('/').next()? {
                    "kubeadm-config" => map("ClusterConfiguration", &config.to_string()),
                    "kubelet-config" => map("kubelet", "{}"),
                    "cluster-info" => map("kubeconfig", &kubeconfig),
                    "extension-apiserver-authentication" => {
                        map("requestheader-client-ca-file", &secrets.front_proxy_ca.certificate)
                    }
                    "jwks" => json!({ "keys": [{ "kid": key_id }] }).to_string(),
                    "configz" => {
                        format!(r#"{{"kubeletconfig":{}}}"#, include_str!("../../data/survey/configz.json"))
                    }
                    "nodes" => page(&position, nodes, |n| node(n).to_string()),
                    "pods" => page(&position, pods, |n| pod(n, nodes)),
                    "persistentvolumes" => page(&position, nodes, |n| volume(n).to_string()),
                    "services" => page(&position, 0, |_| String::new()),
                    _ => return None,
                }))
            },
        );
    }
}

#[test]
fn large_cluster_is_adopted_through_its_vip_with_progress_and_little_memory() {
    let Some(site) = Site::with_nodes(&[]) else { return };
    site.serve_existing(1000, 30_000);
    let mut command =
        site.command("adopt new --kubeconfig admin.conf --from copy --gateway 10.0.0.1/16 --vip 10.0.0.10");
    let log = fs::File::create(site.directory.path("log")).unwrap();
    let mut child = command.stdout(Stdio::null()).stderr(log).spawn().unwrap();
    let mut peak_kib = 0;
    while child.try_wait().unwrap().is_none() {
        let status = fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap_or_default();
        let line = status
            .lines()
            .find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")?.parse().ok());
        peak_kib = line.unwrap_or(peak_kib);
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    let log = site.read("log");
    println!("peak memory: {peak_kib} KiB");
    assert!(
        child.wait().unwrap().success()
            && log.contains("read 30000 pods")
            && log.contains("kubelet 1000 of 1000"),
        "{log}"
    );
    assert!((1..MAX_MEMORY_KIB).contains(&peak_kib));
    site.expect("check new/cluster.toml --secrets new/secrets.toml", 0, "ok");
}

#[test]
fn node_is_not_removed_with_another_role_than_it_has_in_the_cluster() {
    let Some(site) = Site::with_nodes(&[]) else { return };
    kubernetes::serve(&site.cluster, &site.secrets.ca, |_| true);
    // Release 0.4.0 wrote this for `--load-balancer master2=10.0.0.102`.
    let wrong = |line: &str| {
        if line.starts_with("master2") { line.replace("control-plane", "load-balancer") } else { line.into() }
    };
    let lines = Vec::from_iter(site.read("cluster.toml").lines().map(wrong));
    site.directory.write("cluster.toml", &format!("adopted = true\n{}\n", lines.join("\n")));
    site.expect("node remove master2 --yes --no-drain", 1, "but master2 is a control-plane node");
}
