//! Implements `kindling run-trial`, which kindling-trial.service and kindling-revert.service run.

use super::support::wait_for_lock;
use crate::reconfigure::trial::{LockGuard, TrialRunner, recover_at_boot};
use crate::system::api::log_wait;
use crate::system::console::Lines;
use crate::system::facts::{Facts, facts_error};
use crate::system::interrupt;
use host::linux::Linux;
use model::error::{CliResult, Exit};

const LOCK_HOLDER: &str = "apply --cluster";

pub fn run(at_boot: bool) -> CliResult {
    let (_lines, host) = (Lines::new(), &Linux::default());
    let lock = |is_urgent: bool| {
        let lock = if is_urgent {
            interrupt::take_lock(host, LOCK_HOLDER, &mut log_wait)
        } else {
            wait_for_lock(host, LOCK_HOLDER)
        };
        lock.map(|lock| -> LockGuard { Box::new(lock) })
    };
    if at_boot {
        recover_at_boot(host)?;
    } else {
        TrialRunner {
            host,
            gather_facts: &|spec| Facts::gather(spec, host).map_err(facts_error),
            lock: &lock,
        }
        .run()?;
    }
    Ok(Exit::Done)
}
