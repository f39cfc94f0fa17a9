//! A member of an external etcd cluster, as a service of the machine.
//!
//! The members of a new cluster agree on who forms it ([`super::quorum`]), and start from one list and a token of their own. A
//! member with a new disk that the others know as one that ran has lost what it had acknowledged: started under its old
//! identity it could vote an acknowledged write away. So it first asks the others, and where they know it, has them forget
//! it and joins as a new member
//! (<https://etcd.io/docs/v3.5/op-guide/runtime-configuration/>).

use std::path::Path;
use std::time::Duration;

use crate::bootstrap::crash_log;
use crate::bootstrap::etcd::external_member::{Entry, enter};
use crate::bootstrap::etcd::wal::{self, Log};
use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::systemd::{self, Action};
use crate::system::{files, split_brain};
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Command, Host, exists};
use model::file_spec::FileSpec;
use model::paths::unit::ETCD as UNIT;
use model::paths::{ETCD_BEGUN, ETCD_DATA, ETCD_FILE, ETCD_MEMBER, VOTES};
use model::render;
use model::render::ClusterState;
use model::role::etcd_version::EtcdVersion;
use model::role::{EtcdRole, NodeSpec};

#[derive(Debug, Clone, PartialEq)]
pub struct EtcdMember {
    /// The configuration of a member that has its data. It names only the others, so that etcd refuses to start where its
    /// data is gone: how it comes in then is for the agent to find out.
    pub config: FileSpec,
    pub version: EtcdVersion,
}

impl EtcdMember {
    pub fn new(spec: &NodeSpec, role: &EtcdRole, version: EtcdVersion) -> Self {
        let others = role.members.iter().filter(|(name, _)| **name != spec.name);
        let others = others.map(|(name, ip)| (name.clone(), *ip)).collect();
        let text = render::etcd(spec, &others, version, &role.args, ClusterState::Existing);
        Self { config: FileSpec::public(ETCD_FILE, text), version }
    }
}

impl Reconcile for EtcdMember {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let host = cx.host;
        let data = has_data(host)?;
        refuse_foreign(host, data)?;
        if !files::matches(host, &self.config)? {
            return Ok(CheckResult::Differs(ETCD_FILE.into()));
        }
        if cx.interrupted {
            return Ok(CheckResult::Differs("an earlier run was interrupted here".into()));
        }
        if !data {
            return Ok(CheckResult::Differs("it has no data yet".into()));
        }
        if !systemd::is_enabled(host, UNIT) {
            return Ok(CheckResult::Differs(format!("{UNIT} is not enabled")));
        }
        // The unit is "activating" until a majority is there, which does not depend on this machine alone.
        match state(host).as_str() {
            "active" => Ok(CheckResult::matches()),
            state => {
                // Its unit may refuse to start it.
                if cx.completed {
                    split_brain::check(host, cx.spec)?;
                }
                Ok(match state {
                    "activating" => CheckResult::matches(),
                    state => CheckResult::Differs(format!("{UNIT} is {state}")),
                })
            }
        }
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let host = cx.host;
        let data = has_data(host)?;
        refuse_foreign(host, data)?;
        if data {
            files::write(host, &self.config)?;
            stop(host)?;
            start(cx)?;
            return Ok(None);
        }
        if !exists(host, ETCD_BEGUN)? {
            host.write(Path::new(ETCD_BEGUN), b"etcd was started on this disk\n", 0o644)
                .map_err(|e| StepError::file("write", Path::new(ETCD_BEGUN), &e))?;
        }
        stop(host)?;
        // A start that failed may have left files without a log, or with a blank one, in the way of the next start.
        files::remove(host, ETCD_MEMBER)?;
        // The package makes this folder, but /var may have begun empty.
        let mode =
            host.mode(ETCD_DATA.as_ref()).map_err(|e| StepError::file("read", ETCD_DATA.as_ref(), &e))?;
        if mode != Some(0o700) {
            host.run(&Command::new("install", ["-d", "-m", "700", "-o", "etcd", "-g", "etcd", ETCD_DATA]))?;
        }
        // etcd ran on this disk, and what it had acknowledged is gone: to the others this is another disk now.
        if cx.completed {
            files::remove(host, VOTES)?;
        }
        let entry = enter(cx)?;
        let (members, state, remark) = match &entry {
            Entry::New(formation) => {
                let members = formation.seats.iter().map(|(ip, seat)| (seat.name.clone(), *ip)).collect();
                (members, ClusterState::New { token: &formation.token }, None)
            }
            Entry::Existing(members) => {
                let remark = "joined the members that were there".to_owned();
                (members.clone(), ClusterState::Existing, Some(remark))
            }
        };
        let text = render::etcd(cx.spec, &members, self.version, &role(cx).args, state);
        files::write(host, &FileSpec::public(ETCD_FILE, text))?;
        start(cx)?;
        files::write(host, &self.config)?;
        Ok(remark)
    }

    fn files(&self) -> Vec<&FileSpec> {
        vec![&self.config]
    }

    fn commands(&self) -> Vec<String> {
        vec![format!("systemctl enable --now {UNIT}")]
    }
}

fn role<'s>(cx: &Context<'s>) -> &'s EtcdRole {
    cx.spec.etcd().expect("only etcd machines have this step")
}

fn has_data(host: &dyn Host) -> Result<bool, StepError> {
    Ok(wal::inspect(host)? == Log::Written)
}

fn refuse_foreign(host: &dyn Host, data: bool) -> Result<(), StepError> {
    if data && !exists(host, ETCD_BEGUN)? {
        return Err(StepError::permanent(
            format!(
                "{ETCD_MEMBER} is there, and Kindling did not write it: this disk belonged to another cluster or was set up by hand"
            ),
            "boot the VM from a fresh disk; if it is this cluster's data, keep it",
        ));
    }
    Ok(())
}

/// The unit's state, also where systemctl reports it with a failure.
fn state(host: &dyn Host) -> String {
    match systemd::active_state(host, UNIT).as_str() {
        state @ ("active" | "activating" | "reloading" | "deactivating" | "failed") => state.to_owned(),
        _ => "inactive".to_owned(),
    }
}

/// Stops etcd and waits for its end. A unit that is still ending after this step fails it, and the next run would restart it again.
fn stop(host: &dyn Host) -> Result<(), StepError> {
    if state(host) != "inactive" {
        host.run(&systemd::command(Action::Stop, UNIT).timeout(Duration::from_secs(120)))?;
    }
    Ok(())
}

/// Starts etcd and waits for its log, which it begins before a majority is there.
fn start(cx: &mut Context<'_>) -> Result<(), StepError> {
    let host = cx.host;
    if !systemd::is_enabled(host, UNIT) {
        host.run(&systemd::command(Action::Enable, UNIT))?;
    }
    // The unit's start ends only when the cluster answers, so it is not waited for here.
    host.run(&systemd::command(Action::QueueRestart, UNIT))?;
    wait(
        host,
        RetryPolicy::seconds(120),
        cx.waiting,
        || match has_data(host) {
            Ok(true) => Attempt::Ready(()),
            Ok(false) => Attempt::not_yet(format!("{UNIT} has not begun its log")),
            Err(error) => Attempt::Never(error),
        },
        &format!("`journalctl -b -u {UNIT}` has the whole of it"),
    )
    .map_err(|late| StepError { cause: late.cause + &crash_log::of_unit(host, UNIT), ..late })
}
