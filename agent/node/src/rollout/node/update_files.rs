//! Selects the files of an update that this node needs.

use std::path::Path;

use serde::Deserialize;

use crate::system::runtime::uses_containerd_store;
use crate::system::{images, systemd};
use host::error::StepError;
use host::{Host, read_text};
use model::config::FirstVersion;
use model::paths::{FETCHED, unit};
use model::role::NodeSpec;
use model::upgrade::Plan;

const IMAGE_BUNDLE_SUFFIX: &str = ".images.tar.gz";
/// An update from before release 0.4.0 has no such file.
pub const IMAGE_LIST_SUFFIX: &str = ".images.json";
const ETCD_PREFIX: &str = "etcd_";

/// The container images that a node needs to run the update's node image.
#[derive(Deserialize)]
struct ImageList {
    #[serde(rename = "version")]
    _version: FirstVersion,
    images: Vec<images::Listed>,
}

/// Whether this node must download the update's file `name`. The list of images must already be in [`FETCHED`].
pub fn is_needed(host: &dyn Host, spec: &NodeSpec, plan: &Plan, name: &str) -> Result<bool, StepError> {
    if name.starts_with(ETCD_PREFIX) {
        return Ok(spec.etcd().is_some() && plan.etcd.is_some());
    }
    let Some(stem) = name.strip_suffix(IMAGE_BUNDLE_SUFFIX) else { return Ok(true) };
    let Some(kubernetes) = spec.kubernetes() else { return Ok(systemd::is_active(host, unit::CONTAINERD)) };
    // The bundle also has the etcd patch release, which the list omits.
    if plan.etcd.is_some() || !uses_containerd_store(kubernetes.runtime) {
        return Ok(true);
    }
    let text = read_text(host, Path::new(FETCHED).join(format!("{stem}{IMAGE_LIST_SUFFIX}")))?;
    match text.and_then(|text| serde_json::from_str::<ImageList>(&text).ok()) {
        Some(list) => Ok(list.images.is_empty() || !images::are_pinned(host, &list.images)?),
        None => Ok(true),
    }
}
