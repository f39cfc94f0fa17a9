//! Runs a member of an external etcd cluster as a systemd service.
//!
//! For a new etcd cluster, the etcd nodes first agree on which of them are the initial members (see
//! [`crate::bootstrap::quorum`]). Those members then start with the same member list and a unique cluster token.
//!
//! A member whose disk was replaced has lost the writes that it acknowledged. If that member rejoined with its old
//! member ID, it could help elect a leader that lacks those writes. A node without etcd data therefore first requests
//! the member list from the other members. If the list shows that the node's member has started before, the node
//! removes that member from the etcd cluster and joins as a new member
//! (<https://etcd.io/docs/v3.5/op-guide/runtime-configuration/>).

use std::path::Path;
use std::time::Duration;

use crate::bootstrap::crash_log;
use crate::bootstrap::etcd::external_member::{Entry, enter, promote};
use crate::bootstrap::etcd::wal::{self, Log};
use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::systemd::{self, Action};
use crate::system::{files, split_brain};
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Command, Host, exists};
use model::file_spec::FileSpec;
use model::paths::unit::ETCD as UNIT;
use model::paths::{ETCD_BEGUN, ETCD_DATA, ETCD_FILE, ETCD_LEARNER, ETCD_MEMBER, VOTES};
use model::render;
use model::render::ClusterState;
use model::role::etcd_version::EtcdVersion;
use model::role::{EtcdRole, NodeSpec};

#[derive(Debug, Clone, PartialEq)]
pub struct EtcdMember {
    /// The etcd configuration for a member that already has data.
    ///
    /// The initial member list (`initial-cluster`) deliberately omits this node's member. etcd reads the list only if
    /// it has no data. If the data is lost, etcd therefore refuses to start, and the agent decides how the member
    /// rejoins.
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
            return Ok(CheckResult::Differs("a previous run was interrupted during this step".into()));
        }
        if !data {
            return Ok(CheckResult::Differs("the etcd member has no data yet".into()));
        }
        if exists(host, ETCD_LEARNER)? {
            return Ok(CheckResult::Differs("the etcd member may still be a learner".into()));
        }
        if !systemd::is_enabled(host, UNIT) {
            return Ok(CheckResult::Differs(format!("{UNIT} is not enabled")));
        }
        // Accept "activating": the unit stays in that state until etcd has quorum, which depends on other nodes.
        match state(host).as_str() {
            "active" => Ok(CheckResult::matches()),
            state => {
                // The unit's split-brain check may have blocked the start. If so, report that.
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
            return finish_join(cx).map(|()| None);
        }
        if !exists(host, ETCD_BEGUN)? {
            host.write(Path::new(ETCD_BEGUN), b"etcd was started on this disk\n", 0o644)
                .map_err(|e| StepError::file("write", Path::new(ETCD_BEGUN), &e))?;
        }
        stop(host)?;
        // A failed start may have left a member directory with a missing or empty WAL, which would block the next
        // start.
        files::remove(host, ETCD_MEMBER)?;
        // The etcd package creates this directory, but /var may be empty at first boot.
        let mode =
            host.mode(ETCD_DATA.as_ref()).map_err(|e| StepError::file("read", ETCD_DATA.as_ref(), &e))?;
        if mode != Some(0o700) {
            host.run(&Command::new("install", ["-d", "-m", "700", "-o", "etcd", "-g", "etcd", ETCD_DATA]))?;
        }
        // etcd ran on this disk and lost its data. Remove this node's saved bootstrap votes, so that the other
        // members treat the disk as new.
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
                files::write(host, &FileSpec::public(ETCD_LEARNER, "not promoted yet\n"))?;
                let remark = "joined the existing etcd cluster".to_owned();
                (members.clone(), ClusterState::Existing, Some(remark))
            }
        };
        let text = render::etcd(cx.spec, &members, self.version, &role(cx).args, state);
        files::write(host, &FileSpec::public(ETCD_FILE, text))?;
        start(cx)?;
        files::write(host, &self.config)?;
        finish_join(cx)?;
        Ok(remark)
    }

    fn files(&self) -> Vec<&FileSpec> {
        vec![&self.config]
    }

    fn commands(&self) -> Vec<String> {
        vec![format!("systemctl enable --now {UNIT}")]
    }
}

/// Promotes the member if it joined as a learner.
fn finish_join(cx: &mut Context<'_>) -> Result<(), StepError> {
    if !exists(cx.host, ETCD_LEARNER)? {
        return Ok(());
    }
    promote(cx)?;
    files::remove(cx.host, ETCD_LEARNER)
}

fn role<'s>(cx: &Context<'s>) -> &'s EtcdRole {
    cx.spec.etcd().expect("a node that runs the etcd member step should have the etcd role")
}

fn has_data(host: &dyn Host) -> Result<bool, StepError> {
    Ok(wal::inspect(host)? == Log::Written)
}

fn refuse_foreign(host: &dyn Host, data: bool) -> Result<(), StepError> {
    if data && !exists(host, ETCD_BEGUN)? {
        return Err(StepError::permanent(
            format!(
                "{ETCD_MEMBER} exists but was not created by Kindling: this disk belonged to another cluster or was set up manually"
            ),
            "if the disk holds data that you need, back it up first. Then replace the node's disk with a fresh copy of the node image, and boot the node with a seed from `kindling render --node NODE`",
        ));
    }
    Ok(())
}

/// Returns the systemd `ActiveState` of the etcd unit. An unknown state or a failure to run systemctl counts as
/// "inactive".
fn state(host: &dyn Host) -> String {
    match systemd::active_state(host, UNIT).as_str() {
        state @ ("active" | "activating" | "reloading" | "deactivating" | "failed") => state.to_owned(),
        _ => "inactive".to_owned(),
    }
}

/// Stops etcd and waits for it to exit.
///
/// Without the wait, the unit could still be stopping when the step is checked again. The step would then fail, and
/// the agent's next run would restart etcd once more.
fn stop(host: &dyn Host) -> Result<(), StepError> {
    if state(host) != "inactive" {
        host.run(&systemd::command(Action::Stop, UNIT).timeout(Duration::from_secs(120)))?;
    }
    Ok(())
}

/// Starts etcd and waits until its write-ahead log (WAL) has entries. The wait does not depend on other members,
/// because etcd writes the first entries before it has quorum.
fn start(cx: &mut Context<'_>) -> Result<(), StepError> {
    let host = cx.host;
    if !systemd::is_enabled(host, UNIT) {
        host.run(&systemd::command(Action::Enable, UNIT))?;
    }
    // Do not wait for the start job, which completes only when the etcd cluster is serving.
    host.run(&systemd::command(Action::QueueRestart, UNIT))?;
    wait(
        host,
        RetryPolicy::seconds(120),
        cx.waiting,
        || match has_data(host) {
            Ok(true) => Attempt::Ready(()),
            Ok(false) => Attempt::not_yet(format!("{UNIT} has not written to its write-ahead log yet")),
            Err(error) => Attempt::Never(error),
        },
        &format!(
            "check the log excerpt in the error; for the full log, run `kindling node logs {} --unit {UNIT}`",
            cx.spec.name
        ),
    )
    .map_err(|error| StepError { cause: error.cause + &crash_log::of_unit(host, UNIT), ..error })
}
