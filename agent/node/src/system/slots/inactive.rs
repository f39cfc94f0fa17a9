//! Mounts the inactive A/B slot read-only, and runs programs from that slot without booting it.

use std::convert::Infallible;
use std::ffi::{OsStr, OsString};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};

use nix::mount::MsFlags;
use nix::sched::{CloneFlags, unshare};

use super::error::{Error, Result};
use super::partitions::Partitions;
use super::platform::Platform;
use super::{files, version};
use host::{Command, Host, exists};
use model::paths::RUN_FOLDER;

const VERITYSETUP: &str = "/usr/lib/systemd/systemd-veritysetup";
/// The name of the inactive slot's dm-verity volume.
const VOLUME: &str = "kindling-slot";
/// The block device of the inactive slot's dm-verity volume.
const DEVICE: &str = "/dev/mapper/kindling-slot";

fn mount_point() -> String {
    format!("{RUN_FOLDER}/slot")
}

fn is_mounted(host: &dyn Host) -> Result<bool> {
    // Read as bytes, because the path of another mount need not be UTF-8.
    let path = Path::new("/proc/self/mountinfo");
    let mounts = host.read(path).and_then(|bytes| bytes.ok_or(std::io::ErrorKind::NotFound.into()));
    let mounts = mounts.map_err(|cause| files::error("read", path, &cause))?;
    let target = mount_point();
    // The fifth field is the mount point (proc_pid_mountinfo(5)).
    Ok(String::from_utf8_lossy(&mounts).lines().any(|line| line.split(' ').nth(4) == Some(&target)))
}

/// Mounts `source` at the inactive slot's mount point. Uses mount(8), which detects the file system type and sets up
/// a loop device if required.
fn mount_root(host: &dyn Host, options: &str, source: &str) -> Result<()> {
    let target = mount_point();
    files::create_directory(Path::new(&target))?;
    host.run(&Command::new("mount", ["-o", options, source, &target]))?;
    Ok(())
}

/// Mounts the inactive slot through dm-verity, unless it is already mounted. Returns the mount point.
pub fn mount(host: &dyn Host, platform: Platform) -> Result<String> {
    match platform {
        Platform::Disk => mount_partition(host).map(|()| mount_point()),
        Platform::Container => Err(Error::MountInContainer),
    }
}

fn mount_partition(host: &dyn Host) -> Result<()> {
    let partitions = Partitions::of_boot_disk(host)?;
    let slot = partitions.inactive(&version::running(host)?)?;
    if !exists(host, DEVICE)? {
        let args =
            ["attach", VOLUME, slot.data_device, slot.hash_device, &slot.root_hash, "ignore-zero-blocks"];
        host.run(&Command::new(VERITYSETUP, args))?;
    }
    if !is_mounted(host)? {
        mount_root(host, "ro", DEVICE)?;
    }
    Ok(())
}

/// Mounts the inactive slot of a node that is an nspawn container. On such a node, the slot is an image file. The mount
/// is in a new mount namespace, so the mount disappears when this process exits.
fn mount_file_privately(host: &dyn Host) -> Result<()> {
    let roots = Platform::Container.inactive_roots(host, &version::running(host)?)?;
    let newest = roots.iter().max_by(|a, b| version::compare(files::name(&a.path), files::name(&b.path)));
    let root = newest.ok_or(Error::EmptySlot)?;
    let failed = |action| move |source| Error::Mount { action, source };
    let none = None::<&str>;
    unshare(CloneFlags::CLONE_NEWNS).map_err(failed("create a mount namespace"))?;
    nix::mount::mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)
        .map_err(failed("set mount propagation to private on /"))?;
    // The container's /dev has no loop devices, so mount devtmpfs over /dev until the root file is mounted.
    nix::mount::mount(Some("dev"), "/dev", Some("devtmpfs"), MsFlags::empty(), none)
        .map_err(failed("mount devtmpfs"))?;
    mount_root(host, "loop,ro", &root.path.to_string_lossy())?;
    nix::mount::umount("/dev").map_err(failed("unmount devtmpfs"))
}

/// Unmounts the inactive slot if it is mounted, and closes the slot's dm-verity volume if it is open.
pub fn unmount(host: &dyn Host) -> Result<()> {
    if is_mounted(host)? {
        host.run(&Command::new("umount", [mount_point()]))?;
    }
    if exists(host, DEVICE)? {
        host.run(&Command::new(VERITYSETUP, ["detach", VOLUME]))?;
    }
    Ok(())
}

/// Replaces this process with a program from the inactive slot's /usr/bin. Returns only on failure.
pub fn exec(host: &dyn Host, platform: Platform, program: &OsStr, args: &[OsString]) -> Result<Infallible> {
    match platform {
        Platform::Disk => mount_partition(host)?,
        Platform::Container => mount_file_privately(host)?,
    }
    // Avoid `Path::join`: an absolute `program` would replace the prefix and run from the active slot.
    let mut path = OsString::from(format!("{}/usr/bin/", mount_point()));
    path.push(program);
    let source = std::process::Command::new(&path).args(args).exec();
    Err(Error::Exec { path: PathBuf::from(path), source })
}
