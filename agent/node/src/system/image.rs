//! Reads the version and the dm-verity root hash of the running node image.

use host::{Command, Host, readable_text};
use model::image::{Image, version};

/// Returns the version and root hash of the running node image. Returns `None` if os-release has no image version,
/// which means that the system does not run a baked Kindling image.
pub fn running(host: &dyn Host) -> Option<Image> {
    // os-release(5) is on the root file system, so dm-verity protects it too.
    let release = readable_text(host, "/usr/lib/os-release")?;
    Some(Image { version: version(&release)?.to_owned(), root_hash: root_hash(host) })
}

/// Returns the dm-verity root hash of the device that is mounted at /.
fn root_hash(host: &dyn Host) -> Option<String> {
    let mounts = readable_text(host, "/proc/self/mountinfo")?;
    // The third field is the device's major:minor (proc_pid_mountinfo(5)). The last mount on / hides the others.
    let mut roots = mounts.lines().filter(|line| line.split(' ').nth(4) == Some("/"));
    let device = roots.next_back()?.split(' ').nth(2)?;
    // Only device-mapper devices have a table.
    let name = readable_text(host, format!("/sys/dev/block/{device}/dm/name"))?;
    let table = host.run(&Command::query("dmsetup", ["table", name.trim()])).ok()?;
    verity_digest(&table.stdout)
}

/// Returns `ALGORITHM:DIGEST` from a dm-verity table, which has this format:
/// `START LENGTH verity VERSION DATA HASHES BLOCK BLOCK BLOCKS START ALGORITHM DIGEST SALT ...`
/// (<https://docs.kernel.org/admin-guide/device-mapper/verity.html>).
fn verity_digest(table: &str) -> Option<String> {
    let words: Vec<&str> = table.lines().next()?.split_whitespace().collect();
    match words.as_slice() {
        [_, _, "verity", _, _, _, _, _, _, _, algorithm, digest, ..] => Some(format!("{algorithm}:{digest}")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use host::fake::Fake;

    #[test]
    fn root_hash_is_read_from_verity_table_of_mounted_root() {
        let host = Fake::new();
        assert_eq!(running(&host), None);
        host.put("/usr/lib/os-release", "ID=debian\nIMAGE_VERSION=\"1.37.2-261125.0346-0123abc\"\n");
        let image = |root_hash: Option<&str>| {
            let version = "1.37.2-261125.0346-0123abc".to_owned();
            Some(Image { version, root_hash: root_hash.map(str::to_owned) })
        };
        host.put(
            "/proc/self/mountinfo",
            "22 1 254:1 / / ro - erofs /dev/mapper/root ro\n30 22 0:28 / /run rw - tmpfs tmpfs rw\n",
        );
        assert_eq!(running(&host), image(None));
        host.put("/sys/dev/block/254:1/dm/name", "root\n");
        host.put("/fake/dmsetup/root", "0 1 linear 254:0 0\n");
        assert_eq!(running(&host), image(None));
        host.put(
            "/fake/dmsetup/root",
            "0 2097152 verity 1 8:2 8:1 4096 4096 262144 1 sha256 8f0c 77aa 1 panic_on_corruption\n",
        );
        assert_eq!(running(&host), image(Some("sha256:8f0c")));
    }
}
