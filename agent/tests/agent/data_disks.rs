//! Power cuts while a data disk is formatted. `tests/disk/storage` tests real disks.

use serde_json::json;

use host::Command;
use host::fake::Fake;
use model::role::shared::{Disk, Filesystem};
use node::system::data_disks::mount;

/// Holds the signature, the UUID, and the state of the data.
const CONTENT: &str = "/fake/disk";
const UUID: &str = "/proc/sys/kernel/random/uuid";

/// Simulates a disk with the serial number `marked`.
pub fn programs(host: &Fake, command: &Command) -> Option<Result<String, String>> {
    let content = host.text(CONTENT).unwrap_or(",,blank".into());
    let [signature, uuid, data] = Vec::from_iter(content.split(','))[..] else { unreachable!() };
    Some(Ok(match command.program.as_str() {
        "lsblk" => json!({ "blockdevices": [{ "path": "/dev/vdb", "serial": "marked", "size": 1 << 30, "mountpoints": [null] }] }).to_string(),
        "readlink" if command.args[0] == "-e" => "/dev/vdb".into(),
        "wipefs" => if command.args[2].ends_with("TYPE") { signature } else { uuid }.into(),
        "cmp" if data != "blank" => return Some(Err(String::new())),
        "mkfs.ext4" => {
            host.put(CONTENT, &format!("ext4,{},formatted", command.args[4]));
            String::new()
        }
        _ => return None,
    }))
}

#[test]
fn interrupted_format_is_repeated_only_on_the_same_disk() {
    let disk = Disk {
        mount: "/var/mnt/a".into(),
        serial: Some("marked".into()),
        device: None,
        filesystem: Filesystem::Ext4,
    };
    for (after_the_cut, expected) in [
        (",,blank", Some("formatted")),
        ("ext4,ours,partial", Some("formatted")),
        ("ext4,other,data", Some("data")),
        ("xfs,other,data", None),
        (",,data", None),
    ] {
        let host = Fake::new();
        host.put(UUID, "ours\n");
        host.real.set(Some(|host, command| {
            if command.program == "mkfs.ext4" { Some(Err("killed".into())) } else { programs(host, command) }
        }));
        assert!(mount(&host, &disk, true).is_err());
        host.real.set(Some(programs));
        host.put(CONTENT, after_the_cut);
        assert!(mount(&host, &disk, false).is_err(), "the kubelet must not start");
        assert_eq!(mount(&host, &disk, true).is_ok(), expected.is_some(), "{after_the_cut}");
        assert!(host.text(CONTENT).unwrap().ends_with(expected.unwrap_or(after_the_cut)), "{after_the_cut}");
        if expected.is_some() {
            host.put(CONTENT, "ext4,ours,data");
            mount(&host, &disk, true).unwrap();
            assert_eq!(host.text(CONTENT).unwrap(), "ext4,ours,data");
        }
    }
}
