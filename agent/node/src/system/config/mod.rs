//! Stores the state of `kindling apply` on this node, and reads the node's current settings.

pub mod applied;
pub mod cluster_objects;
pub mod key_history;
pub mod kube_proxy;
pub mod network;
pub mod preview;
pub mod static_pod;
pub mod trial;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{files, identity};
use host::error::StepError;
use host::role_file::complete;
use host::{Host, read_text};
use model::file_spec::FileSpec;
use model::paths::{ACCEPTED_ROLE_FILE, ROLE_FILE};
use model::role::{NodeSpec, RoleFile, emulated};
use model::text::input::{Report, Source};

/// Reads a JSON file. The error quotes nothing from the file, which may contain passwords.
pub fn read_json<T: DeserializeOwned>(host: &dyn Host, path: &str) -> Result<Option<T>, StepError> {
    let parsed = read_text(host, path)?.map(|text| serde_json::from_str(&text)).transpose();
    parsed.map_err(|_| {
        StepError::permanent(
            format!("{path} is damaged, or was written by a newer Kindling"),
            "upgrade the node if it was rolled back. Otherwise, replace the node's disk",
        )
    })
}

pub fn write_json(host: &dyn Host, path: &str, value: &impl Serialize) -> Result<(), StepError> {
    files::write(host, &FileSpec::secret(path, serde_json::json!(value).to_string())).map(drop)
}

/// Returns `None` if the role file is missing or invalid.
pub fn read_role(host: &dyn Host, path: &str) -> Result<Option<RoleFile>, StepError> {
    Ok(read_text(host, path)?.and_then(|text| Some(RoleFile::parse(Source::new(path, text)).ok()?.0)))
}

/// Returns the role file in effect: the seed's, or the last accepted one if the seed's is invalid or foreign.
pub fn current_role(host: &dyn Host) -> Result<RoleFile, StepError> {
    for path in [ROLE_FILE, ACCEPTED_ROLE_FILE] {
        if let Some(file) = read_role(host, path)?
            && let Ok(spec) = spec_of(host, &file, false)
            && !identity::is_foreign(host, &spec)?
        {
            return Ok(file);
        }
    }
    Err(StepError::permanent(
        "this node has no valid role file",
        "run `kindling render --node NODE`, and boot the node with the new seed",
    ))
}

/// Validates a role file, and adds this node's keys to the result.
pub fn spec_of(host: &dyn Host, file: &RoleFile, is_emulated: bool) -> Result<NodeSpec, StepError> {
    let (mut spec, _) = NodeSpec::parse(Source::new(ROLE_FILE, file.to_toml())).map_err(rejected)?;
    // A missing key fails only the work that needs it.
    complete(&mut spec, host);
    Ok(emulated::suit(spec, is_emulated))
}

pub fn rejected(report: Report) -> StepError {
    StepError::permanent(
        format!("this node's agent rejects the configuration: {report}"),
        "if the agent is older than the workstation's `kindling`, run `kindling upgrade SOURCE` first",
    )
}
