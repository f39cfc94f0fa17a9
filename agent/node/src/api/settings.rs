//! Selects the certificates with which the node API starts, and keeps the list of revoked credentials.

use crate::system::config::key_history::KeyHistory;
use crate::system::{files, identity};
use host::error::StepError;
use host::{Host, read_text};
use model::file_spec::FileSpec;
use model::node_api::config::Config;
use model::paths::{NODE_API_FILE, NODE_API_STATE};
use model::text::input::Source;

/// Returns the seed's settings, or the saved settings if the seed's are invalid or belong to another cluster. A seed can
/// add revocations, but never removes one.
pub fn load(host: &dyn Host) -> Result<Config, StepError> {
    // Unreadable saved settings are an error, because they may list revocations that the seed lacks.
    let saved = read(host, NODE_API_STATE)?;
    let unusable = |cause: &str| {
        StepError::permanent(cause, "boot the node with a seed of its own cluster from `kindling render`")
    };
    let from_seed = read(host, NODE_API_FILE).and_then(|config| match config {
        None => Err(unusable("the seed has no settings for the node API")),
        Some(config) if identity::is_foreign_ca(host, &config.cluster)? => {
            Err(unusable("the seed belongs to another cluster"))
        }
        Some(config) => Ok(config),
    });
    let config = match (from_seed, saved) {
        (Ok(mut config), saved) => {
            // The seed may predate a rotation.
            if let Some((saved, history)) = saved.as_ref().zip(KeyHistory::read(host).ok().flatten())
                && config.fingerprints() != saved.fingerprints()
                && history.covers(&saved.fingerprints(), &config.fingerprints())
            {
                config = config.with_keys_of(saved);
            }
            config.revoked.extend(saved.into_iter().flat_map(|saved| saved.revoked));
            config
        }
        (Err(error), Some(saved)) => {
            log::warn!("{error}; using the previous settings of the node API");
            saved
        }
        (Err(error), None) => return Err(error),
    };
    // The API must also start on a full disk.
    if let Err(error) = save(host, &config) {
        log::warn!("{error}");
    }
    Ok(config)
}

pub fn save(host: &dyn Host, config: &Config) -> Result<(), StepError> {
    files::write(host, &FileSpec::secret(NODE_API_STATE, config.to_toml().expose())).map(drop)
}

fn read(host: &dyn Host, path: &str) -> Result<Option<Config>, StepError> {
    let parsed = read_text(host, path)?.map(|text| Config::parse(Source::new(path, text))).transpose();
    parsed.map_err(|report| {
        StepError::permanent(report.to_string(), "if a new seed does not help, replace the node's disk")
    })
}
