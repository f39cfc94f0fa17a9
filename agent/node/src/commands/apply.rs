//! Implements `kindling apply`: loads the role file, inspects the host, then plans and runs the bootstrap steps.

use std::path::Path;
use std::time::Duration;

use super::follow_ledger;
use super::plan::plan_here;
use super::support::{RoleFileFlag, lock};
use crate::backup::{fence, rejoin, restore};
use crate::bootstrap::plan::plan;
use crate::bootstrap::steps::Action;
use crate::bootstrap::{banner, guestinfo, peer_server, previous_seeds};
use crate::reconfigure::catch_up::{self, CaughtUp};
use crate::rollout::node::{fallback, manifests};
use crate::system::api::{as_kubelet, log_wait};
use crate::system::certificates::renewal;
use crate::system::config::applied;
use crate::system::config::key_history;
use crate::system::console::{Lines, Observer};
use crate::system::facts::{Facts, facts_error};
use crate::system::{console, dhcp, events, identity, image, maintenance, status_record, systemd};
use host::error::StepError;
use host::linux::Linux;
use host::retry::{Attempt, RetryPolicy, wait};
use host::role_file::load_here;
use host::{Host, exists};
use model::error::{CliResult, Exit};
use model::paths::{ROLE_FILE, SEED, SEED_IS_READ, STATUS_FILE};
use model::role::{NodeSpec, emulated};
use model::status::{ConsoleLine, Event, Failure, Moment, State, Status, StepState, step_id};
use model::text::input::Report;

#[derive(Debug, clap::Args)]
#[group(id = "apply-options")]
pub struct Options {
    #[command(flatten)]
    pub role_file: RoleFileFlag,
    /// Print what would be done; change nothing
    #[arg(long)]
    pub dry_run: bool,
}

impl Options {
    pub fn run(&self) -> CliResult {
        if self.dry_run { plan_here(self.role_file.path(), true) } else { run(self.role_file.path()) }
    }
}

/// Bootstraps this node as its role file specifies.
pub fn run(role_file: &Path) -> CliResult {
    let host = Linux::default();
    let mut lines = Lines::new();
    let _lock = lock("apply")?;
    if let Err(error) = fallback::restore_slot(&host) {
        log::warn!("{error}");
    }
    // Do this before loading the role file: if the file is refused, the operator must be able to boot with a
    // previous seed.
    if let Err(error) = previous_seeds::forget(&host) {
        log::warn!("{error}");
    }
    if role_file == Path::new(ROLE_FILE) {
        key_history::override_seed(&host)?;
    }
    if role_file == Path::new(ROLE_FILE) && applied::override_seed(&host)? {
        console::print("kindling: rebooting to use the network settings of the rescue seed");
        host.run(&systemd::reboot()).map_err(StepError::from)?;
        return Ok(Exit::Running);
    }
    let mut spec = match load_here(role_file, &host) {
        Ok((spec, warnings)) => {
            if !warnings.problems.is_empty() {
                log::warn!("{warnings}");
            }
            spec
        }
        Err(report) => return Ok(bad_role_file(&host, &mut lines, &report)),
    };
    if let Err(error) = sync_seed(&host) {
        log::warn!("{error}");
    }
    // Add jitter after a failure. Otherwise all nodes of an overloaded cluster would retry at the same time.
    if status_record::load(&host).is_ok_and(|s| s.is_some_and(|s| s.state == State::Failed)) {
        host.sleep(Duration::from_secs_f64(3.0 * host.random()));
    }
    // A seed from another cluster is reported later, by preflight. The code before preflight uses `accepted`, so
    // that it never acts on such a seed.
    let accepted = identity::accepted(&host, spec.clone()).ok();
    // Start the peer server early, because other nodes wait for its response.
    if let Some(spec) = &accepted
        && let Err(error) = peer_server::open(spec, Path::new("/"))
    {
        log::warn!(
            "cannot start the peer server on port {}: {error}. Other nodes query that server to check whether this node already belongs to a cluster",
            model::ports::WAITING_ROOM
        );
    }
    // Recover from an interrupted certificate renewal here, because the next renewal may be a day away.
    if let Err(error) = renewal::restore_certs(&host) {
        log::warn!("{error}");
    }
    if let Err(error) = manifests::restore_manifests(&host) {
        log::warn!("{error}");
    }
    // Finish a pending snapshot restore before anything else starts etcd.
    if let Some(spec) = &accepted
        && let Err(error) = restore::finish(&host, spec, &mut |what| log::info!("waiting: {what}"))
    {
        let cause = format!("cannot finish the pending snapshot restore: {error}");
        return Err(StepError { cause, ..error }.into());
    }
    fence::check(&host)?;
    if let Some(spec) = &accepted {
        rejoin::finish(&host, spec, &mut log_wait)?;
    }
    wait_for_lease(&mut spec, &host);
    let facts = facts(&spec, &host).map_err(facts_error)?;
    let is_own_seed = role_file == Path::new(ROLE_FILE) && identity::check(&host, &spec).is_ok();
    match is_own_seed.then(|| catch_up::run(&host, &emulated::suit(spec.clone(), facts.emulated), &facts)) {
        None | Some(Ok(CaughtUp::Unchanged)) => {}
        Some(Ok(CaughtUp::Changed)) => spec = load_here(role_file, &host)?.0,
        Some(Ok(CaughtUp::NeedsReboot)) => {
            console::print("kindling: rebooting to use the applied configuration");
            host.run(&systemd::reboot()).map_err(StepError::from)?;
            return Ok(Exit::Running);
        }
        Some(Err(error)) => log::warn!("cannot adopt the applied configuration: {error}"),
    }
    if let Some(container) = &facts.container {
        log::info!(
            "this node runs in a system container ({container}): kernel modules, swap and global sysctls are managed by the container's host"
        );
    }
    if facts.emulated {
        log::info!("this node's CPU is emulated: using longer timeouts for the node and its components");
    }
    let spec = emulated::suit(spec, facts.emulated);
    guestinfo::running(&host);
    banner::running(&host, &spec, facts.image.as_ref());
    let steps = plan(&spec, &facts);
    // Start the VIP conflict probe in the background: it takes three seconds and depends on no earlier step.
    for step in &steps {
        if let Action::VipFree(vip_check) = &step.action {
            host.ask_link_ahead(&vip_check.interface, vip_check.addresses());
        }
    }
    let status = crate::bootstrap::apply::apply(
        &spec,
        &facts,
        &steps,
        &host,
        &mut UncordonWhenReady { lines, host: &host, spec: &spec },
    );
    if status.state == State::Done {
        follow_ledger::after_boot(&host, &spec);
    }
    guestinfo::finished(&host, &status);
    banner::finished(&host, &status);
    report_to_cluster(&host, &spec, &status);
    Ok(status.exit_code())
}

/// Records the result as an Event.
fn report_to_cluster(host: &dyn Host, spec: &NodeSpec, status: &Status) {
    if let Some(Failure { step, cause, .. }) = &status.failure {
        return events::record(host, spec, "AgentFailed", &format!("step {step} failed: {cause}"));
    }
    let changed: Vec<&str> =
        status.steps.iter().filter(|it| it.state == StepState::Done).map(|it| it.id.as_str()).collect();
    if !changed.is_empty() {
        events::record(
            host,
            spec,
            "Configured",
            &format!("the agent has run these steps: {}", changed.join(", ")),
        );
    }
}

/// Prints the progress, and reverts the cordon of a requested reboot as soon as the Node is Ready. The later steps wait
/// for cluster DNS, which may have no other node to run on.
struct UncordonWhenReady<'a> {
    lines: Lines,
    host: &'a dyn Host,
    spec: &'a NodeSpec,
}

impl Observer for UncordonWhenReady<'_> {
    fn on_line(&mut self, line: &ConsoleLine) {
        self.lines.on_line(line);
        if line.step == step_id::READY && matches!(line.event, Event::Done { .. } | Event::Unchanged { .. }) {
            uncordon(self.host, self.spec);
        }
    }
}

fn uncordon(host: &dyn Host, spec: &NodeSpec) {
    let Ok(api) = as_kubelet(host, spec) else { return };
    let attempt =
        || maintenance::uncordon(&api, spec.name.as_str(), Some(&maintenance::boot_id(host))).into();
    match wait(host, RetryPolicy::seconds(60), &mut log_wait, attempt, "") {
        Ok(true) => events::record(host, spec, "Uncordoned", "uncordoned the node after its reboot"),
        Ok(false) => {}
        Err(error) => log::warn!("cannot check whether this node must be uncordoned: {error}"),
    }
}

/// Flushes the files that cloud-init wrote from the seed to disk, so that they survive a power failure. cloud-init does
/// not flush these files, and does not write them again on the next boot.
fn sync_seed(host: &dyn Host) -> Result<(), StepError> {
    if exists(host, SEED)? && !exists(host, SEED_IS_READ)? {
        host.sync();
        let mark = Path::new(SEED_IS_READ);
        host.write(mark, b"read\n", 0o644).map_err(|error| StepError::file("write", mark, &error))?;
    }
    Ok(())
}

/// Ignores a timeout, because preflight reports a missing lease.
fn wait_for_lease(spec: &mut NodeSpec, host: &dyn Host) {
    if spec.network.address.is_dhcp() {
        let attempt = || {
            host::dhcp::lease(host, spec)
                .map_or_else(|| Attempt::not_yet(dhcp::no_lease(spec)), Attempt::Ready)
        };
        spec.lease = wait(host, RetryPolicy::seconds(60), &mut log_wait, attempt, "").ok();
    }
}

/// Collects the information about this host that is needed to plan the bootstrap steps. Waits up to a minute for the
/// node's IP address to appear on a network interface.
fn facts(spec: &NodeSpec, host: &dyn Host) -> std::io::Result<Facts> {
    let mut last = Facts::gather(spec, host)?;
    if !spec.network.address.is_dhcp() && last.interface_of(spec.address()).is_none() {
        let retry_policy = RetryPolicy { longest: Duration::from_secs(1), ..RetryPolicy::seconds(60) };
        let address = spec.address();
        // Ignore a timeout: preflight reports a missing address.
        let _ = wait(
            host,
            retry_policy,
            &mut |what| log::info!("waiting: {what}"),
            || match Facts::gather(spec, host) {
                Ok(facts) => {
                    let there = facts.interface_of(address).is_some();
                    last = facts;
                    if there {
                        Attempt::Ready(())
                    } else {
                        Attempt::not_yet(format!("no network interface has the address {address} yet"))
                    }
                }
                Err(error) => Attempt::not_yet(error.to_string()),
            },
            "",
        );
    }
    Ok(last)
}

/// Reports an invalid role file like any other failure: on the console, in the journal and in the status file.
fn bad_role_file(host: &dyn Host, lines: &mut Lines, report: &Report) -> Exit {
    let cause = report.to_string();
    let remedy =
        "run `kindling render` again and boot the node with the new seed; nothing was changed on this node"
            .to_owned();
    let node = host.hostname();
    let line = ConsoleLine {
        n: 0,
        total: 0,
        step: node.clone(),
        event: Event::Failed { cause: cause.clone(), remedy: remedy.clone() },
    };
    lines.on_line(&line);
    // A manual run must not change this node's recorded status.
    if !systemd_journal_logger::connected_to_journal() {
        return Exit::Config;
    }
    // Keep the history of previous runs in the status file. If the file is unreadable, do not overwrite it.
    let before = status_record::load(host);
    let is_known = before.is_ok();
    let mut status = Status::begin(before.ok().flatten(), node, String::new(), host.wall_clock());
    status.state = State::Failed;
    status.image = image::running(host);
    status.failure = Some(Failure { step: "role-file".into(), cause, remedy, retry: false });
    status.remember(Moment::new(status.runs, host.clock(), &line));
    if let (true, Ok(text)) = (is_known, serde_json::to_string_pretty(&status)) {
        let _ = host.write(Path::new(STATUS_FILE), text.as_bytes(), 0o644);
    }
    guestinfo::finished(host, &status);
    banner::finished(host, &status);
    Exit::Config
}
