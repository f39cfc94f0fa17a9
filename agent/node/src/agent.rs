//! The agent's run on a real machine: from the role file to the exit code.

use std::fs::{File, OpenOptions};
use std::io::{Read, Write};
use std::path::Path;
use std::time::Duration;

use nix::fcntl::{Flock, FlockArg};

use crate::apply::{self, Observer};
use crate::console::Lines;
use crate::facts::Facts;
use crate::plan::plan;
use crate::reset::Reset;
use crate::step::Action;
use crate::{banner, certs, guestinfo, identity, left_behind, snapshots, upgrade};
use host::error::StepError;
use host::linux::Linux;
use host::retry::{Attempt, Patience, wait};
use host::role_file::{load, load_here, restore_keys};
use host::{Command, Host, exists};
use model::paths::{LOCK, ROLE_FILE, SEED, SEED_IS_READ, STATUS_FILE, unit};
use model::role::{NodeSpec, emulated};
use model::status::{ConsoleLine, Event, Failure, Moment, State, Status, exit};
use model::text::input::Report;

/// Seconds for which a timer's command waits for the machine's lock.
const LOCK_WITHIN: u64 = 600;
const WHEN_IT_IS_DONE: &str = "try again when it is done; what a unit or a timer began is tried again by it";

/// Takes the machine's lock for `kindling COMMAND`, or prints why it cannot. Each command that changes the machine has the
/// lock while it runs: the agent's run, a renewal of certificates, a reset. It is not waited for.
pub fn lock(command: &str) -> Option<Flock<File>> {
    let lock = lock_at(Path::new(LOCK), command);
    lock.inspect_err(|error| eprintln!("kindling: {error}\n  remedy: {}", error.remedy)).ok()
}

/// As [`lock`], for the commands of timers, which wait for it: timers that are overdue all elapse at once, and the next try of a renewal
/// would be a day later.
pub fn lock_in_turn(host: &dyn Host, command: &str) -> Result<Flock<File>, StepError> {
    await_lock(host, Path::new(LOCK), command, &mut |line| eprintln!("waiting: {line}"))
}

fn await_lock(
    host: &dyn Host,
    path: &Path,
    command: &str,
    waiting: &mut dyn FnMut(&str),
) -> Result<Flock<File>, StepError> {
    let attempt = || match lock_at(path, command) {
        Ok(lock) => Attempt::Ready(lock),
        Err(error) => Attempt::not_yet(error.cause),
    };
    wait(host, Patience::seconds(LOCK_WITHIN), waiting, attempt, WHEN_IT_IS_DONE)
}

/// Prints why a command failed and what helps, and returns its exit code.
pub fn failed(error: &StepError) -> u8 {
    eprintln!("kindling: {error}\n  remedy: {}", error.remedy);
    if error.retry { exit::FAILED } else { exit::CONFIG }
}

/// This machine's spec for a command; or the exit code, after every error in the role file was printed.
pub fn spec_here(role_file: &Path, host: &dyn Host) -> Result<NodeSpec, u8> {
    match load_here(role_file, host) {
        Ok((spec, _)) => {
            let spec = identity::accepted(host, spec).map_err(|error| failed(&error))?;
            Ok(emulated::suit(spec, host::emulated::here()))
        }
        Err(report) => {
            eprintln!("{report}");
            Err(exit::CONFIG)
        }
    }
}

fn lock_at(path: &Path, command: &str) -> Result<Flock<File>, StepError> {
    let file = OpenOptions::new().create(true).truncate(false).read(true).write(true).open(path);
    let file = file.map_err(|error| StepError::file("open", path, &error))?;
    match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
        Ok(lock) => {
            // The name is only for the message of another command.
            let mut file: &File = &lock;
            let _ = file.set_len(0).and_then(|()| file.write_all(command.as_bytes()));
            Ok(lock)
        }
        Err((mut file, _)) => {
            let mut holder = String::new();
            let _ = file.read_to_string(&mut holder);
            Err(StepError::passing(
                format!(
                    "`kindling {holder}` runs on this machine, and changes it: `kindling {command}` must wait"
                ),
                WHEN_IT_IS_DONE,
            ))
        }
    }
}

/// Brings this machine up as its role file says; returns the exit code.
pub fn run(role_file: &Path) -> u8 {
    let host = Linux::default();
    let mut lines = Lines::new();
    let Some(_lock) = lock("apply") else { return exit::FAILED };
    if let Err(error) = upgrade::restore_slot(&host) {
        log::warn!("{error}");
    }
    // Before the role file can be refused.
    if let Err(error) = crate::previous_seeds::forget(&host) {
        log::warn!("{error}");
    }
    let spec = match load_here(role_file, &host) {
        Ok((spec, warnings)) => {
            if !warnings.problems.is_empty() {
                log::warn!("{warnings}");
            }
            spec
        }
        Err(report) => return bad_role_file(&host, &mut lines, &report),
    };
    if let Err(error) = keep_seed(&host) {
        log::warn!("{error}");
    }
    // After a failure all nodes of a starved cluster would come back at the same moment.
    if apply::earlier(&host).is_ok_and(|s| s.is_some_and(|s| s.state == State::Failed)) {
        host.sleep(Duration::from_secs_f64(3.0 * host.random()));
    }
    // Preflight reports a seed of another cluster. Nothing before it may act on that seed.
    let accepted = identity::accepted(&host, spec.clone()).ok();
    // At once, as other machines wait for the answer.
    if let Some(spec) = &accepted
        && let Err(error) = crate::waiting_room::open(spec, Path::new("/"))
    {
        log::warn!(
            "port {} does not answer whether this machine is new: {error}",
            model::ports::WAITING_ROOM
        );
    }
    // The next renewal may be a day away.
    if let Err(error) = certs::put_back(&host) {
        log::warn!("{error}");
    }
    if let Err(error) = upgrade::put_back(&host) {
        log::warn!("{error}");
    }
    // Before anything else starts etcd.
    if let Some(spec) = &accepted
        && let Err(error) = snapshots::finish(&host, spec, &mut |what| log::info!("waiting: {what}"))
    {
        let cause = format!("the restore of a snapshot is not done: {error}");
        return failed(&StepError { cause, ..error });
    }
    let facts = match facts(&spec, &host) {
        Ok(facts) => facts,
        Err(error) => {
            eprintln!("kindling: cannot read this machine's facts: {error}");
            return exit::FAILED;
        }
    };
    if let Some(container) = &facts.container {
        log::info!(
            "this node runs in a system container ({container}): modules, swap and global sysctls are the host's"
        );
    }
    if facts.emulated {
        log::info!("this machine's processor is emulated: it gets more time, and so do its components");
    }
    let spec = emulated::suit(spec, facts.emulated);
    guestinfo::running(&host);
    banner::running(&host, &spec, facts.image.as_ref());
    let steps = plan(&spec, &facts);
    // The question takes three seconds, and needs no step before it.
    for step in &steps {
        if let Action::VipFree(question) = &step.action {
            host.ask_link_ahead(&question.interface, question.addresses());
        }
    }
    let status = apply::apply(&spec, &facts, &steps, &host, &mut lines);
    guestinfo::ended(&host, &status);
    banner::ended(&host, &status);
    status.exit_code()
}

/// Has what cloud-init wrote outlive a power cut. It writes once what the seed has, and syncs nothing.
fn keep_seed(host: &dyn Host) -> Result<(), StepError> {
    if exists(host, SEED)? && !exists(host, SEED_IS_READ)? {
        host.sync();
        let mark = Path::new(SEED_IS_READ);
        host.write(mark, b"read\n", 0o644).map_err(|error| StepError::file("write", mark, &error))?;
    }
    Ok(())
}

/// The machine's facts; the network has a minute to give this machine its address.
fn facts(spec: &NodeSpec, host: &dyn Host) -> std::io::Result<Facts> {
    let mut last = Facts::gather(spec, host)?;
    if last.interface_of(spec.address()).is_none() {
        let patience = Patience { longest: Duration::from_secs(1), ..Patience::seconds(60) };
        let address = spec.address();
        // Preflight reports whether the address came.
        let _ = wait(
            host,
            patience,
            &mut |what| log::info!("waiting: {what}"),
            || match Facts::gather(spec, host) {
                Ok(facts) => {
                    let there = facts.interface_of(address).is_some();
                    last = facts;
                    if there {
                        Attempt::Ready(())
                    } else {
                        Attempt::not_yet(format!("no interface has {address} yet"))
                    }
                }
                Err(error) => Attempt::not_yet(error.to_string()),
            },
            "",
        );
    }
    Ok(last)
}

/// Reports a wrong role file as any other failure: on the console, in the journal, in the status file.
fn bad_role_file(host: &dyn Host, lines: &mut Lines, report: &Report) -> u8 {
    let cause = report.to_string();
    let remedy = "nothing was changed on this machine; render the seed again and boot with it".to_owned();
    let node = host.hostname();
    let line = ConsoleLine {
        n: 0,
        total: 0,
        step: node.clone(),
        event: Event::Failed { cause: cause.clone(), remedy: remedy.clone() },
    };
    lines.tell(&line);
    // A trial by hand does not change this machine's state.
    if !systemd_journal_logger::connected_to_journal() {
        return exit::CONFIG;
    }
    // A wrong role file must not cost the record of earlier runs, nor one that cannot be read now.
    let before = apply::earlier(host);
    let is_known = before.is_ok();
    let mut status = Status::begin(before.ok().flatten(), node, String::new(), host.wall_clock());
    status.state = State::Failed;
    status.image = crate::image::running(host);
    status.failure = Some(Failure { step: "role-file".into(), cause, remedy, retry: false });
    status.remember(Moment::new(status.runs, host.clock(), &line));
    if let (true, Ok(text)) = (is_known, serde_json::to_string_pretty(&status)) {
        let _ = host.write(Path::new(STATUS_FILE), text.as_bytes(), 0o644);
    }
    guestinfo::ended(host, &status);
    banner::ended(host, &status);
    exit::CONFIG
}

/// `kindling status`: prints the record, waiting for its end if asked to.
pub fn status(json: bool, wait_seconds: Option<u64>) -> u8 {
    let host = Linux::default();
    let deadline = Duration::from_secs(wait_seconds.unwrap_or(0));
    loop {
        let status = match apply::earlier(&host) {
            Ok(status) => status,
            Err(error) => return failed(&error),
        };
        let over = host.now() >= deadline;
        match status {
            Some(mut status)
                if over
                    || status.state == State::Done
                    || status.failure.as_ref().is_some_and(|f| !f.retry) =>
            {
                if json {
                    status.vip = crate::watcher::moves();
                    println!(
                        "{}",
                        serde_json::to_string_pretty(&status)
                            .expect("a status has only types that JSON knows")
                    );
                } else {
                    print!("{status}");
                }
                return status.exit_code();
            }
            None if over => {
                eprintln!(
                    "kindling: {STATUS_FILE} is not there: the agent has not run on this machine\n  remedy: `systemctl status kindling cloud-init` says why"
                );
                return exit::NEVER_RAN;
            }
            _ => host.sleep(Duration::from_millis(500)),
        }
    }
}

/// `kindling reset`: without `yes` it only prints what would be done.
pub fn reset(reset: &Reset, yes: bool) -> u8 {
    let host = Linux::default();
    let spec = match load(&reset.role_file) {
        Ok((spec, _)) => {
            let spec = match identity::accepted(&host, spec.clone()) {
                Ok(accepted) => accepted,
                // A forced reset contacts no cluster, so it needs no matching keys.
                Err(_) if reset.force => spec,
                Err(error) => return failed(&error),
            };
            let mut spec = emulated::suit(spec, host::emulated::here());
            // Missing keys were removed by an earlier reset that was interrupted, and its later parts need none.
            restore_keys(&mut spec, &host);
            spec
        }
        Err(report) => {
            eprintln!("{report}");
            return exit::CONFIG;
        }
    };
    if !yes {
        return match crate::reset::describe(&spec, &host, reset.force) {
            Ok(parts) => {
                println!("{parts}nothing was done: add --yes to do it");
                exit::USAGE
            }
            Err(error) => failed(&error),
        };
    }
    // An agent that still brings this node up would undo it. It has the lock until it has stopped.
    if let Err(error) = host.run(&Command::new("systemctl", ["stop", unit::AGENT])) {
        return failed(&error.into());
    }
    let Some(_lock) = lock("reset") else { return exit::FAILED };
    match reset.run(&spec, &host, &mut |line| println!("{line}")) {
        Ok(()) => {
            println!("{} is reset; a reboot clears what kube-proxy left in the firewall", spec.name);
            exit::DONE
        }
        Err(error) => failed(&error),
    }
}

/// `kindling may-start`: the exit code tells the unit of the kubelet or of etcd whether to go on. What cannot be known is no reason to stay off.
pub fn may_start() -> u8 {
    let host = Linux::default();
    // A join goes through states that look the same.
    if !apply::earlier(&host).is_ok_and(|status| status.is_some_and(|status| status.has_joined())) {
        return exit::DONE;
    }
    let Ok((spec, _)) = load_here(Path::new(ROLE_FILE), &host) else { return exit::DONE };
    // A refused seed must not keep the cluster's own components from starting.
    let Ok(spec) = identity::accepted(&host, spec) else { return exit::DONE };
    match left_behind::check(&host, &spec).and_then(|()| upgrade::keep_up(&host, &spec)) {
        Err(error) if !error.retry => failed(&error),
        Err(error) => {
            eprintln!("kindling: {error}; the unit starts all the same");
            exit::DONE
        }
        Ok(()) => exit::DONE,
    }
}

/// `kindling plan` on a node: its own role file and its own facts.
pub fn plan_here(role_file: &Path, short: bool) -> u8 {
    let spec = match load_here(role_file, &Linux::default()) {
        Ok((spec, _)) => spec,
        Err(report) => {
            eprintln!("{report}");
            return exit::CONFIG;
        }
    };
    if let Err(error) = identity::check(&Linux::default(), &spec) {
        eprintln!("kindling: warning: preflight would fail: {error}");
    }
    match Facts::gather(&spec, &Linux::default()) {
        Ok(facts) => {
            let spec = emulated::suit(spec, facts.emulated);
            crate::show::print_plan(&spec, &facts, short);
            exit::DONE
        }
        Err(error) => {
            eprintln!("kindling: cannot read this machine's facts: {error}");
            exit::FAILED
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_command_at_a_time_changes_the_machine_and_the_other_says_which() {
        let path = std::env::temp_dir().join(format!("kindling-lock-{}", std::process::id()));
        let renewal = lock_at(&path, "certs renew").expect("it is free");
        let error = lock_at(&path, "reset").expect_err("a renewal has it");
        assert!(
            error.retry && error.cause.starts_with("`kindling certs renew` runs on this machine"),
            "{error}"
        );
        drop(renewal);
        let reset = lock_at(&path, "reset").expect("it is free again");
        let error = lock_at(&path, "apply").expect_err("a reset has it");
        assert!(error.cause.starts_with("`kindling reset` runs on this machine"), "{error}");
        drop(reset);
        std::fs::remove_file(&path).expect("it was made here");
    }

    #[test]
    fn a_timer_that_meets_another_goes_on_after_it_and_does_not_wait_for_ever() {
        let host = host::fake::Fake::new();
        let path = std::env::temp_dir().join(format!("kindling-timers-{}", std::process::id()));
        let mut snapshot = lock_at(&path, "snapshot now").ok();
        let mut ends_it = |line: &str| {
            assert!(line.starts_with("`kindling snapshot now` runs on this machine"), "{line}");
            snapshot = None;
        };
        let _renewal = await_lock(&host, &path, "certs renew", &mut ends_it).expect("the snapshot has ended");
        let error = await_lock(&host, &path, "snapshot now", &mut |_| ()).expect_err("the renewal goes on");
        assert!(error.retry && error.cause.ends_with("must wait (waited 600 s)"), "{error}");
        std::fs::remove_file(&path).expect("it was made here");
    }
}
