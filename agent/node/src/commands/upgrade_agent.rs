//! `kindling take-turns`.

use std::time::Duration;

use super::restore::after_a_restore;
use super::support::{failed, lock, spec_here};
use crate::rollout::coordinator::Conductor;
use crate::rollout::node::{Follower, host_report};
use crate::rollout::state::{PAUSE, known};
use crate::system::facts::Facts;
use crate::system::files;
use crate::system::snapshots::take::Taking;
use crate::system::systemd::{self, Action};
use host::api::upgrade::Known;
use host::error::StepError;
use host::linux::Linux;
use host::{Host, exists};
use model::paths::{KUBELET_CONF, ROLE_FILE, STAGED, unit};
use model::ports::UPGRADE;
use model::role::NodeSpec;
use model::status::exit;
use model::upgrade::{Phase, Wish};

/// The time in which the conductor tells machines without a Node of the end, and gives its Lease back.
const LAST_WORDS: Duration = Duration::from_secs(10);

/// Takes part until nothing is left to do; the unit's timer looks again later. Returns the exit code.
pub fn take_turns() -> u8 {
    let host = Linux::default();
    let spec = match spec_here(ROLE_FILE.as_ref(), &host) {
        Ok(spec) => spec,
        Err(code) => return code,
    };
    let is_node = spec.kubernetes().is_some();
    // Without it this machine is no node yet.
    if is_node && !exists(&host, KUBELET_CONF).unwrap_or(false) {
        return exit::DONE;
    }
    // This is what asks the cluster once a minute.
    if is_node && let Some(code) = after_a_restore(&host, &spec) {
        return code;
    }
    if (Taking { host: &host, spec: &spec }).is_wanted()
        && let Err(error) = host.run(&systemd::command(Action::QueueStart, unit::SNAPSHOT))
    {
        eprintln!("kindling: {error}");
    }
    match known(&host, &spec) {
        Some(Known { phase: Phase::Running, order, .. }) => {
            if !is_node && !order.plan.machines.contains_key(spec.name.as_str()) {
                return exit::DONE;
            }
        }
        // A version that is staged is only forgotten: the loader does not know of it.
        Some(Known { phase: Phase::Done, order, .. }) if order.wish == Wish::Abort => {
            return files::remove(&host, STAGED).map_or_else(|error| failed(&error), |()| exit::DONE);
        }
        _ => return exit::DONE,
    }
    // After the reboot the agent would refuse the seed, and the node would roll back.
    if let Ok((seed, _)) = host::role_file::load(ROLE_FILE.as_ref())
        && let Err(error) = crate::system::identity::check(&host, &seed)
    {
        return failed(&error);
    }
    let facts = match Facts::gather(&spec, &host) {
        Ok(facts) => facts,
        Err(error) => {
            eprintln!("kindling: cannot read this machine's facts: {error}");
            return exit::FAILED;
        }
    };
    if !is_node && let Err(error) = host_report::serve(&spec) {
        return failed(&StepError::passing(
            format!("cannot say at port {UPGRADE} how far this machine is: {error}"),
            format!("`ss -tlnp sport = :{UPGRADE}` shows who listens there; it is tried again"),
        ));
    }
    let copy = spec.clone();
    std::thread::spawn(move || conduct(&copy));
    let alone = || lock("upgrade").map(|lock| -> Box<dyn std::any::Any> { Box::new(lock) });
    Follower { host: &host, spec: &spec, facts: &facts, alone: &alone }.run();
    host.sleep(LAST_WORDS);
    exit::DONE
}

/// On a control plane, conducts until this process ends. An upgrade may go on so soon after a stop that only one of the two threads saw
/// it: neither may outlive the other, as the timer starts no unit that still runs.
fn conduct(spec: &NodeSpec) {
    let Some(role) = spec.control_plane() else { return };
    // A host of its own, as one is not shared between threads.
    let host = Linux::default();
    loop {
        Conductor { host: &host, spec, role }.run();
        host.sleep(PAUSE);
    }
}
