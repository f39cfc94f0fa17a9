//! Finds, formats, repairs, mounts and grows the data disks.
//!
//! The mounts are transient units. Both the agent and the kubelet's start check create them, so the role file is the only
//! state.

use std::time::Duration;

use serde::Deserialize;

use super::facts::IN_CONTAINER;
use super::systemd::{self, Action};
use super::{files, fsck};
use host::error::StepError;
use host::{Command, CommandError, Host, exists, read_text, readable_text};
use model::file_spec::FileSpec;
use model::paths::DISK_SIZES;
use model::paths::FORMATTING;
use model::role::shared::{Disk, Filesystem};

/// A blank disk has no known signature, and only zeros in this many bytes at each end.
const BLANK_BYTES: u64 = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(600);
const ATTACH: &str = "attach the disk to the VM, or correct `disks` and run `kindling apply --direct NODE`";
const DAMAGED: &str = "follow \"A file system is damaged\" in docs/storage.md";

#[derive(Deserialize)]
struct Device {
    path: String,
    serial: Option<String>,
    size: u64,
    mountpoints: Vec<Option<String>>,
}

impl Device {
    fn is_mounted_at(&self, disk: &Disk) -> bool {
        self.mountpoints.iter().flatten().any(|path| *path == disk.mount)
    }
}

/// Whether the host of this system container has mounted a directory in place of the disk, as `kindling up` does.
fn is_provided(host: &dyn Host, disk: &Disk) -> bool {
    let is_listed = |mounts: String| mounts.lines().any(|line| line.split(' ').nth(4) == Some(&disk.mount));
    readable_text(host, IN_CONTAINER).is_some()
        && readable_text(host, "/proc/1/mountinfo").is_some_and(is_listed)
}

pub fn is_mounted(host: &dyn Host, disk: &Disk) -> bool {
    is_provided(host, disk) || find(host, disk).is_ok_and(|it| it.is_mounted_at(disk))
}

pub fn check_attached(host: &dyn Host, disk: &Disk) -> Result<(), StepError> {
    if is_provided(host, disk) { Ok(()) } else { find(host, disk).map(drop) }
}

fn find(host: &dyn Host, disk: &Disk) -> Result<Device, StepError> {
    #[derive(Deserialize)]
    struct Listing {
        blockdevices: Vec<Device>,
    }
    let list =
        Command::query("lsblk", ["--json", "--bytes", "--nodeps", "--output=PATH,SERIAL,SIZE,MOUNTPOINTS"]);
    let listing: Listing = serde_json::from_str(&host.run(&list)?.stdout)
        .map_err(|error| StepError::transient(format!("cannot read the output of lsblk: {error}"), ATTACH))?;
    let target =
        disk.device.as_ref().and_then(|link| host.run(&Command::query("readlink", ["-e", link])).ok());
    let (mut found, others): (Vec<Device>, _) =
        listing.blockdevices.into_iter().partition(|it| match &disk.serial {
            Some(_) => it.serial.as_ref().is_some_and(|own| disk.has_serial(own.trim())),
            None => target.as_ref().is_some_and(|target| target.stdout.trim() == it.path),
        });
    if found.len() > 1 {
        return Err(StepError::permanent(
            format!("{disk} is ambiguous: {} disks match", found.len()),
            "give each disk a unique serial number, or set `device`",
        ));
    }
    found.pop().ok_or_else(|| {
        let (what, mut known) = match disk.device.as_ref().and_then(|link| link.rsplit_once('/')) {
            Some((directory, _)) => ("links", host.list(directory.as_ref()).unwrap_or_default()),
            None => ("serial numbers", others.into_iter().filter_map(|it| it.serial).collect()),
        };
        known.retain(|name| !name.contains("-part"));
        StepError::transient(
            format!("{disk} is not attached; the node has these {what}: [{}]", known.join(", ")),
            ATTACH,
        )
    })
}

/// Mounts the disk unless it is mounted. With `may_change`, formats a blank disk, and repairs one that cannot be mounted.
pub fn mount(host: &dyn Host, disk: &Disk, may_change: bool) -> Result<(), StepError> {
    if is_provided(host, disk) {
        return Ok(());
    }
    let device = find(host, disk)?;
    if device.is_mounted_at(disk) {
        return Ok(());
    }
    let refuse = |what: String| {
        StepError::permanent(
            format!("{disk} ({}) {what}; it was neither formatted nor mounted", device.path),
            "attach a blank disk, or overwrite the first and last MiB of this one with zeros in the hypervisor, and run `kindling node restart kindling NODE`. If this is the wrong disk, correct `disks` and run `kindling apply --direct NODE`",
        )
    };
    if let Some(other) = device.mountpoints.iter().flatten().next() {
        return Err(refuse(format!("is in use at {other}")));
    }
    if !host
        .list(disk.mount.as_ref())
        .map_err(|error| StepError::file("read", disk.mount.as_ref(), &error))?
        .is_empty()
        && !find(host, disk)?.is_mounted_at(disk)
    {
        return Err(StepError::permanent(
            format!("mounting {disk} would hide the files in {}", disk.mount),
            "set another `mount`, and run `kindling apply --direct NODE`. A pod can then move the files",
        ));
    }
    let wanted = disk.filesystem.name();
    let printed = host
        .run(&Command::query("wipefs", ["--no-act", "--noheadings", "--output=TYPE", &device.path]))?
        .stdout;
    let mut signatures = Vec::from_iter(printed.split_whitespace());
    signatures.dedup();
    let has_filesystem = signatures == [wanted];
    if !has_filesystem && !signatures.is_empty() {
        return Err(refuse(format!("contains {} instead of {wanted}", signatures.join(", "))));
    }
    if !has_filesystem && !has_blank_ends(host, &device)? {
        let error = refuse("is not blank".into());
        return Err(StepError::permanent(
            error.cause,
            format!("if the disk had data, {DAMAGED}. Otherwise, {}", error.remedy),
        ));
    }
    // The marker holds the UUID of the new file system, so a disk that was swapped in meanwhile is not formatted.
    // If mkfs has not written its superblock, nothing identifies the disk, and it must still be blank.
    let marker = format!("{FORMATTING}/{}", model::digest::sha256(format!("{disk} {}", device.size)));
    let unfinished = read_text(host, &marker)?;
    if !may_change && (unfinished.is_some() || !has_filesystem) {
        return Err(StepError::transient(
            format!("{disk} has not been formatted"),
            "run `kindling node status NODE`",
        ));
    }
    let uuid =
        || host.run(&Command::query("wipefs", ["--no-act", "--noheadings", "--output=UUID", &device.path]));
    if !has_filesystem || (unfinished.is_some() && unfinished.as_deref() == Some(uuid()?.stdout.trim())) {
        format(host, disk, &device, &marker, unfinished)?;
    }
    if exists(host, &marker)? {
        files::remove(host, &marker)?;
        host.sync();
    }
    let mut failure = start_mount(host, disk, &device)?;
    // systemd checks only an ext4 file system that is marked as damaged, and never XFS.
    if may_change && matches!(failure, Some(CommandError::Failed { .. })) {
        // e2fsck also fails if it has corrected errors, so the next mount decides.
        let repair = fsck::repair(host, disk.filesystem, &device.path);
        failure = start_mount(host, disk, &device)?.map(|error| repair.err().unwrap_or(error));
        if failure.is_none() {
            fsck::record(host, &device.path);
        }
    }
    failure.map_or(Ok(()), |error| {
        Err(StepError::transient(
            format!("cannot mount {disk}: {error}"),
            format!("run `kindling node dmesg NODE` for the cause. If it is corruption, {DAMAGED}"),
        ))
    })
}

/// Returns the error of systemd-mount, unless the disk is mounted afterwards.
fn start_mount(host: &dyn Host, disk: &Disk, device: &Device) -> Result<Option<CommandError>, StepError> {
    let kind = format!("--type={}", disk.filesystem.name());
    let command = Command::new("systemd-mount", ["--collect", &kind, &device.path, &disk.mount]);
    let Err(error) = host.run(&command.timeout(TIMEOUT)) else { return Ok(None) };
    // systemd-mount fails at once if another process has created the unit. Starting that unit waits for its mount.
    if matches!(error, CommandError::Failed { .. }) {
        drop(host.run(&systemd::command(Action::Start, &disk.mount).timeout(TIMEOUT)));
    }
    Ok((!find(host, disk)?.is_mounted_at(disk)).then_some(error))
}

fn has_blank_ends(host: &dyn Host, device: &Device) -> Result<bool, StepError> {
    for offset in [0, device.size.saturating_sub(BLANK_BYTES)] {
        let args = [
            &format!("--bytes={BLANK_BYTES}"),
            &format!("--ignore-initial={offset}:0"),
            &device.path,
            "/dev/zero",
        ];
        match host.run(&Command::query("cmp", args)) {
            Err(CommandError::Failed { output, .. }) if output.stderr.is_empty() => return Ok(false),
            compared => drop(compared?),
        }
    }
    Ok(true)
}

fn format(
    host: &dyn Host,
    disk: &Disk,
    device: &Device,
    marker: &str,
    uuid: Option<String>,
) -> Result<(), StepError> {
    let uuid =
        uuid.or(read_text(host, "/proc/sys/kernel/random/uuid")?).unwrap_or_default().trim().to_owned();
    files::write(host, &FileSpec::public(marker, &uuid))?;
    log::info!("creating an {} file system on {disk}", disk.filesystem.name());
    let command = match disk.filesystem {
        Filesystem::Ext4 => Command::new("mkfs.ext4", ["-q", "-F", "-m0", "-U", &uuid, &device.path]),
        Filesystem::Xfs => {
            Command::new("mkfs.xfs", ["-q", "-f", "-m", &format!("uuid={uuid}"), &device.path])
        }
    };
    host.run(&command.timeout(TIMEOUT))?;
    host.sync();
    Ok(())
}

/// Grows the file system of a mounted disk, once in each boot and whenever the hypervisor has enlarged the disk.
pub fn grow(host: &dyn Host, disk: &Disk) -> Result<(), StepError> {
    if is_provided(host, disk) {
        return Ok(());
    }
    // vSphere does not notify the guest of a new size.
    let rescan = format!("/sys/block/{}/device/rescan", find(host, disk)?.path.trim_start_matches("/dev/"));
    if exists(host, &rescan)? {
        host.write_kernel(rescan.as_ref(), "1")
            .map_err(|error| StepError::file("write", rescan.as_ref(), &error))?;
    }
    let device = find(host, disk)?;
    let size = FileSpec::public(
        format!("{DISK_SIZES}/{}", model::digest::sha256(&disk.mount)),
        device.size.to_string(),
    );
    if device.is_mounted_at(disk) && !files::matches(host, &size)? {
        log::info!("fitting {} to the {} MiB of {disk}", disk.mount, device.size >> 20);
        host.run(&Command::new("/usr/lib/systemd/systemd-growfs", [&disk.mount]).timeout(TIMEOUT))?;
        files::write(host, &size)?;
    }
    Ok(())
}
