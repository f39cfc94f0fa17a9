//! Upgrades the etcd member on an external etcd node to a newer patch version.
//!
//! This step prepares for a minor upgrade of etcd, which etcd supports only from a sufficiently recent patch version.
//! External etcd nodes run etcd as a systemd service, not in a container. For stacked etcd, see [`super::etcd`].
//!
//! The OS image update that the node downloads includes a separate etcd binary of the required patch version (the
//! "patch binary"). The patch binary is installed in [`ETCD_PATCHES`], in a file named after the version of the running
//! OS image. If that directory has a file for the running image, etcd.service mounts the file over the image's own etcd
//! binary. As a result:
//!
//! - The new image runs its own etcd binary, because the directory has no file for that image.
//! - After an automatic rollback, the previous image runs the patch binary again.
//! - If the patch binary is too old for the cluster after the rollback, [`ensure_etcd_version`] replaces it with the
//!   etcd binary from the inactive slot.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::etcd::wait_until_healthy;
use crate::system::files;
use crate::system::image::running;
use crate::system::systemd::{self, Action};
use host::api::etcd::Etcd;
use host::error::StepError;
use host::{Command, Host, exists};
use model::paths::{ETCD_PATCHES, FETCHED, OTHER_SLOTS_ETCD, UPGRADE_BOOTED, unit};
use model::role::NodeSpec;
use model::role::etcd_version::EtcdVersion;
use model::upgrade::Update;

/// The file name in [`ETCD_PATCHES`] of a downloaded etcd binary that is not in use yet.
const STAGED: &str = "staged";

/// Copies the etcd binary from the downloaded OS image update to [`ETCD_PATCHES`], for [`upgrade`] to install later.
/// The copy is skipped if this node's etcd member already runs at least the patch version that `update` requires.
///
/// Fails if the binary is needed but missing from the update.
pub fn stage(host: &dyn Host, spec: &NodeSpec, update: &Update) -> Result<(), StepError> {
    let Some(role) = spec.etcd() else { return Ok(()) };
    let (directory, in_use) = (Path::new(ETCD_PATCHES), in_use(host)?);
    let names = host.list(directory).map_err(|error| StepError::file("read", directory, &error))?;
    let mut obsolete = names.iter().map(|name| directory.join(name)).filter(|path| *path != in_use);
    obsolete.try_for_each(|path| files::remove(host, path))?;
    let Some(wanted) = wanted(update) else { return Ok(()) };
    let version = wait_until_healthy(host, &Etcd::new(host, &role.authority())?, spec, &|_| true)?;
    if version >= wanted {
        return Ok(());
    }
    let binary = Path::new(FETCHED).join(format!("etcd_{wanted}"));
    if !exists(host, &binary)? {
        return Err(StepError::permanent(
            format!(
                "etcd {version} must be upgraded to {wanted} before its next minor version, but the update does not contain etcd_{wanted} (the required etcd binary)"
            ),
            format!(
                "run `kindling rollout abort`, then run `kindling image build --update` to bake the image update again. Bake it on a host that can pull the container image etcd:{wanted}-0"
            ),
        ));
    }
    install(host, &binary, &directory.join(STAGED))
}

/// Restarts this node's etcd member with the newer etcd binary that [`stage`] saved, and waits until the member is
/// healthy again.
///
/// If the member does not become healthy, it is restarted with the etcd binary of the running OS image.
pub fn upgrade(host: &dyn Host, spec: &NodeSpec, update: &Update) -> Result<(), StepError> {
    let Some((role, wanted)) = spec.etcd().zip(wanted(update)) else { return Ok(()) };
    let etcd = Etcd::new(host, &role.authority())?;
    let wait_for_version = || wait_until_healthy(host, &etcd, spec, &|version| version >= wanted).map(|_| ());
    let (staged, in_use) = (Path::new(ETCD_PATCHES).join(STAGED), in_use(host)?);
    if !exists(host, &staged)? {
        return wait_for_version();
    }
    log::info!("upgrading etcd to {wanted}");
    install(host, &staged, &in_use)?;
    restart(host).and_then(|()| wait_for_version()).inspect_err(|_| {
        // Reverting is safe because both patch versions use the same data format.
        if let Err(error) = files::remove(host, &in_use).and_then(|()| restart(host)) {
            log::error!("{error}");
        }
    })?;
    files::remove(host, staged)
}

/// After an OS image rollback, switches to the etcd binary from the inactive slot (the newer image) if the binary in
/// use is too old for the etcd cluster.
///
/// Once all members have run a new minor version, etcd raises its cluster version. From then on, a binary of an older
/// minor version exits at startup.
///
/// This function runs before each start of etcd, and requests the cluster version from the other etcd members. If no
/// member responds, the binary is not changed.
pub fn ensure_etcd_version(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    let Some(role) = spec.etcd() else { return Ok(()) };
    if !exists(host, UPGRADE_BOOTED)? {
        return Ok(());
    }
    let etcd = Etcd::new(host, &role.authority())?;
    let mut others = role.members.values().filter(|at| **at != spec.address());
    let Some(cluster_version) = others.find_map(|at| etcd.cluster_version(*at).ok()) else { return Ok(()) };
    let in_use = in_use(host)?;
    let binary = if exists(host, &in_use)? { in_use.to_string_lossy() } else { "etcd".into() };
    let is_new_enough = |command: Command| -> Result<bool, StepError> {
        let version = EtcdVersion::of_program(&host.run(&command)?.stdout);
        Ok(version.is_some_and(|version| version.minor >= cluster_version.minor))
    };
    if is_new_enough(Command::query(&binary, ["--version"]))? {
        return Ok(());
    }
    if !is_new_enough(Command::query("kindling-slot", ["run", "etcd", "--version"]))? {
        return Err(StepError::permanent(
            format!(
                "the other etcd members run version 3.{}, but the etcd binaries in both image slots of this node are older",
                cluster_version.minor
            ),
            "replace this node's disk with a fresh copy of the cluster's current image. Then boot the node with a seed from `kindling render --node NODE`, so that the node rejoins the cluster",
        ));
    }
    let copy = Path::new(ETCD_PATCHES).join("of-other-slot");
    let args = ["run", "install", "-D", OTHER_SLOTS_ETCD, &copy.to_string_lossy()];
    host.run(&Command::new("kindling-slot", args))?;
    install(host, &copy, &in_use)?;
    files::remove(host, copy)
}

fn wanted(update: &Update) -> Option<EtcdVersion> {
    EtcdVersion::read(update.etcd.as_ref()?)
}

fn in_use(host: &dyn Host) -> Result<PathBuf, StepError> {
    let image = running(host).ok_or_else(|| {
        StepError::permanent(
            "/usr/lib/os-release has no IMAGE_VERSION",
            "boot an image that was baked with `kindling image build`",
        )
    })?;
    Ok(Path::new(ETCD_PATCHES).join(image.version))
}

fn install(host: &dyn Host, from: &Path, to: &Path) -> Result<(), StepError> {
    let binary = host.read(from).and_then(|found| found.ok_or(std::io::ErrorKind::NotFound.into()));
    let binary = binary.map_err(|error| StepError::file("read", from, &error))?;
    host.write(to, &binary, 0o755).map_err(|error| StepError::file("write", to, &error))
}

/// Stops etcd.service and queues its start.
///
/// Waits for the stop, so that the old process cannot respond to later health checks. Does not wait for the start,
/// which completes only when etcd has quorum.
fn restart(host: &dyn Host) -> Result<(), StepError> {
    host.run(&systemd::command(Action::Stop, unit::ETCD).timeout(Duration::from_secs(120)))?;
    host.run(&systemd::command(Action::QueueRestart, unit::ETCD))?;
    Ok(())
}
