//! Brings the new image into the other slot, and never fills /var with it.
//!
//! It comes from a server that need not be trusted: the plan has the digest of the list of its files, and the list has theirs.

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
/// Seconds for which a file that did not come is asked for again.
const AGAIN: u64 = 600;
/// The bytes that an image with kubeadm's container images takes on its way: as it is fetched, unpacked, and imported.
const ROOM: u64 = 3 << 30;
/// The bytes that may be written between two looks at /var.
const MARGIN: u64 = 512 << 20;
/// The time between two syncs while the image is unpacked. The kernel would collect a tenth of the memory before it writes, and etcd,
/// which syncs each of its own writes, would then wait for all of that.
const SYNC: Duration = Duration::from_millis(100);
/// The same on an emulated machine, which writes little in that time, and whose control plane needs what a look costs.
const EMULATED_SYNC: Duration = Duration::from_secs(5);

/// Fetches the image and has `kindling-slot` stage it. Nothing of its files stays beside that, also after a failure.
pub fn stage(host: &dyn Host, spec: &NodeSpec, plan: &Plan) -> Result<(), StepError> {
    // What an earlier attempt left may be half a file.
    clear(host, plan)?;
    if spec.kubernetes().is_some_and(|it| uses_containerd_store(it.runtime)) {
        images::unpin_earlier(host)?;
    }
    Space::of_var(host)?.has_room("the image", ROOM, EVICTION)?;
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

/// How much an operator's own container images take shows only as they are unpacked.
fn unpack(host: &dyn Host) -> Result<(), StepError> {
    let command = Command::new("kindling-slot", ["stage", FETCHED]).timeout(Duration::from_secs(3600));
    let mut room = Ok(());
    let every = if host::emulated::here() { EMULATED_SYNC } else { SYNC };
    let ran = host.run_watched(&command, every, &mut || {
        host.sync();
        room = Space::of_var(host).and_then(|space| space.has_room("more of the image", MARGIN, EVICTION));
        if room.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    room?;
    ran?;
    Ok(())
}

/// Fetches all files of the source, each verified.
fn fetch_all(host: &dyn Host, source: &Source) -> Result<(), StepError> {
    let folder = Path::new(FETCHED);
    let list = folder.join(SUMS);
    one(host, source, SUMS, &source.sums)?;
    for line in read_text(host, &list)?.unwrap_or_default().lines() {
        let (digest, name) = line.split_once("  ").unwrap_or_default();
        // Nothing outside of the folder, whatever the list says.
        if name.is_empty() || name.contains('/') {
            return Err(StepError::permanent(
                format!("{}/{SUMS} has a line that names no file beside it: {line}", source.url),
                "name the folder `update` that `make image UPDATE=1` wrote",
            ));
        }
        one(host, source, name, digest)?;
    }
    Ok(())
}

fn one(host: &dyn Host, source: &Source, name: &str, digest: &str) -> Result<(), StepError> {
    let url = format!("{}/{name}", source.url.trim_end_matches('/'));
    let room = Space::of_var(host)?.spare(EVICTION);
    wait(
        host,
        RetryPolicy::seconds(AGAIN),
        &mut log_wait,
        || match host.download(&url, digest, &Path::new(FETCHED).join(name), room) {
            Ok(()) => Attempt::Ready(()),
            Err(error) if error.retry => Attempt::NotYet(error.cause.into()),
            Err(error) => Attempt::Never(error),
        },
        "each node must reach the server of the image",
    )
}
