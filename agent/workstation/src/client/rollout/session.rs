//! Reads and changes the state of the rollout that a cluster has.

use std::path::PathBuf;

use super::overrides::Overrides;
use super::refusal::in_progress;
use super::report::Report;
use super::status::Status;
use super::store::{self, Base};
use super::{seconds, stall, watch};
use crate::client::kubernetes::{AdminKey, refused};
use crate::console::Console;
use host::api::kubeconfig::Kubeconfig;
use host::api::objects::Patch;
use host::api::read::Reader;
use host::api::setup_record::{self, ADOPTED, ROTATION};
use host::api::upgrade::{UpgradeState, pause, read, read_last_upgrade, set_desired_state};
use host::error::StepError;
use host::kube::{Kube, KubeError};
use model::error::Exit;
use model::ledger::history::Origin;
use model::text::output::DRY_RUN;
use model::upgrade::{Command, DesiredState, Phase, Plan, State, Transition, UpgradeSpec, Work};
use time::OffsetDateTime;

pub struct Session {
    pub kube: Kube,
    pub config: Kubeconfig,
    pub key: AdminKey,
    pub console: Console,
    /// The file with the durations of the cluster's last upgrade, if there is a cluster directory.
    pub durations: Option<PathBuf>,
}

impl Session {
    fn patch(&self, upgrade_state: &UpgradeState, patch: &Patch) -> Result<(), StepError> {
        swapped(store::patch(&self.kube, patch, &Base::of(Some(upgrade_state))))
    }

    /// Fails during a key rotation or a migration. kubeadm keeps only one CA of a bundle, an earlier image cannot read the
    /// files of an unfinished rotation, and kubeadm's ConfigMap has the flags of an adopted cluster's old nodes.
    pub fn check_can_upgrade(&self) -> Result<(), StepError> {
        let record = setup_record::read(&self.kube).map_err(refused)?;
        let (work, remedy) = if record.contains_key(ROTATION) {
            (
                "a key rotation",
                "run `kindling secrets rotate-identity` to finish it, or add --revert to that command",
            )
        } else if record.contains_key(ADOPTED) {
            (
                "the migration of the adopted cluster",
                "follow the next step in `kindling status`; the last one is `kindling apply`",
            )
        } else {
            return Ok(());
        };
        Err(StepError::permanent(format!("{work} is unfinished; nothing was changed"), remedy))
    }

    pub fn upgrade_state(&self) -> Result<UpgradeState, StepError> {
        read(&self.kube).map_err(refused)?.ok_or_else(|| {
            StepError::permanent(
                "no rollout found in the cluster",
                "start one with `kindling upgrade SOURCE`, `kindling apply` or `kindling reboot`",
            )
        })
    }

    /// Prints the result of a dry run: `action` is what the command would have done. JSON mode also prints the status.
    pub fn report_dry_run(&self, action: &str) -> Result<Exit, StepError> {
        self.console.print(format!("would {action}\n{DRY_RUN}"));
        if self.console.json { self.accepted() } else { Ok(Exit::Done) }
    }

    /// Prints the upgrade status and returns [`Exit::Done`], whatever state the upgrade is in.
    ///
    /// Used by subcommands such as `pause`. Their exit code reports only that the request was accepted, not how the
    /// upgrade is going.
    pub fn accepted(&self) -> Result<Exit, StepError> {
        self.print_status(&self.upgrade_state()?).map(|_| Exit::Done)
    }

    pub fn pause(&self, dry_run: bool) -> Result<Exit, StepError> {
        self.change(&self.upgrade_state()?, Command::Pause, &pause(), dry_run)
    }

    pub fn abort(&self, dry_run: bool) -> Result<Exit, StepError> {
        let upgrade_state = self.upgrade_state()?;
        let aborted =
            UpgradeSpec { desired_state: DesiredState::Abort, ..upgrade_state.upgrade_spec.clone() };
        self.change(&upgrade_state, Command::Abort, &set_desired_state(&aborted), dry_run)
    }

    /// Pauses or aborts the upgrade by writing `patch`. Writes nothing if the upgrade is already in that state.
    fn change(
        &self,
        upgrade_state: &UpgradeState,
        command: Command,
        patch: &Patch,
        dry_run: bool,
    ) -> Result<Exit, StepError> {
        if !changes_state(upgrade_state, command)? {
            self.console.print(format!(
                "there is no running {} to {}; nothing was changed",
                upgrade_state.upgrade_spec.plan.kind().noun(),
                verb(command)
            ));
            return self.accepted();
        }
        if dry_run {
            return self.report_dry_run(&format!(
                "{} the {}",
                verb(command),
                upgrade_state.upgrade_spec.plan.title()
            ));
        }
        self.patch(upgrade_state, patch)?;
        self.accepted()
    }

    /// Reads the upgrade state, and fails unless the rollout can be resumed.
    ///
    /// The returned plan includes the nodes passed to `--skip` and `--force-drain`. Nothing is written to the cluster.
    pub fn prepare_resume(&self, overrides: &Overrides) -> Result<UpgradeState, StepError> {
        let mut upgrade_state = self.upgrade_state()?;
        changes_state(&upgrade_state, Command::Resume)?;
        self.key.check()?;
        self.verify(&upgrade_state, Command::Resume)?;
        overrides.check(&self.kube.nodes().map_err(refused)?)?;
        overrides.apply(&mut upgrade_state.upgrade_spec.plan);
        Ok(upgrade_state)
    }

    /// Returns the last upgrade or rollback. Fails if `current`, the rollout that the cluster has, is other work in progress.
    pub fn prepare_rollback(
        &self,
        current: Option<&UpgradeState>,
    ) -> Result<Option<UpgradeState>, StepError> {
        if let Some(other) =
            current.filter(|it| it.phase == Phase::Running && !it.upgrade_spec.plan.changes_image())
        {
            let refusal = in_progress(&other.upgrade_spec.plan);
            return Err(StepError::permanent(refusal.cause, refusal.remedy));
        }
        self.key.check()?;
        let last = read_last_upgrade(&self.kube).map_err(refused)?;
        if last
            .iter()
            .any(|it| matches!(&it.upgrade_spec.plan.work, Work::Upgrade(it) if it.leaves_unsigned_release))
        {
            return Err(StepError::permanent(
                "cannot roll back: the previous image has an agent from before release 0.3.0; nothing was changed",
                "run `kindling upgrade rollback` with release 0.5.0",
            ));
        }
        last.iter().try_for_each(|last| self.verify(last, Command::Rollback))?;
        Ok(last)
    }

    /// `command` signs a plan that is derived from the stored plan, so that plan must be genuine.
    fn verify(&self, upgrade_state: &UpgradeState, command: Command) -> Result<(), StepError> {
        upgrade_state.stored_plan.verify(self.key.verifier()).map_err(|invalid| StepError::permanent(
                format!("cannot {}: the stored upgrade plan {invalid}", verb(command)),
                "find out who changed the ConfigMap kube-system/kindling-upgrade. Then run `kindling rollout abort`, and start a new upgrade with `kindling upgrade SOURCE`",
            ))
    }

    /// Starts the next attempt of a paused or stopped upgrade.
    pub fn run_again(&self, upgrade_state: &UpgradeState, plan: Plan) -> Result<(), StepError> {
        let (attempt, since) = (upgrade_state.upgrade_spec.attempt + 1, seconds(OffsetDateTime::now_utc()));
        let mut patch = self.key.sign_plan(&plan)?.patch();
        let resumed = UpgradeSpec { plan, desired_state: DesiredState::Run, attempt, since };
        patch.data.extend(set_desired_state(&resumed).data);
        self.patch(upgrade_state, &patch)
    }

    /// Fails if another rollout has started since `base` was read.
    pub fn store(&self, upgrade_spec: &UpgradeSpec, origin: &Origin, base: &Base) -> Result<(), StepError> {
        swapped(store::write(
            &self.kube,
            upgrade_spec,
            &self.key.sign_plan(&upgrade_spec.plan)?,
            origin,
            base,
        ))
    }

    pub fn status(&self) -> Result<Exit, StepError> {
        let mut upgrade_state = self.upgrade_state()?;
        if let Some(cause) = stall::cause(&self.kube, &upgrade_state) {
            upgrade_state.message = cause;
        }
        self.print_status(&upgrade_state)
    }

    fn print_status(&self, upgrade_state: &UpgradeState) -> Result<Exit, StepError> {
        let status = Status::new(upgrade_state, &watch::members(&self.kube, upgrade_state).map_err(refused)?);
        if self.console.json {
            self.console.event(&status)
        } else {
            self.console.print(status.text())
        }
        Ok(status.exit())
    }

    /// Without `id`, watches the rollout that the cluster has now.
    pub fn watch_to_the_end(&self, id: Option<&str>) -> Result<Exit, StepError> {
        Ok(self.summarize(&self.watch(id)?))
    }

    pub fn watch(&self, id: Option<&str>) -> Result<Status, StepError> {
        watch::watch(&self.kube, &mut Report::new(self.console, self.durations.as_deref()), id)
    }

    /// Prints the result of [`Self::watch`], without a verdict.
    pub fn summarize(&self, status: &Status) -> Exit {
        if status.state == State::Done {
            self.console.event(status);
        }
        self.console.print(status.summary());
        status.exit()
    }
}

/// Returns whether `command` would change the state of the upgrade. Fails if the command is illegal in that state.
fn changes_state(upgrade_state: &UpgradeState, command: Command) -> Result<bool, StepError> {
    let state = upgrade_state.state();
    let transition = state.transition(command);
    if transition != Transition::Refuse {
        return Ok(transition == Transition::Apply);
    }
    let (what, remedy) = match state {
        State::Aborting => (
            "is being aborted",
            "run `kindling rollout watch` to wait for the abort. Then start a new upgrade with `kindling upgrade SOURCE`",
        ),
        State::Aborted => ("was aborted", "start a new upgrade with `kindling upgrade SOURCE`"),
        State::Done => (
            "has already finished",
            "to start a new upgrade, run `kindling upgrade SOURCE`. To undo this upgrade, run `kindling upgrade rollback`",
        ),
        State::Running | State::Paused | State::Stopped => {
            ("has not finished", "run `kindling rollout status`")
        }
    };
    let plan = &upgrade_state.upgrade_spec.plan;
    let remedy = if plan.changes_image() { remedy } else { "run `kindling rollout status`" };
    Err(StepError::permanent(format!("cannot {}: the {} {what}", verb(command), plan.title()), remedy))
}

fn verb(command: Command) -> &'static str {
    match command {
        Command::Start => "start",
        Command::Pause => "pause",
        Command::Resume => "resume",
        Command::Abort => "abort",
        Command::Rollback => "roll back",
    }
}

pub fn overtaken() -> StepError {
    StepError::transient(
        "another command has started a rollout since this command checked the cluster; nothing was changed",
        "run `kindling rollout history` to see that rollout, then repeat the command",
    )
}

fn swapped(result: Result<bool, KubeError>) -> Result<(), StepError> {
    result.map_err(unconfirmed)?.then_some(()).ok_or_else(overtaken)
}

/// Converts the error of a failed API write request into a [`StepError`].
///
/// If the API server did not respond, the remedy warns that the write may have been applied anyway.
fn unconfirmed(error: KubeError) -> StepError {
    match error {
        KubeError::Unreachable { .. } | KubeError::NoRoute(_) => StepError::transient(
            error.to_string(),
            "wait until the API server responds again, then check `kindling rollout status`: this command may have taken effect despite the error",
        ),
        _ => refused(error),
    }
}
