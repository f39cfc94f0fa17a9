//! Implements the `kindling upgrade` subcommands and prints their output.

use super::delivery::Delivery;
use super::overrides::Overrides;
use super::plan::{nodes_needing_download, seconds};
use super::prechecks::{PUBLISHED_CREDENTIALS, PUBLISHED_CREDENTIALS_REMEDY, in_progress};
use super::rollback::plan_rollback;
use super::source::inspect;
use super::status::Status;
use super::store::{self, Base};
use super::{cri_socket, missing_tools, stall, unhealthy, watch};
use crate::admin_key::AdminKey;
use crate::ledger;
use crate::prompt::confirm;
use crate::survey::refused;
use host::api::objects::{Patch, Pod};
use host::api::read::Reader;
use host::api::upgrade::{StoredPlan, UpgradeState, pause, read, read_last_upgrade, set_desired_state};
use host::download::FILE_SCHEME;
use host::error::StepError;
use host::kube::{Kube, KubeError};
use model::error::Exit;
use model::ledger::history::Origin;
use model::order::Invalid;
use model::role::types::RoleName;
use model::text::output::{DRY_RUN, plain};
use model::upgrade::{Command, DesiredState, Plan, State, Transition, UpgradeSpec};
use time::OffsetDateTime;

/// The context of one `kindling upgrade` command: an API client with admin credentials, and the output format.
pub struct Session<'a> {
    pub kube: &'a Kube,
    pub key: &'a AdminKey,
    /// Whether standard output is reserved for JSON.
    pub json: bool,
    /// Whether the operator has a snapshot that may replace those of the nodes; see [`missing_tools`].
    pub has_snapshot: bool,
}

impl Session<'_> {
    /// Prints human-readable text to standard output, or to standard error in JSON mode.
    pub fn print(&self, text: &str) {
        if self.json { eprintln!("{text}") } else { println!("{text}") }
    }

    fn patch(&self, upgrade_state: &UpgradeState, patch: &Patch) -> Result<(), StepError> {
        swapped(store::patch(self.kube, patch, &Base::of(Some(upgrade_state))))
    }

    pub fn upgrade_state(&self) -> Result<UpgradeState, StepError> {
        read(self.kube).map_err(refused)?.ok_or_else(|| {
            StepError::permanent(
                "no upgrade found in the cluster",
                "start an upgrade with `kindling upgrade SOURCE`",
            )
        })
    }

    /// Prints the result of a dry run: `action` is what the command would have done. JSON mode also prints the status.
    fn report_dry_run(&self, action: &str) -> Result<Exit, StepError> {
        self.print(&format!("would {action}\n{DRY_RUN}"));
        if self.json { self.accepted() } else { Ok(Exit::Done) }
    }

    /// Prints the upgrade status and returns [`Exit::Done`], whatever state the upgrade is in.
    ///
    /// Used by subcommands such as `pause`. Their exit code reports only that the request was accepted, not how the
    /// upgrade is going.
    fn accepted(&self) -> Result<Exit, StepError> {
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
            self.print(&format!(
                "there is no running {} to {}; nothing was changed",
                upgrade_state.upgrade_spec.plan.work.noun(),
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

    /// Reads the upgrade state, and fails if `command` is illegal in that state.
    ///
    /// The returned plan includes the nodes passed to `--skip` and `--force-drain`. Nothing is written to the cluster.
    fn prepare(&self, command: Command, overrides: &Overrides) -> Result<UpgradeState, StepError> {
        let mut upgrade_state = self.upgrade_state()?;
        if command == Command::Rollback && !upgrade_state.upgrade_spec.plan.work.is_upgrade() {
            upgrade_state = self.upgrade_before(&upgrade_state)?;
        }
        changes_state(&upgrade_state, command)?;
        self.key.check()?;
        // The command signs a plan that is derived from the stored plan, so that plan must be genuine.
        match upgrade_state.stored_plan.verify(self.key.verifier()) {
            Ok(()) => {}
            Err(Invalid::Unsigned) if upgrade_state.upgrade_spec.plan.version == 1 => {}
            Err(invalid) => {
                return Err(StepError::permanent(
                    format!("cannot {}: the stored upgrade plan {invalid}", verb(command)),
                    "find out who changed the ConfigMap kube-system/kindling-upgrade. Then run `kindling upgrade abort`, and start a new upgrade with `kindling upgrade SOURCE`",
                ));
            }
        }
        overrides.check(&self.kube.nodes().map_err(refused)?)?;
        overrides.apply(&mut upgrade_state.upgrade_spec.plan);
        Ok(upgrade_state)
    }

    /// Returns the upgrade that preceded a configuration change or a rolling reboot.
    fn upgrade_before(&self, later: &UpgradeState) -> Result<UpgradeState, StepError> {
        if later.state().transition(Command::Start) == Transition::Refuse {
            let refusal = in_progress(&later.upgrade_spec.plan);
            return Err(StepError::permanent(refusal.cause, refusal.remedy));
        }
        read_last_upgrade(self.kube).map_err(refused)?.ok_or_else(|| {
            StepError::permanent(
                "cannot roll back: the cluster has had no upgrade, or has since been restored from an earlier snapshot",
                "to undo a configuration change, restore the previous cluster file and run `kindling apply --cluster`",
            )
        })
    }

    /// Resumes a paused or stopped upgrade.
    ///
    /// If `source` is given, the command then watches the upgrade until it finishes or stops. It cannot exit earlier,
    /// because it may be serving the image to the nodes.
    pub fn resume(
        &self,
        source: Option<(&str, &Delivery<'_>)>,
        overrides: &Overrides,
        dry_run: bool,
    ) -> Result<Exit, StepError> {
        let upgrade_state = self.prepare(Command::Resume, overrides)?;
        let mut plan = upgrade_state.upgrade_spec.plan.clone();
        let sums = Some(upgrade_state.upgrade_spec.plan.source.sums.as_str());
        let members = watch::members(self.kube, &upgrade_state).map_err(refused)?;
        let recipients = nodes_needing_download(&upgrade_state, &members);
        if let Some((source, delivery)) = source {
            let image = inspect(source, sums)?;
            if image.location.has_credentials() && !plan.machines.is_empty() {
                return Err(StepError::permanent(PUBLISHED_CREDENTIALS, PUBLISHED_CREDENTIALS_REMEDY));
            }
            plan.publisher_signature = image.signature.clone();
            delivery.check(&image, &recipients)?;
            if !dry_run {
                let nodes = self.kube.nodes().map_err(refused)?;
                plan.source.url = delivery.offer(&image, &nodes, &recipients, &|text| self.print(text))?;
            }
        } else if let Some(name) = recipients.first() {
            let remedy = "pass the image directory or URL again: `kindling upgrade resume SOURCE`";
            if plan.source.url.starts_with(FILE_SCHEME) {
                return Err(StepError::permanent(
                    format!("{name} needs another upload of the image"),
                    remedy,
                ));
            }
            inspect(&plan.source.url, sums).map_err(|error| {
                StepError::permanent(
                    format!("{name} must download the image, which is no longer available at its original location: {error}"),
                    remedy,
                )
            })?;
        }
        if plan.version > 1 && !plan.is_rollback {
            plan.unhealthy = unhealthy::find(&self.kube.list::<Pod>(None).map_err(refused)?);
            unhealthy::describe(&plan.unhealthy)
                .for_each(|text| eprintln!("kindling: warning: {}", plain(&text)));
        }
        if dry_run {
            return self.report_dry_run(&format!("resume the {}", plan.title()));
        }
        cri_socket::annotate_nodes(self.kube).map_err(refused)?;
        let id = plan.id.clone();
        self.run_again(&upgrade_state, plan)?;
        if source.is_some() { self.watch_to_the_end(Some(&id)) } else { self.accepted() }
    }

    /// Starts the next attempt of a paused or stopped upgrade.
    fn run_again(&self, upgrade_state: &UpgradeState, plan: Plan) -> Result<(), StepError> {
        let (attempt, since) = (upgrade_state.upgrade_spec.attempt + 1, seconds(OffsetDateTime::now_utc()));
        let mut patch = self.sign_again(&plan)?.patch();
        let resumed = UpgradeSpec { plan, desired_state: DesiredState::Run, attempt, since };
        patch.data.extend(set_desired_state(&resumed).data);
        self.patch(upgrade_state, &patch)
    }

    /// Signs a plan that was read from the cluster. A plan of release 121c2fb stays unsigned, because nothing shows that
    /// an administrator wrote it.
    fn sign_again(&self, plan: &Plan) -> Result<StoredPlan, StepError> {
        if plan.version == 1 { Ok(StoredPlan::unsigned(plan)) } else { self.key.sign_plan(plan) }
    }

    /// Signs and stores a new upgrade or rollback, then watches it until it finishes or stops.
    pub fn start(&self, upgrade_spec: &UpgradeSpec, base: &Base) -> Result<Exit, StepError> {
        self.store(upgrade_spec, &ledger::origin(), base)?;
        self.watch_to_the_end(Some(&upgrade_spec.plan.id))
    }

    /// Fails if another rollout has started since `base` was read.
    pub fn store(&self, upgrade_spec: &UpgradeSpec, origin: &Origin, base: &Base) -> Result<(), StepError> {
        swapped(store::write(self.kube, upgrade_spec, &self.key.sign_plan(&upgrade_spec.plan)?, origin, base))
    }

    pub fn roll_back(&self, overrides: &Overrides, yes: bool, dry_run: bool) -> Result<Exit, StepError> {
        let base = Base::of(Some(&self.upgrade_state()?));
        let upgrade_state = self.prepare(Command::Rollback, overrides)?;
        let members = watch::members(self.kube, &upgrade_state).map_err(refused)?;
        let Some(mut upgrade_spec) = plan_rollback(&upgrade_state, &members, OffsetDateTime::now_utc())?
        else {
            return self.abort(dry_run);
        };
        overrides.apply(&mut upgrade_spec.plan);
        self.print(&format!("roll back to image {}", upgrade_spec.plan.image));
        if upgrade_spec.plan.downgrades_kubernetes() {
            self.print(&format!(
                "downgrade Kubernetes from {} to {}",
                upgrade_spec.plan.from, upgrade_spec.plan.kubernetes
            ));
        }
        if dry_run {
            return self.report_dry_run("start this rollback");
        }
        if !(yes || confirm()) {
            self.print("nothing was changed");
            return Ok(Exit::Usage);
        }
        self.start(&upgrade_spec, &base)
    }

    pub fn status(&self) -> Result<Exit, StepError> {
        let mut upgrade_state = self.upgrade_state()?;
        if let Some(cause) = stall::cause(self.kube, &upgrade_state) {
            upgrade_state.message = cause;
        }
        self.print_status(&upgrade_state)
    }

    fn print_status(&self, upgrade_state: &UpgradeState) -> Result<Exit, StepError> {
        let status = Status::new(upgrade_state, &watch::members(self.kube, upgrade_state).map_err(refused)?);
        println!("{}", if self.json { status.json() } else { status.text() });
        Ok(status.exit())
    }

    /// Without `id`, watches the rollout that the cluster has now.
    pub fn watch_to_the_end(&self, id: Option<&str>) -> Result<Exit, StepError> {
        let mut status = watch::watch(self.kube, self.json, id)?;
        while self.has_snapshot && status.state == State::Stopped {
            let stopped = self.prepare(Command::Resume, &Overrides::default())?;
            let (spec, members) =
                (&stopped.upgrade_spec, watch::members(self.kube, &stopped).map_err(refused)?);
            let blocked = missing_tools::find(spec, &members).filter(|it| it.role == RoleName::ControlPlane);
            let Some(member) = blocked.filter(|_| id == Some(&spec.plan.id)) else { break };
            self.print(&format!(
                "{}: cannot take its own snapshot; relying on the one in --snapshot",
                member.name
            ));
            missing_tools::skip_snapshot(self.kube, spec, member).map_err(refused)?;
            self.run_again(&stopped, spec.plan.clone())?;
            status = watch::watch(self.kube, self.json, id)?;
        }
        self.print(&status.summary());
        Ok(status.exit())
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
            "run `kindling upgrade watch` to wait for the abort. Then start a new upgrade with `kindling upgrade SOURCE`",
        ),
        State::Aborted => ("was aborted", "start a new upgrade with `kindling upgrade SOURCE`"),
        State::Done => (
            "has already finished",
            "to start a new upgrade, run `kindling upgrade SOURCE`. To undo this upgrade, run `kindling upgrade rollback`",
        ),
        State::Running | State::Paused | State::Stopped => {
            ("has not finished", "run `kindling upgrade status`")
        }
    };
    let plan = &upgrade_state.upgrade_spec.plan;
    let remedy = if plan.work.is_upgrade() { remedy } else { "run `kindling rollout status`" };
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
            "wait until the API server responds again, then check `kindling upgrade status`: this command may have taken effect despite the error",
        ),
        _ => refused(error),
    }
}
