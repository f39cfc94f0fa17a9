//! The watcher's process: threads check this machine, read keepalived's states and follow the list of API servers; the main
//! one writes the weight.

use std::fs::OpenOptions;
use std::io::{BufRead, BufReader, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;
use std::{fs, io, thread};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::stat::Mode;

use super::config::Config;
use super::health::{Health, Outcome, Rules};
use super::learn;
use super::probe::Probe;
use super::weight::weight;
use crate::system::console;
use crate::system::vip_state::State;
use host::Host;
use host::linux::Linux;
use model::paths::{FIFO, VIP_LEAVES, WATCHER_FILE, WATCHER_FOLDER, WEIGHT_FILE};
use model::status::{VipMove, vip_line};

/// How many moves are kept.
const MOVES: usize = 64;
/// A VIP that came here so often within so many seconds finds no rest: something is wrong with the machines or their
/// network, and each move cuts every connection to the API.
const RESTLESS: usize = 5;
const WITHIN: f64 = 60.0;
/// Seconds between two warnings about a restless VIP.
const SAY_AGAIN: f64 = 600.0;
/// How late a check may be before systemd gets no sign of life any more, and restarts this process.
const STALE: Duration = Duration::from_secs(5);

enum Event {
    Checked(Outcome),
    /// keepalived became MASTER, or something else.
    Master(bool),
}

/// Watches until it is killed. `ca_file` is the cluster's CA certificate.
pub fn run(ca_file: &Path) -> io::Result<()> {
    let other = |error: String| io::Error::other(error);
    let config = fs::read_to_string(WATCHER_FILE)?;
    let config: Config =
        toml::from_str(&config).map_err(|error| other(format!("{WATCHER_FILE}: {error}")))?;
    let ca = fs::read_to_string(ca_file)?;
    fs::create_dir_all(WATCHER_FOLDER)?;
    // keepalived reads a missing file as 0, which means healthy.
    if !Path::new(WEIGHT_FILE).exists() {
        ensure_weight(weight(false, None))?;
    }
    if let Some(servers) = config.servers {
        let ca = ca.clone();
        thread::spawn(move || learn::run(&servers, &ca));
    }
    let (Some(check_what), Some(address)) = (config.check, config.address) else { only_learn() };
    let rules = Rules::of(check_what);
    let mut probe = Probe::new(check_what, address, rules, &ca).map_err(|error| other(error.to_string()))?;

    let (send, receive) = channel();
    let states = send.clone();
    thread::spawn(move || listen(&states));
    thread::spawn(move || check(&mut probe, &send));
    decide(&receive, rules)
}

/// Only learns of API servers: on the only machine that may hold the VIP there is nothing to decide.
fn only_learn() -> ! {
    let systemd = Systemd::new();
    systemd.notify("READY=1");
    loop {
        systemd.notify("WATCHDOG=1");
        thread::sleep(Duration::from_secs(1));
    }
}

fn check(probe: &mut Probe, send: &Sender<Event>) {
    while send.send(Event::Checked(probe.ask())).is_ok() {}
}

/// Reads keepalived's states until the process ends.
fn listen(send: &Sender<Event>) {
    loop {
        if let Err(error) = hear(send) {
            log::warn!("{FIFO}: {error}");
        }
        thread::sleep(Duration::from_millis(200));
    }
}

/// Reads the FIFO until it is another one.
fn hear(send: &Sender<Event>) -> io::Result<()> {
    // Made here, because keepalived removes at its end what it made itself.
    if !fs::metadata(FIFO).is_ok_and(|m| m.file_type().is_fifo()) {
        nix::unistd::mkfifo(FIFO, Mode::S_IRUSR | Mode::S_IWUSR)?;
    }
    // Open for writing as well, so that the end of keepalived is not the end of the file.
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

/// Whether a line of keepalived's reports that it became MASTER: `INSTANCE "kang" MASTER 100`.
fn becomes_master(line: &str) -> Option<bool> {
    let mut words = line.rsplit(' ');
    let (_, state) = (words.next()?, words.next()?);
    match state {
        "MASTER" => Some(true),
        "BACKUP" | "FAULT" | "STOP" => Some(false),
        _ => None,
    }
}

fn decide(receive: &Receiver<Event>, rules: Rules) -> io::Result<()> {
    let systemd = Systemd::new();
    let mut state = State::load();
    let mut health = Health::new(rules, state.healthy);
    let mut checked = now();
    let mut before = state.clone();
    systemd.notify("READY=1");
    loop {
        // Written before the change is logged and saved: a MASTER without its bonus loses to one that wakes up.
        let master = state.master_since.map(|since| Duration::from_secs_f64((now() - since).max(0.0)));
        let leaves = Path::new(VIP_LEAVES).exists();
        ensure_weight(weight(health.healthy && !leaves, master.filter(|_| !leaves)))?;
        if state != before {
            state.log_changes_since(&before);
            state.save()?;
            before = state.clone();
        }
        match receive.recv_timeout(Duration::from_millis(250)) {
            Ok(Event::Checked(outcome)) => {
                checked = now();
                if health.see(outcome) {
                    state.healthy = Some(health.healthy);
                }
            }
            Ok(Event::Master(holds)) => state.become_master(holds),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Err(io::Error::other("a thread has ended")),
        }
        if now() - checked < (rules.retry_policy + STALE).as_secs_f64() {
            systemd.notify("WATCHDOG=1");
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
        self.moves.drain(..self.moves.len().saturating_sub(MOVES));
    }

    /// Logs what changed, in the journal and on the console.
    fn log_changes_since(&mut self, before: &Self) {
        if let Some(healthy) = self.healthy.filter(|_| self.healthy != before.healthy) {
            log::info!("this machine is {}healthy", if healthy { "" } else { "not " });
        }
        let Some(last) = self.moves.last().filter(|_| self.moves != before.moves) else { return };
        let (up, line) = (last.up, vip_line(last.holds));
        log::info!("{line}");
        console::print(line);
        if let Some(line) = self.restless(up) {
            log::warn!("{line}");
            console::print(&line);
        }
    }

    /// The warning about a VIP that comes and goes, when it is due.
    fn restless(&mut self, now: f64) -> Option<String> {
        let came = self.moves.iter().filter(|one| one.holds && now - one.up < WITHIN).count();
        if came < RESTLESS || self.restless_said.is_some_and(|at| now - at < SAY_AGAIN) {
            return None;
        }
        self.restless_said = Some(now);
        Some(format!(
            "kindling-watcher: the VIP came here {came} times within {WITHIN} s, and each time cut every connection to \
             the API | remedy: give the machines that may hold it processors of their own; if they must share them, write \
             a larger advert_ms under [vrrp] and render again"
        ))
    }
}

/// Writes the weight unless the track file already holds it. The file is compared each time because keepalived 2.2.8
/// overwrites it at every start if the configuration has `init_file`, as that of previous Kindling versions does.
///
/// The file is not truncated first, so keepalived never reads it empty.
fn ensure_weight(weight: i32) -> io::Result<()> {
    let text = format!("{weight:4}\n");
    if fs::read(WEIGHT_FILE).is_ok_and(|current| current == text.as_bytes()) {
        return Ok(());
    }
    let mut file = OpenOptions::new().create(true).truncate(false).write(true).open(WEIGHT_FILE)?;
    file.write_all(text.as_bytes())?;
    file.set_len(text.len() as u64)
}

/// Seconds since boot, those in which the machine slept included.
fn now() -> f64 {
    Linux::default().clock().up
}

/// systemd's side of sd_notify(3): without a sign of life for WatchdogSec it restarts the process.
struct Systemd(Option<(UnixDatagram, String)>);

impl Systemd {
    fn new() -> Self {
        let socket = std::env::var("NOTIFY_SOCKET").ok().filter(|path| path.starts_with('/'));
        Self(socket.and_then(|path| Some((UnixDatagram::unbound().ok()?, path))))
    }

    fn notify(&self, what: &str) {
        if let Some((socket, path)) = &self.0 {
            let _ = socket.send_to(what.as_bytes(), path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vip_that_finds_no_rest_is_named_and_not_at_each_move() {
        let mut state = State::default();
        let moved = |state: &mut State, up: f64| {
            state.moves.push(VipMove { at: up, up, holds: true });
            state.moves.push(VipMove { at: up, up: up + 0.1, holds: false });
            state.restless(up)
        };
        // Once every twenty seconds is a machine that is started again, or frozen.
        assert!((0..20).all(|n| moved(&mut state, f64::from(n) * 20.0).is_none()));
        let said: Vec<String> =
            (0..200).filter_map(|n| moved(&mut state, 1000.0 + f64::from(n) * 4.0)).collect();
        assert_eq!(said.len(), 2, "{said:?}");
        assert!(
            said[0].contains("came here 5 times within 60 s") && said[0].contains("advert_ms"),
            "{said:?}"
        );
    }

    #[test]
    fn keepaliveds_words_are_understood() {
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
