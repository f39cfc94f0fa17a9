//! A role file that is wrong: every mistake at once, with its place and what to do, and nothing is changed.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::LazyLock;

use host::fake::Fake;
use model::paths::ROLE_FILE;
use model::text::input::Source;
use workstation::project::cluster_file::Cluster;
use workstation::project::secrets::Secrets;
use workstation::project::seeds;

static CLUSTER: LazyLock<String> =
    LazyLock::new(|| include_str!("../../../examples/demo.toml").replace("proxy = \"haproxy\"\n", ""));

fn role_file(node: &str) -> String {
    let (cluster, _) =
        Cluster::parse(Source::new("cluster.toml", &*CLUSTER)).unwrap_or_else(|e| panic!("{e}"));
    let secrets = Secrets::generate(time::OffsetDateTime::now_utc()).expect("keys can be made");
    seeds::role_file(&cluster, &secrets, cluster.node(node).expect("the demo has it")).to_toml()
}

/// Writes a role file and loads it; returns the report with the folder's path taken out.
fn report(name: &str, text: Option<&str>, mode: u32) -> String {
    let folder = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("role-file").join(name);
    let path = folder.join("role.toml");
    let _ = fs::remove_dir_all(&folder);
    fs::create_dir_all(&folder).expect("the target folder can be written");
    if let Some(text) = text {
        fs::write(&path, text).expect("the target folder can be written");
        fs::set_permissions(&path, fs::Permissions::from_mode(mode)).expect("it is ours");
    }
    let report = host::role_file::load(&path, &host::linux::Linux::default())
        .expect_err("it must be refused")
        .to_string();
    report.replace(&folder.display().to_string(), "DIR")
}

#[test]
fn a_good_one_is_read_back_whole() {
    for node in ["cp1", "w1"] {
        let text = role_file(node);
        let (file, _) = model::role::RoleFile::parse(Source::new("role.toml", text.clone()))
            .unwrap_or_else(|e| panic!("{e}"));
        assert!(file.to_toml() == text, "{node}: what is read differs from what was written");
    }
}

#[test]
fn missing() {
    assert_eq!(
        report("missing", None, 0),
        "DIR/role.toml:1:1: error: the role file does not exist\n  \
         remedy: check the path; `kindling render` writes seeds/NODE/role.toml"
    );
}

#[test]
fn empty() {
    assert_eq!(
        report("empty", Some("\n"), 0o600),
        "DIR/role.toml:1:1: error: the file is empty\n  remedy: recreate the file with `kindling new` or `kindling render`"
    );
}

#[test]
fn not_toml() {
    let text =
        report("not-toml", Some("version = 1\nrole: worker\ntoken = \"abcdef.0123456789abcdef\"\n"), 0o600);
    assert!(text.starts_with("DIR/role.toml:2:5: error: not valid TOML: "), "{text}");
    assert!(!text.contains("0123456789abcdef"), "{text}");
}

#[test]
fn a_role_file_is_told_from_a_cluster_file() {
    let (role, cluster) = (role_file("w1"), CLUSTER.to_owned());
    for (text, is_role_file, why) in [
        (role.clone(), Some(true), "a role file"),
        (cluster.clone(), Some(false), "a cluster file"),
        (role.replace("role = ", "role: "), Some(true), "a key without its sign"),
        (role.replace("version = 1", "version"), Some(true), "a first line without a value"),
        (role.replace("[pki]", "[pki"), Some(true), "a head without its end"),
        (role.replace("\"worker\"", "\"worker"), Some(true), "a text without its end"),
        (role.replace("role = ", "rloe = "), Some(true), "another key"),
        (cluster.replace("version = 1", "version: 1"), Some(false), "a key without its sign"),
        (
            cluster.replace("version = 1", "version = 1\nrole = \"worker\""),
            Some(false),
            "a key of a role file",
        ),
        (
            "version = 1\n[nodes.cp1\nrole = \"control-plane\"\n".into(),
            Some(false),
            "a node's head without its end",
        ),
        ("version = 1\n".into(), None, "what both have"),
        ("".into(), None, "nothing"),
    ] {
        assert_eq!(model::role::RoleFile::is_in(&text), is_role_file, "{why}:\n{text}");
    }
}

#[test]
fn readable_by_the_group() {
    let open = "DIR/role.toml:1:1: error: the role file has mode 0640: users other than its owner can read its secrets\n  \
                remedy: run `chmod 0600` on the file; if other users had access to it, generate new secrets";
    let text = role_file("w1");
    assert_eq!(report("group-readable", Some(&text), 0o640), open);
    // The wrong mode hides no other mistake of the file.
    let text = text.replace("role = \"worker\"", "role = \"wroker\"");
    let seen = report("group-readable-and-wrong", Some(&text), 0o640);
    assert!(seen.starts_with(open), "{seen}");
    assert!(seen.contains("role: unknown variant `wroker`"), "{seen}");
}

#[test]
fn remedies_on_a_node_need_no_shell() {
    let host = Fake::new();
    let refusal =
        || host::role_file::load(ROLE_FILE.as_ref(), &host).expect_err("it must be refused").to_string();
    assert!(refusal().contains("remedy: boot the node with a seed from `kindling render`"), "{}", refusal());
    host.disk.borrow_mut().files.insert(ROLE_FILE.into(), (role_file("w1").into(), 0o640));
    assert!(
        refusal().contains("remedy: boot the node with a new disk and an unmodified seed"),
        "{}",
        refusal()
    );
}

#[test]
fn of_a_newer_version() {
    let text = role_file("w1").replacen("version = 1", "version = 5", 1);
    assert_eq!(
        report("newer-version", Some(&text), 0o600),
        "DIR/role.toml:2:11: error: version: the role file has version 5, but this agent supports only versions up to 4\n  \
         remedy: bake the image with a newer Kindling, or render the seed with the Kindling version in the image"
    );
}

#[test]
fn every_mistake_at_once_and_no_secret_in_the_text() {
    let text = role_file("w1")
        .replace("role = \"worker\"", "role = \"wroker\"\nruntme = 1")
        .replace("pods = \"10.244.0.0/16\"", "pods = \"10.244.1.0/16\"");
    let token = text.lines().find(|l| l.starts_with("token = ")).expect("a worker has a token").to_owned();
    let text = text.replace(&token, &token.replace('.', "-"));
    let seen = report("many", Some(&text), 0o600);
    for part in [
        "role: unknown variant `wroker`",
        "runtme: unknown key",
        "did you mean `runtime`?",
        "has host bits set: the network is 10.244.0.0/16",
        "token: not a bootstrap token",
    ] {
        assert!(seen.contains(part), "{part} is not in:\n{seen}");
    }
    assert!(!seen.contains(&token[16..31]), "{seen}");
}

#[test]
fn an_etcd_machine_without_what_it_needs() {
    let text = include_str!("../../../examples/external-etcd.toml");
    let (cluster, _) = Cluster::parse(Source::new("cluster.toml", text)).unwrap_or_else(|e| panic!("{e}"));
    let secrets = Secrets::generate(time::OffsetDateTime::now_utc()).expect("keys can be made");
    let file = seeds::role_file(&cluster, &secrets, cluster.node("etcd1").expect("it has one"));
    let text = file.to_toml();
    let (read, _) = model::role::RoleFile::parse(Source::new("role.toml", text.clone()))
        .unwrap_or_else(|e| panic!("{e}"));
    assert!(read.to_toml() == text, "what is read differs from what was written");

    let mut without = model::role::RoleFile { etcd: None, ..file };
    without.pki.etcd_ca_key = None;
    let seen = report("etcd-incomplete", Some(&without.to_toml()), 0o600);
    assert!(seen.contains("etcd: missing: required on an etcd node"), "{seen}");
    assert!(seen.contains("pki.etcd_ca_key: missing: required on an etcd node"), "{seen}");

    let other = text.replace("[etcd.members]\netcd1 = ", "[etcd.members]\netcd9 = ");
    let seen = report("etcd-not-a-member", Some(&other), 0o600);
    assert!(seen.contains("etcd.members: has no entry for this node (10.0.0.111 etcd1)"), "{seen}");
}

#[test]
fn a_role_without_what_it_needs() {
    let (file, _) = model::role::RoleFile::parse(Source::new("role.toml", role_file("cp1")))
        .unwrap_or_else(|e| panic!("{e}"));
    let without = model::role::RoleFile { token: None, control_plane: None, ..file };
    let seen = report("incomplete", Some(&without.to_toml()), 0o600);
    assert!(seen.contains("token: missing: required on a control-plane node"), "{seen}");
    assert!(seen.contains("control_plane: missing: required on a control-plane node"), "{seen}");
}

/// A role file may have been rendered by another kindling than the one in the image.
#[test]
fn flags_that_stop_a_component_of_this_version() {
    let text = role_file("cp1").replace(
        "[control_plane]\n",
        "[control_plane]\netcd_args = { experimental-initial-corrupt-check = \"true\" }\n\
         api_server_args = { feature-gates = \"SidecarContainers=true\" }\n",
    );
    let told = report("flags", Some(&text), 0o600);
    for part in [
        "error: control_plane.api_server_args.feature-gates: feature gate SidecarContainers was removed in v1.37",
        "error: control_plane.etcd_args.experimental-initial-corrupt-check: etcd 3.7 (deployed by kubeadm v1.37.4)",
        "remedy: write feature-gates = \"InitialCorruptCheck=true\" instead",
    ] {
        assert!(told.contains(part), "{part} is not in:\n{told}");
    }
}

/// Refuses two texts, a role file and a cluster file, with this mistake. Settings that both carry are read by one reader: what
/// it says is the same but for the place.
fn assert_same_words(role: String, cluster: String, key: &str) {
    let problems = |report: model::text::input::Report| -> Vec<String> {
        let told = report.problems.into_iter();
        told.map(|p| {
            let key = p.key.replace("control_plane.", "").replace("nodes.w9.", "node.");
            format!("{key}: {}; {}", p.message, p.remedy)
        })
        .collect()
    };
    let in_role = model::role::NodeSpec::parse(Source::new("role.toml", role));
    let in_role = problems(in_role.expect_err("the role file is refused"));
    let in_cluster = Cluster::parse(Source::new("cluster.toml", cluster));
    let in_cluster = problems(in_cluster.expect_err("the cluster file is refused"));
    assert_eq!(in_role, in_cluster, "{key}");
    assert!(in_role.iter().any(|told| told.starts_with(&format!("{key}: "))), "{key}: {in_role:?}");
}

#[test]
fn an_endpoint_is_refused_in_both_files_by_the_same_words() {
    const BY: &str = "by = \"stacked\"";
    let role = role_file("cp1").replace("port = 6443\n", "").replace("proxy = \"none\"\n", "");
    for (new, key) in [
        ("by = \"stacked\"\nport = 0", "endpoint.port"),
        ("by = \"stacked\"\nport = 8443", "endpoint.port"),
        ("by = \"stacked\"\nport = 6443\nproxy = \"haproxy\"", "endpoint.port"),
        ("by = \"stacked\"\nport = 10250\nproxy = \"haproxy\"", "endpoint.port"),
        ("by = \"stacked\"\nport = 8888\nproxy = \"haproxy\"", "endpoint.port"),
        ("by = \"stakced\"", "endpoint.by"),
    ] {
        assert!(role.contains(BY) && CLUSTER.contains(BY));
        assert_same_words(role.replace(BY, new), CLUSTER.replace(BY, new), key);
    }
    for vip in ["10.0.1.10", "10.0.0.255", "10.0.0.21"] {
        let moved = |text: &str| text.replace("vip = \"10.0.0.10\"", &format!("vip = \"{vip}\""));
        assert_same_words(moved(&role), moved(&CLUSTER), "endpoint.vip");
    }
}

#[test]
fn a_shared_setting_is_refused_in_both_files_by_the_same_words() {
    let role = role_file("cp1");
    // Every key once.
    let plain = CLUSTER.replace("addons = [\"flannel\"]\n", "");
    // What takes the place of what in the role file, what is added to the cluster file, and the key.
    for (old, new, added, key) in [
        (
            "services = \"10.96.0.0/12\"",
            "services = \"10.244.16.0/20\"",
            "services = \"10.244.16.0/20\"",
            "services",
        ),
        (
            "services = \"10.96.0.0/12\"",
            "services = \"10.96.0.0/30\"",
            "services = \"10.96.0.0/30\"",
            "services",
        ),
        (
            "services = \"10.96.0.0/12\"",
            "services = \"10.96.0.1/12\"",
            "services = \"10.96.0.1/12\"",
            "services",
        ),
        (
            "dns_domain = \"cluster.local\"",
            "dns_domain = \"Cluster\"",
            "dns_domain = \"Cluster\"",
            "dns_domain",
        ),
        ("addons = [\"flannel\"]", "addons = [\"a/b\"]", "addons = [\"a/b\"]", "addons"),
        (
            "addons = [\"flannel\"]",
            "image_repository = \"https://a/b\"",
            "image_repository = \"https://a/b\"",
            "image_repository",
        ),
        ("token_ttl_hours = 24", "token_ttl_hours = 87601", "token_ttl_hours = 87601", "token_ttl_hours"),
        ("token_ttl_hours = 24", "cert_sans = [\"A b\"]", "cert_sans = [\"A b\"]", "cert_sans"),
        ("ready = 900", "ready = 0", "[deadlines]\nready = 0", "deadlines.ready"),
        ("ready = 900", "ready = 86401", "[deadlines]\nready = 86401", "deadlines.ready"),
        ("ready = 900", "raedy = 9", "[deadlines]\nraedy = 9", "deadlines.raedy"),
        (
            "[pki]",
            "[[registries]]\nhost = \"https://a\"\n[pki]",
            "[[registries]]\nhost = \"https://a\"",
            "registries[0].host",
        ),
        (
            "[pki]",
            "[[registries]]\nhost = \"a.test\"\nmirrors = [\"https://u@b.test\"]\n[pki]",
            "[[registries]]\nhost = \"a.test\"\nmirrors = [\"https://u@b.test\"]",
            "registries[0].mirrors",
        ),
        (
            "[pki]",
            "[[registries]]\nhost = \"a.test\"\nca = \"-----BEGIN CERTIFICATE-----\"\n[pki]",
            "[[registries]]\nhost = \"a.test\"\nca = \"-----BEGIN CERTIFICATE-----\"",
            "registries[0].ca",
        ),
        (
            "[control_plane]\n",
            "[control_plane]\napi_server_args = { secure-port = \"1\" }\n",
            "[api_server_args]\nsecure-port = \"1\"",
            "api_server_args.secure-port",
        ),
        (
            "[control_plane]\n",
            "[control_plane]\nscheduler_args = { leader-elect-retry-period = \"10s\" }\n",
            "[scheduler_args]\nleader-elect-retry-period = \"10s\"",
            "scheduler_args.leader-elect-retry-period",
        ),
        (
            "[control_plane]\n",
            "[control_plane]\netcd_args = { election-timeout = \"100\" }\n",
            "[etcd_args]\nelection-timeout = \"100\"",
            "etcd_args.election-timeout",
        ),
        (
            "[pki]",
            "[node.labels]\n\"kubernetes.io/x\" = \"a\"\n[pki]",
            "[nodes.w9]\nrole = \"worker\"\naddress = \"10.0.0.99/24\"\nlabels = { \"kubernetes.io/x\" = \"a\" }",
            "node.labels.kubernetes.io/x",
        ),
        (
            "[pki]",
            "[node.labels]\nzone = \"a b\"\n[pki]",
            "[nodes.w9]\nrole = \"worker\"\naddress = \"10.0.0.99/24\"\nlabels = { zone = \"a b\" }",
            "node.labels.zone",
        ),
        (
            "[pki]",
            "[node]\ntaints = [\"a=1:NoSchedule\", \"a=2:NoSchedule\"]\n[pki]",
            "[nodes.w9]\nrole = \"worker\"\naddress = \"10.0.0.99/24\"\ntaints = [\"a=1:NoSchedule\", \"a=2:NoSchedule\"]",
            "node.taints",
        ),
        (
            "[pki]",
            "[[registries]]\nhost = \"a.test\"\n[[registries]]\nhost = \"a.test\"\n[pki]",
            "[[registries]]\nhost = \"a.test\"\n[[registries]]\nhost = \"a.test\"",
            "registries[1].host",
        ),
        (
            "runtime = \"containerd\"",
            "runtime = \"docker\"\nregistries = [{ host = \"a.test\", mirrors = [\"https://b.test\"] }]",
            "runtime = \"docker\"\nregistries = [{ host = \"a.test\", mirrors = [\"https://b.test\"] }]",
            "registries[0].host",
        ),
        ("advert_ms = 100", "advert_ms = 15", "[vrrp]\nadvert_ms = 15", "vrrp.advert_ms"),
        ("advert_ms = 100", "vird = 7", "[vrrp]\nvird = 7", "vrrp.vird"),
    ] {
        assert!(role.contains(old), "{old} is not in the role file");
        let is_table = added.starts_with('[');
        let cluster = if is_table { format!("{plain}\n{added}\n") } else { format!("{added}\n{plain}") };
        assert_same_words(role.replacen(old, new, 1), cluster, key);
    }
}
