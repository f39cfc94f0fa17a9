//! Downloads the new image and writes it to the inactive slot, without filling /var.
//!
//! The download server does not need to be trusted, because every file is verified. The upgrade plan, which is stored
//! in the cluster, contains the digest of the file SHA256SUMS. That file lists the digest of every other file, directly or
//! through the list of archives ([`model::update`]).

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::etcd_service;
use crate::rollout::state::upgrade_state;
use crate::system::api::log_wait;
use crate::system::disk_space::{EVICTION_FREE_PERCENT, Space};
use crate::system::runtime::uses_containerd_store;
use crate::system::slots::{publisher, slot_disk};
use crate::system::writeback::Writeback;
use crate::system::{files, images, update_files, update_source};
use host::api::upgrade::UpgradeState;
use host::download::FILE_SCHEME;
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Command, Host, exists, read_text};
use model::paths::{ARCHIVES, FETCHED, STAGED, UNPACKED, UPLOADED_UPDATE};
use model::role::NodeSpec;
use model::role::types::RuntimeName;
use model::update::{ARCHIVE_LIST_SUFFIX, Archive, ArchiveList, BUNDLE_SUFFIX, Offer};
use model::upgrade::{Source, State, Update};

const SUMS: &str = "SHA256SUMS";
/// How long a failed download is retried.
const DOWNLOAD_RETRY_SECS: u64 = 600;
const PULL_TIMEOUT: Duration = Duration::from_secs(600);
/// The disk space needed to download and unpack an OS image, and to import the kubeadm container images that it
/// includes.
const STAGING_BYTES: u64 = 3 << 30;
/// The extra free space that /var must have while the image is unpacked. This margin covers the data that is written
/// between two disk space checks.
const MARGIN_BYTES: u64 = 512 << 20;

/// Downloads the new image and writes it to the inactive slot with `kindling-slot`. Temporary files are removed, even
/// after a failure.
pub fn stage(host: &dyn Host, spec: &NodeSpec, update: &Update) -> Result<(), StepError> {
    // An earlier attempt may have left partial files.
    clear(host, update)?;
    // An image that was staged earlier is incomplete once its container images are unpinned.
    files::remove(host, STAGED)?;
    if spec.kubernetes().is_some_and(|it| uses_containerd_store(it.runtime)) {
        images::unpin_previous(host)?;
    }
    if spec.kubernetes().is_some_and(|it| it.runtime == RuntimeName::Docker) {
        images::forgotten_by_docker(host)?.iter().try_for_each(|name| images::remove(host, name))?;
    }
    Space::of_var(host)?.require_free("the image", STAGING_BYTES, EVICTION_FREE_PERCENT)?;
    let staged = fetch_needed(host, spec, update).and_then(|offer| {
        etcd_service::stage(host, spec, update)?;
        write_slot(host)?;
        update_files::record_archives(host, spec, &offer)
    });
    // A retry needs the upload again.
    if !staged.as_ref().is_err_and(|error| error.retry) {
        files::remove(host, UPLOADED_UPDATE)?;
    }
    staged.and(clear(host, update))
}

/// Discards the staged image if `last`, the most recent rollout, has staged it and was aborted.
pub fn discard_if_aborted(host: &dyn Host, last: Option<&UpgradeState>) -> Result<(), StepError> {
    if last.is_some_and(|last| last.state() == State::Aborted && last.upgrade_spec.plan.update().is_some()) {
        // Removing the staged kernel is enough: the boot loader has no entry for the staged image.
        files::remove(host, STAGED)?;
    }
    Ok(())
}

/// Returns the names of the files that a workstation must upload. The upgrade agent may notice an abort only after the
/// upload, so the image that it would then discard is discarded first.
pub fn select_upload(host: &dyn Host, spec: &NodeSpec, offer: &Offer) -> Result<Vec<String>, StepError> {
    if update_files::is_staged(host, &offer.image)? {
        discard_if_aborted(host, upgrade_state(host, spec).as_ref())?;
    }
    update_files::to_upload(host, spec, offer)
}

/// Imports the container images of the staged image again if they have been deleted. With Docker, the kubelet does not see
/// their pins. Without them, the next task would stop a component that then cannot start.
pub fn restore_images(host: &dyn Host, update: &Update) -> Result<(), StepError> {
    let lost = update_files::lost_archives(host)?;
    for archive in &lost {
        let Err(unavailable) = import(host, &update.source, archive)? else { continue };
        // The workstation may have stopped serving the update.
        for name in archive.images.iter().map(|it| it.name.as_str()) {
            host.run(&Command::new("crictl", ["pull", name]).timeout(PULL_TIMEOUT)).map_err(|error| {
                StepError::permanent(
                    format!(
                        "the container image {name} has been deleted since the download, and neither the update ({}) nor its registry ({error}) provides it",
                        unavailable.cause
                    ),
                    "run `kindling rollout resume SOURCE` with the complete `update` directory",
                )
            })?;
        }
    }
    if lost.is_empty() { Ok(()) } else { files::remove(host, UPLOADED_UPDATE).and(clear(host, update)) }
}

fn clear(host: &dyn Host, update: &Update) -> Result<(), StepError> {
    let (directory, ours) = (Path::new(ARCHIVES), format!("kindling_{}-", update.image));
    let names = host.list(directory).map_err(|error| StepError::file("read", directory, &error))?;
    let archives = names.iter().filter(|name| name.starts_with(&ours)).map(|name| directory.join(name));
    archives.chain([FETCHED.into(), UNPACKED.into()]).try_for_each(|path| files::remove(host, path))
}

/// Checking the free space only in advance is not enough. The operator may have added container images to the OS image,
/// and their size is not known until they are unpacked.
fn check_space(host: &dyn Host) -> Result<(), StepError> {
    Space::of_var(host)?.require_free("the next part of the image", MARGIN_BYTES, EVICTION_FREE_PERCENT)
}

/// Also imports the bundle of container images, if it was downloaded.
fn write_slot(host: &dyn Host) -> Result<(), StepError> {
    let command =
        Command::new("kindling-slot", ["stage", FETCHED, "--verified"]).timeout(Duration::from_secs(3600));
    let disk = slot_disk(host)
        .inspect_err(|error| log::warn!("cannot limit the unwritten data of the slot: {error}"));
    let disk = disk.unwrap_or_default();
    let writeback = Writeback { host, device: disk.as_deref(), check: &|| check_space(host) };
    let fetched =
        host.list(FETCHED.as_ref()).map_err(|error| StepError::file("read", FETCHED.as_ref(), &error))?;
    let has_bundle = fetched.iter().any(|name| name.ends_with(BUNDLE_SUFFIX));
    if has_bundle { images::run_import(&writeback, command) } else { writeback.run(command, &|| ()) }
        .map(drop)
}

/// Downloads and verifies the files that this node needs, and imports the container images that it lacks.
fn fetch_needed(host: &dyn Host, spec: &NodeSpec, update: &Update) -> Result<Offer, StepError> {
    let checksums = fetch_checksums(host, update)?;
    let fetch = |name: &String| fetch_file(host, &update.source, name, &checksums[name]);
    let with_suffix = |suffix| checksums.keys().find(|name| name.ends_with(suffix));
    let (list, mut archives) = (with_suffix(ARCHIVE_LIST_SUFFIX), None);
    if let Some(name) = list {
        fetch(name)?;
        archives = read_text(host, Path::new(FETCHED).join(name))?.and_then(|text| ArchiveList::parse(&text));
    }
    let files = checksums.keys().filter(|name| Some(*name) != list).cloned().collect();
    let offer = &Offer { image: update.image.clone(), files, archives, etcd: update.etcd.clone() };
    images::pin_present(host, &update_files::used_images(spec, offer))?;
    for name in &offer.files {
        if update_files::is_needed(spec, offer, name) {
            fetch(name)?;
        } else {
            log::info!("skipping {name}, which this node does not need");
        }
    }
    for archive in update_files::missing_archives(host, spec, offer)? {
        // A mirror or an older workstation may offer only the files in SHA256SUMS.
        if let Err(error) = import(host, &update.source, archive)? {
            log::warn!("using the bundle of all container images: {}", error.cause);
            with_suffix(BUNDLE_SUFFIX).map_or(Err(error), fetch)?;
            break;
        }
    }
    Ok(offer.clone())
}

/// Downloads SHA256SUMS, and returns its digests by file name.
///
/// The publisher's signature is verified first, because an external etcd node runs a binary from the update.
fn fetch_checksums(host: &dyn Host, update: &Update) -> Result<BTreeMap<String, String>, StepError> {
    let (directory, source) = (Path::new(FETCHED), &update.source);
    fetch_file(host, source, SUMS, &source.sums)?;
    if let Some(signature) = update.publisher_signature.as_ref().and_then(|text| STANDARD.decode(text).ok()) {
        let path = directory.join(publisher::SIGNATURE);
        host.write(&path, &signature, 0o644).map_err(|error| StepError::file("write", &path, &error))?;
    }
    publisher::verify(host, directory)
        .map_err(|error| StepError::permanent(error.to_string(), error.remedy()))?;
    let parse = |line: &str| match line.split_once("  ") {
        // Reject names that could point outside the download directory.
        Some((digest, name)) if !name.is_empty() && !name.contains('/') => {
            Ok((name.to_owned(), digest.to_owned()))
        }
        _ => Err(StepError::permanent(
            format!(
                "{}/{SUMS} has an invalid line (expected a digest and a file name without '/'): {line}",
                source.url
            ),
            "run `kindling image build --update`, then use the resulting `update` directory as the upgrade source",
        )),
    };
    read_text(host, directory.join(SUMS))?.unwrap_or_default().lines().map(parse).collect()
}

/// Downloads one archive, imports it and deletes it. The inner error is set if the source does not provide the archive.
fn import(host: &dyn Host, source: &Source, archive: &Archive) -> Result<Result<(), StepError>, StepError> {
    let name = archive.file_name();
    let (url, path) = (url_of(host, source, &name)?, format!("{FETCHED}/{name}"));
    if let Err(error) = check_uploaded(host, &url) {
        return Ok(Err(error));
    }
    let max_bytes = Space::of_var(host)?.spare(EVICTION_FREE_PERCENT);
    match host.download(&url, &archive.sha256, path.as_ref(), max_bytes) {
        Err(error) if error.retry => return Ok(Err(error)),
        downloaded => downloaded?,
    }
    log::info!("importing {}", Vec::from_iter(archive.images.iter().map(|it| it.name.as_str())).join(", "));
    images::import_file(host, &path, true, &|| check_space(host))?;
    files::remove(host, path).map(Ok)
}

fn url_of(host: &dyn Host, source: &Source, name: &str) -> Result<String, StepError> {
    Ok(format!(
        "{}/{name}",
        update_source::with_credentials(host, &source.url)?.expose().trim_end_matches('/')
    ))
}

fn check_uploaded(host: &dyn Host, url: &str) -> Result<(), StepError> {
    match url.strip_prefix(FILE_SCHEME) {
        Some(path) if !exists(host, path)? => Err(StepError::permanent(
            "the image has not been uploaded to this node",
            "run `kindling rollout resume SOURCE`, which uploads it",
        )),
        _ => Ok(()),
    }
}

fn fetch_file(host: &dyn Host, source: &Source, name: &str, digest: &str) -> Result<(), StepError> {
    let url = url_of(host, source, name)?;
    check_uploaded(host, &url)?;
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
