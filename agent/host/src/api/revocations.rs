//! The ConfigMap `kube-public/kindling-revocations`, from which a node learns the revocations that it has missed.
//!
//! Write access to kube-public must not revoke a credential, so a node accepts only the list that an administrator has
//! signed. The IDs are not secret, and hosts without a kubelet read them anonymously.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::admin_client::AdminClient;
use super::objects::{ConfigMap, Metadata, Reference, readers};
use super::paths::KUBE_PUBLIC;
use super::public;
use super::read::Reader;
use super::write::Writer;
use crate::kube::KubeError;
use model::config::FirstVersion;
use model::node_api::Id;
use model::order::{Kind, Signature, Signer, Verifier};

const NAME: &str = "kindling-revocations";

/// The key of the [`SignedList`].
const LIST: &str = "list.json";

#[derive(Serialize, Deserialize)]
pub struct SignedList {
    version: FirstVersion,
    ids: BTreeSet<Id>,
    signature: Signature,
}

/// Returns the IDs that an administrator of the cluster with the CA bundle `ca` has signed.
pub fn read(api: &impl Reader, ca: &str) -> Result<BTreeSet<Id>, KubeError> {
    let found = match api.find_config_map(KUBE_PUBLIC, NAME) {
        // The rule that lets nodes read the ConfigMap is created with the first revocation.
        Err(error) if error.status() == Some(403) => None,
        found => found?,
    };
    let list = found.and_then(|it| serde_json::from_str::<SignedList>(it.data.get(LIST)?).ok());
    // A revocation is permanent, so it outlasts the signer's certificate.
    let is_signed = |it: &SignedList| {
        Verifier { ca, now: None }.verify(Kind::Revocations, &json!(it.ids).to_string(), Some(&it.signature))
    };
    Ok(list.filter(|it| is_signed(it).is_ok()).map(|it| it.ids).unwrap_or_default())
}

/// `ids` must include those that [`read`] returns.
pub fn publish(api: &AdminClient<'_>, ids: &BTreeSet<Id>, signer: &Signer) -> Result<(), KubeError> {
    let signature = signer.sign(Kind::Revocations, &json!(ids).to_string());
    let signature = signature.map_err(|error| KubeError::Client(error.to_string()))?;
    let list = json!(SignedList { version: FirstVersion, ids: ids.clone(), signature }).to_string();
    let subjects = vec![Reference::to("Group", "system:nodes"), Reference::to("User", "system:anonymous")];
    let (role, binding) = readers(KUBE_PUBLIC, NAME, subjects);
    api.create_if_absent(&role)?;
    api.create_if_absent(&binding)?;
    api.create_if_absent(&ConfigMap {
        metadata: Metadata::new(Some(KUBE_PUBLIC), NAME),
        data: Default::default(),
    })?;
    public::change(api, NAME, [(LIST.into(), Some(list))].into())
}
