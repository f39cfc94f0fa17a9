//! Tries a staged configuration, and reverts it unless the node is healthy and the change is confirmed from outside.
//!
//! The previous state is on disk before the first change, and reverting needs neither the network nor Kubernetes. Only
//! this module advances the [`Phase`] of a trial, so a confirmation cannot race with a timeout.

use std::any::Any;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::compare::{Planned, compare};
use super::health::Health;
use super::outdated::Content;
use super::transition::Transition;
use crate::rollout::node::{stop_for_reboot, traffic};
use crate::system::api::{api_error, retry_api};
use crate::system::config::applied::Applied;
use crate::system::config::trial::{self, Verdict};
use crate::system::config::{current_role, network, read_json, spec_of, write_json};
use crate::system::facts::Facts;
use crate::system::ledger::rollouts;
use crate::system::systemd::{self, Action};
use crate::system::{console, encryption, events, files};
use host::Host;
use host::api::admin_client::AdminClient;
use host::api::setup_record::{self, ENCRYPTION_KEY, is_rewrite_pending};
use host::error::StepError;
use model::config::change::{Class, Outage};
use model::config::trial::INTERRUPTED;
use model::config::trial::{Phase, Trial};
use model::config::{FirstVersion, Scope, Staged};
use model::paths::{CONFIG_APPLIED, CONFIG_TRIAL, CONFIG_UNDO, CONFIG_VERDICT, ENCRYPTION_CONFIG, unit};
use model::role::encryption::Encryption;
use model::role::{Mask, NodeSpec};

/// How long restarted services must stay healthy before the node asks for the confirmation.
const STABLE_TIME: Duration = Duration::from_secs(3);
/// How much longer than the health timeout the node waits for the verdict. The coordinator's own checks may take that
/// timeout, and another coordinator may have to take over.
const VERDICT_MARGIN_SECS: u64 = 90;
const VERDICT_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The content of [`CONFIG_UNDO`].
#[derive(Debug, Serialize, Deserialize)]
pub struct Undo {
    version: FirstVersion,
    transition: Transition,
    /// The health checks that failed before the change.
    tolerated: BTreeSet<String>,
}

/// Holds the node lock until it is dropped.
pub type LockGuard = Box<dyn Any>;

pub struct TrialRunner<'a> {
    pub host: &'a dyn Host,
    pub gather_facts: &'a dyn Fn(&NodeSpec) -> Result<Facts, StepError>,
    /// Takes the node lock. With `true`, interrupts the command that holds it.
    pub lock: &'a dyn Fn(bool) -> Result<LockGuard, StepError>,
}

/// Restores the previous files if the node has booted during a trial. Runs before the network and the kubelet start.
pub fn recover_at_boot(host: &dyn Host) -> Result<(), StepError> {
    let Some(mut trial) = trial::read(host)?.filter(Trial::is_open) else { return Ok(()) };
    (trial.phase, trial.message) = match trial.phase {
        Phase::Requested => (Phase::Failed, INTERRUPTED.into()),
        Phase::Rebooting => (Phase::Booted, trial.message),
        phase => {
            read_undo(host)?.transition.write_files(host)?;
            let has_cause = matches!(phase, Phase::Reverting | Phase::Restored);
            (Phase::Restored, if has_cause { trial.message } else { INTERRUPTED.into() })
        }
    };
    write_json(host, CONFIG_TRIAL, &trial)
}

/// Reverts an open trial without waiting for the node's health, so that a repair gets the node lock. The repair must
/// restart the kubelet and the static pods, or reboot the node.
pub fn interrupt(host: &dyn Host) -> Result<(), StepError> {
    let Some(mut trial) = trial::read(host)?.filter(Trial::is_open) else { return Ok(()) };
    host.run(&systemd::command(Action::Stop, unit::TRIAL))?;
    if let Some(Undo { transition, .. }) =
        read_json(host, CONFIG_UNDO)?.filter(|_| trial::check_none_open(host).is_err())
    {
        transition.write_files(host)?;
        log_error(Transition { restarts_kubelet: false, ..transition }.start_services(host, false));
    }
    if trial::check_none_open(host).is_err() {
        (trial.phase, trial.message) =
            (Phase::Failed, "a repair of the node has interrupted the change".into());
        write_json(host, CONFIG_TRIAL, &trial)?;
    }
    files::remove(host, CONFIG_UNDO)
}

fn read_undo(host: &dyn Host) -> Result<Undo, StepError> {
    read_json(host, CONFIG_UNDO)?.ok_or_else(|| {
        StepError::permanent(
            format!("cannot revert the change: {CONFIG_UNDO} is missing"),
            "replace the node's disk",
        )
    })
}

impl TrialRunner<'_> {
    /// Continues the open trial until it ends or the node reboots. After an error, call this again.
    pub fn run(&self) -> Result<(), StepError> {
        let Some(mut trial) = trial::read(self.host)? else { return Ok(()) };
        let (trial, mut lock) = (&mut trial, None);
        let result = match trial.phase {
            Phase::Committed | Phase::Failed => return self.clean_up(trial),
            Phase::Requested => self.activate(trial, &mut lock),
            Phase::Booted => self.verify(trial),
            Phase::Restored => {
                self.restore_services(trial, &read_undo(self.host)?.transition, true);
                return self.end(trial, Phase::Failed);
            }
            Phase::Reverting => Err(StepError::permanent(&trial.message, "")),
            Phase::Activating | Phase::Rebooting | Phase::Healthy => {
                Err(StepError::permanent("the trial was interrupted", ""))
            }
        };
        let end = match result {
            Ok(()) if trial.phase == Phase::Rebooting => return Ok(()),
            Ok(()) => Phase::Committed,
            Err(error) => {
                trial.message = self.masked(&error.cause);
                if trial.phase != Phase::Requested && self.revert(trial, &mut lock)? {
                    return Ok(());
                }
                Phase::Failed
            }
        };
        drop(lock);
        self.end(trial, end)
    }

    fn spec(&self) -> Result<NodeSpec, StepError> {
        spec_of(self.host, &current_role(self.host)?, host::emulated::here())
    }

    fn masked(&self, text: &str) -> String {
        self.spec().as_ref().map(Mask::of).unwrap_or_default().hide(text)
    }

    fn set_phase(&self, trial: &mut Trial, phase: Phase) -> Result<(), StepError> {
        trial.phase = phase;
        write_json(self.host, CONFIG_TRIAL, trial)
    }

    /// Plans the change, and fails unless it is the change that the operator has approved.
    fn plan(&self, staged: &Staged, spec: &NodeSpec) -> Result<Transition, StepError> {
        let scope = Scope { direct: staged.direct, ..Scope::default() };
        let Planned { comparison, mut transition } =
            compare(self.host, &(self.gather_facts)(spec)?, &staged.config, scope)?;
        for change in &comparison.changes {
            let why = match change.class {
                Class::NotPossible => "the change is not possible",
                // The kubelet or the agent may have replaced a certificate in the meantime.
                _ if staged.config.keys.is_some() => continue,
                _ if !staged.approved.contains(change) => "the node has changed since it was compared",
                _ => continue,
            };
            return Err(StepError::permanent(format!("{why}: {change}"), trial::APPLY_AGAIN));
        }
        if staged.config.keys.is_some() {
            return Ok(transition);
        }
        self.check_keeps_recorded_key(spec, &transition)?;
        let marker = serde_json::json!(Applied::of(self.host, staged)?).to_string();
        transition.files.insert(CONFIG_APPLIED.into(), Some(Content::new(marker, 0o600)));
        Ok(transition)
    }

    /// Fails if the transition removes the key with which the Secrets are stored, as after a rewrite that did not finish.
    fn check_keeps_recorded_key(&self, spec: &NodeSpec, transition: &Transition) -> Result<(), StepError> {
        let Some((role, content)) =
            spec.control_plane().zip(transition.files.get(Path::new(ENCRYPTION_CONFIG)))
        else {
            return Ok(());
        };
        let wanted = content.as_ref().and_then(|it| Encryption::parse(it.text.expose())).unwrap_or_default();
        let mut removed = encryption::in_use(self.host, &role.setup.encryption)?.unwrap_or_default().names();
        removed.retain(|name| !wanted.has(name));
        if removed.is_empty() {
            return Ok(());
        }
        let client = AdminClient::own_first(self.host, spec, role)?;
        let record = retry_api(self.host, || setup_record::read(&client).map_err(api_error))?;
        if is_rewrite_pending(&record)
            || record.get(ENCRYPTION_KEY).is_some_and(|name| removed.contains(name))
        {
            let cause = format!("Secrets may still be stored with {}", removed.join(" or "));
            return Err(StepError::permanent(cause, trial::APPLY_AGAIN));
        }
        Ok(())
    }

    fn activate(&self, trial: &mut Trial, lock: &mut Option<LockGuard>) -> Result<(), StepError> {
        let host = self.host;
        let staged = trial::staged(host, &trial.revision)?;
        *lock = Some((self.lock)(staged.direct)?);
        let spec = &self.spec()?;
        let transition = &self.plan(&staged, spec)?;
        let undo = Undo {
            version: FirstVersion,
            transition: transition.inverse(host, &network::current(host, spec.network.address)?)?,
            tolerated: Health { host, spec, transition }.tolerated(staged.direct),
        };
        rollouts::before_trial(host, &staged)?;
        write_json(host, CONFIG_UNDO, &undo)?;
        self.set_phase(trial, Phase::Activating)?;
        log::info!("trying configuration {}", trial.revision);
        self.stop_services(spec, transition)?;
        transition.write_files(host)?;
        if transition.reboot {
            transition.start_services(host, true)?;
            self.set_phase(trial, Phase::Rebooting)?;
            return Ok(host.run(&systemd::reboot()).map(drop)?);
        }
        transition.start_services(host, false)?;
        self.verify(trial)
    }

    fn stop_services(&self, spec: &NodeSpec, transition: &Transition) -> Result<(), StepError> {
        if transition.reboot {
            stop_for_reboot(self.host, spec);
            return Ok(());
        }
        if transition.outage(spec) != Outage::None && spec.proxy().is_none() {
            traffic::release_vip(self.host, spec);
        }
        transition.stop_services(self.host)
    }

    /// Waits until the node is healthy and the change is confirmed.
    fn verify(&self, trial: &mut Trial) -> Result<(), StepError> {
        let (host, spec, undo) = (self.host, &self.spec()?, read_undo(self.host)?);
        let (health, timeout) = (Health { host, spec, transition: &undo.transition }, trial.timeout_secs);
        let stable = if undo.transition.describe().is_empty() { Duration::ZERO } else { STABLE_TIME };
        let mask = Mask::of(spec);
        health.wait(&undo.tolerated, timeout, stable, &mut |reason| {
            trial.message = mask.hide(reason);
            log::info!("waiting: {}", trial.message);
            log_error(write_json(host, CONFIG_TRIAL, trial));
        })?;
        traffic::allow_vip(host);
        trial.message = "waiting for the confirmation".into();
        self.set_phase(trial, Phase::Healthy)?;
        if undo.transition.reboot {
            self.start_unit(unit::UPGRADE);
        }
        self.wait_for_confirmation(timeout + VERDICT_MARGIN_SECS)?;
        // A service may have crashed in the meantime.
        health.wait(&undo.tolerated, timeout, Duration::ZERO, &mut |reason| {
            log::info!("waiting: {}", mask.hide(reason))
        })
    }

    fn wait_for_confirmation(&self, timeout_secs: u64) -> Result<(), StepError> {
        let deadline = self.host.now() + Duration::from_secs(timeout_secs);
        let cause = loop {
            match read_json(self.host, CONFIG_VERDICT)? {
                Some(Verdict::Confirmed) => return Ok(()),
                Some(Verdict::Rejected) => break "the node failed the coordinator's health checks".into(),
                None if self.host.now() >= deadline => {
                    break format!("no confirmation arrived within {timeout_secs} s");
                }
                None => self.host.sleep(VERDICT_POLL_INTERVAL),
            }
        };
        Err(StepError::permanent(cause, ""))
    }

    /// Restores the previous state. Returns whether the node is rebooting.
    fn revert(&self, trial: &mut Trial, lock: &mut Option<LockGuard>) -> Result<bool, StepError> {
        let host = self.host;
        // The console may be the only way to reach this node.
        let line = format!("kindling: reverting configuration {}: {}", trial.revision, trial.message);
        log::error!("{line}");
        console::print(&line);
        log_error(self.set_phase(trial, Phase::Reverting));
        if lock.is_none() {
            *lock = Some((self.lock)(true)?);
        }
        let Undo { transition, tolerated, .. } = &read_undo(host)?;
        // The services may be broken, so only the files are essential.
        log_error(self.spec().and_then(|spec| self.stop_services(&spec, transition)));
        transition.write_files(host)?;
        if transition.reboot {
            // The next boot must not count as the start of the change.
            self.set_phase(trial, Phase::Reverting)?;
            host.run(&systemd::reboot())?;
            return Ok(true);
        }
        self.restore_services(trial, transition, false);
        let health = Health { host, spec: &self.spec()?, transition };
        if let Err(error) = health.wait(tolerated, trial.timeout_secs, Duration::ZERO, &mut |_| {}) {
            trial.message += &format!("; still unhealthy after the revert: {}", self.masked(&error.cause));
        }
        traffic::allow_vip(host);
        Ok(false)
    }

    /// Retries only once, because a service that was broken before the change must not keep the trial open.
    fn restore_services(&self, trial: &mut Trial, undo: &Transition, has_booted: bool) {
        let start = || undo.start_services(self.host, has_booted);
        if let Err(error) = start().or_else(|_| start()) {
            trial.message += &format!("; a service was not restored: {}", self.masked(&error.cause));
        }
    }

    fn end(&self, trial: &mut Trial, phase: Phase) -> Result<(), StepError> {
        let (reason, message) = if phase == Phase::Committed {
            trial.message.clear();
            ("ConfigurationApplied", format!("committed configuration {}", trial.revision))
        } else {
            (
                "ConfigurationFailed",
                format!("did not keep configuration {}: {}", trial.revision, trial.message),
            )
        };
        self.set_phase(trial, phase)?;
        log::info!("{message}");
        self.clean_up(trial)?;
        // The trial may have interrupted these units, or removed the cause of the agent's failure.
        [unit::AGENT, unit::UPGRADE].into_iter().for_each(|unit| self.start_unit(unit));
        self.spec().map(|spec| events::record(self.host, &spec, reason, &message))
    }

    /// Removes the copies of passwords. A failed configuration stays staged, because the operator may resume the rollout.
    fn clean_up(&self, trial: &Trial) -> Result<(), StepError> {
        if trial.phase == Phase::Committed && trial::staged(self.host, &trial.revision).is_ok() {
            trial::unstage(self.host, &trial.revision)?;
        }
        files::remove(self.host, CONFIG_UNDO)
    }

    fn start_unit(&self, unit: &str) {
        log_error(self.host.run(&systemd::command(Action::QueueStart, unit)).map(drop).map_err(Into::into));
    }
}

fn log_error(result: Result<(), StepError>) {
    if let Err(error) = result {
        log::warn!("{error}");
    }
}
