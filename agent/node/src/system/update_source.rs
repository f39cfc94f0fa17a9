//! Keeps the password of the update server, which must not pass through etcd.

use serde::{Deserialize, Serialize};

use super::config::{read_json, write_json};
use host::Host;
use host::error::StepError;
use model::config::FirstVersion;
use model::paths::UPDATE_SOURCE;
use model::role::types::Secret;
use model::text::url::{Url, without_credentials};

#[derive(Serialize, Deserialize)]
struct Stored {
    version: FirstVersion,
    url: Secret,
}

pub fn save(host: &dyn Host, url: Secret) -> Result<(), StepError> {
    write_json(host, UPDATE_SOURCE, &Stored { version: FirstVersion, url })
}

/// Returns `url` with the user name and the password that the workstation has sent for it, if any.
pub fn with_credentials(host: &dyn Host, url: &str) -> Result<Secret, StepError> {
    let stored = read_json::<Stored>(host, UPDATE_SOURCE)?.map(|it| it.url);
    let is_same =
        |it: &Secret| Url::parse(url).is_ok_and(|url| without_credentials(it.expose()) == url.as_str());
    Ok(stored.filter(is_same).unwrap_or_else(|| Secret::new(url)))
}
