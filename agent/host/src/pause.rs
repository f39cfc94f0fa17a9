//! Pauses a process briefly with SIGSTOP and resumes it with SIGCONT.

use std::fs;
use std::io;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// Pauses all processes named `program` for `time`.
///
/// If the caller is killed during the pause, the processes stay stopped. Use this only for processes that a liveness
/// check would restart.
pub fn pause_process(program: &str, time: Duration) -> io::Result<()> {
    let mut held = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let name = entry?.file_name();
        let Some(id) = name.to_str().and_then(|name| name.parse().ok()) else { continue };
        // A process that has exited since the listing has no `comm` file.
        if fs::read_to_string(format!("/proc/{id}/comm")).is_ok_and(|name| name.trim_end() == program) {
            held.push(Pid::from_raw(id));
        }
    }
    // Signal every process, even if signalling one of them fails.
    let tell = |signal| held.iter().map(|process| kill(*process, signal)).fold(Ok(()), Result::and);
    let stopped = tell(Signal::SIGSTOP);
    std::thread::sleep(time);
    let went_on = tell(Signal::SIGCONT);
    Ok(stopped.and(went_on)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn process_is_paused_and_resumed() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let folder = temporary.path().to_owned();
        // Use a unique name so that no other process is paused.
        let program = folder.join("stands-still");
        fs::copy("/bin/sleep", &program).unwrap();
        let mut child = Command::new(&program).arg("60").spawn().unwrap();
        let state = || {
            let status = fs::read_to_string(format!("/proc/{}/stat", child.id())).unwrap();
            status.rsplit(") ").next().unwrap().chars().next()
        };
        let begun = std::time::Instant::now();
        // The child process exists briefly before exec sets its name.
        while fs::read_to_string(format!("/proc/{}/comm", child.id())).unwrap() != "stands-still\n" {
            assert!(begun.elapsed() < Duration::from_secs(20), "it has another name");
        }
        let holding = std::thread::spawn(|| pause_process("stands-still", Duration::from_millis(500)));
        while state() != Some('T') {
            assert!(begun.elapsed() < Duration::from_secs(20), "it never stood still: {:?}", state());
        }
        holding.join().unwrap().unwrap();
        while state() == Some('T') {
            assert!(begun.elapsed() < Duration::from_secs(20), "it does not go on");
        }
        child.kill().unwrap();
        child.wait().unwrap();
    }
}
