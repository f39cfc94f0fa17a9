//! What real cloud-init says of the seeds.

use std::fs;

use crate::support::cluster_file;
use crate::support::*;
use model::config::network::NodeNetwork;
use model::role::types::RoleName;
use workstation::project::cluster_file::Cluster;
use workstation::project::new;
use workstation::project::seeds;

const CLOUD_INIT: &str = "cloud-init";

/// A lecture with every optional part of a seed: a dotted name, a named link, a registry with a login.
fn rich() -> Cluster {
    let text = new::EXAMPLES[1]
        .1
        .replace("# username", "username")
        .replace("[network]\n", "[network]\ninterface = \"eth0\"\n")
        .replace("node1   =", "\"node1.kang.org\" =");
    cluster(&text)
}

#[test]
fn its_schema_accepts_every_user_data() {
    let scratch = Scratch::new();
    let clusters = new::EXAMPLES.map(|(name, _)| example(name));
    for (n, cluster) in clusters.iter().chain([&rich()]).enumerate() {
        let folder = scratch.path(&n.to_string());
        seeds::write(cluster, &dummies(), &folder, None, None, false).unwrap();
        // each call takes a third of a second: one node of a role will do
        let of = |role| cluster.with_role(role).last();
        for node in [RoleName::ControlPlane, RoleName::Worker, RoleName::LoadBalancer, RoleName::Etcd]
            .into_iter()
            .filter_map(of)
        {
            let path = folder.join(node.name.as_str()).join("user-data");
            let Some((good, text)) = run(CLOUD_INIT, &["schema", "--config-file", path.to_str().unwrap()])
            else {
                return;
            };
            assert!(good && !text.contains("deprecat"), "{}: {text}", path.display());
        }
    }
}

/// The images have no netplan: cloud-init's own renderer writes systemd-networkd's files.
#[test]
fn its_networkd_renderer_sets_address_route_and_servers() {
    let scratch = Scratch::new();
    for (n, (cluster, node)) in [(example("lecture"), "node1"), (rich(), "node1.kang.org")].iter().enumerate()
    {
        let folder = scratch.path(&n.to_string());
        seeds::write(cluster, &dummies(), &folder, None, None, false).unwrap();
        let input = folder.join(node).join("network-config");
        let output = scratch.path(&format!("{n}-networkd"));
        let args = ["devel", "net-convert", "--kind", "yaml", "-O", "networkd", "-D", "debian", "-p"];
        let files = [input.to_str().unwrap(), "-d", output.to_str().unwrap()];
        let Some((good, text)) = run(CLOUD_INIT, &[&args[..], &files].concat()) else { return };
        assert!(good, "{text}");
        let folder = output.join("etc/systemd/network");
        let files: Vec<_> = fs::read_dir(&folder).unwrap().map(|e| e.unwrap().path()).collect();
        assert_eq!(files.len(), 1);
        let network = fs::read_to_string(&files[0]).unwrap();
        let mac = format!("MACAddress={}", cluster.node(node).unwrap().mac);
        let matches = if n == 0 { mac.as_str() } else { "Name=eth0" };
        for line in [
            matches,
            "Address=10.0.0.104/24",
            "DHCP=no",
            "DNS=180.76.76.76 223.6.6.6",
            "Destination=0.0.0.0/0",
            "Gateway=10.0.0.2",
        ] {
            assert!(network.lines().any(|l| l == line), "no line {line} in\n{network}");
        }
    }
}

/// Otherwise `kindling apply` would find a difference on a new node, and reboot the node.
#[test]
fn network_settings_are_read_back_from_the_files_of_cloud_init() {
    let edit = r#"network = { mtu = 1400, search = ["b.test", "a.test"], dns = ["10.0.0.9", "10.0.0.8"] }
        nodes.node1.cards = [{ mac = "52:54:00:AA:00:01" }, { mac = "52:54:00:aa:00:02", address = "10.7.0.7/24" }]"#;
    let routed = crate::keys::networks::FILE;
    for (base, interface) in [
        (new::EXAMPLES[1].1, ""),
        (new::EXAMPLES[1].1, "network.interface = 'ens3'"),
        (&routed.replace("w1", "node1"), ""),
        (&routed.replace("w2", "node1"), ""),
    ] {
        let (scratch, cluster) = (Scratch::new(), cluster(&cluster_file(&[base, edit, interface])));
        let node = cluster.node("node1").unwrap();
        let input = scratch.write("network-config", &seeds::seed::network_config(&cluster, node));
        let line = format!(
            "devel net-convert --kind yaml -O networkd -D debian -p {} -d {}",
            input.display(),
            scratch.0.display()
        );
        let Some((good, text)) = run(CLOUD_INIT, &Vec::from_iter(line.split(' '))) else { return };
        assert!(good, "{text}");
        let files = fs::read_dir(scratch.path("etc/systemd/network")).unwrap();
        // A test host may have a cloud-init before 23.1, which writes `::/0` as `::/64` (LP: #2003562). The images do not.
        let read = |path| fs::read_to_string(path).unwrap().replace("=::/64", "=::/0");
        let texts = Vec::from_iter(files.map(|file| read(file.unwrap().path())));
        let wanted = seeds::node_config(&cluster, node, seeds::role_file(&cluster, &dummies(), node)).network;
        assert_eq!(NodeNetwork::parse(texts.iter().map(String::as_str), node.address), wanted);
    }
}

/// cloud-init writes the role file that render wrote, to the byte.
#[test]
fn yaml_gives_the_role_file_back() {
    let cluster = rich();
    let script = "import base64, sys, yaml; d = yaml.safe_load(open(sys.argv[1])); f = d['write_files'][0]; \
                  assert f['permissions'] == '0600' and f['owner'] == 'root:root'; \
                  assert f['path'] == '/etc/kindling/role.toml'; print(d['hostname'], d.get('fqdn')); \
                  assert f['encoding'] == 'b64'; \
                  sys.exit(base64.b64decode(f['content']) != open(sys.argv[2], 'rb').read())";
    let scratch = Scratch::new();
    seeds::write(&cluster, &real_with_harbor(), &scratch.path("out"), None, None, false).unwrap();
    for node in &cluster.nodes {
        let folder = scratch.path("out").join(node.name.as_str());
        let (user_data, role) = (folder.join("user-data"), folder.join("role.toml"));
        let args = ["-c", script, user_data.to_str().unwrap(), role.to_str().unwrap()];
        let Some((good, text)) = run("/usr/bin/python3", &args) else { return };
        if text.contains("No module named 'yaml'") {
            return crate::support::here::skip("/usr/bin/python3 has no yaml");
        }
        assert!(good, "{}: {text}", node.name);
        if node.name.as_str() == "node1.kang.org" {
            assert_eq!(text, "node1 node1.kang.org\n");
        }
    }
}

/// Names that YAML would take for a number or a switch.
#[test]
fn whatever_the_cluster_file_takes_cloud_init_reads_as_text() {
    let mut text = new::EXAMPLES[1].1.replace("# username", "username");
    let names = ["101", "010", "0x1f", "1e3", "on", "true", "null"];
    for (n, name) in names.iter().enumerate() {
        text += &format!("\n{name} = {{ role = \"worker\", address = \"10.0.0.{}/24\" }}", 120 + n);
    }
    let cluster = cluster(&(text + "\n"));
    let scratch = Scratch::new();
    seeds::write(&cluster, &real_with_harbor(), &scratch.path("out"), None, None, false).unwrap();
    let script = "import sys, yaml; folder = sys.argv[1]; d = yaml.safe_load(open(folder + '/user-data')); \
                  m = yaml.safe_load(open(folder + '/meta-data')); \
                  assert d['hostname'] == m['local-hostname'] == sys.argv[2], (d['hostname'], m)";
    for name in names {
        let folder = scratch.path("out").join(name);
        let args = ["-c", script, folder.to_str().unwrap(), name];
        let Some((good, text)) = run("/usr/bin/python3", &args) else { return };
        if text.contains("No module named 'yaml'") {
            return crate::support::here::skip("/usr/bin/python3 has no yaml");
        }
        assert!(good, "{name}: {text}");
    }
    let path = scratch.path("out").join("101/user-data");
    let Some((good, text)) = run(CLOUD_INIT, &["schema", "--config-file", path.to_str().unwrap()]) else {
        return;
    };
    assert!(good, "{text}");
}

fn real_with_harbor() -> workstation::project::secrets::Secrets {
    workstation::project::secrets::Secrets { registries: dummies().registries, ..REAL.clone() }
}
