//! Downloads the new image and writes it to the inactive slot, without filling /var.
//!
//! The server does not need to be trusted. The plan contains the digest of SHA256SUMS, which in turn contains the
//! digest of every file.

use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use super::etcd_service;
use crate::system::api::log_wait;
use crate::system::disk_space::{EVICTION, Space};
use crate::system::runtime::uses_containerd_store;
use crate::system::{files, images};
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Command, Host, read_text};
use model::paths::{ARCHIVES, FETCHED, UNPACKED};
use model::role::NodeSpec;
use model::upgrade::{Plan, Source};

const SUMS: &str = "SHA256SUMS";
/// How long a failed download is retried.
const DOWNLOAD_RETRY_SECS: u64 = 600;
/// The disk space needed to download, unpack and import an image that includes kubeadm's container images.
const STAGING_BYTES: u64 = 3 << 30;
/// The amount of data that may be written between two checks of the free space in /var.
const MARGIN_BYTES: u64 = 512 << 20;
/// The interval between syncs while the image is unpacked. Without them the kernel would buffer up to 10% of memory in
/// dirty pages, and etcd, which fsyncs every write, would stall until those pages are flushed.
const SYNC_INTERVAL: Duration = Duration::from_millis(100);
/// The sync interval under CPU emulation. An emulated node writes slowly, and frequent checks would take CPU time from
/// its control plane.
const EMULATED_SYNC_INTERVAL: Duration = Duration::from_secs(5);

/// Downloads the image and stages it with `kindling-slot`. Temporary files are removed, even after a failure.
pub fn stage(host: &dyn Host, spec: &NodeSpec, plan: &Plan) -> Result<(), StepError> {
    // An earlier attempt may have left partial files.
    clear(host, plan)?;
    if spec.kubernetes().is_some_and(|it| uses_containerd_store(it.runtime)) {
        images::unpin_earlier(host)?;
    }
    Space::of_var(host)?.has_room("the image", STAGING_BYTES, EVICTION)?;
    let staged = fetch_all(host, &plan.source)
        .and_then(|()| etcd_service::stage(host, spec, plan))
        .and_then(|()| unpack(host));
    staged.and(clear(host, plan))
}

fn clear(host: &dyn Host, plan: &Plan) -> Result<(), StepError> {
    let (folder, ours) = (Path::new(ARCHIVES), format!("kindling_{}-", plan.image));
    let names = host.list(folder).map_err(|error| StepError::file("read", folder, &error))?;
    let archives = names.iter().filter(|name| name.starts_with(&ours)).map(|name| folder.join(name));
    archives.chain([FETCHED.into(), UNPACKED.into()]).try_for_each(|path| files::remove(host, path))
}

/// Runs `kindling-slot stage`, and kills it if /var runs low on space.
///
/// The size of the operator's additional container images is not known until they are unpacked.
fn unpack(host: &dyn Host) -> Result<(), StepError> {
    let command = Command::new("kindling-slot", ["stage", FETCHED]).timeout(Duration::from_secs(3600));
    let mut room = Ok(());
    let every = if host::emulated::here() { EMULATED_SYNC_INTERVAL } else { SYNC_INTERVAL };
    let ran = host.run_watched(&command, every, &mut || {
        host.sync();
        room = Space::of_var(host)
            .and_then(|space| space.has_room("the next part of the image", MARGIN_BYTES, EVICTION));
        if room.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    room?;
    ran?;
    Ok(())
}

/// Downloads SHA256SUMS and every file that it lists, and verifies each digest.
fn fetch_all(host: &dyn Host, source: &Source) -> Result<(), StepError> {
    let folder = Path::new(FETCHED);
    let list = folder.join(SUMS);
    fetch_file(host, source, SUMS, &source.sums)?;
    for line in read_text(host, &list)?.unwrap_or_default().lines() {
        let (digest, name) = line.split_once("  ").unwrap_or_default();
        // Reject names that could point outside the download directory.
        if name.is_empty() || name.contains('/') {
            return Err(StepError::permanent(
                format!(
                    "{}/{SUMS} has a line that does not refer to a file in the same directory: {line}",
                    source.url
                ),
                "use the `update` directory that `make image UPDATE=1` creates as the upgrade source",
            ));
        }
        fetch_file(host, source, name, digest)?;
    }
    Ok(())
}

fn fetch_file(host: &dyn Host, source: &Source, name: &str, digest: &str) -> Result<(), StepError> {
    let url = format!("{}/{name}", source.url.trim_end_matches('/'));
    let room = Space::of_var(host)?.spare(EVICTION);
    wait(
        host,
        RetryPolicy::seconds(DOWNLOAD_RETRY_SECS),
        &mut log_wait,
        || match host.download(&url, digest, &Path::new(FETCHED).join(name), room) {
            Ok(()) => Attempt::Ready(()),
            Err(error) if error.retry => Attempt::NotYet(error.cause.into()),
            Err(error) => Attempt::Never(error),
        },
        "check that every node can reach the server that hosts the image",
    )
}
