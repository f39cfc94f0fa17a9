//! Tracks which keys the API servers use to encrypt Secrets, and rewrites the Secrets after a key change.

use serde::Deserialize;
use serde_json::json;

use super::api::{api_error, retry_api};
use super::files;
use host::api::admin_client::AdminClient;
use host::api::objects::{List, Metadata, Secret};
use host::api::paths;
use host::api::read::Reader;
use host::api::setup_record::{self, ENCRYPTION_KEY};
use host::api::write::send;
use host::error::StepError;
use host::kube::Method;
use host::{Host, read_text};
use model::paths::{API_SERVER_MANIFEST, ENCRYPTION_CONFIG};
use model::role::encryption::{Encryption, FLAG};

/// Returns the keys that the API server of this joined node uses, or `None` if it uses a file that the operator has
/// provided. The role file's keys, `configured`, may come from a newer seed, and only stand in for a damaged file.
pub fn in_use(host: &dyn Host, configured: &Encryption) -> Result<Option<Encryption>, StepError> {
    let manifest = read_text(host, API_SERVER_MANIFEST)?.unwrap_or_default();
    Ok(match manifest.split_once(&format!("--{FLAG}=")) {
        Some((_, path)) if !path.starts_with(ENCRYPTION_CONFIG) => None,
        None if manifest.contains("--etcd-servers=") => Some(Encryption::default()),
        _ => Some(stored(host)?.unwrap_or_else(|| configured.clone())),
    })
}

/// Returns `None` if the file is missing or damaged.
pub fn stored(host: &dyn Host) -> Result<Option<Encryption>, StepError> {
    Ok(read_text(host, ENCRYPTION_CONFIG)?.and_then(|text| Encryption::parse(&text)))
}

/// Makes a joining API server write with the cluster's key. Its seed may have a newer key, which the others cannot read.
pub fn adopt_cluster_key(client: &AdminClient<'_>, seed: &Encryption) -> Result<(), StepError> {
    let key =
        retry_api(client.host(), || setup_record::read(client).map_err(api_error))?.remove(ENCRYPTION_KEY);
    let adopted = seed.clone().writing_with(key.as_deref()).ok_or_else(|| {
        StepError::permanent(
            format!("the seed lacks {}, with which the cluster encrypts its Secrets", key.unwrap_or_default()),
            "run `kindling render --node NODE` with the current cluster file and secrets file, and boot the node with the new seed",
        )
    })?;
    files::write_all(client.host(), adopted.file().as_slice())
}

/// Stores every Secret again, and records `key` as the cluster's key. All API servers must already write with that key.
///
/// `progress` receives the numbers of finished and of all Secrets, and can stop the work with an error.
pub fn rewrite_secrets(
    client: &AdminClient<'_>,
    key: Option<String>,
    progress: &mut dyn FnMut(usize, usize) -> Result<(), StepError>,
) -> Result<(), StepError> {
    #[derive(Deserialize)]
    struct Named {
        metadata: Metadata,
    }
    let (mut all, mut token) = (Vec::new(), String::new());
    loop {
        progress(0, all.len())?;
        // A Secret can have 1 MiB, so the pages are small.
        let page: List<Named> = client
            .read(&format!("{}?limit=50&continue={token}", paths::collection::<Secret>(None)))
            .map_err(api_error)?;
        all.extend(
            page.items
                .iter()
                .map(|it| paths::object::<Secret>(it.metadata.namespace.as_deref(), &it.metadata.name)),
        );
        token = page.metadata.next_page;
        if token.is_empty() {
            break;
        }
    }
    for (done, path) in all.iter().enumerate() {
        progress(done, all.len())?;
        // For an empty patch, the API server writes only a Secret that is stored with another key.
        if let Err(error) = send(client, Method::Patch, path, Some(&json!({})))
            && !error.is_not_found()
        {
            return Err(StepError::transient(
                format!("cannot rewrite {path}: {error}"),
                "check the admission webhooks for Secrets",
            ));
        }
    }
    setup_record::set(client, ENCRYPTION_KEY, key).map_err(api_error)
}
