//! Passes requests to kindling-trial.service, which tries a staged configuration, and reads its progress.

use super::{read_json, write_json};
use crate::system::files;
use crate::system::systemd::{self, Action};
use host::Host;
use host::error::StepError;
use model::config::Staged;
use model::config::trial::{Phase, Trial};
use model::paths::{CONFIG_STAGED, CONFIG_TRIAL, CONFIG_VERDICT, unit};

pub const APPLY_AGAIN: &str = "run `kindling apply --cluster` again";

#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    Confirmed,
    Rejected,
}

pub fn read(host: &dyn Host) -> Result<Option<Trial>, StepError> {
    read_json(host, CONFIG_TRIAL)
}

pub fn check_none_open(host: &dyn Host) -> Result<(), StepError> {
    match read(host)?.filter(Trial::is_open) {
        Some(trial) => Err(StepError::permanent(
            format!("the node is still trying configuration {}", trial.revision),
            "wait until the node has committed or reverted that change, then retry",
        )),
        None => Ok(()),
    }
}

pub fn stage(host: &dyn Host, staged: &Staged) -> Result<(), StepError> {
    check_none_open(host)?;
    write_json(host, CONFIG_STAGED, staged)
}

pub fn staged(host: &dyn Host, revision: &str) -> Result<Staged, StepError> {
    read_json::<Staged>(host, CONFIG_STAGED)?.filter(|it| it.revision == revision).ok_or_else(|| {
        StepError::permanent(
            format!("configuration {revision} is no longer staged on this node"),
            APPLY_AGAIN,
        )
    })
}

/// Starts a trial, and returns without waiting for it.
pub fn request(host: &dyn Host, trial: &Trial) -> Result<(), StepError> {
    check_none_open(host)?;
    staged(host, &trial.revision)?;
    files::remove(host, CONFIG_VERDICT)?;
    write_json(host, CONFIG_TRIAL, trial)?;
    // The process of the previous trial may not have exited yet.
    if let Err(error) = host.run(&systemd::command(Action::QueueRestart, unit::TRIAL)) {
        files::remove(host, CONFIG_TRIAL)?;
        return Err(error.into());
    }
    Ok(())
}

/// Confirms or rejects the trial of `revision`. Only a node that has reported itself healthy accepts a verdict.
pub fn decide(host: &dyn Host, revision: &str, verdict: Verdict) -> Result<(), StepError> {
    match read(host)?.filter(|trial| trial.revision == revision).map(|trial| trial.phase) {
        Some(Phase::Healthy) => write_json(host, CONFIG_VERDICT, &verdict),
        Some(Phase::Committed) => Ok(()),
        _ => Err(StepError::permanent(
            "the node is not waiting for a confirmation of this configuration",
            APPLY_AGAIN,
        )),
    }
}
