//! Downloads the new image and writes it to the inactive slot, without filling /var.
//!
//! The download server does not need to be trusted, because every file is verified. The upgrade plan, which is stored
//! in the cluster, contains the digest of the file SHA256SUMS. That file lists the digest of every other file.

use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::etcd_service;
use super::update_files::{self, IMAGE_LIST_SUFFIX};
use crate::system::api::log_wait;
use crate::system::disk_space::{EVICTION_FREE_PERCENT, Space};
use crate::system::runtime::uses_containerd_store;
use crate::system::slots::publisher;
use crate::system::{files, images, update_source};
use host::download::FILE_SCHEME;
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Command, Host, exists, read_text};
use model::paths::{ARCHIVES, FETCHED, UNPACKED, UPLOADED_UPDATE};
use model::role::NodeSpec;
use model::role::types::RuntimeName;
use model::upgrade::{Plan, Source};

const SUMS: &str = "SHA256SUMS";
/// How long a failed download is retried.
const DOWNLOAD_RETRY_SECS: u64 = 600;
/// The disk space needed to download and unpack an OS image, and to import the kubeadm container images that it
/// includes.
const STAGING_BYTES: u64 = 3 << 30;
/// The extra free space that /var must have while the image is unpacked. This margin covers the data that is written
/// between two disk space checks.
const MARGIN_BYTES: u64 = 512 << 20;
/// The interval between disk syncs while the OS image is unpacked. Without regular syncs, dirty pages could fill up to
/// 10% of memory. etcd fsyncs every write, and would stall until the kernel had flushed those pages.
const SYNC_INTERVAL: Duration = Duration::from_millis(50);
/// Unpacking pauses during each sync. It is faster than most disks, so each sync would otherwise have more to flush
/// than the previous one. The pause is limited, because a sync also waits for the writes of all pods.
const MAX_SYNC_PAUSE: Duration = Duration::from_millis(500);
/// Replaces [`SYNC_INTERVAL`] on a node with an emulated CPU. Such a node writes slowly, and frequent disk syncs and
/// disk space checks would take CPU time from the node's control plane components.
const EMULATED_SYNC_INTERVAL: Duration = Duration::from_secs(5);

/// Downloads the new image and writes it to the inactive slot with `kindling-slot`. Temporary files are removed, even
/// after a failure.
pub fn stage(host: &dyn Host, spec: &NodeSpec, plan: &Plan) -> Result<(), StepError> {
    // An earlier attempt may have left partial files.
    clear(host, plan)?;
    if spec.kubernetes().is_some_and(|it| uses_containerd_store(it.runtime)) {
        images::unpin_previous(host)?;
    }
    if spec.kubernetes().is_some_and(|it| it.runtime == RuntimeName::Docker) {
        images::forgotten_by_docker(host)?.iter().try_for_each(|name| images::remove(host, name))?;
    }
    Space::of_var(host)?.require_free("the image", STAGING_BYTES, EVICTION_FREE_PERCENT)?;
    let staged = fetch_needed(host, spec, plan)
        .and_then(|()| etcd_service::stage(host, spec, plan))
        .and_then(|()| unpack(host));
    // A retry needs the upload again.
    if !staged.as_ref().is_err_and(|error| error.retry) {
        files::remove(host, UPLOADED_UPDATE)?;
    }
    staged.and(clear(host, plan))
}

fn clear(host: &dyn Host, plan: &Plan) -> Result<(), StepError> {
    let (directory, ours) = (Path::new(ARCHIVES), format!("kindling_{}-", plan.image));
    let names = host.list(directory).map_err(|error| StepError::file("read", directory, &error))?;
    let archives = names.iter().filter(|name| name.starts_with(&ours)).map(|name| directory.join(name));
    archives.chain([FETCHED.into(), UNPACKED.into()]).try_for_each(|path| files::remove(host, path))
}

/// Runs `kindling-slot stage` to unpack the image, and kills the command if /var runs low on space.
///
/// Checking the free space only in advance is not enough. The operator may have added container images to the OS image,
/// and their size is not known until they are unpacked.
fn unpack(host: &dyn Host) -> Result<(), StepError> {
    let command = Command::new("kindling-slot", ["stage", FETCHED, "--verified"])
        .timeout(Duration::from_secs(3600))
        .max_pause(MAX_SYNC_PAUSE);
    let mut space_check = Ok(());
    let every = if host::emulated::here() { EMULATED_SYNC_INTERVAL } else { SYNC_INTERVAL };
    let ran = host.run_watched(&command, every, &mut || {
        host.sync();
        space_check = Space::of_var(host).and_then(|space| {
            space.require_free("the next part of the image", MARGIN_BYTES, EVICTION_FREE_PERCENT)
        });
        if space_check.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    space_check?;
    ran?;
    Ok(())
}

/// Downloads SHA256SUMS and those of its files that this node needs, and verifies each digest.
///
/// The publisher's signature is verified first, because an external etcd node runs a binary from the update.
fn fetch_needed(host: &dyn Host, spec: &NodeSpec, plan: &Plan) -> Result<(), StepError> {
    let (directory, source) = (Path::new(FETCHED), &plan.source);
    let list = directory.join(SUMS);
    fetch_file(host, source, SUMS, &source.sums)?;
    if let Some(signature) = plan.publisher_signature.as_ref().and_then(|text| STANDARD.decode(text).ok()) {
        let path = directory.join(publisher::SIGNATURE);
        host.write(&path, &signature, 0o644).map_err(|error| StepError::file("write", &path, &error))?;
    }
    publisher::verify(host, directory)
        .map_err(|error| StepError::permanent(error.to_string(), error.remedy()))?;
    let text = read_text(host, &list)?.unwrap_or_default();
    let mut lines = Vec::from_iter(text.lines());
    lines.sort_by_key(|line| !line.ends_with(IMAGE_LIST_SUFFIX));
    for line in lines {
        let (digest, name) = line.split_once("  ").unwrap_or_default();
        // Reject names that could point outside the download directory.
        if name.is_empty() || name.contains('/') {
            return Err(StepError::permanent(
                format!(
                    "{}/{SUMS} has an invalid line (expected a digest and a file name without '/'): {line}",
                    source.url
                ),
                "run `kindling image build --update`, then use the resulting `update` directory as the upgrade source",
            ));
        }
        if update_files::is_needed(host, spec, plan, name)? {
            fetch_file(host, source, name, digest)?;
        } else {
            log::info!("skipping {name}, which this node does not need");
        }
    }
    Ok(())
}

fn fetch_file(host: &dyn Host, source: &Source, name: &str, digest: &str) -> Result<(), StepError> {
    let url = format!(
        "{}/{name}",
        update_source::with_credentials(host, &source.url)?.expose().trim_end_matches('/')
    );
    if let Some(path) = url.strip_prefix(FILE_SCHEME)
        && !exists(host, path)?
    {
        return Err(StepError::permanent(
            "the image has not been uploaded to this node",
            "run `kindling rollout resume SOURCE`, which uploads it",
        ));
    }
    let max_bytes = Space::of_var(host)?.spare(EVICTION_FREE_PERCENT);
    wait(
        host,
        RetryPolicy::seconds(DOWNLOAD_RETRY_SECS),
        &mut log_wait,
        || match host.download(&url, digest, &Path::new(FETCHED).join(name), max_bytes) {
            Ok(()) => Attempt::Ready(()),
            Err(error) if error.retry => Attempt::NotYet(error.cause.into()),
            Err(error) => Attempt::Never(error),
        },
        "check that every node can reach the server that hosts the image",
    )
}
