//! Issues the credentials of operators from the secrets.

use std::path::{Path, PathBuf};

use time::{Duration, OffsetDateTime};

use super::Secrets;
use super::kubeconfig::kubeconfig_for;
use crate::project::cluster_file::Cluster;
use crate::project::files;
use host::api::operators::user_name;
use model::error::CliError;
use model::node_api::authority::Authority;
use model::node_api::operator::{Access, Operator};
use model::pki::{self, Leaf, PkiError};
use model::role::types::{DnsName, Secret};

const KUBECONFIG_VALIDITY: Duration = Duration::days(365);

impl Secrets {
    /// Returns a credential for the node API. During a rotation, it accepts the servers of both CAs. `None` if the file
    /// predates the node API.
    pub fn credential(&self, operator: &Operator) -> Result<Option<Secret>, PkiError> {
        let Some((key, other)) = self.node_api_for_clients() else { return Ok(None) };
        let other = other.map(Authority::new).transpose()?.map(|it| it.certificate);
        let own = Authority::new(key)?.credential(operator)?;
        Ok(Some(Secret::new(format!("{}{}", own.expose(), other.as_deref().unwrap_or_default()))))
    }
}

/// Returns the paths of an operator's credential for the node API and of the kubeconfig.
pub fn paths(directory: &Path, name: &DnsName) -> [PathBuf; 2] {
    ["pem", "conf"].map(|extension| directory.join(format!("{name}.{extension}")))
}

/// Writes the files at [`paths`]. The role `backup` gets no kubeconfig.
pub fn write(
    cluster: &Cluster,
    secrets: &Secrets,
    operator: &Operator,
    directory: &Path,
) -> Result<(), CliError> {
    let user = user_name(&operator.name, &operator.id);
    let now = OffsetDateTime::now_utc();
    let life = operator.expires.map_or(KUBECONFIG_VALIDITY, |end| KUBECONFIG_VALIDITY.min(end - now));
    let leaf = Leaf { common_name: &user, organization: None, names: &[], server: false, life };
    let pair = pki::issue(secrets.client_ca(), &leaf, now)?;
    let texts = [
        secrets.credential(operator)?,
        (operator.role != Access::Backup)
            .then(|| kubeconfig_for(cluster, secrets, operator.name.as_str(), &pair)),
    ];
    files::create_private_directory(directory)?;
    for (path, text) in paths(directory, &operator.name).iter().zip(texts) {
        text.map(|text| files::write(path, text.expose().as_bytes(), 0o600)).transpose()?;
    }
    Ok(())
}
