//! Runs the VIP watcher, a process that adjusts this node's VRRP priority according to the node's health.
//!
//! Background threads check this node's health, read keepalived's state changes and poll the cluster's list of API
//! servers. The main thread computes the weight, a number that keepalived adds to the node's VRRP priority, and writes
//! it to keepalived's track file.

use std::fs::OpenOptions;
use std::io::{BufRead, BufReader, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::stat::Mode;

use sd_notify::NotifyState;

use super::config::Config;
use super::handover::{self, STANDBY_WEIGHT};
use super::health::{Health, Outcome, Rules};
use super::probe::Probe;
use super::stall::Stall;
use super::weight::weight;
use super::{learn, sessions};
use crate::system::console;
use crate::system::vip_state::State;
use host::Host;
use host::link::Link;
use host::linux::Linux;
use model::paths::{FIFO, VIP_LEAVES, WATCHER_FILE, WATCHER_FOLDER, WEIGHT_FILE};
use model::role::types::ProxyKind;
use model::status::{VipMove, vip_line};

/// The maximum number of VIP moves (to or from this node) that are recorded in the saved [`State`].
const MAX_MOVES: usize = 64;
/// The VIP counts as flapping if it moves to this node this many times within [`FLAP_WINDOW_SECS`].
///
/// Flapping indicates a problem with the nodes or their network, and every move drops all API connections.
const FLAP_THRESHOLD: usize = 5;
const FLAP_WINDOW_SECS: f64 = 60.0;
/// The minimum time between two warnings about a flapping VIP.
const WARNING_INTERVAL_SECS: f64 = 600.0;
/// How long a health check result may be overdue before this process counts as hung.
///
/// The process then stops sending watchdog notifications, so systemd restarts it.
const WATCHDOG_GRACE: Duration = Duration::from_secs(5);

enum Event {
    Checked(Outcome),
    /// keepalived entered the MASTER state (`true`) or another state (`false`).
    Master(bool),
    /// Whether this node must leave the VIP to a host outside its VRRP group.
    Standby(bool),
}

/// Runs the VIP watcher until the process is killed. `ca_file` is the path of the cluster's CA certificate.
pub fn run(ca_file: &Path) -> io::Result<()> {
    let other = |error: String| io::Error::other(error);
    let config = fs::read_to_string(WATCHER_FILE)?;
    let config: Config =
        toml::from_str(&config).map_err(|error| other(format!("{WATCHER_FILE}: {error}")))?;
    let ca = fs::read_to_string(ca_file)?;
    fs::create_dir_all(WATCHER_FOLDER)?;
    // keepalived reads a missing file as 0, which means healthy.
    let stands_by = config.handover.is_some() && State::load().master_since.is_none();
    if stands_by {
        ensure_weight(STANDBY_WEIGHT)?;
    } else if !Path::new(WEIGHT_FILE).exists() {
        ensure_weight(weight(false, None))?;
    }
    if let Some(servers) = config.servers {
        if servers.proxy == ProxyKind::Haproxy {
            let ca = ca.clone();
            thread::spawn(move || sessions::run(&ca));
        }
        let ca = ca.clone();
        thread::spawn(move || learn::run(&servers, &ca));
    }
    let (Some(check_what), Some(address)) = (config.check, config.address) else { run_watchdog_only() };
    let rules = Rules::of(check_what);
    let mut probe = Probe::new(check_what, address, rules, &ca).map_err(|error| other(error.to_string()))?;

    let (send, receive) = channel();
    let states = send.clone();
    thread::spawn(move || listen(&states));
    if let Some(settings) = config.handover {
        let (link, send) = (Link::at(settings.address)?, send.clone());
        thread::spawn(move || {
            handover::run(settings, &link, stands_by, |it| _ = send.send(Event::Standby(it)))
        });
    }
    thread::spawn(move || check(&mut probe, &send));
    decide(&receive, rules, Stall::new(check_what), stands_by)
}

/// Sends systemd watchdog notifications forever, and runs no health checks.
///
/// Used if this is the only node that can own the VIP: failover is impossible, so health checks would have no effect. A
/// background thread still updates the backends of the API server proxy (HAProxy or nginx).
fn run_watchdog_only() -> ! {
    notify(NotifyState::Ready);
    loop {
        notify(NotifyState::Watchdog);
        thread::sleep(Duration::from_secs(1));
    }
}

fn check(probe: &mut Probe, send: &Sender<Event>) {
    while send.send(Event::Checked(probe.check())).is_ok() {}
}

/// Reads keepalived's state changes from its FIFO and sends them to the main thread, in an endless loop.
///
/// The FIFO is reopened after an error, or if it was removed or replaced.
fn listen(send: &Sender<Event>) {
    loop {
        if let Err(error) = read_fifo(send) {
            log::warn!("cannot read keepalived's state from {FIFO}: {error}");
        }
        thread::sleep(Duration::from_millis(200));
    }
}

/// Reads state changes from keepalived's notification FIFO and sends them to the main thread. Returns when the FIFO is
/// removed or replaced.
fn read_fifo(send: &Sender<Event>) -> io::Result<()> {
    // Create the FIFO here, because keepalived deletes a FIFO that it created itself when it exits.
    if !fs::metadata(FIFO).is_ok_and(|m| m.file_type().is_fifo()) {
        nix::unistd::mkfifo(FIFO, Mode::S_IRUSR | Mode::S_IWUSR)?;
    }
    // Also open for writing, so that reads do not return EOF when keepalived exits.
    let file = OpenOptions::new().read(true).write(true).open(FIFO)?;
    let number = file.metadata()?.ino();
    let mut lines = BufReader::new(&file);
    loop {
        let mut ready = [PollFd::new(file.as_fd(), PollFlags::POLLIN)];
        if !lines.buffer().is_empty() || poll(&mut ready, PollTimeout::from(1000u16))? > 0 {
            let mut line = String::new();
            lines.read_line(&mut line)?;
            if let Some(master) = becomes_master(line.trim_end()) {
                let _ = send.send(Event::Master(master));
            }
        } else if fs::metadata(FIFO).map(|m| m.ino()).ok() != Some(number) {
            return Ok(());
        }
    }
}

/// Parses a keepalived notification such as `INSTANCE "kang" MASTER 100`, and returns whether the new state is MASTER.
///
/// Returns `None` if the line is not a state change.
fn becomes_master(line: &str) -> Option<bool> {
    let mut words = line.rsplit(' ');
    let (_, state) = (words.next()?, words.next()?);
    match state {
        "MASTER" => Some(true),
        "BACKUP" | "FAULT" | "STOP" => Some(false),
        _ => None,
    }
}

fn decide(receive: &Receiver<Event>, rules: Rules, mut stall: Stall, mut stands_by: bool) -> io::Result<()> {
    let mut state = State::load();
    let mut health = Health::new(rules, state.healthy);
    let mut checked = now();
    let mut before = state.clone();
    notify(NotifyState::Ready);
    loop {
        // Write the weight before logging and saving, because the weight is urgent. Until a new MASTER has its priority
        // bonus, a previous MASTER that resumes from a pause can take the VIP back.
        let master = state.master_since.map(|since| Duration::from_secs_f64((now() - since).max(0.0)));
        let leaves = Path::new(VIP_LEAVES).exists();
        let is_eligible = stall.is_eligible(health.healthy, master.is_some(), Instant::now());
        let weight = weight(is_eligible && !leaves, master.filter(|_| !leaves));
        ensure_weight(if stands_by { STANDBY_WEIGHT } else { weight })?;
        if state != before {
            state.log_changes_since(&before);
            state.save()?;
            before = state.clone();
        }
        match receive.recv_timeout(Duration::from_millis(250)) {
            Ok(Event::Checked(outcome)) => {
                checked = now();
                stall.record(outcome, Instant::now());
                if health.record(outcome) {
                    state.healthy = Some(health.healthy);
                }
            }
            Ok(Event::Master(holds)) => state.become_master(holds),
            Ok(Event::Standby(it)) => stands_by = it,
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                return Err(io::Error::other("a background thread of the VIP watcher exited unexpectedly"));
            }
        }
        if now() - checked < (rules.extended_timeout + WATCHDOG_GRACE).as_secs_f64() {
            notify(NotifyState::Watchdog);
        }
    }
}

impl State {
    fn become_master(&mut self, holds: bool) {
        if holds == self.master_since.is_some() {
            return;
        }
        let clock = Linux::default().clock();
        self.master_since = holds.then_some(clock.up);
        self.moves.push(VipMove { at: clock.at, up: clock.up, holds });
        self.moves.drain(..self.moves.len().saturating_sub(MAX_MOVES));
    }

    /// Logs health changes and VIP moves to the journal. VIP moves are also printed on the console.
    fn log_changes_since(&mut self, before: &Self) {
        if let Some(healthy) = self.healthy.filter(|_| self.healthy != before.healthy) {
            log::info!("this node is {}healthy", if healthy { "" } else { "not " });
        }
        let Some(last) = self.moves.last().filter(|_| self.moves != before.moves) else { return };
        let (up, line) = (last.up, vip_line(last.holds));
        log::info!("{line}");
        console::print(line);
        if let Some(line) = self.flapping_warning(up) {
            log::warn!("{line}");
            console::print(&line);
        }
    }

    /// Returns a warning if the VIP is flapping, at most once every [`WARNING_INTERVAL_SECS`].
    fn flapping_warning(&mut self, now: f64) -> Option<String> {
        let acquired = self.moves.iter().filter(|one| one.holds && now - one.up < FLAP_WINDOW_SECS).count();
        if acquired < FLAP_THRESHOLD
            || self.last_flap_warning.is_some_and(|at| now - at < WARNING_INTERVAL_SECS)
        {
            return None;
        }
        self.last_flap_warning = Some(now);
        Some(format!(
            "kindling-watcher: the VIP is flapping: it moved to this node {acquired} times within {FLAP_WINDOW_SECS} s, and each move dropped all connections to \
             the API | remedy: assign dedicated CPUs to each node that can own the VIP. If the nodes must share CPUs, \
             increase advert_ms under [vrrp] in cluster.toml, then run `kindling apply`"
        ))
    }
}

/// Writes `weight` to keepalived's track file, unless the file already contains that value.
///
/// Every call reads the file, because keepalived may have overwritten it. keepalived 2.2.8 does so at startup if
/// keepalived.conf contains the `init_file` option, which previous Kindling versions set.
///
/// The file is not truncated before the write, so keepalived never reads an empty file.
fn ensure_weight(weight: i32) -> io::Result<()> {
    let text = format!("{weight:4}\n");
    if fs::read(WEIGHT_FILE).is_ok_and(|current| current == text.as_bytes()) {
        return Ok(());
    }
    let mut file = OpenOptions::new().create(true).truncate(false).write(true).open(WEIGHT_FILE)?;
    file.write_all(text.as_bytes())?;
    file.set_len(text.len() as u64)
}

/// Returns the seconds since boot, including time spent suspended.
fn now() -> f64 {
    Linux::default().clock().up
}

/// systemd restarts the process if it gets no watchdog notification within `WatchdogSec`, so an error needs no handling.
fn notify(state: NotifyState<'_>) {
    let _ = sd_notify::notify(&[state]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flapping_vip_warning_is_rate_limited() {
        let mut state = State::default();
        let moved = |state: &mut State, up: f64| {
            state.moves.push(VipMove { at: up, up, holds: true });
            state.moves.push(VipMove { at: up, up: up + 0.1, holds: false });
            state.flapping_warning(up)
        };
        // One move every twenty seconds is not flapping: a node that reboots or freezes can cause that.
        assert!((0..20).all(|n| moved(&mut state, f64::from(n) * 20.0).is_none()));
        let warnings: Vec<String> =
            (0..200).filter_map(|n| moved(&mut state, 1000.0 + f64::from(n) * 4.0)).collect();
        assert_eq!(warnings.len(), 2, "{warnings:?}");
        assert!(
            warnings[0].contains("moved to this node 5 times within 60 s")
                && warnings[0].contains("advert_ms"),
            "{warnings:?}"
        );
    }

    #[test]
    fn keepalived_state_lines_are_parsed() {
        for (line, master) in [
            ("INSTANCE \"kang\" MASTER 170", Some(true)),
            ("INSTANCE \"kang\" BACKUP 100", Some(false)),
            ("INSTANCE \"kang\" FAULT 100", Some(false)),
            ("INSTANCE \"kang\" STOP 100", Some(false)),
            ("INSTANCE \"kang\" MASTER_RX_LOWER_PRI 100", None),
            ("", None),
        ] {
            assert_eq!(becomes_master(line), master, "{line}");
        }
    }
}
