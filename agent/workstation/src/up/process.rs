//! The processes that outlive `kindling up`. They are found by a mark in their environment, not by a number
//! in a file: a number goes stale when the host reboots, and is not written when `up` crashes.

use std::fs::{self, File, OpenOptions};
use std::io::Read;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::state::StateFolder;
use super::{UpError, tools};

/// The variable by which a cluster's processes are found; its value is `STATE-FOLDER:WHAT`.
pub const MARK: &str = "KINDLING_MACHINE";

/// Bytes; the kernel gives no program more of arguments and environment together: execve(2).
const LONGEST_ENVIRONMENT: usize = 6 << 20;

/// What a process is for.
#[derive(Debug, Clone, Copy)]
pub enum Owner<'a> {
    Machine(&'a str),
    AnyMachine,
    Switch,
    Forwarder,
    DhcpServer,
    /// A program that `up` runs to its end, and that goes on for a while when `up` is killed.
    Helper,
    /// Whatever belongs to the cluster.
    Any,
}

fn mark(state_folder: &StateFolder, owner: Owner<'_>) -> String {
    let what = match owner {
        Owner::Machine(name) => format!("machine:{name}\0"),
        Owner::AnyMachine => "machine:".to_owned(),
        Owner::Switch => "switch\0".to_owned(),
        Owner::Forwarder => "forwarder\0".to_owned(),
        Owner::DhcpServer => "dhcp\0".to_owned(),
        Owner::Helper => "helper\0".to_owned(),
        Owner::Any => String::new(),
    };
    format!("{MARK}={}:{what}", state_folder.root().display())
}

/// A process to start: a command line, its folder and its log.
#[derive(Debug, Clone, PartialEq)]
pub struct Daemon {
    pub args: Vec<String>,
    pub folder: PathBuf,
    /// The file to which standard output is appended.
    pub stdout: PathBuf,
    pub stderr: PathBuf,
}

/// Starts a process that lives on by itself, in a session of its own, so that neither the end of `up` nor
/// the terminal's Ctrl-C reaches it.
pub fn start(state_folder: &StateFolder, owner: Owner<'_>, daemon: &Daemon) -> Result<(), UpError> {
    let append = |path: &Path| {
        let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path);
        file.map_err(|error| UpError::file("open", path, &error))
    };
    let mark = mark(state_folder, owner);
    let (key, value) = mark.trim_end_matches('\0').split_once('=').unwrap_or_default();
    let status = Command::new("setsid")
        .args(["--fork", "--"])
        .args(&daemon.args)
        .current_dir(&daemon.folder)
        .env(key, value)
        .env("LC_ALL", "C.UTF-8")
        .stdin(Stdio::null())
        .stdout(append(&daemon.stdout)?)
        .stderr(append(&daemon.stderr)?)
        .process_group(0)
        .status();
    match status {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(UpError::new(
            format!("`setsid {}` failed ({status})", daemon.args.first().map_or("", String::as_str)),
            format!("check the log {}", daemon.stderr.display()),
        )),
        Err(error) => {
            Err(UpError::new(format!("cannot start setsid: {error}"), "install the util-linux package"))
        }
    }
}

/// Runs a program that fills a disk, with the mark by which `down` finds it when `up` was killed meanwhile.
pub fn help(state_folder: &StateFolder, args: &[String], seconds: u64) -> Result<(), UpError> {
    let mark = mark(state_folder, Owner::Helper);
    let marked = ["env".to_owned(), "--".to_owned(), mark.trim_end_matches('\0').to_owned()];
    tools::run(&[&marked, args].concat(), seconds).map(|_| ())
}

/// The processes of `owner` that live; one that has ended and was not reaped does not count.
pub fn find(state_folder: &StateFolder, owner: Owner<'_>) -> Vec<Pid> {
    let mark = mark(state_folder, owner);
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };
    let pids = entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    let mut buffer = vec![0; LONGEST_ENVIRONMENT];
    let belongs = |pid: &i32| {
        environment(*pid, &mut buffer).is_some_and(|environment| {
            // Each variable ends with a zero byte; the first one has none before it.
            let starts = [0].into_iter().chain(memchr_all(environment, 0).map(|at| at + 1));
            starts.into_iter().any(|at| environment[at..].starts_with(mark.as_bytes()))
        })
    };
    pids.filter(belongs).map(Pid::from_raw).collect()
}

/// The environment of a process that lives and may be read. A process that replaces itself by another program has an
/// empty one for a moment: it is asked again until the new program's is there.
fn environment(pid: i32, buffer: &mut [u8]) -> Option<&[u8]> {
    let deadline = Instant::now() + Duration::from_secs(5);
    loop {
        // In one read: the rest would be missing if the program were replaced between two.
        let length = File::open(format!("/proc/{pid}/environ")).ok()?.read(buffer).ok()?;
        if length > 0 || Instant::now() >= deadline {
            return Some(&buffer[..length]);
        }
        // proc_pid_stat(5); the program's name, in brackets, may hold blanks and brackets itself.
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        let field = |number: usize| fields.get(number - 3).copied();
        let (memory, code, start, end) = (field(23)?, field(26)?, field(50)?, field(51)?);
        // Without memory it is a thread of the kernel, or has ended. The start of the code is what the kernel notes
        // last of a new program: the program has an environment by then, or was started without one.
        if memory == "0" || (code != "0" && start == end) {
            return Some(&[]);
        }
        std::thread::sleep(Duration::from_micros(200));
    }
}

/// Whether no process of `owner` lives.
pub fn is_gone(state_folder: &StateFolder, owner: Owner<'_>) -> bool {
    find(state_folder, owner).is_empty()
}

fn memchr_all(bytes: &[u8], byte: u8) -> impl Iterator<Item = usize> + '_ {
    bytes.iter().enumerate().filter(move |(_, b)| **b == byte).map(|(at, _)| at)
}

/// Kills all processes of `owner` and waits until they are gone; returns whether there were any.
pub fn kill_all(state_folder: &StateFolder, owner: Owner<'_>) -> Result<bool, UpError> {
    let mut any = false;
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        let pids = find(state_folder, owner);
        if pids.is_empty() {
            return Ok(any);
        }
        any = true;
        if Instant::now() >= deadline {
            let pids: Vec<String> = pids.iter().map(ToString::to_string).collect();
            return Err(UpError::new(
                format!("timed out waiting for these processes to exit after SIGKILL: {}", pids.join(", ")),
                "run the command as the user who started the processes; identify them with `ps`",
            ));
        }
        for pid in pids {
            let _ = kill(pid, Signal::SIGKILL);
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// The last lines of a log, for an error's text.
pub fn tail(path: &Path, lines: usize) -> Vec<String> {
    let bytes = fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let all: Vec<String> = text.lines().map(super::watch::plain).filter(|l| !l.is_empty()).collect();
    all[all.len().saturating_sub(lines)..].to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A program that does nothing but replace itself by another one, as `setsid` and a shell do once at each start.
    #[test]
    fn a_process_that_becomes_another_program_is_not_gone() {
        let root = std::env::temp_dir().join(format!("kindling-process-{}", std::process::id()));
        let state_folder = StateFolder::make(&root).expect("a state folder");
        let script = root.join("again");
        fs::write(&script, "[ $1 = 0 ] || exec sh $0 $(($1 - 1))\nexec sleep 60\n").expect("write");
        let log = root.join("log");
        let daemon = Daemon {
            args: ["sh", &script.to_string_lossy(), "400"].map(str::to_owned).to_vec(),
            folder: root.clone(),
            stdout: log.clone(),
            stderr: log,
        };
        start(&state_folder, Owner::Forwarder, &daemon).expect("start");
        for _ in 0..200 {
            assert!(!is_gone(&state_folder, Owner::Forwarder));
        }
        assert!(kill_all(&state_folder, Owner::Forwarder).expect("kill"));
        assert!(is_gone(&state_folder, Owner::Forwarder));
        fs::remove_dir_all(root).expect("remove");
    }
}
