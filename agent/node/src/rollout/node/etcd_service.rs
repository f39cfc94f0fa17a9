//! The step of [`super::etcd`] on a machine of an external etcd, where no container runs.
//!
//! The update has the patch version as a program. etcd.service mounts the file in [`ETCD_PATCHES`] that is named as the running image
//! over that image's own program. So the next image runs its own etcd, and a slot that falls back has the patch again.
//! Where that is too old for the cluster by then, the other slot's program takes its place.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::etcd::runs;
use crate::system::files;
use crate::system::image::running;
use crate::system::systemd::{self, Action};
use host::api::etcd::Etcd;
use host::error::StepError;
use host::{Command, Host, exists};
use model::paths::{ETCD_PATCHES, FETCHED, OTHER_SLOTS_ETCD, UPGRADE_BOOTED, unit};
use model::role::NodeSpec;
use model::role::etcd_version::EtcdVersion;
use model::upgrade::Plan;

/// The name of the program until it is this machine's turn.
const STAGED: &str = "staged";

/// Keeps the program from the fetched files, where this machine's member needs it. An error where the update lacks it.
pub fn stage(host: &dyn Host, spec: &NodeSpec, plan: &Plan) -> Result<(), StepError> {
    let Some(role) = spec.etcd() else { return Ok(()) };
    let (folder, in_use) = (Path::new(ETCD_PATCHES), in_use(host)?);
    let names = host.list(folder).map_err(|error| StepError::file("read", folder, &error))?;
    let mut earlier = names.iter().map(|name| folder.join(name)).filter(|path| *path != in_use);
    earlier.try_for_each(|path| files::remove(host, path))?;
    let Some(wanted) = wanted(plan) else { return Ok(()) };
    let version = runs(host, &Etcd::new(host, &role.authority())?, spec, &|_| true)?;
    if version >= wanted {
        return Ok(());
    }
    let program = Path::new(FETCHED).join(format!("etcd_{wanted}"));
    if !exists(host, &program)? {
        return Err(StepError::permanent(
            format!(
                "etcd {version} must go to {wanted} before its next minor version, and the update has no etcd_{wanted}"
            ),
            format!(
                "`kindling upgrade abort`, and bake the update where it gets the container image etcd:{wanted}-0"
            ),
        ));
    }
    install(host, &program, &folder.join(STAGED))
}

/// Starts this machine's member with that program, and waits until it takes part again. When it does not, the image's own is back.
pub fn bring(host: &dyn Host, spec: &NodeSpec, plan: &Plan) -> Result<(), StepError> {
    let Some((role, wanted)) = spec.etcd().zip(wanted(plan)) else { return Ok(()) };
    let etcd = Etcd::new(host, &role.authority())?;
    let has_it = || runs(host, &etcd, spec, &|version| version >= wanted).map(|_| ());
    let (staged, in_use) = (Path::new(ETCD_PATCHES).join(STAGED), in_use(host)?);
    if !exists(host, &staged)? {
        return has_it();
    }
    log::info!("etcd goes to {wanted}");
    install(host, &staged, &in_use)?;
    restart(host).and_then(|()| has_it()).inspect_err(|_| {
        // Both versions read the same data.
        if let Err(error) = files::remove(host, &in_use).and_then(|()| restart(host)) {
            log::error!("{error}");
        }
    })?;
    files::remove(host, staged)
}

/// Gives a slot that runs again the etcd of the slot that was left, where all members have had its minor version: the cluster's version
/// has risen then, and an older program ends at it. Called before each start of etcd; members that do not answer are asked at the next.
pub fn ensure_etcd_version(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    let Some(role) = spec.etcd() else { return Ok(()) };
    if !exists(host, UPGRADE_BOOTED)? {
        return Ok(());
    }
    let etcd = Etcd::new(host, &role.authority())?;
    let mut others = role.members.values().filter(|at| **at != spec.address());
    let Some(agreed) = others.find_map(|at| etcd.cluster_version(*at).ok()) else { return Ok(()) };
    let in_use = in_use(host)?;
    let program = if exists(host, &in_use)? { in_use.to_string_lossy() } else { "etcd".into() };
    let fits = |command: Command| -> Result<bool, StepError> {
        let version = EtcdVersion::of_program(&host.run(&command)?.stdout);
        Ok(version.is_some_and(|version| version.minor >= agreed.minor))
    };
    if fits(Command::query(&program, ["--version"]))? {
        return Ok(());
    }
    if !fits(Command::query("kindling-slot", ["run", "etcd", "--version"]))? {
        return Err(StepError::permanent(
            format!("the other members have etcd 3.{}, and neither slot of this machine has", agreed.minor),
            "boot it with a new disk of the cluster's image and its seed: it joins again",
        ));
    }
    let copy = Path::new(ETCD_PATCHES).join("of-other-slot");
    let args = ["run", "install", "-D", OTHER_SLOTS_ETCD, &copy.to_string_lossy()];
    host.run(&Command::new("kindling-slot", args))?;
    install(host, &copy, &in_use)?;
    files::remove(host, copy)
}

fn wanted(plan: &Plan) -> Option<EtcdVersion> {
    EtcdVersion::read(plan.etcd.as_ref()?)
}

fn in_use(host: &dyn Host) -> Result<PathBuf, StepError> {
    let image = running(host).ok_or_else(|| {
        StepError::permanent(
            "/usr/lib/os-release has no IMAGE_VERSION",
            "boot an image that `make image` baked",
        )
    })?;
    Ok(Path::new(ETCD_PATCHES).join(image.version))
}

fn install(host: &dyn Host, from: &Path, to: &Path) -> Result<(), StepError> {
    let program = host.read(from).and_then(|found| found.ok_or(std::io::ErrorKind::NotFound.into()));
    let program = program.map_err(|error| StepError::file("read", from, &error))?;
    host.write(to, &program, 0o755).map_err(|error| StepError::file("write", to, &error))
}

/// The stop is waited for, so that the old process answers nobody afterwards. The start ends only with a quorum.
fn restart(host: &dyn Host) -> Result<(), StepError> {
    host.run(&systemd::command(Action::Stop, unit::ETCD).timeout(Duration::from_secs(120)))?;
    host.run(&systemd::command(Action::QueueRestart, unit::ETCD))?;
    Ok(())
}
