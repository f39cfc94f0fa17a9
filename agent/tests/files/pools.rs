//! Pools, and the sizes, NICs and disks of VMs.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::support::{REAL, Scratch, assert_golden, cluster, cluster_file, data, dummies, run};
use model::config::network::NodeNetwork;
use model::text::input::Source;
use workstation::project::cluster_file::Cluster;
use workstation::project::seeds::hypervisor::{self, Target};
use workstation::project::seeds::{self, node_config};

const BASE: &str = r#"
version = 1
name = "base"
kubernetes = "v1.37.2"
endpoint = { vip = "10.0.0.10", by = "stacked" }
network = { gateway = "10.0.0.2", routes = [{ to = "172.16.0.0/12", via = "10.0.0.3" }] }
nodes.cp1 = { role = "control-plane", address = "10.0.0.11/24", memory_mb = 6144 }
"#;

const POOL: &str = r#"
[pools.big]
count = 2
addresses = "10.0.0.50-10.0.0.59/24"
cpus = 8
memory_mb = 32768
disk_gb = 60
labels = { pool = "big" }
taints = ["dedicated=big:NoSchedule"]
kubelet = { maxPods = 200 }
sysctls = { "vm.swappiness" = 1 }
kernel_modules = ["dm_crypt"]
containerd = [{ name = "a", content = "oom_score = 7" }]
disks = [{ serial = "data1", mount = "/var/mnt/data", filesystem = "xfs", size_gb = 500 }, { device = "/dev/disk/by-id/own", mount = "/var/mnt/own" }]
cards = [{ link = "storage", addresses = "10.1.0.50-10.1.0.59/24", mtu = 9000, routes = [{ to = "192.168.0.0/16", via = "10.1.0.1" }] }]
"#;

fn parse(edit: &str) -> Result<Cluster, String> {
    let parsed = Cluster::parse(Source::new("cluster.toml", cluster_file(&[BASE, POOL, edit])));
    parsed.map(|(cluster, _)| cluster).map_err(|report| report.to_string())
}

fn inventory(cluster: &Cluster) -> Value {
    serde_json::from_slice(&hypervisor::inventory(cluster, None).bytes).unwrap()
}

#[test]
fn worker_of_a_pool_equals_a_node_with_the_same_keys() {
    let by_hand = POOL
        .replace("[pools.big]\ncount = 2", "[nodes.big-2]\nrole = 'worker'")
        .replace("addresses = \"10.0.0.50-10.0.0.59", "address = \"10.0.0.51")
        .replace("addresses = \"10.1.0.50-10.1.0.59", "address = \"10.1.0.51");
    let [pooled, listed] = [parse("").unwrap(), parse(&format!("pools.big.omit = [2]\n{by_hand}")).unwrap()]
        .map(|cluster| {
            let seed = seeds::seed_of(&cluster, &dummies(), cluster.node("big-2").unwrap()).unwrap();
            let mut entry = inventory(&cluster)["nodes"]["big-2"].take();
            (entry["pool"].take(), (seed.role.expose().to_owned(), seed.network_config, entry))
        });
    assert_eq!((pooled.0, listed.0), (json!("big"), Value::Null));
    assert_eq!(pooled.1, listed.1);
}

#[test]
fn failure_domain_changes_no_seed() {
    let keys = "libvirt.hosts.kvm1 = 'qemu+ssh://root@kvm1/system'
        pools.big = { datastore = 'ssd2', resource_pool = 'rack2', host = 'kvm1' }";
    let [plain, placed] = ["", keys].map(|edit| parse(edit).unwrap());
    let seed = |it: &Cluster| seeds::seed_of(it, &dummies(), it.node("big-2").unwrap()).unwrap().role;
    assert_eq!(seed(&plain).expose(), seed(&placed).expose());
    assert_eq!(placed.node("big-2").unwrap().place.datastore.as_deref(), Some("ssd2"));
}

#[test]
fn libvirt_host_must_be_listed_with_a_uri_without_a_password() {
    for (edit, cause) in [
        ("pools.big.host = 'kvm1'", "has no host kvm1"),
        ("libvirt.hosts.kvm1 = 'kvm1.example.org'", "not a URI"),
        ("libvirt.hosts.kvm1 = 'qemu+ssh://root:word@kvm1/system'", "contains a password"),
    ] {
        let error = parse(edit).err().unwrap();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn count_and_omissions_change_no_other_node() {
    let all = inventory(&parse("pools.big.count = 10").unwrap());
    for (edit, names) in [
        ("pools.big.count = 0", "cp1"),
        ("pools.big = { count = 3, omit = [1] }", "big-2 big-3 cp1"),
        ("pools.another = { count = 1, addresses = '10.0.0.70-10.0.0.70/24' }", "another-1 big-1 big-2 cp1"),
    ] {
        let nodes = inventory(&parse(edit).unwrap())["nodes"].as_object().unwrap().clone();
        assert_eq!(BTreeSet::from_iter(nodes.keys().map(String::as_str)), names.split(' ').collect());
        assert!(
            nodes.iter().all(|(name, node)| name == "another-1" || *node == all["nodes"][name]),
            "{edit}"
        );
    }
}

#[test]
fn pool_can_use_dhcp_and_ipv6_in_another_subnet() {
    let pool = "[pools.far]\ncount = 2\naddresses = 'dhcp'\nsubnet = '10.0.1.0/24'\naddresses6 = 'fd00:1::f:ffff-fd00:1::10:5/64'";
    let text = cluster_file(&[include_str!("../data/networks/cluster.toml"), pool]);
    let routed = "network.subnets = [{ cidr = '10.0.1.0/24', gateway = '10.0.1.1', gateway6 = 'fe80::1', dhcp_range = '10.0.1.100-10.0.1.199', routes = [{ to = '172.16.0.0/12', via = '10.0.1.3' }] }]";
    let cluster = cluster(&cluster_file(&[&text, routed]));
    let node = cluster.node("far-2").unwrap();
    assert!(node.address.is_dhcp() && node.address.subnet().to_string() == "10.0.1.0/24");
    assert_eq!(node.address6.unwrap().to_string(), "fd00:1::10:0/64");
    let has_route = |name| {
        seeds::seed_of(&cluster, &dummies(), cluster.node(name).unwrap())
            .unwrap()
            .network_config
            .contains("10.0.1.3")
    };
    assert!(has_route("far-2") && !has_route("cp1"));
}

#[test]
fn mistakes_are_reported_once_at_the_key_of_the_pool() {
    for (edit, key, message) in [
        ("pools.big.count = 11", "pools.big.addresses", "no usable address for worker 11"),
        ("pools.big.count = 5001", "pools.big.count", "at most 5000"),
        ("pools.big.addresses = '10.0.0.59-10.0.0.50/24'", "pools.big.addresses", "not an ascending range"),
        (
            "pools.big.addresses = '10.0.0.254-10.0.0.255/24'",
            "pools.big.addresses",
            "no usable address for worker 2",
        ),
        ("pools.big.addresses = '10.0.0.11-10.0.0.19/24'", "pools.big.addresses", "10.0.0.11"),
        ("pools.big.cpus = 0", "pools.big.cpus", ""),
        (
            "pools.big.labels = { 'kubernetes.io/hostname' = 'a' }",
            "pools.big.labels",
            "differs between the workers",
        ),
        ("pools.Big = { count = 0, addresses = 'dhcp' }", "pools.Big", "not a valid pool name"),
        ("nodes.big-1 = { role = 'worker', address = '10.0.0.21/24' }", "big", "big-1"),
        ("pools.big.cards = [{ mtu = 9000 }]", "pools.big.cards[0].link", "missing"),
        (
            "pools.big.cards = [{ link = 'a' }, { link = 'a' }]",
            "pools.big.cards[1].link",
            "another interface",
        ),
        (
            "pools.big.cards = [{ link = 'a', routes = [{ to = '0.0.0.0/0', via = '10.1.0.1' }] }]",
            "routes[0].to",
            "default route",
        ),
        (
            "pools.big.cards = [{ link = 'a', routes = [{ to = '10.244.7.0/24', via = '10.1.0.1' }] }]",
            "routes[0].to",
            "inside 10.244.0.0/16",
        ),
        (
            "pools.big.cards = [{ link = 'a', routes = [{ to = '172.16.0.0/12', via = '10.1.0.1' }] }]",
            "routes[0].to",
            "already a route",
        ),
        (
            "network.routes = [{ to = '172.16.0.0/12', via = '10.9.0.1' }]",
            "network.routes[0].via",
            "not a host address",
        ),
        ("pools.big.disks = [{ serial = 'a b', mount = '/var/mnt/a', size_gb = 1 }]", "disks[0].serial", ""),
        (
            "pools.big.disks = [{ device = '/dev/disk/by-id/a', mount = '/var/mnt/a', size_gb = 1 }]",
            "disks[0].size_gb",
            "identified by `serial`",
        ),
    ] {
        let report = parse(edit).expect_err(edit);
        assert_eq!(
            report.lines().filter(|it| it.contains(&format!("{key}: ")) && it.contains(message)).count(),
            1,
            "{edit}: {report}"
        );
    }
}

#[test]
fn inventory_and_hypervisor_files_are_as_recorded() {
    let (cluster, golden) = (parse("libvirt.cpus = 3").unwrap(), data("golden").join("hypervisor"));
    let inventory = String::from_utf8(hypervisor::inventory(&cluster, None).bytes).unwrap();
    assert_golden(&golden.join("inventory-1.json"), &inventory);
    let scratch = Scratch::new();
    for (target, file) in [(Target::Proxmox, "proxmox/settings"), (Target::Libvirt, "libvirt/big-1.xml")] {
        seeds::write(&cluster, &dummies(), &scratch.0, None, Some(target), false).unwrap();
        assert_golden(
            &golden.join(format!("pool-{}", file.replace('/', "-"))),
            &std::fs::read_to_string(scratch.path(file)).unwrap(),
        );
    }
    let validated =
        run("virt-xml-validate", &[scratch.path("libvirt/big-1.xml").to_str().unwrap(), "domain"]);
    assert!(validated.as_ref().is_none_or(|(is_valid, _)| *is_valid), "{validated:?}");
}

#[test]
fn vlan_of_a_nic_is_refused_outside_proxmox() {
    let cluster = parse("pools.big.cards = [{ link = 'vmbr1', vlan = 20 }]").unwrap();
    let rendered = |target| crate::support::rendered(&cluster, &dummies(), None, Some(target));
    assert!(
        rendered(Target::Proxmox)
            .unwrap()
            .iter()
            .any(|it| String::from_utf8_lossy(&it.bytes).contains("bridge=vmbr1,tag=20"))
    );
    assert!(rendered(Target::Vsphere).is_err() && rendered(Target::Libvirt).is_err());
}

#[test]
fn node_finds_its_disk_by_the_vsphere_uuid() {
    let cluster = parse("").unwrap();
    let uuid = |node: &str| {
        inventory(&cluster)["nodes"][node]["disks"][0]["vsphere_uuid"].as_str().unwrap().to_owned()
    };
    let disks = &cluster.node("big-1").unwrap().disks;
    assert!(uuid("big-1").len() == 32 && uuid("big-1") != uuid("big-2"));
    assert!(disks[0].disk.has_serial(&uuid("big-1")) && disks[0].disk.has_serial("data1"));
    assert!(
        !disks[0].disk.has_serial("6000c29000000000000000000000000a")
            && !disks[1].disk.has_serial(&uuid("big-1"))
    );
}

/// A node compares its files with the cluster file, so it must read its routes back, and take none for the gateway.
#[test]
fn routes_survive_the_files_of_networkd() {
    let cluster = parse("").unwrap();
    let node = cluster.node("big-1").unwrap();
    let network = node_config(&cluster, node, seeds::role_file(&cluster, &REAL, node)).network;
    assert_eq!((network.routes.len(), network.card_settings.len()), (1, 1));
    let files = network.render(node.address, None);
    assert_eq!(NodeNetwork::parse(files.values().map(String::as_str), node.address), network);
}

/// Each seed lists all nodes, so a command that kept every seed in memory would need over 30 MB more here.
#[test]
fn reading_the_seeds_takes_no_more_memory_than_writing_them() {
    const PEAK_MIB: &str = "import resource, subprocess, sys; subprocess.run(sys.argv[1:], check=True, stdout=sys.stderr); \
                            print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss >> 10)";
    let Some(here) = crate::cli::Workstation::empty() else { return };
    here.expect("new", 0, "");
    let file = std::fs::read_to_string(here.0.path("cluster.toml")).unwrap();
    here.0.write(
        "cluster.toml",
        &format!("{file}[pools.many]\ncount = 220\naddresses = '10.0.0.30-10.0.0.250/24'\n"),
    );
    let peak = |line: &str| -> u32 {
        let (inner, mut command) = (here.command(line), std::process::Command::new("python3"));
        command.args(["-c", PEAK_MIB]).arg(inner.get_program()).args(inner.get_args()).current_dir(&here.0.0);
        let output = command.output().unwrap();
        String::from_utf8_lossy(&output.stdout)
            .trim()
            .parse()
            .unwrap_or_else(|_| panic!("{line}: {output:?}"))
    };
    let first = peak("render");
    for line in ["render", "secrets fetch --offline", "secrets recover --secrets recovered.toml"] {
        let peak = peak(line);
        assert!(peak < first + 10, "{line}: {peak} MiB, after {first} MiB");
    }
}
