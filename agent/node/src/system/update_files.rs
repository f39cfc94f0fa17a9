//! Selects the files of an update that this node needs, by its role and by the container images that it already has.

use super::runtime::uses_containerd_store;
use super::{files, images};
use host::error::StepError;
use host::{Host, exists, read_text};
use model::file_spec::FileSpec;
use model::paths::STAGED;
use model::role::NodeSpec;
use model::update::{Archive, ArchiveList, BUNDLE_SUFFIX, ContainerImage, Offer};

const ETCD_PREFIX: &str = "etcd_";
/// The file in [`STAGED`] that lists the container images that the staged image needs, as an [`ArchiveList`].
const USED_ARCHIVES: &str = "used.archives.json";

/// Whether the inactive slot has the node image `version`, and only its boot loader entry is missing.
pub fn is_staged(host: &dyn Host, version: &str) -> Result<bool, StepError> {
    exists(host, format!("{STAGED}/kindling_{version}.efi"))
}

/// Returns the names of all files that a workstation must upload.
pub fn to_upload(host: &dyn Host, spec: &NodeSpec, offer: &Offer) -> Result<Vec<String>, StepError> {
    if is_staged(host, &offer.image)? {
        return Ok(lost_archives(host)?.iter().map(Archive::file_name).collect());
    }
    let archives = missing_archives(host, spec, offer)?.into_iter().map(Archive::file_name);
    Ok(offer.files.iter().filter(|name| is_needed(spec, offer, name)).cloned().chain(archives).collect())
}

/// Records which container images of the staged update this node uses and has, for [`lost_archives`].
pub fn record_archives(host: &dyn Host, spec: &NodeSpec, offer: &Offer) -> Result<(), StepError> {
    let Some(mut list) = offer.archives.clone().filter(|_| has_store(spec)) else { return Ok(()) };
    let present = images::names(host)?;
    for archive in &mut list.archives {
        archive.images.retain(|image| is_used(spec, offer, image) && present.contains(&image.name));
    }
    let text = serde_json::to_string(&list).expect("a list of archives should serialize to JSON");
    files::write(host, &FileSpec::public(format!("{STAGED}/{USED_ARCHIVES}"), text)).map(drop)
}

/// Returns the archives of the staged update whose container images have since been deleted, each with only those images.
pub fn lost_archives(host: &dyn Host) -> Result<Vec<Archive>, StepError> {
    let text = read_text(host, format!("{STAGED}/{USED_ARCHIVES}"))?;
    let Some(ArchiveList { mut archives, .. }) = text.and_then(|text| ArchiveList::parse(&text)) else {
        return Ok(Vec::new());
    };
    let present = images::names(host)?;
    archives.retain_mut(|archive| {
        archive.images.retain(|image| !present.contains(&image.name));
        !archive.images.is_empty()
    });
    Ok(archives)
}

/// Whether this node needs `name`, a file in SHA256SUMS.
pub fn is_needed(spec: &NodeSpec, offer: &Offer, name: &str) -> bool {
    if name.starts_with(ETCD_PREFIX) {
        return spec.etcd().is_some() && offer.etcd.is_some();
    }
    !name.ends_with(BUNDLE_SUFFIX) || (offer.archives.is_none() && has_store(spec))
}

/// Returns the container images of the update that this node uses.
pub fn used_images<'o>(spec: &NodeSpec, offer: &'o Offer) -> Vec<&'o ContainerImage> {
    archives(spec, offer).flat_map(|it| &it.images).filter(|image| is_used(spec, offer, image)).collect()
}

pub fn missing_archives<'o>(
    host: &dyn Host,
    spec: &NodeSpec,
    offer: &'o Offer,
) -> Result<Vec<&'o Archive>, StepError> {
    let missing = images::lacking(host, used_images(spec, offer))?;
    // Nothing is known about an archive without names.
    let is_missing = |it: &&Archive| it.images.is_empty() || it.images.iter().any(|it| missing.contains(&it));
    Ok(archives(spec, offer).filter(is_missing).collect())
}

fn archives<'o>(spec: &NodeSpec, offer: &'o Offer) -> impl Iterator<Item = &'o Archive> + use<'o> {
    offer.archives.as_ref().filter(|_| has_store(spec)).into_iter().flat_map(|list| &list.archives)
}

fn has_store(spec: &NodeSpec) -> bool {
    spec.kubernetes().is_some_and(|it| uses_containerd_store(it.runtime))
}

fn is_used(spec: &NodeSpec, offer: &Offer, image: &ContainerImage) -> bool {
    let etcd_patch = image.name.rsplit_once("/etcd:").filter(|_| image.digest.is_none()).map(|(_, tag)| tag);
    images::is_for_role(spec, &image.name) && etcd_patch.is_none_or(|tag| offer.etcd.as_deref() == Some(tag))
}
