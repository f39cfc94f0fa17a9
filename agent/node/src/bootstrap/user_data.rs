//! Writes the seed's files if cloud-init has not, and reports what else was lost when it merged the user-data.
//!
//! cloud-init lets a later part of the user-data replace the `write_files` list of the earlier parts. No setting in the
//! seed or in the image prevents that. The user-data's lists also replace those of the vendor-data.

use std::collections::BTreeSet;
use std::path::Path;

use crate::system::redact::redact;
use crate::system::systemd::{self, Action};
use host::error::StepError;
use host::{Host, exists, may_exist};
use model::paths::{NODE_API_FILE, ROLE_FILE, SEED, SEED_IS_READ, unit};
use model::text::hidden::shown;
use model::text::input::{Findings, Report, Source};
use model::user_data::{MERGE_AFTER, UserData, file};

/// All parts, after cloud-init has decompressed them and fetched those of an `#include`.
const RECEIVED: &str = "user-data.txt.i";
/// The result of merging the cloud-config parts.
const MERGED: &str = "cloud-config.txt";
/// The same two files for the vendor-data.
const VENDOR_RECEIVED: &str = "vendor-data.txt.i";
const VENDOR_MERGED: &str = "vendor-cloud-config.txt";
const CHECK: &str = "run `kindling check FILE` on the user-data";
const MOVE: &str = "combine both as parts of the user-data, as docs/role-file.md describes";
const USERS: &str = "users";
const NO_ROLE_FILE: &str = "this node has received user-data, but no valid part of it has a role file";

/// Acts only until the agent has accepted the current seed. Returns warnings for the console.
pub fn complete(host: &dyn Host) -> Result<Vec<String>, StepError> {
    if exists(host, SEED_IS_READ)? {
        return Ok(Vec::new());
    }
    // The hypervisor's vendor-data must not stop the node, even if it is malformed.
    let [vendor, vendor_merged] =
        [VENDOR_RECEIVED, VENDOR_MERGED].map(|name| read(host, name).ok().flatten());
    let (received, merged) = (read(host, RECEIVED)?, read(host, MERGED)?);
    let replaced =
        Vec::from_iter([file::KEY, USERS].into_iter().filter(|key| has(&merged, key) && has(&vendor, key)));
    let listed = paths(if has(&merged, file::KEY) { &merged } else { &vendor_merged });
    let mut lost = &(&paths(&received) | &paths(&vendor)) - &listed;
    let content_of = |path| [&received, &vendor].into_iter().flatten().find_map(|it| it.file(path));
    for path in [NODE_API_FILE, ROLE_FILE] {
        let was_written = !lost.remove(path) && exists(host, path)?;
        // A copy without secrets has been redacted, and must not replace a file.
        let Some(content) = content_of(path).filter(|content| !was_written && redact(content).is_some())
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
    let of_vendor = if replaced.contains(&file::KEY) { paths(&vendor) } else { BTreeSet::new() };
    let mut warnings = Vec::from_iter(lost.iter().map(|path| {
        let cause = match of_vendor.contains(path) {
            true => format!("the user-data's `write_files` list replaces that of the vendor-data: {MOVE}"),
            false => format!(
                "another `write_files` list replaced its entry: add `merge_how: \"{MERGE_AFTER}\"` to each part, and {CHECK}"
            ),
        };
        format!("cloud-init has not written {}, because {cause}", shown(path))
    }));
    // cloud-init skips the remaining files after an error, such as an unknown owner.
    for path in listed.iter().filter(|path| path.starts_with('/') && !may_exist(host, path)) {
        warnings.push(format!("cloud-init has not written {}: {CHECK}", shown(path)));
    }
    if replaced.contains(&USERS) {
        warnings.push(format!(
            "cloud-init has ignored `users` in the vendor-data, because the user-data has that key: {MOVE}"
        ));
    }
    if received.is_some() && content_of(ROLE_FILE).is_none() && exists(host, ROLE_FILE)? {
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

fn has(data: &Option<UserData>, key: &str) -> bool {
    data.iter().flat_map(UserData::cloud_configs).any(|config| config.get(key).is_some())
}

fn paths(data: &Option<UserData>) -> BTreeSet<String> {
    let configs = Vec::from_iter(data.iter().flat_map(UserData::cloud_configs));
    configs
        .iter()
        .flat_map(|config| file::entries(config))
        .filter_map(file::path)
        .map(str::to_owned)
        .collect()
}
