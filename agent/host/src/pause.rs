//! Pauses a process with SIGSTOP and resumes it with SIGCONT.

use std::fs;
use std::io;
use std::sync::mpsc;
use std::time::Duration;

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PauseAction {
    /// The process stays paused if the caller is killed. Use this only if a liveness check would restart the process.
    Pause,
    Resume,
}

/// Acts on all processes named `program` in this network namespace. A workload with its own network may run the same
/// program.
pub fn signal(program: &str, action: PauseAction) -> io::Result<()> {
    let (network, mut found) = (fs::read_link("/proc/self/ns/net")?, Vec::new());
    for entry in fs::read_dir("/proc")? {
        let name = entry?.file_name();
        let Some(id) = name.to_str().and_then(|name| name.parse().ok()) else { continue };
        // A process that has exited since the listing has no files.
        if fs::read_to_string(format!("/proc/{id}/comm")).is_ok_and(|it| it.trim_end() == program)
            && fs::read_link(format!("/proc/{id}/ns/net")).is_ok_and(|it| it == network)
        {
            found.push(Pid::from_raw(id));
        }
    }
    let signal = match action {
        PauseAction::Pause => Signal::SIGSTOP,
        PauseAction::Resume => Signal::SIGCONT,
    };
    // Signal every process, even if signalling one of them fails.
    Ok(found.iter().map(|process| kill(*process, signal)).fold(Ok(()), Result::and)?)
}

/// Runs `work` while the process group `group` is paused. The group resumes after `limit`, even if `work` still runs.
pub(crate) fn with_group_paused<T>(group: Pid, limit: Duration, work: impl FnOnce() -> T) -> T {
    // A signal fails only if the group has exited.
    let _ = killpg(group, Signal::SIGSTOP);
    std::thread::scope(|scope| {
        // Dropping the sender ends the wait.
        let (_working, finished) = mpsc::channel::<()>();
        scope.spawn(move || {
            let _ = finished.recv_timeout(limit);
            let _ = killpg(group, Signal::SIGCONT);
        });
        work()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::linux::Linux;
    use crate::{CommandError, Host};
    use std::ops::ControlFlow;
    use std::process::Command;
    use std::time::Instant;

    /// Runs a command whose child process keeps appending to a file. Once the file has data, calls `check` from the
    /// callback of [`Host::run_watched`] until it returns true. `check` receives a function that returns whether the
    /// file grows within 300 ms.
    fn watch_writer(max_pause: Duration, mut check: impl FnMut(&dyn Fn() -> bool) -> bool) {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("written");
        let script = format!("while :; do echo; done >{} & wait", file.display());
        let command = crate::Command::new("sh", ["-c", &script]).max_pause(max_pause);
        let size = || fs::metadata(&file).map_or(0, |it| it.len());
        let grows = || {
            // SIGSTOP does not interrupt a write that is in progress.
            std::thread::sleep(Duration::from_millis(300));
            let before = size();
            std::thread::sleep(Duration::from_millis(300));
            size() > before
        };
        let mut last_size = 0;
        let result = Linux::default().run_watched(&command, Duration::from_millis(20), &mut || {
            let has_run = size() > last_size;
            let is_done = has_run && check(&grows);
            last_size = size();
            if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        assert!(matches!(result, Err(CommandError::Ended { .. })), "{result:?}");
    }

    #[test]
    fn watched_command_writes_only_between_callbacks() {
        let mut pauses = 0;
        watch_writer(Duration::from_secs(600), |grows| {
            pauses += usize::from(!grows());
            pauses == 3
        });
    }

    #[test]
    fn watched_command_resumes_during_a_slow_callback() {
        watch_writer(Duration::from_millis(50), |grows| {
            let deadline = Instant::now() + Duration::from_secs(30);
            while !grows() {
                assert!(Instant::now() < deadline, "the command is still paused");
            }
            true
        });
    }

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
        let begun = Instant::now();
        // The child process exists briefly before exec sets its name.
        while fs::read_to_string(format!("/proc/{}/comm", child.id())).unwrap() != "stands-still\n" {
            assert!(begun.elapsed() < Duration::from_secs(20), "it has another name");
        }
        let wait_for = |is_paused: bool| {
            while (state() == Some('T')) != is_paused {
                assert!(begun.elapsed() < Duration::from_secs(20), "{:?}", state());
            }
        };
        for (action, is_paused) in [(PauseAction::Pause, true), (PauseAction::Resume, false)] {
            signal("stands-still", action).unwrap();
            wait_for(is_paused);
        }
        child.kill().unwrap();
        child.wait().unwrap();
    }
}
