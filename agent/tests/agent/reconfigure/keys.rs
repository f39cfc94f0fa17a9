//! Every key of the cluster file reaches a running node, or is refused by name.

use std::collections::BTreeSet;

use super::*;
use model::config::change::Class::{self, Drain, NotPossible, Reboot, Reload, Restart};
use model::paths::*;
use workstation::client::diff::Diff;

const NETWORK: &str = "/etc/systemd/network/05-kindling-primary.network";
const CARD: &str = "/etc/systemd/network/05-kindling-525400777778.network";
const REGISTRY: &str = "/etc/containerd/certs.d/r.test/hosts.toml";
const WITH_BUCKET: &str =
    "snapshots.s3 = { endpoint = 'https://s3.test', bucket = 'first', access_key = 'first' }";

/// The key in the schema, its new value, the class, and a file that must then contain a text.
///
/// The role file is the destination only of keys that a timer or the coordinator reads from it.
#[rustfmt::skip]
const SAMPLES: &[(&str, &str, Class, &str, &str)] = &[
    ("addons", "['flannel', 'marked']", Reload, ROLE_FILE, "marked"),
    ("api_server_args", "{ event-ttl = '7h' }", Restart, API_SERVER_MANIFEST, "--event-ttl=7h"),
    ("cert_sans", "['marked.test']", Reload, "/etc/kubernetes/pki/apiserver.crt", "marked.test"),
    ("controller_manager_args", "{ v = '7' }", Restart, "/etc/kubernetes/manifests/kube-controller-manager.yaml", "--v=7"),
    ("deadlines.cluster", "777", Reload, ROLE_FILE, "cluster = 777"),
    ("deadlines.kubeadm", "777", Reload, ROLE_FILE, "kubeadm = 777"),
    ("deadlines.ready", "777", Reload, ROLE_FILE, "ready = 777"),
    ("dns_domain", "'marked.test'", NotPossible, "", "new cluster"),
    ("endpoint.by", "'load-balancer'\nnodes.lb = { role = 'load-balancer', address = '10.0.0.31/24' }", NotPossible, "", "new cluster"),
    ("endpoint.host", "'marked.test'", NotPossible, "", "cert_sans"),
    ("endpoint.port", "7443", NotPossible, "", "new cluster"),
    ("endpoint.proxy", "'nginx'", Restart, NGINX_CONFIG, "10.0.0.12:6443"),
    ("endpoint.vip", "'10.0.0.77'", NotPossible, "", "--direct"),
    ("etcd_args", "{ snapshot-count = '777' }", Restart, ETCD_MANIFEST, "--snapshot-count=777"),
    ("flannel.backend", "'host-gw'", NotPossible, "", "kube-flannel-cfg"),
    ("flannel.vxlan_port", "7777", NotPossible, "", "kube-flannel-cfg"),
    ("image_repository", "'marked.test/k8s'", NotPossible, "", "mirrors"),
    ("kubelet", "{ syncFrequency = '7m' }", Restart, KUBELET_CONFIG, "syncFrequency: 7m0s"),
    ("kubernetes", "'v1.36.77'", NotPossible, "", "kindling upgrade"),
    ("name", "'marked'", NotPossible, "", "new cluster"),
    ("network.dns", "['10.0.0.77']", Reload, NETWORK, "DNS=10.0.0.77"),
    ("network.extra_hosts", "{ 'marked.test' = '10.0.0.77' }", Reload, HOSTS, "10.0.0.77 marked.test"),
    ("network.gateway", "'10.0.0.77'", Reboot, NETWORK, "Gateway=10.0.0.77"),
    ("network.http_proxy", "'http://marked.test'", Restart, RUNTIME_PROXY, "HTTP_PROXY=http://marked.test"),
    ("network.https_proxy", "'http://marked.test'", Restart, RUNTIME_PROXY, "HTTPS_PROXY=http://marked.test"),
    ("network.interface", "'marked'", Reboot, NETWORK, "Name=marked"),
    ("network.mtu", "7777", Reboot, NETWORK, "MTUBytes=7777"),
    ("network.no_proxy", "['marked.test']\nnetwork.http_proxy = 'http://p.test'", Restart, RUNTIME_PROXY, ",marked.test"),
    ("network.ntp", "['marked.test']", Restart, CHRONY_CONFIG, "marked.test"),
    ("network.proxy_username", "'robot'\nnetwork.https_proxy = 'http://p.test'", Restart, RUNTIME_PROXY, "robot:canary-password@p.test"),
    ("network.routes", "[{ to = '192.168.77.0/24', via = '10.0.0.3' }]", Reboot, NETWORK, "Destination=192.168.77.0/24\nGateway=10.0.0.3"),
    ("network.search", "['marked.test']", Drain, NETWORK, "Domains=marked.test"),
    ("network.timezone", "'Asia/Shanghai'", Reload, LOCALTIME, "TZif"),
    ("network.syslog", "'udp://marked.test'", Reload, ROLE_FILE, "udp://marked.test:514"),
    ("network.trusted_cas", "@CA@", Restart, TRUSTED_CAS, "@CA@"),
    ("nodes.*.address", "'10.0.0.77/24'", NotPossible, "", "kindling node remove"),
    ("nodes.*.cards[].address", "[{ mac = '52:54:00:77:77:78', address = '10.7.0.7/24' }]", Reboot, CARD, "Address=10.7.0.7/24"),
    ("nodes.*.cards[].mac", "[{ mac = '52:54:00:77:77:78' }]", Reboot, CARD, "DHCP=ipv4"),
    ("nodes.*.cards[].mtu", "[{ mac = '52:54:00:77:77:78', mtu = 7777 }]", Reboot, CARD, "MTUBytes=7777"),
    ("nodes.*.cards[].routes", "[{ mac = '52:54:00:77:77:78', routes = [{ to = '192.168.77.0/24', via = '10.7.0.1' }] }]", Reboot, CARD, "Destination=192.168.77.0/24"),
    ("nodes.*.kubelet", "{ maxPods = 77 }", Drain, KUBELET_CONFIG, "maxPods: 77"),
    ("nodes.*.labels", "{ marked = 'yes' }", Reload, KUBEADM_FLAGS, "--node-labels=marked=yes"),
    ("nodes.*.mac", "'52:54:00:77:77:77'", Reboot, NETWORK, SPARE_MAC),
    ("nodes.*.role", "'control-plane'", NotPossible, "", "kindling node remove"),
    ("nodes.*.taints", "['marked:NoExecute']", Drain, KUBEADM_FLAGS, "--register-with-taints=marked:NoExecute"),
    ("pods", "'10.77.0.0/16'", NotPossible, "", "new cluster"),
    ("registries[].ca", "[{ host = 'r.test', ca = @CA@ }]", Reload, "/etc/containerd/certs.d/r.test/ca.crt", "CERTIFICATE"),
    ("registries[].host", "[{ host = 'r.test', insecure = true }]", Reload, REGISTRY, "https://r.test"),
    ("registries[].insecure", "[{ host = 'r.test', insecure = true }]", Reload, REGISTRY, "skip_verify"),
    ("registries[].mirrors", "[{ host = 'r.test', mirrors = ['https://marked.test'] }]", Reload, REGISTRY, "marked.test"),
    ("registries[].plain_http", "[{ host = 'r.test', plain_http = true }]", Reload, REGISTRY, "http://r.test"),
    ("registries[].username", "[{ host = 'r.test', username = 'robot' }]", Restart, CONTAINERD_CONFIG, PASSWORD),
    ("runtime", "'crio'", NotPossible, "", "kindling node remove"),
    ("scheduler_args", "{ v = '7' }", Restart, "/etc/kubernetes/manifests/kube-scheduler.yaml", "--v=7"),
    ("services", "'10.78.0.0/16'", NotPossible, "", "new cluster"),
    ("snapshots.every_hours", "7", Reload, ROLE_FILE, "every_hours = 7"),
    ("snapshots.folder", "'/var/mnt/marked'", Reload, ROLE_FILE, "marked"),
    ("snapshots.keep", "7", Reload, ROLE_FILE, "keep = 7"),
    ("snapshots.s3.access_key", "'marked'", Reload, ROLE_FILE, "marked"),
    ("snapshots.s3.bucket", "'marked'", Reload, ROLE_FILE, "marked"),
    ("snapshots.s3.ca", "@CA@", Reload, ROLE_FILE, "@CA@"),
    ("snapshots.s3.endpoint", "'https://marked.test'", Reload, ROLE_FILE, "marked"),
    ("snapshots.s3.region", "'marked'", Reload, ROLE_FILE, "marked"),
    ("token_ttl_hours", "77", Reload, ROLE_FILE, "token_ttl_hours = 77"),
    ("vrrp.advert_ms", "770", Reload, KEEPALIVED_CONFIG, "advert_int 0.77"),
    ("vrrp.vrid", "177", Restart, KEEPALIVED_CONFIG, "virtual_router_id 177"),
];

#[test]
fn every_key_of_the_schema_has_a_sample_or_is_refused_without_a_node() {
    let keys = workstation::reference::keys().into_iter().filter(|key| !key.table).map(|key| key.key);
    let parse = |edit: &str| {
        Cluster::parse(Source::new("cluster.toml", cluster_file(&[BASE, "kubernetes = 'v1.37.2'", edit])))
    };
    let needs_sample = |key: &String| match key.split('.').next().unwrap() {
        "version" => parse("version = 2").is_ok(),
        table @ ("vsphere" | "libvirt" | "proxmox") => !Diff::new(&parse(&format!("[{table}]")).unwrap().0)
            .to_string()
            .contains(&format!("[{table}] is not applied")),
        // Only `check` and `status` read this key.
        _ => key != "security.ignore_network_policies",
    };
    let of_networks = networks::keys().filter(needs_sample);
    assert_eq!(
        BTreeSet::from_iter(keys.filter(needs_sample)),
        SAMPLES.iter().map(|row| row.0.to_owned()).chain(features::keys()).chain(of_networks).collect()
    );
}

#[test]
fn every_feature_is_applied_and_removed_again() {
    let Some(original) = Running::new("cp1", "") else { return };
    original.host.put("/proc/sys/vm/swappiness", "60");
    for (edit, shown, class, path, text) in features::samples() {
        let (node, found) = (original.clone(), original.compare(&edit));
        assert!(found.class == class && found.changes.iter().any(|it| it.key == shown), "{edit}: {found:?}");
        assert!(!json!(found).to_string().contains(features::SECRET_FILE.1));
        let has_text_after = |edit: &str| {
            node.apply(edit);
            node.host.text(path).is_some_and(|content| content.contains(text))
        };
        assert!(has_text_after(&edit) && !has_text_after(""), "{edit}");
    }
}

#[test]
fn every_key_is_applied_and_removed_again_or_is_refused_by_name() {
    let Some((control_plane, worker)) = Running::new("cp1", WITH_BUCKET).zip(Running::new("w1", "")) else {
        return;
    };
    let ca = crate::support::authority(time::OffsetDateTime::now_utc()).certificate.to_string();
    for &(key, value, class, path, text) in SAMPLES {
        let node = if key.starts_with("nodes.") { worker.clone() } else { control_plane.clone() };
        let name = key.split("[]").next().unwrap();
        let edit = format!("{} = {}", name.replace('*', "w1"), value.replace("@CA@", &format!("{ca:?}")));
        let before = node.state();
        let found = node.compare_in(&edit, Scope { cluster_objects: true, ..Scope::default() }).unwrap();
        node.assert_state(&before, "a comparison changes nothing");
        assert!(!json!(found).to_string().contains(PASSWORD), "{key}");
        let named = found
            .changes
            .iter()
            .chain(&found.cluster)
            .filter(|it| it.key.contains(name.trim_start_matches("nodes.*.")));
        let change =
            named.max_by_key(|it| it.class).unwrap_or_else(|| panic!("{key} is not shown: {found:?}"));
        assert_eq!(change.class, class, "{key}");
        if class == NotPossible {
            assert!(change.note.as_ref().is_some_and(|note| note.contains(text)), "{change:?}");
            continue;
        }
        assert_eq!(found.class, class, "{key}: {:?}", found.actions);
        let has_text = || {
            let file = node.state().files.remove(Path::new(path));
            file.is_some_and(|(content, _)| {
                String::from_utf8_lossy(&content).contains(&text.replace("@CA@", ca.trim()))
            })
        };
        assert!(!has_text(), "{key}");
        node.apply(&edit);
        assert!(has_text(), "{key} has not reached {path}");
        node.apply("");
        // The configuration of a disabled service stays.
        assert!(!has_text() || path == NGINX_CONFIG, "{key} is still in {path}");
    }
}

#[test]
fn each_change_restarts_only_the_services_that_need_it() {
    let Some((node, member)) = Running::new("cp1", "").zip(Running::new("etcd1", EXTERNAL_ETCD)) else {
        return;
    };
    let effects = |node: &Running, edit: &str| {
        let found = node.compare(edit);
        format!("{:?}: {}", found.outage, found.actions.join(", "))
    };
    let peer = "nodes.cp4 = { role = 'control-plane', address = '10.0.0.14/24' }";
    assert_eq!(effects(&node, peer), "None: reload haproxy, restart kindling-watcher, reload keepalived");
    assert_eq!(effects(&node, "nodes.w2 = { role = 'worker', address = '10.0.0.22/24' }"), "None: ");
    assert_eq!(effects(&node, "scheduler_args.v = '2'"), "None: restart kube-scheduler, restart kubelet");
    assert_eq!(
        effects(&node, "etcd_args.log-level = 'warn'"),
        "Etcd: restart etcd, restart kube-apiserver, restart kubelet"
    );
    assert_eq!(effects(&member, "etcd_args.log-level = 'warn'"), "Etcd: restart etcd");
    assert_eq!(member.compare("api_server_args.v = '2'\nkubernetes = 'v1.36.77'").changes, []);
    assert_eq!(node.compare(EXTERNAL_ETCD).class, NotPossible);
}

#[test]
fn passwords_show_only_as_changed_and_keys_never_travel() {
    let settings = format!("{WITH_BUCKET}\nregistries = [{{ host = 'r.test', username = 'robot' }}]");
    let Some(node) = Running::new("cp1", &settings) else { return };
    assert!(!node.render(EXTERNAL_ETCD).1.role.expose().contains("PRIVATE KEY"));
    let cluster = node.cluster("");
    let own = cluster.node("cp1").unwrap();
    let config = node_config(
        &cluster,
        own,
        workstation::project::seeds::role_file_without_secrets(&cluster, &secrets().ca.certificate, own),
    );
    let shown = |without_secrets| {
        let found =
            compare(&node.host, &node.facts(), &config, Scope { without_secrets, ..Scope::default() })
                .unwrap();
        Vec::from_iter(found.comparison.changes.iter().map(ToString::to_string)).join(", ")
    };
    assert_eq!(
        shown(false),
        "proxy.stats_password: changed, registries.r.test.password: changed, snapshots.s3.secret_key: changed"
    );
    assert_eq!(shown(true), "");
}

#[test]
fn settings_that_the_node_cannot_use_are_refused_together() {
    let Some(node) = Running::new("w1", "") else { return };
    let edit = "network.timezone = 'Europe/Rome'\nnodes.w1.mac = '52:54:00:00:00:01'\naddons = ['absent']\nsysctls.vm.typo = 1\nnodes.w1.disks = [{ serial = 'detached', mount = '/var/mnt/a' }]";
    let cause = node.compare_in(edit, Scope::default()).unwrap_err().cause;
    assert!(
        ["Europe/Rome", "52:54:00:00:00:01", "absent", "vm.typo", "detached"]
            .iter()
            .all(|value| cause.contains(value)),
        "{cause}"
    );
}

#[test]
fn direct_change_leaves_labels_to_the_next_rollout() {
    let Some(node) = Running::new("w1", "") else { return };
    let found = node
        .compare_in(
            "nodes.w1.labels.a = 'b'\nnetwork.dns = ['10.0.0.7']",
            Scope { direct: true, ..Scope::default() },
        )
        .unwrap();
    assert_eq!(Vec::from_iter(found.changes.iter().map(|it| &it.key)), ["network.dns"]);
    assert!(found.notes[0].contains("`labels`"));
}

#[test]
fn manual_edit_is_named_without_its_value_and_added_volumes_stay() {
    let Some(node) = Running::new("cp1", "") else { return };
    let mut pod: serde_json::Value =
        model::text::yaml::read(&node.host.text(API_SERVER_MANIFEST).unwrap()).unwrap();
    pod["spec"]["containers"][0]["command"]
        .as_array_mut()
        .unwrap()
        .push(format!("--manual={PASSWORD}").into());
    pod["spec"]["volumes"].as_array_mut().unwrap().push(json!({ "name": "audit", "emptyDir": {} }));
    node.host.put(API_SERVER_MANIFEST, &model::render::document_of(pod));
    let found = node.compare("api_server_args.v = '2'");
    let shown = Vec::from_iter(found.changes.iter().map(ToString::to_string));
    assert_eq!(
        shown,
        ["api_server_args.v: (not set) -> \"2\"", &format!("{API_SERVER_MANIFEST}: differs in --manual")]
    );
    assert!(found.notes[0].ends_with("kept: audit"));
    node.apply("");
    assert!(
        node.host
            .text(API_SERVER_MANIFEST)
            .is_some_and(|text| text.contains("audit") && !text.contains("manual"))
    );
}

#[test]
fn etcd_keeps_its_version_and_its_initial_members() {
    let Some(node) = Running::new("cp1", "") else { return };
    let (_, patched) =
        node::system::manifest::with_tag(&node.host.text(ETCD_MANIFEST).unwrap(), "3.7.77-0").unwrap();
    node.host.put(ETCD_MANIFEST, &patched);
    node.apply("etcd_args.log-level = 'warn'");
    assert!(
        node.host
            .text(ETCD_MANIFEST)
            .is_some_and(|text| text.contains("etcd:3.7.77-0") && text.contains("cp2=https://"))
    );
}

#[test]
fn every_network_key_is_applied_or_refused() {
    for (keys, old, new, name, class) in networks::SAMPLES {
        let [before, after] = [networks::FILE.to_owned(), networks::FILE.replace(old, new)].map(|text| {
            let cluster = Cluster::parse(Source::new("cluster.toml", text)).unwrap().0;
            let node = cluster.node(name).unwrap();
            let role = workstation::project::seeds::role_file(&cluster, secrets(), node);
            model::config::keys::Settings { network: node_config(&cluster, node, role.clone()).network, role }
        });
        let changes = model::config::keys::compare(&before, &after, false);
        assert_eq!(changes.iter().map(|it| it.class).max(), Some(class), "{keys}: {changes:?}");
        assert!(!format!("{changes:?}").contains("kindling upgrade"), "{keys} has no rule");
    }
}
