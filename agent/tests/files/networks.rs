//! Several subnets, DHCP and dual stack in the cluster file and the seeds. `tests/system/test_routed.py` tests real nodes.

use std::fs;

use crate::keys::networks::{FILE, SAMPLES};
use crate::support::{bless, cluster, cluster_file, data, dummies};
use model::config::network::NodeNetwork;
use model::role::{NodeSpec, RoleFile};
use model::text::input::Source;
use workstation::project::cluster_file::Cluster;
use workstation::project::seeds::hypervisor::{Target, inventory};
use workstation::project::seeds::{node_config, role_file, seed_of};

fn errors(text: &str) -> String {
    Cluster::parse(Source::new("cluster.toml", text)).err().map(|it| it.to_string()).unwrap_or_default()
}

#[test]
fn role_file_of_version_3_is_read_whole() {
    let cluster = cluster(FILE);
    for node in &cluster.nodes {
        let path = data(&format!("../networks/role-3-{}.toml", node.name));
        if bless() && !path.exists() {
            fs::write(&path, role_file(&cluster, &dummies(), node).to_toml()).unwrap();
        }
        let source = Source::new(&path, fs::read_to_string(&path).unwrap());
        let file = RoleFile::parse(source.clone()).unwrap().0.with_lowest_version();
        assert_eq!((file.version, &file.to_toml()), (3, &source.text));
        assert_eq!(NodeSpec::parse(source).unwrap().0.network.address, node.address);
    }
}

#[test]
fn every_network_key_reaches_the_seed() {
    for (keys, old, new, name, _) in SAMPLES {
        let has_value = |text: &str| {
            let cluster = cluster(text);
            let seed = seed_of(&cluster, &dummies(), cluster.node(name).unwrap()).unwrap();
            (seed.network_config + seed.role.expose()).contains(new)
        };
        assert!(has_value(&FILE.replace(old, new)) && !has_value(FILE), "{keys}");
    }
}

#[test]
fn applied_network_files_are_read_back() {
    let cluster = cluster(&cluster_file(&[FILE, "nodes.w2.cards = [{ mac = '52:54:00:00:00:01' }]"]));
    for node in &cluster.nodes {
        let network = node_config(&cluster, node, role_file(&cluster, &dummies(), node)).network;
        let files = network.render(node.address, node.address6);
        assert_eq!(NodeNetwork::parse(files.values().map(String::as_str), node.address), network);
    }
}

#[test]
fn dns_change_reboots_only_a_dhcp_worker() {
    let cluster = cluster(FILE);
    for node in &cluster.nodes {
        let role = role_file(&cluster, &dummies(), node);
        let (class, _) = model::config::rules::classify("network.dns", &role, &role, false).unwrap();
        assert_eq!(class == model::config::change::Class::Reboot, node.address.is_dhcp());
    }
}

#[test]
fn vms_are_connected_to_the_link_of_their_subnet() {
    for (target, text) in [
        (Target::Vsphere, "\"link\": \"rack2\""),
        (Target::Libvirt, "network='rack2'"),
        (Target::Proxmox, "bridge=rack2,tag=11"),
    ] {
        let mut outputs = crate::support::rendered(&cluster(FILE), &dummies(), None, Some(target)).unwrap();
        // The inventory has the NICs that `deploy` gives a VM on vSphere.
        outputs.extend((target == Target::Vsphere).then(|| inventory(&cluster(FILE), Some(target))));
        assert_eq!(
            outputs.iter().map(|it| String::from_utf8_lossy(&it.bytes).matches(text).count()).sum::<usize>(),
            2
        );
        let only_vlan = cluster(&FILE.replace("link =", "#"));
        assert_eq!(
            crate::support::rendered(&only_vlan, &dummies(), None, Some(target)).is_ok(),
            target == Target::Proxmox
        );
    }
}

#[test]
fn inconsistent_networks_are_refused() {
    for (old, new, message) in [
        ("10.0.1.21/24", "10.0.2.21/24", "10.0.2.0/24, which has no gateway"),
        ("subnet = \"10.0.1.", "subnet = \"10.0.2.", "nodes.w2.subnet"),
        ("10.0.1.1\"", "10.0.0.1\"", "network.subnets[0].gateway: 10.0.0.1 is not a host address"),
        ("10.0.1.0/24", "10.0.0.0/16", "overlaps the node subnet"),
        ("10.0.1.", "10.244.1.", "overlaps the node subnet"),
        ("10.0.0.11/24", "10.0.1.11/24", "no node with a static address is in the main subnet"),
        ("w1 = { role = \"worker", "w1 = { role = \"control-plane", "must share one link"),
        ("vip = \"10.0.0.", "vip = \"10.0.1.", "endpoint.vip"),
        ("w2 = { role = \"worker", "w2 = { role = \"etcd", "only a worker can use DHCP"),
        ("dhcp_range", "#", "has no `dhcp_range`"),
        ("10.0.1.150", "10.0.1.19", "the address of w1"),
        ("10.0.1.150", "10.0.1.210", "not an ascending range"),
        ("10.0.1.199", "223.0.0.1", "more than 1024"),
        ("\n[network]", "cert_sans = ['10.0.1.160']\n[network]", "the address of the API endpoint"),
        ("\n[network]", "flannel.backend = 'host-gw'\n[network]", "host-gw cannot route"),
        ("services6", "#", "also needs `services6`"),
        ("pods6 = \"fd00:10:244::/56\"\n", "#", "only in a dual-stack cluster"),
        ("/56", "/63", "too small"),
        ("/112", "/64", "is not supported"),
        (", address6 = \"fd00::11/64\"", "", "needs an IPv6 address"),
        ("fd00::11/64", "slaac", "SLAAC or DHCPv6 are not supported"),
        ("fd00::11/64", "fe80::11/64", "is not supported"),
        ("fd00:1::21", "fd00:1::22", "already assigned"),
        ("fd00:1::21", "fd00::21", "already in use on the link"),
        ("gateway6 = \"fe80", "#", "has no IPv6 gateway"),
        ("fd00::2", "fd01::2", "neither link-local"),
        ("[network]", "[network]\nmtu = 1300", "too small for IPv6"),
    ] {
        let report = errors(&FILE.replace(old, new));
        assert!(report.contains(message), "{old} -> {new}: {report}");
    }
}

#[test]
fn unsupported_ipv6_value_is_reported_as_such() {
    let missed = [
        "pods = 'fd77::/56'",
        "pods = '10.244.0.0/16,fd77::/56'",
        "services = ['10.96.0.0/12', 'fd77::/112']",
        "cert_sans = ['fd77::1']",
        "image_repository = '[fd77::1]:5000/k8s'",
        "endpoint.vip = 'fd77::1'",
        "endpoint.host = 'fd77::1'",
        "network.gateway = 'fe80::1%eth0'",
        "network.dns = ['10.0.0.2', 'fd77::1']",
        "network.ntp = ['fd77::1']",
        "network.http_proxy = 'http://[fd77::1]:3128'",
        "network.no_proxy = ['fd77::/8']",
        "network.dhcp_range = 'fd77::1-fd77::9'",
        "nodes.w1.address = 'fd77::1/64'",
        "nodes.w1.cards = [{ mac = '52:54:00:00:00:01', address = 'fd77::1/64' }]",
        "metallb.addresses = ['fd77::/120']",
        "registries = [{ host = '[fd77::1]:5000' }]",
        "registries = [{ host = 'r.test', mirrors = ['https://[fd77::1]'] }]",
        "snapshots.s3 = { endpoint = 'https://[fd77::1]', bucket = 'etcd', access_key = 'a' }",
        "metrics.etcd = '::'",
    ]
    .map(|edit| (edit, errors(&cluster_file(&[FILE, edit]))))
    .into_iter()
    .filter(|(_, report)| !report.contains("IPv6 is not supported"));
    assert_eq!(Vec::from_iter(missed), []);
}

#[test]
fn route_of_an_additional_interface_must_not_capture_the_clusters_traffic() {
    const BASE: &str = r#"
        version = 1
        name = "test"
        kubernetes = "v1.37.2"
        endpoint = { by = "stacked", vip = "10.0.0.10" }
        network = { gateway = "10.0.0.2", dns = ["192.168.0.53"], subnets = [{ cidr = "10.0.1.0/24", gateway = "10.0.1.1" }] }
        nodes.cp1 = { role = "control-plane", address = "10.0.0.11/24" }
        nodes.w2 = { role = "worker", address = "10.0.1.21/24" }"#;
    let check = |to: &str, via: &str, edit: &str| {
        let node = format!(
            "nodes.w1 = {{ role = 'worker', address = '10.0.0.21/24', cards = [{{ link = 'b', address = '10.8.0.21/24' }},\
             {{ link = 'a', address = '10.7.0.21/24', routes = [{{ to = '{to}', via = '{via}' }}] }}] }}"
        );
        let source = model::text::input::Source::new(
            "cluster.toml",
            crate::support::cluster_file(&[BASE, &node, edit]),
        );
        let (Ok((_, report)) | Err(report)) = workstation::project::cluster_file::Cluster::parse(source);
        String::from_iter(report.to_string().lines().filter(|line| line.contains(".routes[")))
    };
    for (to, via, severity, cause) in [
        ("10.0.0.0/16", "10.7.0.1", "error", "includes the node subnet 10.0.1.0/24"),
        ("10.8.0.128/25", "10.7.0.1", "error", "is inside 10.8.0.0/24"),
        ("10.9.0.0/16", "10.7.0.21", "error", "own address"),
        ("192.168.0.0/16", "10.7.0.1", "warning", "includes the DNS server 192.168.0.53"),
    ] {
        let text = check(to, via, "");
        assert!(text.contains(severity) && text.contains(cause), "{to}: {text}");
    }
    assert_eq!(
        check("10.0.0.0/16", "10.7.0.1", "network.routes = [{ to = '10.0.1.0/24', via = '10.0.0.2' }]"),
        ""
    );
    assert_eq!(check("10.9.0.0/16", "10.7.0.1", ""), "");
}
