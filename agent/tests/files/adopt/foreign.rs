//! `kindling adopt` with what other installers, add-ons and administrators leave in a cluster.

use super::*;

fn pod(name: &str, container: Value, is_static: bool) -> Value {
    let mut metadata = json!({ "namespace": "kube-system", "name": format!("{name}-cp1") });
    if is_static {
        metadata["annotations"] = json!({ "kubernetes.io/config.mirror": "1" });
    } else {
        metadata["ownerReferences"] = json!([{ "kind": "DaemonSet", "name": name }]);
    }
    json!({ "metadata": metadata, "spec": { "nodeName": "cp1", "hostNetwork": true, "containers": [container] } })
}

fn kube_vip(modes: &[&str], is_static: bool) -> Value {
    let env = Vec::from_iter(modes.iter().map(|it| json!({ "name": it, "value": "true" })));
    pod("kube-vip", json!({ "image": "kube-vip/kube-vip:v1.0.0", "env": env }), is_static)
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(text.contains(part), "{part}: {text}"));
}

fn workers(count: usize, labels: impl Fn(usize) -> Value) -> Existing {
    let mut existing = Existing::new();
    existing.nodes.extend((0..count).map(|n| node(&format!("worker-{n}"), 30 + n as u8, labels(n))));
    existing
}

#[test]
fn kubespray_cluster_gets_one_refusal_that_changes_nothing() {
    let flags = [
        "--client-ca-file=/etc/kubernetes/ssl/ca.crt",
        "--service-account-key-file=/etc/kubernetes/ssl/sa.pub",
        "--tls-cert-file=/etc/kubernetes/ssl/apiserver.crt",
    ];
    let mut existing = Existing::new().with_flags("kube-apiserver", &flags);
    existing.config["certificatesDir"] = "/etc/kubernetes/ssl".into();
    let refusal = existing.adopt(false).unwrap_err();
    assert_has(&refusal, &["kubespray", "leave this cluster as it is"]);
    assert_eq!(refusal.matches("remedy").count(), 1, "{refusal}");

    let refusal = existing
        .with_flags("kube-apiserver", &["--etcd-servers=https://10.0.0.41:2379"])
        .adopt(false)
        .unwrap_err();
    assert!(refusal.contains("external etcd") && refusal.matches("remedy").count() == 1, "{refusal}");
}

#[test]
fn no_remedy_removes_a_flag_or_edits_a_file_that_was_not_written() {
    let mut existing = Existing::new()
        .with_flags("kube-apiserver", &["--tls-cert-file=/etc/kubernetes/pki/ca.crt"])
        .with_flags("kube-controller-manager", &["--allocate-node-cidrs=false"]);
    existing.kubelet["resolvConf"] = "/etc/resolv.conf".into();
    let refusal = existing.adopt(false).unwrap_err();
    assert_has(&refusal, &["tls-cert-file", "allocate-node-cidrs", "kube-system/kubelet-config"]);
    assert!(!refusal.contains("remove this") && !refusal.contains("[network]"), "{refusal}");
}

#[test]
fn defaults_are_dropped_and_everything_else_is_carried_over_or_reported() {
    let plain = Existing::new().adopt(false).unwrap();
    assert!(!plain.contains(".kubelet") && !plain.contains("edited"), "{plain}");

    let mut existing = Existing::new()
        .with_flags(
            "kube-apiserver",
            &["--anonymous-auth=True", "--allow-privileged=True", "--requestheader-group-headers=X-Group"],
        )
        .with_flags("kube-controller-manager", &["--bind-address=10.0.0.11"]);
    existing.config["apiServer"] =
        json!({ "certSANs": ["::1", "api.test"], "extraEnvs": [{ "name": "GOGC" }] });
    existing.config["dns"] = json!({ "imageTag": "v1.11.3" });
    existing.config["encryptionAlgorithm"] = "RSA-2048".into();
    existing.own_kubelet = json!({
        "registryPullQPS": 0, "cpuCFSQuota": false, "runtimeRequestTimeout": "15m0s", "failSwapOn": false,
        "providerID": "vsphere://4237", "fromTheFuture": 1, "evictionHard": { "memory.available": "100Mi" },
    });
    let detection = json!({ "env": [{ "name": "IP_AUTODETECTION_METHOD", "value": "interface=ens192" }] });
    existing.pods.push(pod("calico-node", detection, false));
    let summary = existing.adopt(false).unwrap();
    assert_has(
        &summary,
        &[
            "api_server_args.requestheader-group-headers: the new nodes use kubeadm's value",
            "controller_manager_args.bind-address: the value has the name or the address of one node",
            "kubeadm's apiServer.extraEnvs",
            "kubeadm's dns.imageTag",
            "w1.example.org.kubelet.failSwapOn",
            "w1.example.org.kubelet.providerID",
            "w1.example.org.kubelet.fromTheFuture",
            "DaemonSet kube-system/calico-node: it selects the NIC ens192",
        ],
    );
    assert!(!summary.contains("anonymous-auth") && !summary.contains("encryptionAlgorithm"), "{summary}");
    let (cluster, _) = cluster_file::load(&existing.scratch.path("new/cluster.toml")).unwrap();
    assert_eq!(json!(cluster.arguments), json!({}));
    assert_eq!(
        json!(cluster.node("w1.example.org").unwrap().settings.kubelet),
        json!({ "registryPullQPS": 0, "cpuCFSQuota": false, "runtimeRequestTimeout": "15m0s", "evictionHard": { "memory.available": "100Mi" } })
    );
}

#[test]
fn what_serves_the_endpoint_must_fit_the_command_line() {
    let adopt = |pod: Option<Value>, vip, load_balancers| {
        let mut existing =
            Existing { pods: pod.into_iter().collect(), vip, load_balancers, ..Existing::new() };
        existing.config["controlPlaneEndpoint"] = "10.0.0.10:6443".into();
        existing.adopt(true)
    };
    let vip = Some("10.0.0.10");
    let mut restricted = kube_vip(&["cp_enable"], false);
    restricted["spec"]["nodeSelector"] = json!({ "kindling/old": "true" });
    for (result, is_refused, text) in [
        (
            adopt(None, vip, vec![("cp1", "10.0.0.11"), ("cp2", "10.0.0.12")]),
            true,
            "--load-balancer cp2: this is the Node cp2",
        ),
        (adopt(None, vip, vec![("ha1", "10.0.0.21")]), true, "this is the Node w1.example.org"),
        (
            adopt(None, Some("10.0.0.19"), vec![]),
            true,
            "no API server of this cluster responds at 10.0.0.19:6443",
        ),
        (
            adopt(Some(kube_vip(&["cp_enable"], true)), None, vec![]),
            true,
            "would vanish with the last old node",
        ),
        (adopt(Some(kube_vip(&["cp_enable"], false)), vip, vec![]), true, "would compete with keepalived"),
        (adopt(Some(restricted), vip, vec![]), false, "takes over the VIP"),
        (adopt(Some(kube_vip(&["cp_enable", "bgp_enable"], true)), vip, vec![]), true, "BGP"),
        (
            adopt(Some(kube_vip(&["cp_enable", "svc_enable"], true)), vip, vec![]),
            false,
            "last old node: web/ingress",
        ),
    ] {
        assert_eq!(result.is_err(), is_refused, "{text}: {result:?}");
        assert_has(&result.unwrap_or_else(|it| it), &[text]);
    }
}

#[test]
fn file_is_secret_unless_it_is_known_to_be_public_and_only_its_paths_change() {
    let kubeconfig = "kind: Config\n# client.crt is renewed yearly\nclusters: [{cluster: {insecure-skip-tls-verify: yes}}]\nusers: [{user: {client-certificate: client.crt}}]\n";
    let admission = "apiVersion: apiserver.config.k8s.io/v1\nkind: AdmissionConfiguration\nplugins:\n- {name: ImagePolicyWebhook, configuration: {imagePolicy: {defaultAllow: no, kubeConfigFile: images.json}}}\n";
    let existing = Existing::new()
        .with_flags(
            "kube-apiserver",
            &[
                "--admission-control-config-file=/config/admission.yaml",
                "--audit-webhook-config-file=/config/audit.yaml",
                "--audit-policy-file=/config/policy.yaml",
                "--tracing-config-file=/config/tracing.yaml",
                "--authentication-token-webhook-config-file=/config/unknown.txt",
            ],
        )
        .with_file("admission.yaml", admission)
        .with_file("images.json", r#"{"kind":"Config","users":[{"user":{"token":"canary-json"}}]}"#)
        .with_file("audit.yaml", kubeconfig)
        .with_file("client.crt", &KEYS.ca.certificate)
        .with_file(
            "policy.yaml",
            "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: None, resources: [{resources: [secrets, tokenreviews]}]}]\n",
        )
        .with_file(
            "tracing.yaml",
            "apiVersion: apiserver.config.k8s.io/v1\nkind: TracingConfiguration\nendpoint: https://me:canary-url@traces.test\n",
        )
        .with_file("unknown.txt", "canary-text\n");
    existing.adopt(false).unwrap();
    let mut public = Vec::from_iter(
        fs::read_dir(existing.scratch.path("new/files")).unwrap().map(|it| it.unwrap().file_name()),
    );
    public.sort();
    assert_eq!(public, ["admission.yaml", "client.crt", "policy.yaml"]);
    assert_eq!(
        existing.written("files/admission.yaml"),
        admission.replace("images.json", "/etc/kubernetes/files/images.json")
    );
    let secrets: toml::Table = existing.written("secrets.toml").parse().unwrap();
    assert_eq!(
        secrets["files"]["audit.yaml"].as_str().unwrap(),
        kubeconfig.replace(": client.crt", ": /etc/kubernetes/files/client.crt")
    );
    assert_has(&existing.written("secrets.toml"), &["canary-json", "canary-url", "canary-text"]);
}

#[test]
fn labels_of_controllers_are_left_out_and_the_file_always_opens() {
    let labels = |prefix: &'static str| {
        move |n: usize| {
            let many = (0..60).map(|at| (format!("{prefix}/{at:060}"), json!("true")));
            Value::from_iter(
                many.chain([("zone".into(), json!("a")), ("machine".into(), json!(format!("{n:032x}")))]),
            )
        }
    };
    for (prefix, cause) in [
        ("feature.node.kubernetes.io", "a controller derives"),
        ("inventory.example.org", "the cluster file would exceed"),
    ] {
        let existing = workers(200, labels(prefix));
        let summary = existing.adopt(false).unwrap();
        assert_has(
            &summary,
            &[
                &format!("nodes.*.labels.{prefix}/*: {cause}"),
                "and 199 other nodes",
                "labels.machine: the label identifies",
            ],
        );
        assert!(summary.lines().count() < 40, "{summary}");
        let (cluster, _) = cluster_file::load(&existing.scratch.path("new/cluster.toml")).unwrap();
        assert_eq!(json!(cluster.node("worker-7").unwrap().settings), json!({ "labels": { "zone": "a" } }));
    }
}

#[test]
fn list_that_never_ends_is_refused() {
    struct Endless;
    impl Reader for Endless {
        fn text(&self, _: &str) -> Result<String, KubeError> {
            Ok(json!({ "items": [], "metadata": { "continue": "again" } }).to_string())
        }
    }
    assert!(Endless.nodes().unwrap_err().to_string().contains("repeats a page"));
}
