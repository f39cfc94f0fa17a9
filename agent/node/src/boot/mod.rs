//! Runs the agent's boot sequence. [`PHASES`] lists its phases in order, and which failures stop the boot.

mod bootstrap;
mod context;
pub mod ledger;
mod network;
mod recovery;
mod report;
mod role_file;

use std::path::Path;

use crate::reconfigure::catch_up::CaughtUp;
use OnFailure::{Stop, Warn};
pub use context::Environment;
use context::{Boot, Next, PhaseResult};
use host::Host;
use model::error::Exit;
use model::status::step_id;

/// The boot sequence. The agent runs it at each boot, and again after a failure that a retry may fix.
pub const PHASES: &[Phase] = &[
    // These phases change the role file, or must run even if it is refused: the operator can then still boot the node
    // with a previous seed.
    Phase::new("restore-previous-slot", Warn, recovery::restore_previous_slot),
    Phase::new("forget-previous-seeds", Warn, role_file::forget_previous_seeds),
    Phase::new("complete-seed", Warn, role_file::complete_seed),
    Phase::new("keep-rotated-keys", Stop, role_file::keep_rotated_keys),
    Phase::new("keep-applied-settings", Stop, role_file::keep_applied_settings),
    Phase::new("switch-version", Stop, recovery::switch_version),
    Phase::new("role-file", Stop, role_file::load),
    Phase::new("sync-seed", Warn, role_file::sync_seed),
    Phase::new("delay-retry", Warn, recovery::delay_retry),
    Phase::new("identify-cluster", Warn, role_file::identify_cluster),
    // Other nodes wait for the peer server, so it starts before any phase that waits for them.
    Phase::new("start-peer-server", Warn, network::start_peer_server),
    // These phases finish interrupted operations. A restore comes before anything else that starts etcd, and before the
    // fence check, because it lifts this node's fence.
    Phase::new("restore-certificates", Warn, recovery::restore_certificates),
    Phase::new("restore-manifests", Warn, recovery::restore_manifests),
    Phase::new("finish-restore", Stop, recovery::finish_restore),
    Phase::new(step_id::CHECK_FENCE, Stop, recovery::check_fence),
    Phase::new("finish-rejoin", Stop, recovery::finish_rejoin),
    // These phases need the network.
    Phase::new("wait-for-dhcp", Warn, network::wait_for_dhcp),
    Phase::new("check-address", Stop, recovery::check_address),
    Phase::new("gather-facts", Stop, network::gather_facts),
    Phase::new(ledger::CATCH_UP, Warn, ledger::catch_up),
    Phase::new("reload-settings", Stop, ledger::reload_settings),
    Phase::new("bootstrap", Stop, bootstrap::run),
];

pub struct Phase {
    pub name: &'static str,
    pub on_failure: OnFailure,
    run: fn(&mut Boot<'_>) -> PhaseResult,
}

impl Phase {
    const fn new(name: &'static str, on_failure: OnFailure, run: fn(&mut Boot<'_>) -> PhaseResult) -> Self {
        Self { name, on_failure, run }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnFailure {
    /// The error is reported as a warning, and the next phase runs.
    Warn,
    /// The agent reports the error and exits. systemd restarts the agent if the error is transient.
    Stop,
}

/// Runs `phases`, which are [`PHASES`] or a prefix of it. The caller must hold the node lock.
pub fn run(phases: &[Phase], host: &dyn Host, environment: &mut dyn Environment, role_file: &Path) -> Exit {
    let (caught_up, warnings) = (CaughtUp::Unchanged, Vec::new());
    let mut boot =
        Boot { host, environment, role_file, spec: None, accepted: None, facts: None, caught_up, warnings };
    for phase in phases {
        log::debug!("boot phase {}", phase.name);
        match ((phase.run)(&mut boot), phase.on_failure) {
            (Ok(Next::Continue), _) => {}
            (Ok(Next::Exit(exit)), _) => return exit,
            (Err(error), Warn) => report::warn(&mut boot, phase.name, error),
            (Err(error), Stop) => return report::stop(&mut boot, phase.name, error),
        }
    }
    Exit::Done
}
