//! Runs commands in the foreground, in the process group of `kindling-slot`.
//!
//! For commands that are slow or that write data, use this module instead of [`Host::run`], for two reasons:
//!
//! - [`Host::run`] captures a command's output, which would hide the command's progress.
//! - [`Host::run`] starts a command in a new process group. The command would therefore keep writing after the process
//!   group of `kindling-slot` is killed, either by Ctrl-C or by the agent when /var runs low on space.

use std::process::{self, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::error::{Error, Result};
use host::{Command, CommandError, Host, Output};

/// The timeout for a command that downloads, unpacks or flushes gigabytes of data. If the agent started
/// `kindling-slot`, a second, shorter timeout applies to the whole `kindling-slot` process.
pub const TRANSFER_TIMEOUT: Duration = Duration::from_secs(4 * 3600);
/// The timeout for a foreground command that transfers little data. The value allows for slow nodes, such as a VM with
/// an emulated CPU.
pub const TOOL_TIMEOUT: Duration = Duration::from_secs(600);

/// Runs a command with the standard output and standard error of this process.
pub fn run(command: &Command) -> Result<()> {
    run_with(command, Stdio::inherit()).map(drop)
}

/// Runs a command and returns its standard output. The command's standard error is passed through, not captured.
pub fn output(command: &Command) -> Result<String> {
    run_with(command, Stdio::piped())
}

fn run_with(command: &Command, stdout: Stdio) -> Result<String> {
    let not_started = |source| CommandError::Start { command: command.to_string(), source };
    let child = process::Command::new(&command.program)
        .args(&command.args)
        .stdin(Stdio::null())
        .stdout(stdout)
        .spawn()
        .map_err(not_started)?;
    let pid = Pid::from_raw(child.id() as i32);
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || sender.send(child.wait_with_output()));
    let Ok(result) = receiver.recv_timeout(command.timeout) else {
        let _ = kill(pid, Signal::SIGKILL);
        let (command, seconds) = (command.to_string(), command.timeout.as_secs());
        return Err(CommandError::Timeout { command, seconds, output: Output::default() }.into());
    };
    let output = result.map_err(not_started)?;
    if !output.status.success() {
        return Err(Error::Tool { command: command.to_string(), status: output.status });
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs a command that reports a yes-or-no result through its exit code. Returns the output if the exit code is 0, and
/// `None` for any other exit code. Fails if the command cannot be started or times out.
pub fn query(host: &dyn Host, command: &Command) -> Result<Option<Output>> {
    match host.run(command) {
        Ok(output) => Ok(Some(output)),
        Err(CommandError::Failed { .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_stays_in_the_process_group_of_its_caller() {
        let stat = output(&Command::query("cat", ["/proc/self/stat"])).unwrap();
        // The fifth field is the process group (proc_pid_stat(5)).
        assert_eq!(stat.split(' ').nth(4), Some(nix::unistd::getpgrp().to_string().as_str()));
    }

    #[test]
    fn failure_and_timeout_are_errors() {
        let failed = run(&Command::new::<&str>("false", [])).unwrap_err();
        assert!(matches!(failed, Error::Tool { .. }) && failed.signal().is_none(), "{failed}");
        let slow = run(&Command::new("sleep", ["60"]).timeout(Duration::from_millis(50))).unwrap_err();
        assert!(matches!(slow, Error::Command(CommandError::Timeout { .. })), "{slow}");
    }
}
