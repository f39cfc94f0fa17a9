//! The conventions that all commands share: finding the cluster, `--dry-run`, durations, and flags that are never ignored.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::support::{Scratch, here};

/// A directory in which `kindling` runs without a network, because the examples' addresses may exist outside.
pub struct Workstation(pub Scratch);

impl Workstation {
    pub fn empty() -> Option<Self> {
        if !Self::isolated().arg("true").status().is_ok_and(|status| status.success()) {
            here::skip("`unshare --net --map-root-user` does not work here");
            return None;
        }
        Some(Self(Scratch::new()))
    }

    pub fn with_seeds() -> Option<Self> {
        let workstation = Self::empty()?;
        workstation.expect("new --example lecture", 0, "wrote");
        workstation.expect("render", 0, "wrote");
        Some(workstation)
    }

    fn isolated() -> Command {
        let mut command = Command::new("unshare");
        command.args(["--net", "--map-root-user"]);
        command
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = Self::isolated();
        command.arg(env!("CARGO_BIN_EXE_kindling")).args(line.split(' '));
        command.current_dir(&self.0.0).env_remove("KUBECONFIG");
        command
    }

    #[track_caller]
    pub fn expect(&self, line: &str, code: i32, fragment: &str) -> String {
        check(line, &self.command(line).output().unwrap(), code, fragment)
    }

    /// The content of every file, and every directory.
    pub fn files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        fn walk(directory: &Path, all: &mut BTreeMap<PathBuf, Vec<u8>>) {
            for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
                if path.is_dir() {
                    walk(&path, all);
                }
                all.insert(path.clone(), fs::read(&path).unwrap_or_default());
            }
        }
        let mut all = BTreeMap::new();
        walk(&self.0.0, &mut all);
        all
    }
}

#[track_caller]
pub fn check(line: &str, output: &Output, code: i32, fragment: &str) -> String {
    let text = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned();
    assert!(
        output.status.code() == Some(code) && text.contains(fragment),
        "kindling {line}: {}\n{text}",
        output.status
    );
    text
}

/// The commands that call the Kubernetes API.
const API_COMMANDS: [&str; 10] = [
    "status",
    "snapshot now",
    "snapshot list",
    "upgrade update",
    "rollout status",
    "rollout watch",
    "rollout pause",
    "rollout resume",
    "rollout abort",
    "upgrade rollback",
];

#[test]
fn commands_find_the_cluster_in_the_current_directory() {
    let Some(workstation) = Workstation::with_seeds() else { return };
    workstation.expect("check", 0, "cluster.toml: ok");
    workstation.expect("plan --node master1 --short", 0, "master1 (control-plane) of cluster kang");
    for command in API_COMMANDS {
        workstation.expect(command, 1, "10.0.0.10:6443");
        workstation.expect(&format!("{command} --cluster"), 1, "10.0.0.10:6443");
    }
}

#[test]
fn a_named_file_that_is_missing_is_an_error() {
    let Some(workstation) = Workstation::with_seeds() else { return };
    let others = [
        "check",
        "render",
        "plan --node master1",
        "up",
        "down",
        "power on master1",
        "report",
        "snapshot fetch",
    ];
    for command in API_COMMANDS.iter().chain(&others) {
        workstation.expect(&format!("{command} --cluster clustr.toml"), 78, "clustr.toml");
    }
    for command in API_COMMANDS.iter().chain(&["render", "render --node ha1", "render --node node1"]) {
        workstation.expect(&format!("{command} --kubeconfig admn.conf"), 78, "admn.conf");
    }
    for command in ["plan", "reset", "restore x.db", "certs renew", "apply --dry-run"] {
        workstation.expect(&format!("{command} --role-file rol.toml"), 78, "rol.toml");
    }
}

#[test]
fn kubeconfig_variable_is_used_only_without_a_rendered_kubeconfig() {
    let Some(workstation) = Workstation::with_seeds() else { return };
    let status = |variable: &str, code, fragment: &str| {
        let output = workstation.command("status --verbose").env("KUBECONFIG", variable).output().unwrap();
        check("status", &output, code, fragment);
    };
    status("other.conf", 1, "using the kubeconfig seeds/admin.conf");
    fs::rename(workstation.0.path("seeds/admin.conf"), workstation.0.path("other.conf")).unwrap();
    status("other.conf", 1, "using the kubeconfig other.conf");
    status("other.conf:third.conf", 78, "several files");
    status("", 78, "seeds/admin.conf");
}

#[test]
fn the_kubeconfig_next_to_a_named_cluster_file_takes_precedence() {
    let Some(workstation) = Workstation::with_seeds() else { return };
    workstation.expect("new prod --example single", 0, "wrote");
    workstation.expect(
        "render --cluster prod/cluster.toml --secrets prod/secrets.toml --out prod/seeds",
        0,
        "wrote",
    );
    workstation.expect(
        "status -v --cluster prod/cluster.toml",
        1,
        "using the kubeconfig prod/seeds/admin.conf",
    );
}

#[test]
fn node_commands_never_report_on_a_workstation() {
    let Some(workstation) = Workstation::empty() else { return };
    for command in
        ["snapshot list", "snapshot now", "certs", "certs renew", "plan", "reset --yes", "restore x.db"]
    {
        workstation.expect(command, 78, "this host is not a Kindling node");
    }
    workstation.expect("status", 4, "or pass --cluster");
}

#[test]
fn a_flag_without_effect_is_refused_or_reported() {
    let Some(workstation) = Workstation::with_seeds() else { return };
    for (line, fragment) in [
        ("status --wait", "--wait"),
        ("snapshot now --if-due", "--if-due"),
        ("snapshot now --kubeconfig seeds/admin.conf --role-file seeds/master1/role.toml", "--role-file"),
        ("plan", "--node"),
        ("plan --secrets secrets.toml", "--node"),
        ("plan --role-file seeds/node1/role.toml --node master1", "--node"),
        ("upgrade", "SOURCE"),
        ("rollout status --dry-run", "--dry-run"),
        ("rollout resume --listen 0.0.0.0:8080", "SOURCE"),
    ] {
        workstation.expect(line, 2, fragment);
    }
    workstation.expect("explain vip --age-identity key.txt", 2, "--age-identity");
}

#[test]
fn a_dry_run_changes_nothing() {
    let Some(workstation) = Workstation::with_seeds() else { return };
    let cluster = fs::read_to_string(workstation.0.path("cluster.toml")).unwrap();
    workstation.0.write("changed.toml", &cluster.replace("10.0.0.104", "10.0.0.144"));
    workstation.expect("new other", 0, "wrote");
    let before = workstation.files();
    for (line, fragment) in [
        ("new fresh", "would write fresh/secrets.toml"),
        ("secrets renew", "would renew"),
        ("secrets rotate", "would rotate"),
        ("secrets recover --secrets recovered.toml", "would write recovered.toml"),
        ("render", "unchanged seeds/node1\n"),
        ("render --cluster changed.toml", "would write seeds/node1\n"),
        ("render --target libvirt", "would write seeds/libvirt\n"),
        ("render --node node1", "would create a bootstrap token"),
        ("render --secrets other/secrets.toml --new-cluster", "would move the previous seeds"),
        ("man pages", "would write"),
        ("down", "nothing to stop"),
    ] {
        workstation.expect(&format!("{line} --dry-run"), 0, fragment);
        assert!(workstation.files() == before, "{line}");
    }
    // A dry run fails where the command would.
    workstation.expect("new --dry-run", 78, "already exists");
    workstation.expect("render --secrets other/secrets.toml --dry-run", 78, "another cluster");
}

#[test]
fn durations_have_units_and_released_numbers_still_work() {
    let Some(workstation) = Workstation::empty() else { return };
    for line in ["status --wait=1s", "status --wait=1"] {
        workstation.expect(line, 4, "has not run");
    }
    for line in ["upgrade u --drain-timeout 15", "up --timeout soon", "certs --expires-within 30"] {
        workstation.expect(line, 2, "a number with a unit");
    }
    workstation.expect("upgrade u --drain-timeout 2d", 2, "less than 1day");
}

#[test]
fn commands_that_write_local_files_print_json_and_can_be_repeated() {
    let Some(workstation) = Workstation::empty() else { return };
    for (line, key) in [
        ("new --example lecture", "files"),
        ("render", "version"),
        ("plan --node master1", "steps"),
        ("kubeconfig", "kubeconfig"),
        ("kubeconfig --out own.conf", "expires"),
        ("secrets renew", "admin_expires"),
        ("secrets rotate", "kubeconfig"),
        ("secrets rotate-encryption-key", "key"),
        ("secrets add-node-api", "changed"),
        ("secrets recover --offline --secrets recovered.toml", "changed"),
        ("secrets recipients list", "recipients"),
    ] {
        for _ in 0..2 {
            let output = workstation.command(&format!("{line} --json")).output().unwrap();
            assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
            let result: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
            assert!(!result[key].is_null(), "{line}");
            assert!(!line.starts_with("plan") || !result.to_string().contains("PRIVATE KEY"));
        }
    }
}

/// Returns the help of each command that has no subcommands, by its words.
fn helps(words: &str) -> Vec<(String, String)> {
    let output =
        Command::new(env!("CARGO_BIN_EXE_kindling")).args(words.split_whitespace()).arg("-h").output();
    let help = String::from_utf8(output.unwrap().stdout).unwrap();
    let sections = help
        .split("\n\n")
        .filter(|it| it.starts_with("Commands:") || (words.is_empty() && it.contains(":\n  ")));
    let lines = sections.take_while(|it| !it.starts_with("Options:")).flat_map(|it| it.lines().skip(1));
    let names =
        Vec::from_iter(lines.filter_map(|it| it.split_whitespace().next()).filter(|it| *it != "help"));
    if names.is_empty() {
        return vec![(words.trim().to_owned(), help)];
    }
    names.iter().flat_map(|name| helps(&format!("{words} {name}"))).collect()
}

#[test]
fn every_command_has_json_and_selects_nodes_with_one_flag() {
    let helps = helps("");
    let lacking = |test: fn(&str) -> bool| {
        Vec::from_iter(helps.iter().filter(|(_, it)| !test(it)).map(|(name, _)| name))
    };
    assert!(helps.len() > 70);
    // The schema is JSON, and the other two write for a person's shell.
    assert_eq!(lacking(|help| help.contains("--json")), ["schema", "man", "completions"]);
    let has_flag = |help: &str| {
        help.contains("--node <NAME>")
            || !["[NODE]", "<NODE>\n", "<NODES>", "--direct"].iter().any(|it| help.contains(it))
    };
    assert_eq!(lacking(has_flag), [""; 0]);
}
