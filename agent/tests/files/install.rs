//! `kindling image build` and `kindling doctor` in an empty directory, without a network. tests/install has real bakes.

use std::process::Command;

use serde_json::Value;

use crate::json::root;
use crate::support::{Scratch, here};

const KINDLING: &str = env!("CARGO_BIN_EXE_kindling");

fn stdout(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

fn kindling(directory: &Scratch, line: &str) -> Command {
    let mut command = Command::new(KINDLING);
    command.args(line.split(' ')).current_dir(&directory.0).env("KINDLING_CACHE", "cache");
    command
}

#[test]
fn every_bake_option_has_a_flag() {
    let flags = stdout(Command::new(KINDLING).args(["image", "build", "--help"]));
    let usage = stdout(Command::new(root().join("image/bake")).arg("--help"));
    let names = usage.lines().filter_map(|line| Some(line.strip_prefix("  ")?.split_once('=')?.0));
    let names = Vec::from_iter(names.filter(|name| !name.contains(' ')));
    assert!(names.len() > 30);
    for name in names {
        let flag = format!("--{}", name.trim_start_matches("KINDLING_").to_lowercase().replace('_', "-"));
        assert!(flags.lines().any(|line| line.split_whitespace().next() == Some(&flag)), "{flag}");
    }
}

#[test]
fn embedded_sources_bake_the_same_version_as_the_checkout() {
    let directory = Scratch::new();
    stdout(&mut kindling(&directory, "new --example demo"));
    let text = stdout(
        kindling(&directory, "image build --dry-run --json --agent /bin/true --packages jq,tmux")
            .env("OUT", "unrelated"),
    );
    let result: Value = serde_json::from_str(&text).unwrap();
    let options = [("KUBERNETES_VERSION", "1.37.4"), ("AGENT", "/bin/true"), ("PACKAGES", "jq tmux")];
    let mut bake = Command::new(root().join("image/bake"));
    // Only the script reads its options from the environment, and the release check may have set `CRI_DOCKERD`.
    bake.env_clear().envs(std::env::vars_os().filter(|(name, _)| name == "PATH" || name == "HOME"));
    assert_eq!(
        result["image"],
        stdout(bake.arg("--dry-run").envs(options).env("KINDLING_CACHE", directory.path("cache")))
    );
    assert_eq!(result["directory"], "build/image/ubuntu");
    assert!(!directory.path("build").exists());
}

#[test]
fn bake_errors_use_the_flags_and_hide_passwords() {
    let directory = Scratch::new();
    for (line, message) in [
        ("image build", "kindling: --kubernetes apt needs --kubernetes-version, such as"),
        ("image build --kubernetes-version 1.37.2", "--mirror ftp://...@mirror.example is not"),
    ] {
        let output = kindling(&directory, line)
            .env("KINDLING_MIRROR", "ftp://user:canary@mirror.example")
            .output()
            .unwrap();
        assert!(
            output.status.code() == Some(78) && String::from_utf8_lossy(&output.stderr).contains(message),
            "{output:?}"
        );
    }
}

#[test]
fn the_bake_ignores_the_socks_proxy_of_a_bastion() {
    let directory = Scratch::new();
    let dry_run = |proxy| {
        let mut command =
            kindling(&directory, "image build --kubernetes-version 1.37.2 --agent /bin/true --dry-run");
        command.env("KINDLING_PROXY", proxy).output().unwrap()
    };
    let bastion = dry_run("socks5://127.0.0.1:1080");
    assert!(bastion.status.success(), "{bastion:?}");
    let invalid = dry_run("ftp://proxy.example");
    assert!(String::from_utf8_lossy(&invalid.stderr).contains("ftp://proxy.example is not"), "{invalid:?}");
}

#[test]
fn doctor_reports_every_unreachable_source_with_a_remedy() {
    if nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).is_err() {
        return here::skip("a network namespace needs root");
    }
    let line =
        "doctor --json --mirror http://user:canary@127.0.0.1/ubuntu --debian-mirror http://127.0.0.1/debian";
    let output = kindling(&Scratch::new(), line).output().unwrap();
    assert!(output.status.code() == Some(78) && !format!("{output:?}").contains("canary"), "{output:?}");
    let result: Value = serde_json::from_slice(&output.stdout).unwrap();
    let checks = result["checks"].as_array().unwrap();
    assert!(checks.iter().all(|it| (it["state"] == "ok") == it["remedy"].as_str().is_none_or(str::is_empty)));
    for (id, flag) in [
        ("debian", "--debian-mirror"),
        ("ubuntu", "--mirror"),
        ("kubernetes", "--kubernetes-mirror"),
        ("cri-dockerd", "--cri-dockerd"),
        ("registry", "--image-mirrors"),
    ] {
        let check = checks
            .iter()
            .find(|it| it["id"] == format!("bake.{id}"))
            .unwrap_or_else(|| panic!("{id}: {output:?}"));
        assert!(check["state"] == "error" && check["remedy"].as_str().unwrap().contains(flag), "{check}");
    }
}
