//! A local cluster grows and shrinks under the QEMU driver. The disks, the switches and the gateway are real, and a
//! sleeping process stands in for each VM.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use crate::cli::{Workstation, check};
use crate::support::run;

const W2: &str = r#"w2 = { role = "worker", address = "10.0.0.254/24", cards = [{ link = "storage" }], disks = [{ serial = "d1", mount = "/var/mnt/data", size_gb = 1 }] }"#;
const UP: &str = "up --driver qemu --image . --memory 64 --at-once --timeout 0s";

/// Replaces the VMs, and runs the real QEMU for the gateway.
const QEMU: &str = r#"#!/bin/sh
case $* in *q35*) exec sleep 300 ;; esac
PATH=${PATH#*:} exec qemu-system-x86_64 "$@"
"#;

struct Local(Workstation);

impl Local {
    /// Creates cp1 and w1, and powers on only w1, so that no command waits for an API server.
    fn new() -> Option<Self> {
        run("qemu-system-x86_64", &["--version"])?;
        let local = Self(Workstation::empty()?);
        run("qemu-img", &["create", "-f", "qcow2", local.path("kindling.qcow2").to_str()?, "1M"])?;
        let qemu = local.0.0.write("qemu-system-x86_64", QEMU);
        fs::set_permissions(qemu, fs::Permissions::from_mode(0o755)).unwrap();
        local.0.expect("new --example demo", 0, "wrote");
        local.render();
        local.prepare(0, "cp1, w1");
        local.expect("power on w1", 0, "on: w1");
        Some(local)
    }

    /// Runs outside a network namespace, because the gateway's port must outlive the command. These commands connect only
    /// to that port.
    #[track_caller]
    fn expect(&self, line: &str, code: i32, fragment: &str) -> String {
        check(line, &self.command(line).output().unwrap(), code, fragment)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kindling"));
        let path = format!("{}:{}", self.0.0.0.display(), std::env::var("PATH").unwrap());
        command.args(line.split(' ')).current_dir(&self.0.0.0).env("PATH", path);
        command
    }

    #[track_caller]
    fn prepare(&self, code: i32, fragment: &str) -> String {
        self.expect(&format!("{UP} --prepare"), code, fragment)
    }

    fn render(&self) {
        self.0.expect("render --no-endpoint-check", 0, "wrote");
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.0.path(name)
    }

    fn state(&self, name: &str) -> PathBuf {
        self.path(".kindling/demo").join(name)
    }

    fn edit(&self, from: &str, to: &str) {
        let text = fs::read_to_string(self.path("cluster.toml")).unwrap();
        assert!(text.contains(from), "{text}");
        self.0.0.write("cluster.toml", &text.replacen(from, to, 1));
    }

    /// Lists the node first, which changes the position of all others.
    fn list(&self, line: &str) {
        self.edit("\n[nodes]\n", &format!("\n[nodes]\n{line}\n"));
    }

    /// Creates w2, and writes `used` to both of its disks.
    fn add_w2(&self) {
        self.list(W2);
        self.render();
        self.prepare(0, "w2");
        self.expect("power on w2", 0, "on: w2");
        for disk in ["disk.qcow2", "data-d1.qcow2"] {
            fs::write(self.state("nodes/w2").join(disk), "used").unwrap();
        }
    }

    /// Whether the system disk and the data disk of w2 are those that `add_w2` has written.
    fn used_disks(&self) -> [bool; 2] {
        let is_used = |disk| fs::read(self.state("nodes/w2").join(disk)).is_ok_and(|it| it == b"used");
        ["disk.qcow2", "data-d1.qcow2"].map(is_used)
    }

    fn plug(&self, socket: &str) -> UnixStream {
        let stream = UnixStream::connect(self.state(socket)).unwrap();
        stream.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
        stream
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        let _ = self.command("down --state .kindling/demo").output();
    }
}

/// Whether a broadcast from one port arrives at another. The switch may not have accepted both yet.
fn are_connected(from: &mut UnixStream, to: &mut UnixStream) -> bool {
    let frame = [&[0, 0, 0, 14][..], &[0xff; 6], &[0x52, 0x54, 0, 0, 0, 1], &[8, 0]].concat();
    let mut received = Vec::new();
    (0..100).any(|_| {
        // The read ends with its timeout. It also returns the gateway's ARP requests.
        _ = from.write_all(&frame).and_then(|()| to.read_to_end(&mut received));
        received.windows(frame.len()).any(|it| it == frame)
    })
}

#[test]
fn new_node_is_connected_while_the_others_keep_running() {
    let Some(local) = Local::new() else { return };
    let mut w1 = local.plug("switch/1.sock");
    local.list(W2);
    local.expect("power on w2", 1, "w2 is in the cluster file, but has not been created yet");
    let text = local.prepare(1, "cannot add w2: its seed in");
    assert!(text.contains("`kindling power on cp1`") && text.contains("`kindling apply`"), "{text}");
    local.render();
    local.edit("10.0.0.254", "10.0.0.253");
    local.prepare(1, "has other network settings");
    local.edit("10.0.0.253", "10.0.0.254");
    local.expect(&format!("{UP} --dry-run"), 0, "would add w2");
    assert!(!local.state("nodes/w2").exists());

    local.expect(UP, 1, "demo: w2, cp1 (");
    assert!(are_connected(&mut local.plug("switch/2.sock"), &mut w1));
    assert!(are_connected(&mut local.plug("switch-link0/2.sock"), &mut local.plug("switch-link0/2.sock")));
    local.expect(UP, 1, "already running: w2, cp1, w1");
}

#[test]
fn control_plane_node_that_could_bootstrap_is_not_added() {
    let Some(local) = Local::new() else { return };
    local.list(r#"cp2 = { role = "control-plane", address = "10.0.0.12/24" }"#);
    local.render();
    local.prepare(1, "could bootstrap a second one");
}

#[test]
fn new_disk_keeps_the_data_disk_and_recreate_does_not() {
    let Some(local) = Local::new() else { return };
    local.add_w2();
    local.expect("power new-disk w2", 1, "the node is powered on");
    local.expect("down --keep", 0, "stopped");
    local.expect("power new-disk w2", 0, "new-disk: w2");
    assert_eq!(local.used_disks(), [false, true]);
    assert!(local.state("nodes/w2/disk.qcow2").exists());
    local.expect(&format!("{UP} --prepare --recreate"), 0, "prepared");
    assert_eq!(local.used_disks(), [false, false]);
}

#[test]
fn node_loses_its_system_disk_only_after_its_removal_and_never_its_data_disk() {
    let Some(local) = Local::new() else { return };
    local.add_w2();
    local.edit(W2, "");
    local.prepare(1, "w2 is running, but the cluster file does not list it");
    local.expect("power off w2", 0, "off: w2");
    local.prepare(0, "w2: not in the cluster file; its disks stay in");
    local.expect("power on w2", 1, "the local cluster has no node `w2`");
    local.list(W2);
    local.prepare(0, "w2");
    assert_eq!(local.used_disks(), [true, true]);

    workstation::local::note_removal(&local.state(""), "w2").unwrap();
    local.edit(W2, "");
    fs::remove_dir_all(local.path("seeds/w2")).unwrap();
    local.prepare(0, "w2: deleted the system disk of the removed node; its data disks stay in");
    assert_eq!(local.used_disks(), [false, true]);
    assert!(!local.prepare(0, "prepared").contains("w2"));

    local.list(W2);
    local.render();
    local.prepare(0, "w2");
    assert!(local.state("nodes/w2/disk.qcow2").exists() && local.used_disks() == [false, true]);
}

#[test]
fn disk_that_has_never_booted_gets_the_current_seed_unless_that_belongs_to_another_cluster() {
    let Some(local) = Local::new() else { return };
    let is_current = |node: &str| {
        let [seed, copy] =
            [local.path("seeds"), local.state("nodes")].map(|it| it.join(node).join("seed.img"));
        fs::read(seed).unwrap() == fs::read(copy).unwrap()
    };
    local.edit("\n[network]\n", "\n[network]\nmtu = 1400\n");
    local.render();
    local.prepare(0, "a node reads its seed only once");
    assert_eq!(["cp1", "w1"].map(is_current), [true, false]);

    local.0.expect("new other --example demo", 0, "wrote");
    local.0.expect("render --cluster other/cluster.toml --secrets other/secrets.toml", 0, "wrote");
    local.expect(&format!("{UP} --seeds other/seeds"), 1, "the seeds belong to another cluster");
}

/// The switch of 0.5.0 listens on a socket for each VM that it was started with.
#[test]
fn switch_of_an_earlier_release_serves_its_vms_and_grows_after_a_restart() {
    let Some(local) = Local::new() else { return };
    fs::remove_file(local.state("switch/1.sock")).unwrap();
    fs::rename(local.state("switch/nodes.sock"), local.state("switch/1.sock")).unwrap();
    local.expect("power off w1", 0, "off");
    local.expect("power on w1", 0, "on");
    local.list(W2);
    local.render();
    local.expect(UP, 1, "no port for w2\n  remedy: run `kindling down --keep`");
    local.expect("down --keep", 0, "stopped");
    local.expect(UP, 1, "demo: w2, cp1, w1 (");
    assert!(are_connected(&mut local.plug("switch/2.sock"), &mut local.plug("switch/1.sock")));
}
