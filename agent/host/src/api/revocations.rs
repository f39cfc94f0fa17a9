//! The ConfigMap `kube-public/kindling-revocations`, from which a node learns the revocations that it has missed.
//!
//! Its keys are the IDs of the revoked credentials. They are not secret, so hosts without a kubelet read them anonymously.

use std::collections::BTreeSet;

use super::admin_client::AdminClient;
use super::objects::{ConfigMap, Metadata, Reference, readers};
use super::paths::KUBE_PUBLIC;
use super::public;
use super::read::Reader;
use super::write::Writer;
use crate::kube::KubeError;
use model::node_api::Id;

const NAME: &str = "kindling-revocations";

pub fn read(api: &impl Reader) -> Result<BTreeSet<Id>, KubeError> {
    let found = match api.find_config_map(KUBE_PUBLIC, NAME) {
        // The rule that lets nodes read the ConfigMap is created with the first revocation.
        Err(error) if error.status() == Some(403) => None,
        found => found?,
    };
    Ok(found.iter().flat_map(|it| it.data.keys()).filter_map(|id| id.parse().ok()).collect())
}

pub fn add(api: &AdminClient<'_>, ids: &BTreeSet<Id>) -> Result<(), KubeError> {
    let subjects = vec![Reference::to("Group", "system:nodes"), Reference::to("User", "system:anonymous")];
    let (role, binding) = readers(KUBE_PUBLIC, NAME, subjects);
    api.create_if_absent(&role)?;
    api.create_if_absent(&binding)?;
    api.create_if_absent(&ConfigMap {
        metadata: Metadata::new(Some(KUBE_PUBLIC), NAME),
        data: Default::default(),
    })?;
    public::change(api, NAME, ids.iter().map(|id| (id.to_string(), Some(String::new()))).collect())
}
