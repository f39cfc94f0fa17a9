//! Passes requests to kindling-trial.service, which tries a staged configuration, and reads its progress.

use super::{read_json, write_json};
use crate::system::files;
use crate::system::systemd::{self, Action};
use host::Host;
use host::error::StepError;
use model::config::Staged;
use model::config::trial::{Phase, Trial};
use model::digest::sha256;
use model::paths::{CONFIG_STAGED, CONFIG_STAGED_RELEASED, CONFIG_TRIAL, CONFIG_VERDICT, unit};

const MAX_STAGED: usize = 4;

pub const APPLY_AGAIN: &str = "run `kindling apply` again";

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

fn staged_path(revision: &str) -> String {
    format!("{CONFIG_STAGED}/{}.json", sha256(revision))
}

/// Keeps the most recent other configurations. Two operators may stage at the same time, and either rollout may start.
pub fn stage(host: &dyn Host, staged: &Staged) -> Result<(), StepError> {
    check_none_open(host)?;
    let directory = CONFIG_STAGED.as_ref();
    let mut others = Vec::new();
    for name in host.list(directory).map_err(|error| StepError::file("read", directory, &error))? {
        let path = format!("{CONFIG_STAGED}/{name}");
        others.push((read_json::<Staged>(host, &path).ok().flatten().map(|it| it.issued), path));
    }
    others.sort();
    others.iter().rev().skip(MAX_STAGED - 1).try_for_each(|(_, path)| files::remove(host, path))?;
    write_json(host, &staged_path(&staged.revision), staged)
}

/// Removes the configuration `revision`, and all that were staged before it.
pub fn unstage(host: &dyn Host, revision: &str) -> Result<(), StepError> {
    let (Ok(committed), directory) = (staged(host, revision), CONFIG_STAGED.as_ref()) else { return Ok(()) };
    let names = host.list(directory).map_err(|error| StepError::file("read", directory, &error))?;
    for path in
        names.iter().map(|name| format!("{CONFIG_STAGED}/{name}")).chain([CONFIG_STAGED_RELEASED.into()])
    {
        if read_json::<Staged>(host, &path).is_ok_and(|it| it.is_some_and(|it| it.issued <= committed.issued))
        {
            files::remove(host, path)?;
        }
    }
    Ok(())
}

pub fn staged(host: &dyn Host, revision: &str) -> Result<Staged, StepError> {
    let found = match read_json::<Staged>(host, &staged_path(revision))? {
        None => read_json(host, CONFIG_STAGED_RELEASED)?,
        found => found,
    };
    found.filter(|it| it.revision == revision).ok_or_else(|| {
        StepError::permanent(
            format!("configuration {revision} is no longer staged on this node"),
            APPLY_AGAIN,
        )
    })
}

/// Starts a trial, and returns without waiting for it.
pub fn request(host: &dyn Host, trial: &Trial) -> Result<(), StepError> {
    open(host, trial)?;
    start(host)
}

/// Saves the request for a trial, which excludes other trials. Nothing changes until [`start`] is called.
pub fn open(host: &dyn Host, trial: &Trial) -> Result<(), StepError> {
    check_none_open(host)?;
    staged(host, &trial.revision)?;
    files::remove(host, CONFIG_VERDICT)?;
    write_json(host, CONFIG_TRIAL, trial)
}

/// Starts the trial that [`open`] has saved. If that fails, ends the trial, so that its client reads the cause.
pub fn start(host: &dyn Host) -> Result<(), StepError> {
    // The process of the previous trial may not have exited yet.
    if let Err(error) = host.run(&systemd::command(Action::QueueRestart, unit::TRIAL)) {
        let error = StepError::from(error);
        if let Some(trial) = read(host)?.filter(|trial| trial.phase == Phase::Requested) {
            let message = format!("cannot start the change: {}", error.cause);
            write_json(host, CONFIG_TRIAL, &Trial { phase: Phase::Failed, message, ..trial })?;
        }
        return Err(error);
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
