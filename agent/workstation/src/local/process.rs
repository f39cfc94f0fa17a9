//! The processes that outlive `kindling up`. They are found by a mark in their environment, not by a number
//! in a file: a number goes stale when the host reboots, and is not written when `up` crashes.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::Read;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::state::StateDirectory;
use super::{UpError, tools};
use host::poll::Poller;

/// The variable by which a cluster's processes are found; its value is `STATE-FOLDER:WHAT`.
pub const MARK: &str = "KINDLING_MACHINE";

/// The kernel's limit for the arguments and the environment together; see execve(2).
const MAX_ENVIRONMENT_BYTES: usize = 6 << 20;

/// The purpose of a process.
#[derive(Debug, Clone, Copy)]
pub enum Owner<'a> {
    Machine(&'a str),
    AnyMachine,
    Switch,
    Forwarder,
    DhcpServer,
    /// A helper that `up` waits for, and that keeps running if `up` is killed.
    Helper,
    /// Whatever belongs to the cluster.
    Any,
}

fn mark(state_directory: &StateDirectory, owner: Owner<'_>) -> String {
    let what = match owner {
        Owner::Machine(name) => format!("machine:{name}\0"),
        Owner::AnyMachine => "machine:".to_owned(),
        Owner::Switch => "switch\0".to_owned(),
        Owner::Forwarder => "forwarder\0".to_owned(),
        Owner::DhcpServer => "dhcp\0".to_owned(),
        Owner::Helper => "helper\0".to_owned(),
        Owner::Any => String::new(),
    };
    format!("{MARK}={}:{what}", state_directory.root().display())
}

/// A process to start: its command line, working directory and log.
#[derive(Debug, Clone, PartialEq)]
pub struct Daemon {
    pub args: Vec<String>,
    pub directory: PathBuf,
    /// The file to which standard output is appended.
    pub stdout: PathBuf,
    pub stderr: PathBuf,
}

/// Starts a daemon in a new session, so that neither the exit of `up` nor Ctrl-C stops it.
pub fn start(state_directory: &StateDirectory, owner: Owner<'_>, daemon: &Daemon) -> Result<(), UpError> {
    let append = |path: &Path| {
        let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path);
        file.map_err(|error| UpError::file("open", path, &error))
    };
    let mark = mark(state_directory, owner);
    let (key, value) = mark.trim_end_matches('\0').split_once('=').unwrap_or_default();
    let status = Command::new("setsid")
        .args(["--fork", "--"])
        .args(&daemon.args)
        .current_dir(&daemon.directory)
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

/// Runs a command that writes a disk. The command carries the marker by which `down` finds it if `up` is killed.
pub fn help(state_directory: &StateDirectory, args: &[String], seconds: u64) -> Result<(), UpError> {
    let mark = mark(state_directory, Owner::Helper);
    let marked = ["env".to_owned(), "--".to_owned(), mark.trim_end_matches('\0').to_owned()];
    tools::run(&[&marked, args].concat(), seconds).map(|_| ())
}

/// The processes of `owner` that live; one that has ended and was not reaped does not count.
pub fn find(state_directory: &StateDirectory, owner: Owner<'_>) -> Vec<Pid> {
    let mark = mark(state_directory, owner);
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };
    let pids = entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    let mut buffer = vec![0; MAX_ENVIRONMENT_BYTES];
    let belongs = |pid: &i32| {
        environment(*pid, &mut buffer).is_some_and(|environment| {
            // Each variable ends with a zero byte, and none precedes the first variable.
            let starts = [0].into_iter().chain(memchr_all(environment, 0).map(|at| at + 1));
            starts.into_iter().any(|at| environment[at..].starts_with(mark.as_bytes()))
        })
    };
    pids.filter(belongs).map(Pid::from_raw).collect()
}

/// Reads the environment of a live process. During an execve(2) it is briefly empty, so this retries until the new one
/// is available.
fn environment(pid: i32, buffer: &mut [u8]) -> Option<&[u8]> {
    let deadline = Instant::now() + Duration::from_secs(5);
    loop {
        // Use a single read, because an execve(2) between two reads would truncate the result.
        let length = File::open(format!("/proc/{pid}/environ")).ok()?.read(buffer).ok()?;
        if length > 0 || Instant::now() >= deadline {
            return Some(&buffer[..length]);
        }
        let [memory, code, start, end] = stat_fields(pid, [23, 26, 50, 51])?;
        // A process without memory is a kernel thread or a zombie. During an execve(2), the kernel sets the code's
        // start address last, so the environment is complete by then.
        if memory == "0" || (code != "0" && start == end) {
            return Some(&[]);
        }
        std::thread::sleep(Duration::from_micros(200));
    }
}

/// Returns the fields that have these numbers in proc_pid_stat(5), or `None` if the process does not exist.
fn stat_fields<const N: usize>(pid: i32, numbers: [usize; N]) -> Option<[String; N]> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The command name is in parentheses, and may itself contain spaces and parentheses.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let wanted = numbers.iter().map(|number| fields.get(number - 3).map(|&field| field.to_owned()));
    wanted.collect::<Option<Vec<_>>>()?.try_into().ok()
}

/// Whether all threads of the process have exited. A killed process loses its environment earlier, while it frees its
/// memory and still has its files open and locked.
fn has_exited(pid: Pid) -> bool {
    stat_fields(pid.as_raw(), [3, 20]).is_none_or(|[state, threads]| state == "Z" && threads == "1")
}

/// Whether no process of `owner` lives.
pub fn is_gone(state_directory: &StateDirectory, owner: Owner<'_>) -> bool {
    find(state_directory, owner).is_empty()
}

/// Whether the VM or the container of a node runs.
pub fn is_on(state_directory: &StateDirectory, name: &str) -> bool {
    !is_gone(state_directory, Owner::Machine(name))
}

fn memchr_all(bytes: &[u8], byte: u8) -> impl Iterator<Item = usize> + '_ {
    bytes.iter().enumerate().filter(move |(_, b)| **b == byte).map(|(at, _)| at)
}

/// Kills all processes of `owner` and waits until they are gone; returns whether there were any.
pub fn kill_all(state_directory: &StateDirectory, owner: Owner<'_>) -> Result<bool, UpError> {
    let (mut any, mut pids) = (false, BTreeSet::new());
    let are_gone = Poller::new(Duration::from_secs(20), Duration::from_millis(20)).until(|| {
        let found = find(state_directory, owner);
        any |= !found.is_empty();
        found.iter().for_each(|pid| _ = kill(*pid, Signal::SIGKILL));
        pids.retain(|pid| !has_exited(*pid));
        pids.extend(found);
        pids.is_empty()
    });
    if are_gone {
        return Ok(any);
    }
    let pids: Vec<String> = pids.iter().map(ToString::to_string).collect();
    Err(UpError::new(
        format!("timed out waiting for these processes to exit after SIGKILL: {}", pids.join(", ")),
        "run the command as the user who started the processes; identify them with `ps`",
    ))
}

/// The last lines of a log, for an error's text.
pub fn tail(path: &Path, lines: usize) -> Vec<String> {
    let bytes = fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let all: Vec<String> =
        text.lines().map(model::text::hidden::without_escapes).filter(|l| !l.is_empty()).collect();
    all[all.len().saturating_sub(lines)..].to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// QEMU refuses a disk that its previous process has still locked.
    #[test]
    fn a_killed_process_with_much_memory_has_released_its_locks() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let root = temporary.path().to_owned();
        let state_directory = StateDirectory::make(&root).expect("a state directory");
        let log = root.join("log");
        let script =
            "exec 9>disk; flock 9; exec dd if=/dev/zero of=/dev/null bs=1G count=500 status=progress";
        let daemon = Daemon {
            args: ["sh", "-c", script].map(str::to_owned).to_vec(),
            directory: root.clone(),
            stdout: log.clone(),
            stderr: log.clone(),
        };
        start(&state_directory, Owner::Forwarder, &daemon).expect("start");
        let has_filled_memory = Poller::new(Duration::from_secs(60), Duration::from_millis(20))
            .until(|| fs::metadata(&log).is_ok_and(|it| it.len() > 0));
        assert!(kill_all(&state_directory, Owner::Forwarder).expect("kill") && has_filled_memory);
        let mut lock = Command::new("flock");
        assert!(
            lock.args(["--nonblock", "disk", "true"]).current_dir(&root).status().expect("flock").success()
        );
    }

    /// A program that does nothing but replace itself by another one, as `setsid` and a shell do once at each start.
    #[test]
    fn a_process_that_becomes_another_program_is_not_gone() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let root = temporary.path().to_owned();
        let state_directory = StateDirectory::make(&root).expect("a state directory");
        let script = root.join("again");
        fs::write(&script, "[ $1 = 0 ] || exec sh $0 $(($1 - 1))\nexec sleep 60\n").expect("write");
        let log = root.join("log");
        let daemon = Daemon {
            args: ["sh", &script.to_string_lossy(), "400"].map(str::to_owned).to_vec(),
            directory: root.clone(),
            stdout: log.clone(),
            stderr: log,
        };
        start(&state_directory, Owner::Forwarder, &daemon).expect("start");
        for _ in 0..200 {
            assert!(!is_gone(&state_directory, Owner::Forwarder));
        }
        assert!(kill_all(&state_directory, Owner::Forwarder).expect("kill"));
        assert!(is_gone(&state_directory, Owner::Forwarder));
    }
}
