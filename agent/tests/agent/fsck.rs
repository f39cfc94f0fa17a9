//! Repairs of damaged file systems, and how the node reports them. `tests/system/test_damaged_disk.py` boots such a node.

use serde_json::json;

use crate::scratch::{Scratch, run};
use crate::support::{self, machine, spec};
use host::Command;
use host::fake::Fake;
use model::role::shared::{Disk, Filesystem};
use model::status::State;
use node::system::{data_disks, fsck};

/// Holds the lines that fsck has logged.
const JOURNAL: &str = "/fake/journal";
/// Holds `damaged`, `hopeless`, `healthy` or `mounted`.
const STATE: &str = "/fake/disk";
const MOUNT: &str = "/var/mnt/a";

fn programs(host: &Fake, command: &Command) -> Option<Result<String, String>> {
    let state = host.text(STATE).unwrap_or_default();
    let change = |path, text: &str| {
        host.put(path, text);
        String::new()
    };
    Some(Ok(match command.program.as_str() {
        "journalctl" => {
            let pattern = command.args.iter().find_map(|it| it.strip_prefix("--grep="))?;
            let journal = host.text(JOURNAL).unwrap_or_default();
            let lines = journal.lines().filter(|line| pattern.split('|').any(|it| line.contains(it)));
            let entry =
                |line| json!({ "MESSAGE": line, "__REALTIME_TIMESTAMP": "7000000", "_BOOT_ID": "ab" });
            lines.map(|line| format!("{}\n", entry(line))).collect()
        }
        "systemd-cat" => change(JOURNAL, command.args.last()?),
        "lsblk" => {
            let mount = (state == "mounted").then_some(MOUNT);
            json!({ "blockdevices": [{ "path": "/dev/vdb", "serial": "a", "size": 1 << 30, "mountpoints": [mount] }] })
                .to_string()
        }
        "wipefs" => host.text("/fake/type")?,
        "systemd-mount" if state == "healthy" => change(STATE, "mounted"),
        "systemd-mount" => return Some(Err("Job failed".into())),
        "xfs_repair" | "e2fsck" if state == "damaged" => change(STATE, "healthy"),
        "xfs_repair" | "e2fsck" => return Some(Err("the log needs to be replayed".into())),
        _ => return None,
    }))
}

fn node() -> Fake {
    let host = Fake::new();
    host.real.set(Some(programs));
    host.put("/proc/self/mounts", &format!("/dev/vda6 /var ext4 rw 0 0\n/dev/vdb {MOUNT} ext4 rw 0 0\n"));
    host
}

fn repaired(host: &Fake) -> Vec<String> {
    fsck::repairs(host, "a-b").into_keys().collect()
}

#[test]
fn boot_repairs_damage_and_reports_only_that() {
    let image = concat!(env!("CARGO_MANIFEST_DIR"), "/../image/disk/mkosi.conf");
    assert!(std::fs::read_to_string(image).unwrap().lines().any(|line| line.trim() == "fsck.repair=yes"));
    let zero = "dd if=/dev/zero of=var bs=4096 count=1 conv=notrunc";
    for (fault, is_damage) in [
        (format!("{zero} seek=$(debugfs -R 'bmap log/pods 0' var); debugfs -w -R 'ssv state 2' var"), true),
        (format!("{zero} seek=$(debugfs -R 'bmap <8> 0' var)"), true),
        (zero.to_owned(), true),
        // A power failure, and a routine check that corrects a counter.
        ("debugfs -w -R 'feature needs_recovery' var".to_owned(), false),
        ("tune2fs -c 1 -C 2 var; debugfs -w -R 'ssv free_blocks_count 1' var".to_owned(), false),
    ] {
        let scratch = Scratch::new();
        if run("e2fsck", &["-V"]).is_none() {
            return;
        }
        let script = format!(
            "cd \"$0\"; mkdir -p tree/log/pods/a; echo data >tree/kept
            {{ mkfs.ext4 -b 4096 -L kindling-var -d tree var 200M; {fault}; }} >/dev/null 2>&1
            e2fsck -y var; e2fsck -f -n var >/dev/null && debugfs -R 'cat kept' var | grep -x data"
        );
        let (is_usable, output) = run("sh", &["-c", &script, scratch.path("").to_str().unwrap()]).unwrap();
        assert!(is_usable, "{fault}: {output}");
        let host = node();
        host.put(JOURNAL, &output);
        assert_eq!(repaired(&host), Vec::from_iter(is_damage.then_some("/var")), "{fault}: {output}");
    }
}

#[test]
fn data_disk_that_cannot_be_mounted_is_repaired_and_never_formatted() {
    for filesystem in [Filesystem::Ext4, Filesystem::Xfs] {
        let disk = Disk { mount: MOUNT.into(), serial: Some("a".into()), device: None, filesystem };
        let mount = |state, may_change| {
            let host = node();
            host.put("/fake/type", filesystem.name());
            host.put(STATE, state);
            let result = data_disks::mount(&host, &disk, may_change);
            assert!(!host.log.borrow().iter().any(|line| line.contains("mkfs")));
            (result, host)
        };
        let (result, host) = mount("damaged", true);
        assert!(result.is_ok() && repaired(&host) == [MOUNT], "{result:?}");
        assert_eq!(fsck::repairs(&host, "a later boot"), [("/dev/vdb".to_owned(), 7)].into());

        let (result, host) = mount("healthy", true);
        assert!(result.is_ok() && repaired(&host).is_empty(), "{result:?}");

        let (result, host) = mount("damaged", false);
        assert!(result.is_err() && host.text(STATE).unwrap() == "damaged", "only the agent repairs");

        let (result, host) = mount("hopeless", true);
        assert!(result.unwrap_err().cause.contains("needs to be replayed") && repaired(&host).is_empty());
    }
}

/// A repair of /var/lib leaves a node that looks new, and still has its first seed.
#[test]
fn node_whose_files_a_repair_has_detached_joins_but_never_bootstraps() {
    for (node, finds_cluster) in [("cp1", false), ("cp2", true)] {
        let host = machine(node);
        host.put("/var/lost+found/#12/member/snap/db", "");
        let status = support::run(&spec(node), &host);
        assert_eq!(status.state == State::Done, finds_cluster, "{:?}", status.failure);
        assert!(status.failure.is_none_or(|it| it.cause.contains("/var/lost+found") && !it.retry));
        assert!(!host.log.borrow().iter().any(|line| line.contains("kubeadm init")) || finds_cluster);
    }
}
