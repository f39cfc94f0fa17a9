//! What `kindling render` writes: the examples' user-data, who may know what, and the files on disk.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::support::*;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use model::error::Diagnostic;
use model::role::NodeSpec;
use model::role::types::*;
use model::text::input::Source;
use workstation::project::cluster_file::Cluster;
use workstation::project::new;
use workstation::project::secrets::Secrets;
use workstation::project::secrets::kubeconfig::kubeconfig;
use workstation::project::seeds;
use workstation::project::seeds::seed::Seed;

fn seed(cluster: &Cluster, node: &str) -> Seed {
    let node = cluster.node(node).unwrap();
    seeds::seed_of(cluster, &dummies(), node).unwrap()
}

/// The only kubeconfig that is compared whole; the tests of its reader take the same file.
#[test]
fn the_administrators_kubeconfig_is_as_recorded() {
    let text = kubeconfig(&example("stacked"), &dummies());
    assert_golden(&data("golden/stacked/admin.conf"), text.expose());
}

/// A link without a name is found by its MAC address, which later versions must derive alike.
#[test]
fn a_machine_of_a_cluster_without_dns_servers_and_link_names_has_a_network() {
    let network = r#"version: 2
ethernets:
  "node":
    match:
      macaddress: "52:54:00:69:a1:4a"
    dhcp4: false
    dhcp6: false
    addresses:
    - "10.0.0.11/24"
    routes:
    - to: "0.0.0.0/0"
      via: "10.0.0.2"
"#;
    assert_eq!(seed(&example("demo"), "cp1").network_config, network);
}

/// Returns a seed's user-data with the role file as a YAML block instead of base64.
fn with_readable_role_file(seed: &Seed) -> String {
    let encoded = format!("  encoding: \"b64\"\n  content: \"{}\"\n", STANDARD.encode(seed.role.expose()));
    let lines = seed.role.expose().lines().map(|line| format!("    {line}").trim_end().to_owned() + "\n");
    seed.user_data.expose().replace(&encoded, &format!("  content: |\n{}", String::from_iter(lines)))
}

#[test]
fn examples_in_cloud_init_are_rendered_seeds_that_check_and_cloud_init_accept() {
    let (default, external) = (example("default"), example("external-etcd"));
    let examples = [
        ("control-plane", seed(&default, "cp1")),
        ("worker", seed(&default, "w1")),
        ("load-balancer", seed(&external, "ha1")),
        ("etcd", seed(&external, "etcd1")),
    ];
    for (role, seed) in examples {
        let path = format!("{}/../cloud-init/{role}.yaml", env!("CARGO_MANIFEST_DIR"));
        let text = with_readable_role_file(&seed);
        assert!(text.contains(&format!("\n    role = \"{role}\"\n")), "{text}");
        assert_golden(path.as_ref(), &text);
        let (accepted, output) = run(env!("CARGO_BIN_EXE_kindling"), &["check", &path]).unwrap();
        assert!(accepted && output.ends_with(".yaml: ok\n") && !output.contains("warning"), "{output}");
        if let Some((accepted, output)) = run("cloud-init", &["schema", "--config-file", &path]) {
            assert!(accepted, "{output}");
        }
    }
}

#[test]
fn every_role_file_of_every_example_is_a_valid_node() {
    for (name, _) in new::EXAMPLES {
        let cluster = example(name);
        for node in &cluster.nodes {
            let text = seeds::role_file(&cluster, &REAL, node).to_toml();
            let (spec, report) =
                NodeSpec::parse(Source::new("role.toml", text)).unwrap_or_else(|r| panic!("{name}: {r}"));
            assert!(report.problems.is_empty(), "{name} {}: {report}", node.name);
            assert_eq!(spec.role_name(), node.role);
        }
    }
}

#[test]
fn a_control_plane_whose_token_the_cluster_made_only_joins() {
    let cluster = example("lecture");
    let joins = |secrets: &Secrets| {
        let text = seeds::role_file(&cluster, secrets, cluster.node("master1").unwrap()).to_toml();
        let spec = NodeSpec::parse(Source::new("role.toml", text)).unwrap_or_else(|r| panic!("{r}")).0;
        spec.control_plane().unwrap().joins
    };
    assert!(!joins(&REAL));
    let token = REAL.token.clone();
    assert!(joins(&REAL.clone().with_token(token, time::OffsetDateTime::now_utc())));
}

#[test]
fn a_node_knows_nothing_that_its_role_does_not_need() {
    let cluster = example("lecture");
    for node in &cluster.nodes {
        let text = seeds::role_file(&cluster, &REAL, node).to_toml();
        let keys = text.matches("PRIVATE KEY").count();
        let knows = |secret: &str| text.contains(secret);
        let is = |role| node.role == role;
        assert_eq!(
            keys,
            if is(RoleName::ControlPlane) { 8 } else { 0 },
            "{}: BEGIN and END of 4 keys",
            node.name
        );
        assert_eq!(text.matches("BEGIN CERTIFICATE").count(), if is(RoleName::ControlPlane) { 3 } else { 1 });
        assert_eq!(knows(REAL.token.expose()), !is(RoleName::LoadBalancer), "{}", node.name);
        assert_eq!(knows(REAL.vrrp_password.expose()), is(RoleName::LoadBalancer), "{}", node.name);
        assert_eq!(knows(REAL.stats_password.expose()), is(RoleName::LoadBalancer), "{}", node.name);
        assert!(!knows(REAL.admin.certificate.lines().nth(1).unwrap()) || keys == 0);
        assert!(!knows(REAL.admin.key.expose().lines().nth(1).unwrap()));
    }
}

#[test]
fn an_etcd_machine_knows_etcds_ca_and_the_members_and_no_secret_of_kubernetes() {
    let cluster = example("external-etcd");
    let members = ["etcd1", "etcd2", "etcd3"].map(|name| cluster.node(name).unwrap());
    for node in &cluster.nodes {
        let file = seeds::role_file(&cluster, &REAL, node);
        let text = file.to_toml();
        let (etcd, control_plane) = (node.role == RoleName::Etcd, node.role == RoleName::ControlPlane);
        let key = |secret: &PrivateKey| text.contains(secret.expose());
        assert_eq!(key(&REAL.etcd_ca.key), etcd || control_plane, "{}", node.name);
        for secret in [&REAL.ca.key, &REAL.front_proxy_ca.key, &REAL.service_account.key] {
            assert_eq!(key(secret), control_plane, "{}", node.name);
        }
        assert_eq!(text.contains(REAL.token.expose()), node.role.runs_kubelet(), "{}", node.name);
        assert!(file.registries.is_empty() || !etcd);
        let known = file.etcd.map(|etcd| etcd.members).unwrap_or_default();
        let expected = members.map(|m| (m.name.clone(), m.address.ip()));
        assert_eq!(known.into_iter().collect::<Vec<_>>().len(), if etcd || control_plane { 3 } else { 0 });
        assert!(!etcd || seeds::role_file(&cluster, &REAL, node).etcd.unwrap().members == expected.into());
    }
}

#[test]
fn only_machines_that_may_hold_the_vip_speak_vrrp_and_no_two_tie() {
    for (name, holders) in [("lecture", 2), ("stacked", 3), ("demo", 1), ("single", 1)] {
        let cluster = example(name);
        let mut priorities = Vec::new();
        for node in &cluster.nodes {
            let file = seeds::role_file(&cluster, &REAL, node);
            if let Some(vrrp) = file.vrrp {
                assert_eq!(vrrp.peers.len(), holders - 1);
                assert!(!vrrp.peers.contains(&node.address.ip()));
                priorities.push(vrrp.priority);
            }
        }
        assert_eq!(priorities, (0..holders).map(|n| 100 - n as u8).collect::<Vec<_>>(), "{name}");
    }
}

#[test]
fn registries_get_their_passwords_from_the_secrets() {
    let text = new::EXAMPLES[1].1.replace("# username", "username");
    let cluster = cluster(&text);
    let worker = seeds::role_file(&cluster, &dummies(), cluster.node("node1").unwrap());
    let harbor = worker.registries.iter().find(|r| r.host == "harbor.kang.org").unwrap();
    assert_eq!(harbor.password.as_ref().unwrap().expose(), "dummyharbor");
    let hub = worker.registries.iter().find(|r| r.host == "docker.io").unwrap();
    assert_eq!(hub.password, None);
    let balancer = seeds::role_file(&cluster, &dummies(), cluster.node("ha1").unwrap());
    assert!(balancer.registries.is_empty());
}

#[test]
fn the_same_inputs_give_the_same_bytes_and_others_do_not() {
    let bytes = |name: &str, secrets| -> Vec<_> {
        let outputs = crate::support::rendered(&example(name), secrets, None, None).unwrap();
        outputs.into_iter().map(|o| (o.path, o.bytes)).collect()
    };
    let (one, two) = (dummies(), dummies());
    assert!(bytes("lecture", &one) == bytes("lecture", &two));
    assert_ne!(seed(&example("lecture"), "ha1").meta_data, {
        let mut other = dummies();
        other.vrrp_password = Secret::new("another1");
        let cluster = example("lecture");
        let node = cluster.node("ha1").unwrap();
        seeds::seed_of(&cluster, &other, node).unwrap().meta_data
    });
}

#[test]
fn machines_have_different_addresses_that_survive_a_moved_line() {
    let cluster = example("lecture");
    let macs: BTreeSet<_> = cluster.nodes.iter().map(|n| n.mac).collect();
    assert_eq!(macs.len(), cluster.nodes.len());
    assert!(macs.iter().all(|mac| mac.to_string().starts_with("52:54:00:")));
    let mut lines: Vec<_> = new::EXAMPLES[1].1.lines().collect();
    let last = lines.pop().unwrap();
    let place = lines.iter().position(|l| *l == "[nodes]").unwrap();
    lines.insert(place + 1, last);
    let moved = self::cluster(&lines.join("\n"));
    for node in &cluster.nodes {
        assert_eq!(moved.node(node.name.as_str()).unwrap().mac, node.mac);
    }
}

#[test]
fn a_derived_mac_address_makes_room_for_a_given_one() {
    let before = example("demo");
    let derived = before.node("w1").unwrap().mac;
    let text = new::EXAMPLES[4].1.replace("10.0.0.11/24\"", &format!("10.0.0.11/24\", mac = \"{derived}\""));
    let after = cluster(&text);
    assert_eq!(after.node("cp1").unwrap().mac, derived);
    assert_ne!(after.node("w1").unwrap().mac, derived);
}

#[test]
fn every_file_of_the_examples_can_be_asked_for() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples");
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_file())
    {
        let name = path.file_stem().unwrap().to_str().unwrap();
        assert!(
            new::EXAMPLES.iter().any(|(known, _)| *known == name),
            "{name} is not offered by `kindling new`"
        );
    }
}

#[test]
fn files_are_private_and_a_second_render_changes_nothing() {
    let scratch = Scratch::new();
    let folder = scratch.path("out");
    let cluster = example("demo");
    let written = seeds::write(&cluster, &REAL, &folder, None, None, false).unwrap();
    assert_eq!(written.len(), 3 + 5 * cluster.nodes.len());
    assert!(written.iter().all(|w| w.changed));
    fs::write(folder.join("cp1/notes"), "the operator's own").unwrap();
    for file in &written {
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o7777;
        assert_eq!(mode(&file.path), 0o600, "{}", file.path.display());
        assert_eq!(mode(file.path.parent().unwrap()), 0o700);
    }
    let again = seeds::write(&cluster, &REAL, &folder, None, None, false).unwrap();
    assert!(again.iter().all(|w| !w.changed));
    assert!(folder.join("cp1/notes").exists());
    let leftovers = fs::read_dir(folder.join("cp1")).unwrap().count();
    assert_eq!(leftovers, 6, "5 files and the notes, no temporary ones");
}

#[test]
fn one_node_alone_can_be_rendered_and_a_wrong_name_writes_nothing() {
    let scratch = Scratch::new();
    let cluster = example("demo");
    let error = seeds::write(&cluster, &REAL, &scratch.path("none"), Some("w9"), None, false).unwrap_err();
    assert_eq!(
        error.with_remedy(),
        "node `w9` not found in the cluster file\n  remedy: choose one of cp1, w1"
    );
    assert!(!scratch.path("none").exists());
    seeds::write(&cluster, &REAL, &scratch.path("one"), Some("w1"), None, false).unwrap();
    let mut names =
        Vec::from_iter(fs::read_dir(scratch.path("one")).unwrap().map(|e| e.unwrap().file_name()));
    names.sort();
    assert_eq!(names, ["inventory.json", "w1"]);
}

#[test]
fn the_seed_disk_is_labelled_and_holds_the_three_files() {
    let cluster = example("lecture");
    let seed = seed(&cluster, "master1");
    let image = seed.disk().unwrap();
    assert_eq!(image.len(), 1 << 20);
    let volume =
        fatfs::FileSystem::new(std::io::Cursor::new(image.clone()), fatfs::FsOptions::new()).unwrap();
    for (name, text) in [
        ("user-data", seed.user_data.expose()),
        ("meta-data", &seed.meta_data),
        ("network-config", &seed.network_config),
    ] {
        let mut read = String::new();
        volume.root_dir().open_file(name).unwrap().read_to_string(&mut read).unwrap();
        assert_eq!(read, text, "{name}");
    }
    let scratch = Scratch::new();
    fs::write(scratch.path("seed.img"), image).unwrap();
    let path = scratch.path("seed.img");
    if let Some((good, text)) = run("blkid", &["-p", path.to_str().unwrap()]) {
        assert!(good && text.contains(" LABEL=\"CIDATA\"") && text.contains(" TYPE=\"vfat\""), "{text}");
    }
}

/// A character for each byte: texts are searched much faster than bytes.
fn latin1(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| char::from(*byte)).collect()
}

/// What a file could have a secret as: the forms of texts, and of PEM the bytes that it stands for.
fn all_forms(secret: &str) -> Vec<Vec<u8>> {
    let mut all: Vec<Vec<u8>> = forms(secret).into_iter().map(String::into_bytes).collect();
    if secret.contains("-----BEGIN ") {
        let body: String = secret.lines().filter(|line| !line.starts_with("-----")).collect();
        let der = STANDARD.decode(&body).unwrap();
        // The private number lies in the middle of it, whatever stands around.
        all.push(der[der.len() / 3..der.len() / 3 + 24].to_vec());
        // Lines of a text that is in base64 itself.
        all.extend(secret.lines().nth(3).into_iter().flat_map(forms).map(String::into_bytes));
    }
    all
}

#[test]
fn the_seeds_of_workers_and_load_balancers_hold_no_key_in_any_form() {
    for name in ["lecture", "stacked", "external-etcd", "demo"] {
        let cluster = example(name);
        let keys = [
            ("the CA's key", REAL.ca.key.expose()),
            ("the front proxy CA's key", REAL.front_proxy_ca.key.expose()),
            ("etcd's CA's key", REAL.etcd_ca.key.expose()),
            ("the service accounts' key", REAL.service_account.key.expose()),
            ("the administrator's key", REAL.admin.key.expose()),
        ];
        let (_, token) = REAL.token.expose().split_once('.').unwrap();
        for node in &cluster.nodes {
            let worker = node.role == RoleName::Worker;
            let balancer = node.role == RoleName::LoadBalancer;
            if !worker && !balancer {
                continue;
            }
            let mut secrets: Vec<(&str, &str)> = keys.to_vec();
            if balancer {
                secrets.push(("the token", token));
            } else {
                secrets.push(("the VRRP password", REAL.vrrp_password.expose()));
                secrets.push(("the password of the page", REAL.stats_password.expose()));
            }
            for output in crate::support::rendered(&cluster, &REAL, Some(node.name.as_str()), None).unwrap() {
                let text = latin1(&output.bytes);
                for (what, secret) in &secrets {
                    for form in all_forms(secret) {
                        let found = text.contains(&latin1(&form));
                        assert!(!found, "{name}: {what} is in {}", output.path.display());
                    }
                }
            }
        }
        // The search finds what is there.
        let node = cluster.with_role(RoleName::ControlPlane).next().unwrap();
        let outputs = crate::support::rendered(&cluster, &REAL, Some(node.name.as_str()), None).unwrap();
        let disk = outputs.iter().find(|o| o.path.ends_with("seed.img")).unwrap();
        let text = latin1(&disk.bytes);
        assert!(all_forms(REAL.ca.key.expose()).iter().any(|form| text.contains(&latin1(form))));
    }
}
