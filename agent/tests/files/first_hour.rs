//! What a new user sees: the results of `new` and `render`, the kubeconfig, the help, and errors without a cluster.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, PermissionsExt};

use serde_json::Value;

use crate::cli::Workstation;
use host::api::kubeconfig::Kubeconfig;

#[test]
fn new_and_render_end_with_the_next_step_and_the_kubeconfig_needs_no_dns_record() {
    let Some(here) = Workstation::empty() else { return };
    here.expect("new", 0, "`kindling image build`");
    assert!(fs::read_to_string(here.0.path("cluster.toml")).unwrap().lines().count() <= 30);
    let text = here.expect(
        "render",
        0,
        "4 seed(s) in seeds: 23 of 23 files changed\nthe bootstrap token expires at 2",
    );
    assert!(text.lines().count() <= 11 && text.ends_with("`kindling status --watch`\n"), "{text}");
    let config = Kubeconfig::read(&here.0.path("seeds/admin.conf")).unwrap();
    assert_eq!(
        (config.server().to_string(), config.name),
        ("10.0.0.10:8443".into(), Some("kubeapi.example.org".into()))
    );
    let again: Value = serde_json::from_str(&here.expect("render --json", 0, "")).unwrap();
    assert!(
        again["files"].as_array().unwrap().iter().all(|file| file["changed"] == false) && again["nodes"] == 4
    );
    let disk = fs::metadata(here.0.path("seeds/w1/seed.img")).unwrap();
    assert!(disk.blocks() * 512 < disk.len() / 8, "the seed disk is sparse");
}

#[test]
fn changed_mac_addresses_are_reported_with_a_remedy_that_keeps_them() {
    let Some(here) = Workstation::with_seeds() else { return };
    let [file, network] = ["cluster.toml", "seeds/node1/network-config"]
        .map(|name| fs::read_to_string(here.0.path(name)).unwrap());
    here.0.write("cluster.toml", &format!("{file}\n[vsphere]\ncpus = 4\n"));
    let text = here.expect("render --dry-run", 0, "set each node's `mac`");
    let old = &text.split_once("  node1: ").unwrap().1[..17];
    here.0.write(
        "cluster.toml",
        &format!(
            "{}\n[vsphere]\ncpus = 4\n",
            file.replace("\nnode1   = {", &format!("\nnode1 = {{ mac = \"{old}\","))
        ),
    );
    assert!(!here.expect("render", 0, "  node2: 52:54:00:").contains("  node1: "));
    assert_eq!(fs::read_to_string(here.0.path("seeds/node1/network-config")).unwrap(), network);
}

#[test]
fn kubeconfig_is_private_and_replaces_only_its_own_file() {
    let Some(here) = Workstation::with_seeds() else { return };
    let redirected = File::create(here.0.path("printed")).unwrap();
    redirected.set_permissions(fs::Permissions::from_mode(0o644)).unwrap();
    assert!(
        here.command("kubeconfig --server localhost:7443").stdout(redirected).status().unwrap().success()
    );
    assert_eq!(fs::metadata(here.0.path("printed")).unwrap().mode() & 0o777, 0o600);
    assert_eq!(Kubeconfig::read(&here.0.path("printed")).unwrap().port, 7443);
    here.expect("kubeconfig --out printed", 0, "wrote printed");
    assert_eq!(Kubeconfig::read(&here.0.path("printed")).unwrap().host, "10.0.0.10");
    here.expect("new other", 0, "");
    let before = here.files();
    here.expect(
        "kubeconfig --cluster other/cluster.toml --secrets other/secrets.toml --out printed",
        78,
        "already exists",
    );
    assert_eq!(here.files(), before);
}

#[test]
fn the_help_hides_what_works_only_on_a_node_and_the_old_spellings() {
    let Some(here) = Workstation::empty() else { return };
    for (line, hidden) in [
        ("--help", "On a node"),
        ("apply --help", "role"),
        ("status --help", "--wait"),
        ("upgrade --help", "  pause"),
        ("node --help", "snapshot"),
    ] {
        assert!(!here.expect(line, 0, "Usage").contains(hidden), "{line}");
    }
    here.expect("certs --help", 0, "Usage");
    here.expect("version", 0, "supports Kubernetes 1.32 to 1.");
    here.expect("explain dhcp", 78, "network.dhcp_range");
    here.expect("check /dev/zero", 78, "1 MiB");
}

#[test]
fn without_a_cluster_each_command_gives_the_root_cause_and_json() {
    let Some(here) = Workstation::with_seeds() else { return };
    for line in [
        "status",
        "version --cluster cluster.toml",
        "node status",
        "etcd status",
        "apply",
        "reboot",
        "reboot node1 --direct",
        "rollout status",
        "rollout history",
        "upgrade .",
        "snapshot now",
        "snapshot list",
        "snapshot fetch",
        "snapshot fetch --from master1:latest d",
        "snapshot verify master1:latest",
        "restore master1:latest",
        "secrets fetch",
        "operator sync",
        "support",
        "report",
    ] {
        let output = here.command(&format!("{line} --json")).output().unwrap();
        let values = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
        let text = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned();
        assert!(!output.status.success() && values.map(Result::unwrap).count() == 1, "{line}: {text}");
        assert!(text.contains("Network is unreachable"), "{line}: {text}");
        assert!(
            ["client error", "tcp connect", "os error"].iter().all(|it| !text.contains(it)),
            "{line}: {text}"
        );
    }
    for (line, code, path) in [
        ("render --json --nonsense", 2, "/error/cause"),
        ("render --json --secrets none", 78, "/error/problems/0"),
    ] {
        let value: Value = serde_json::from_slice(&here.command(line).output().unwrap().stdout).unwrap();
        assert!(value["exit_code"] == code && value.pointer(path).is_some(), "{value}");
    }
}

#[test]
fn new_clusters_are_named_after_their_directories() {
    let Some(here) = Workstation::empty() else { return };
    let long = "a".repeat(70);
    let mut macs = std::collections::BTreeSet::new();
    for (arguments, start) in [
        ("prod", "prod"),
        ("site/staging/ --example template", "staging"),
        ("Prod_EU.1 --example stacked", "prod-eu-1"),
        ("生产", "cluster-"),
        ("测试", "cluster-"),
        (&format!("{long}1"), "aaaa"),
        (&format!("{long}2"), "aaaa"),
    ] {
        here.expect(&format!("new {arguments}"), 0, "");
        let path = here.0.path(arguments.split(' ').next().unwrap()).join("cluster.toml");
        let cluster = workstation::project::cluster_file::load(&path).unwrap().0;
        assert!(cluster.name.as_str().starts_with(start), "{arguments}: {}", cluster.name);
        assert!(macs.insert(cluster.nodes[0].mac), "{arguments}");
    }
}

#[test]
fn git_adds_no_key_from_a_cluster_directory() {
    let Some(here) = Workstation::empty() else { return };
    let added = || {
        let script = "git init --quiet && git add --all --dry-run | sort";
        let output =
            std::process::Command::new("sh").args(["-c", script]).current_dir(&here.0.0).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    here.expect("new", 0, "wrote ./.gitignore");
    let public = added();
    assert_eq!(public, "add '.gitignore'\nadd 'cluster.schema.json'\nadd 'cluster.toml'\n");
    // The directory of an earlier release, with the operator's own file.
    here.0.write(".gitignore", "/notes");
    here.0.write("notes", "");
    fs::copy(here.0.path("secrets.toml"), here.0.path("secrets.toml.bak")).unwrap();
    for command in ["render", "render --out other[1]", "kubeconfig --out mine.conf", "secrets renew"] {
        here.expect(command, 0, "");
        assert_eq!(added(), public, "{command}");
    }
    assert!(
        here.command("kubeconfig")
            .stdout(File::create(here.0.path("printed")).unwrap())
            .status()
            .unwrap()
            .success()
    );
    assert_eq!(added(), public);
    let before = fs::read(here.0.path(".gitignore")).unwrap();
    here.expect("render", 0, "");
    assert_eq!(fs::read(here.0.path(".gitignore")).unwrap(), before);
}

#[test]
fn common_mistakes_lead_to_the_right_command() {
    let Some(here) = Workstation::empty() else { return };
    here.expect("status", 4, "this directory has no cluster.toml");
    here.expect("bake", 2, "image build");
    here.expect("explain nic", 78, "nodes.*.cards");
    here.expect("new", 0, "");
    here.expect("check secrets.toml", 78, "run `kindling check --secrets secrets.toml`");
    here.expect("check --secrets secrets.toml", 0, "secrets.toml: ok");
    here.expect("render", 0, "");
    here.expect("version", 0, "no node responds");
    here.expect("version --cluster cluster.toml", 1, "");
    here.expect(
        "check seeds/w1/user-data",
        0,
        "note: write_files: the node gets the role file of w1 (worker)",
    );

    let file = fs::read_to_string(here.0.path("cluster.toml")).unwrap().replace("\naddons =", "\n#");
    for line in ["runtime = \"docker\"\n", "addons = [\"flannel\"]\n"] {
        for table in ["", "[flannel]\n"] {
            here.0.write("cluster.toml", &format!("{file}{table}{line}"));
            here.expect("check", 78, "move it above the file's first [table]");
        }
        here.0.write("cluster.toml", &format!("{line}{file}"));
        here.expect("check", 0, "");
    }
}

#[test]
fn new_can_be_repeated_on_a_disk_that_was_full() {
    let Some(here) = Workstation::empty() else { return };
    // Each round has one more free block, so that each file is the first to fail in some round.
    let script = r#"
        mkdir disk && mount -t tmpfs -o size=1m,mode=0700 none disk && cd disk || exit 9
        blocks=$("$0" new c >/dev/null && du -sk c | cut -f 1) && rm -r c || exit 9
        for free in 0 $(seq $((blocks - 28)) 4 $((blocks - 4))); do
            head -c $((1024 - free))k /dev/zero >filler
            "$0" new c 2>&1 | grep -q 'free disk space' || { echo "no remedy with $free KiB"; exit 1; }
            rm filler
            "$0" new c && "$0" check --cluster c/cluster.toml --secrets c/secrets.toml && grep -qx /seeds/ c/.gitignore || exit 1
            rm -r c
        done"#;
    let mut command = std::process::Command::new("unshare");
    command.args(["--mount", "--net", "--map-root-user", "sh", "-c", script, env!("CARGO_BIN_EXE_kindling")]);
    let output = command.current_dir(&here.0.0).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn suggested_commands_quote_their_paths() {
    let Some(here) = Workstation::with_seeds() else { return };
    let name = "my k's #1 $(x) `y` \\z";
    for (line, start, end, suffix) in [
        ("kubeconfig --out", "next: kubectl --kubeconfig ", " get nodes", ""),
        ("render --target libvirt --out", "next: run ", " QCOW2", "/libvirt/define.sh"),
    ] {
        let path = format!("{name} {}", &line[..6]);
        let output = String::from_utf8(here.command(line).arg(&path).output().unwrap().stdout).unwrap();
        let word = output.split_once(start).and_then(|it| it.1.split_once(end)).expect(&output).0;
        let shell = std::process::Command::new("sh").args(["-c", &format!("printf '<%s>' {word}")]).output();
        assert_eq!(String::from_utf8(shell.unwrap().stdout).unwrap(), format!("<{path}{suffix}>"));
    }
}
