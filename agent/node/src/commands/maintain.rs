//! Implements `kindling maintain`, which runs the node's [`duties`] and its tasks in a rollout.

use std::time::Duration;

use super::duties::{self, When};
use super::support::{load_spec, lock};
use crate::rollout::coordinator::Coordinator;
use crate::rollout::node::{NodeUpgrader, host_report};
use crate::rollout::state::{POLL_INTERVAL, sleep_until_woken, upgrade_state, wait_for_start};
use crate::system::facts::{Facts, facts_error};
use crate::system::files;
use crate::system::identity;
use crate::system::systemd;
use host::api::upgrade::UpgradeState;
use host::error::StepError;
use host::linux::Linux;
use host::{Host, exists};
use model::error::{CliResult, Diagnostic, Exit};
use model::file_spec::FileSpec;
use model::paths::{FENCED, KUBELET_CONF, RESTORING, ROLE_FILE, UPGRADE_PHASE, unit};
use model::ports::UPGRADE;
use model::role::{NodeSpec, Role};
use model::upgrade::Phase;

/// How long the command waits before it exits. On a control plane node, a background thread coordinates the
/// upgrade. That thread needs this time to release its Lease, and to notify load balancers and external etcd nodes that
/// the upgrade has finished.
const SHUTDOWN_DELAY: Duration = Duration::from_secs(10);
/// How long to wait for a requested reboot to stop this process. If the timer started the process again before the
/// reboot, the process would conclude that the node was rolled back automatically.
const REBOOT_TIMEOUT: Duration = Duration::from_secs(90);
const MAX_AGENT_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often to check for a rollback while the agent is still configuring this node.
const ROLLBACK_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Performs this node's duties, and then its tasks in a rollout. Returns when the rollout finishes or is stopped, or when the node starts to
/// reboot.
///
/// A systemd timer starts this command every minute. If no upgrade is in progress, the command exits, unless
/// `should_wait` is set. Workers never wait: there may be thousands, and they are the last to receive a task.
pub fn run(should_wait: bool) -> CliResult {
    let host = Linux::reusing_connections();
    let spec = load_spec(ROLE_FILE.as_ref(), &host)?;
    let is_node = spec.kubernetes().is_some();
    let _ = duties::run(When::Always, &host, &spec, None)?;
    // Without kubelet.conf, this node has not joined the cluster yet.
    if is_node && !exists(&host, KUBELET_CONF).unwrap_or(false) {
        return Ok(Exit::Done);
    }
    wait_for_agent(&host, &spec);
    // The agent may have replaced the settings of an outdated seed.
    let spec = load_spec(ROLE_FILE.as_ref(), &host)?;
    if duties::run(When::Joined, &host, &spec, None)?.is_break() {
        return Ok(Exit::Done);
    }
    match read_and_record_phase(&host, &spec) {
        Some(UpgradeState { phase: Phase::Running, upgrade_spec, .. }) => {
            if !is_node && !upgrade_spec.plan.machines.contains_key(spec.name.as_str()) {
                return Ok(Exit::Done);
            }
        }
        last => {
            let is_in_restore = [FENCED, RESTORING].iter().any(|path| exists(&host, path).unwrap_or(true));
            if !is_in_restore && systemd::is_active(&host, unit::AGENT) {
                let _ = duties::run(When::Idle, &host, &spec, last.as_ref())?;
            }
            let has_started =
                should_wait && !matches!(spec.role, Role::Worker(_)) && wait_for_start(&host, &spec);
            // Repeat the checks above, because the node may have changed during the wait.
            return if has_started { run(false) } else { Ok(Exit::Done) };
        }
    }
    // Do not upgrade while another cluster's seed is attached. After the reboot, the agent would reject that seed, and
    // the node would be rolled back automatically.
    if let Ok((seed, _)) = host::role_file::load(ROLE_FILE.as_ref(), &host) {
        identity::check(&host, &seed)?;
    }
    if !is_node && let Err(error) = host_report::serve(&spec) {
        return Err(StepError::transient(
            format!("cannot serve this host's upgrade status on port {UPGRADE}: {error}"),
            format!(
                "wait for the automatic retry. If the error persists, run `kindling node network NODE` to find the service that uses port {UPGRADE}"
            ),
        ).into());
    }
    // The proxy must be able to restart on its own port.
    if spec.control_plane().is_some()
        && spec.endpoint.port != UPGRADE
        && let Err(error) = host_report::serve(&spec)
    {
        log::warn!(
            "cannot acknowledge announcements on port {UPGRADE}, so the rollout takes longer: {error}"
        );
    }
    let coordinator = spec.control_plane().map(|_| std::thread::spawn(coordinate));
    let try_node_lock = || {
        let lock = lock("upgrade").inspect_err(|error| eprintln!("kindling: {}", error.with_remedy()));
        lock.ok().map(|lock| -> Box<dyn std::any::Any> { Box::new(lock) })
    };
    loop {
        coordinator.iter().for_each(|it| it.thread().unpark());
        // The previous rollout may have changed the role file.
        let spec = load_spec(ROLE_FILE.as_ref(), &host)?;
        let facts = Facts::gather(&spec, &host).map_err(facts_error)?;
        let upgrader =
            NodeUpgrader { host: &host, spec: &spec, facts: &facts, try_node_lock: &try_node_lock };
        let is_rebooting = upgrader.run();
        if is_rebooting {
            host.sleep(REBOOT_TIMEOUT);
            return Ok(Exit::Done);
        }
        let spec = load_spec(ROLE_FILE.as_ref(), &host)?;
        // If the upgrade was resumed during the delay, the coordinator may have started a drain. Do not exit in that
        // case: no pods would be evicted until the timer restarts this command, but the drain timeout would keep
        // running.
        let is_running = |_| {
            sleep_until_woken(&host, POLL_INTERVAL);
            read_and_record_phase(&host, &spec).is_some_and(|state| state.phase == Phase::Running)
        };
        if !(0..SHUTDOWN_DELAY.as_secs() / POLL_INTERVAL.as_secs()).any(is_running) {
            return Ok(Exit::Done);
        }
    }
}

/// Reads the upgrade state, and saves its phase for the node's metrics.
fn read_and_record_phase(host: &dyn Host, spec: &NodeSpec) -> Option<UpgradeState> {
    let state = upgrade_state(host, spec);
    let phase = serde_json::json!(state.as_ref().map(|state| state.phase));
    if let Err(error) =
        files::write(host, &FileSpec::public(UPGRADE_PHASE, phase.as_str().unwrap_or_default()))
    {
        log::warn!("{error}");
    }
    state
}

/// Waits until the agent has configured this node after its boot, or until a rollback is in progress.
///
/// The systemd unit is not ordered after the agent, because the agent never finishes on a node whose API server is broken.
fn wait_for_agent(host: &dyn Host, spec: &NodeSpec) {
    let is_rollback =
        |state: UpgradeState| state.phase == Phase::Running && state.upgrade_spec.plan.is_rollback();
    let mut next_check = host.now() + ROLLBACK_CHECK_INTERVAL;
    let mut interval = Duration::from_millis(250);
    while systemd::is_activating(host, unit::AGENT) {
        if host.now() >= next_check {
            if upgrade_state(host, spec).is_some_and(is_rollback) {
                return;
            }
            next_check = host.now() + ROLLBACK_CHECK_INTERVAL;
        }
        host.sleep(interval);
        interval = MAX_AGENT_POLL_INTERVAL.min(interval * 2);
    }
}

/// Runs the upgrade coordinator in a loop until the process exits.
///
/// The loop is needed if an upgrade is stopped and then quickly resumed. [`Coordinator::run`] returns when the upgrade
/// stops. The main thread may not notice such a short stop, so the process keeps running. The systemd timer does not
/// start a unit that is still running, so only this loop can restart the coordinator.
fn coordinate() {
    // Create a separate `Host`, because a `Host` is not shared between threads.
    let host = Linux::reusing_connections();
    loop {
        match &load_spec(ROLE_FILE.as_ref(), &host) {
            Ok(spec) => spec
                .control_plane()
                .into_iter()
                .for_each(|role| Coordinator { host: &host, spec, role }.run()),
            Err(error) => log::warn!("{}", error.cause()),
        }
        std::thread::park_timeout(POLL_INTERVAL);
    }
}
