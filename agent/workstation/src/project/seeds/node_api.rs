//! Renders the node API's file for a seed, and the administrator's credential.

use crate::project::cluster_file::{Cluster, Node};
use crate::project::secrets::Secrets;
use crate::project::secrets::node_api::ADMIN;
use model::identity::fingerprint;
use model::node_api::config::Config;
use model::pki::{Pair, PkiError};
use model::role::types::Secret;

/// Returns `None` if the secrets file predates the node API.
pub fn config(cluster: &Cluster, secrets: &Secrets, node: &Node) -> Result<Option<Config>, PkiError> {
    let Some(api) = &secrets.node_api else { return Ok(None) };
    let authority = api.authority()?;
    let Pair { certificate, key } = authority.server(&node.name, node.address.ip())?;
    let trusted = secrets.trusted_node_api()?;
    Ok(Some(Config {
        version: 1 + i64::from(trusted.is_some()),
        trusted,
        cluster: fingerprint(&secrets.ca.certificate).expect("the CA certificate has been validated"),
        port: cluster.node_api_port(),
        revoked: api.revoked(),
        ca: authority.certificate,
        certificate,
        key,
    }))
}

pub fn admin_credential(secrets: &Secrets) -> Result<Option<Secret>, PkiError> {
    let admin = secrets.node_api.as_ref().and_then(|api| api.active(ADMIN));
    admin.map_or(Ok(None), |admin| secrets.credential(admin))
}
