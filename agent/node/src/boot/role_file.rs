//! The boot phases that determine the node's role file, and load it.

use std::path::Path;

use super::context::{Boot, Next, PhaseResult};
use crate::bootstrap::{banner, guestinfo, previous_seeds, user_data};
use crate::system::config::{applied, key_history};
use crate::system::{identity, image, status_record};
use host::error::StepError;
use host::exists;
use host::role_file::load_here;
use model::error::Exit;
use model::paths::{SEED, SEED_IS_READ, STATUS_FILE};
use model::status::{ConsoleLine, Event, Failure, Moment, State, Status};
use model::text::input::Report;

pub(super) fn forget_previous_seeds(boot: &mut Boot<'_>) -> PhaseResult {
    previous_seeds::forget(boot.host)?;
    Ok(Next::Continue)
}

pub(super) fn complete_seed(boot: &mut Boot<'_>) -> PhaseResult {
    if boot.uses_seed() {
        for warning in user_data::complete(boot.host)? {
            log::warn!("{warning}");
            boot.environment.print(&format!("kindling: warning: {warning}"));
        }
    }
    Ok(Next::Continue)
}

pub(super) fn keep_rotated_keys(boot: &mut Boot<'_>) -> PhaseResult {
    if boot.uses_seed() {
        key_history::override_seed(boot.host)?;
    }
    Ok(Next::Continue)
}

pub(super) fn keep_applied_settings(boot: &mut Boot<'_>) -> PhaseResult {
    if boot.uses_seed() && applied::override_seed(boot.host)? {
        return boot.reboot_to_use("the network settings of the rescue seed");
    }
    Ok(Next::Continue)
}

pub(super) fn load(boot: &mut Boot<'_>) -> PhaseResult {
    match load_here(boot.role_file, boot.host) {
        Ok((spec, warnings)) => {
            if !warnings.problems.is_empty() {
                log::warn!("{warnings}");
            }
            boot.spec = Some(spec);
            Ok(Next::Continue)
        }
        Err(report) => {
            let explained =
                boot.uses_seed().then(|| user_data::explain_missing_role_file(boot.host)).flatten();
            Ok(Next::Exit(refuse(boot, &explained.unwrap_or(report))))
        }
    }
}

/// Flushes the files that cloud-init wrote from the seed to disk, so that they survive a power failure. cloud-init does
/// not flush these files, and does not write them again on the next boot.
pub(super) fn sync_seed(boot: &mut Boot<'_>) -> PhaseResult {
    let host = boot.host;
    if exists(host, SEED)? && !exists(host, SEED_IS_READ)? {
        host.sync();
        let mark = Path::new(SEED_IS_READ);
        host.write(mark, b"read\n", 0o644).map_err(|error| StepError::file("write", mark, &error))?;
    }
    Ok(Next::Continue)
}

pub(super) fn identify_cluster(boot: &mut Boot<'_>) -> PhaseResult {
    boot.accepted = Some(identity::accepted(boot.host, boot.spec().clone())?);
    Ok(Next::Continue)
}

/// Reports an invalid role file like any other failure: on the console, in the journal and in the status file.
fn refuse(boot: &mut Boot<'_>, report: &Report) -> Exit {
    let host = boot.host;
    let cause = report.to_string();
    let remedy =
        "run `kindling render` again and boot the node with the new seed; nothing was changed on this node"
            .to_owned();
    let node = host.hostname();
    let line = ConsoleLine {
        n: 0,
        total: 0,
        step: node.clone(),
        event: Event::Failed { cause: cause.clone(), remedy: remedy.clone() },
    };
    boot.environment.on_line(&line);
    // A manual run must not change this node's recorded status.
    if !boot.environment.is_service() {
        return Exit::Config;
    }
    // Keep the history of previous runs in the status file. If the file is unreadable, do not overwrite it.
    let before = status_record::load(host);
    let is_known = before.is_ok();
    let mut status = Status::begin(before.ok().flatten(), node, String::new(), host.wall_clock());
    status.state = State::Failed;
    status.image = image::running(host);
    status.failure = Some(Failure { step: "role-file".into(), cause, remedy, retry: false });
    status.remember(Moment::new(status.runs, host.clock(), &line));
    if let (true, Ok(text)) = (is_known, serde_json::to_string_pretty(&status)) {
        let _ = host.write(Path::new(STATUS_FILE), text.as_bytes(), 0o644);
    }
    guestinfo::finished(host, &status);
    banner::finished(host, &status);
    Exit::Config
}
