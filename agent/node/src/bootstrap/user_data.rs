//! Writes the seed's files if cloud-init has not, and reports what else was lost when it merged the user-data.
//!
//! cloud-init lets a later part of the user-data replace the `write_files` list of the earlier parts. No setting in the
//! seed or in the image prevents that.

use std::collections::BTreeSet;
use std::path::Path;

use crate::system::redact::redact;
use crate::system::systemd::{self, Action};
use host::error::StepError;
use host::{Host, exists};
use model::paths::{NODE_API_FILE, ROLE_FILE, SEED, SEED_IS_READ, unit};
use model::text::hidden::shown;
use model::text::input::{Findings, Report, Source};
use model::user_data::{MERGE_AFTER, UserData, file};

/// All parts, after cloud-init has decompressed them and fetched those of an `#include`.
const RECEIVED: &str = "user-data.txt.i";
/// The result of merging the cloud-config parts.
const MERGED: &str = "cloud-config.txt";
const CHECK: &str = "run `kindling check FILE` on the user-data";
const NO_ROLE_FILE: &str = "this node has received user-data, but no valid part of it has a role file";

/// Acts only until the agent has accepted the current seed. Returns warnings for the console.
pub fn complete(host: &dyn Host) -> Result<Vec<String>, StepError> {
    if exists(host, SEED_IS_READ)? {
        return Ok(Vec::new());
    }
    let Some(received) = read(host, RECEIVED)? else { return Ok(Vec::new()) };
    let merged = read(host, MERGED)?.as_ref().map(paths).unwrap_or_default();
    let mut lost = &paths(&received) - &merged;
    for path in [NODE_API_FILE, ROLE_FILE] {
        let was_written = !lost.remove(path) && exists(host, path)?;
        // A copy without secrets has been redacted, and must not replace a file.
        let Some(content) = received.file(path).filter(|content| !was_written && redact(content).is_some())
        else {
            continue;
        };
        log::info!("cloud-init has not written {path}: taking it from the user-data");
        host.write(path.as_ref(), &content, 0o600)
            .map_err(|error| StepError::file("write", path.as_ref(), &error))?;
        if path == NODE_API_FILE {
            host.run(&systemd::command(Action::QueueRestart, unit::API))?;
        }
    }
    let mut warnings = Vec::from_iter(lost.iter().map(|path| {
        format!(
            "cloud-init has not written {}, because another `write_files` list replaced its entry: add `merge_how: \"{MERGE_AFTER}\"` to each part, and {CHECK}",
            shown(path)
        )
    }));
    if received.file(ROLE_FILE).is_none() && exists(host, ROLE_FILE)? {
        warnings.push(format!("{NO_ROLE_FILE}, so the node keeps its previous one: {CHECK}"));
    }
    Ok(warnings)
}

/// Returns the reason why the role file is missing, if it is the user-data.
pub fn explain_missing_role_file(host: &dyn Host) -> Option<Report> {
    let received = read(host, RECEIVED).ok()??;
    if exists(host, ROLE_FILE).ok()? || received.file(ROLE_FILE).is_some() {
        return None;
    }
    let findings = Findings::default();
    findings.error("", NO_ROLE_FILE, format!("add the seed's `user-data` as one part, and {CHECK}"));
    Some(findings.into_report(Source::new(ROLE_FILE, "")))
}

/// Returns `None` if cloud-init's file is missing or has no part.
fn read(host: &dyn Host, name: &str) -> Result<Option<UserData>, StepError> {
    let path = Path::new(SEED).join(name);
    let bytes = host.read(&path).map_err(|error| StepError::file("read", &path, &error))?;
    let parsed = bytes.map(|bytes| UserData::parse(&bytes)).transpose();
    let user_data =
        parsed.map_err(|error| StepError::permanent(format!("{}: {error}", path.display()), CHECK))?;
    Ok(user_data.filter(|it| !it.parts.is_empty()))
}

fn paths(user_data: &UserData) -> BTreeSet<String> {
    let configs = user_data.cloud_configs();
    configs
        .iter()
        .flat_map(|config| file::entries(config))
        .filter_map(file::path)
        .map(str::to_owned)
        .collect()
}
