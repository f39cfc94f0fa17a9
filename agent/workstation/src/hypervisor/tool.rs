//! Runs govc or virsh with a deadline.
//!
//! Unlike [`host::Command`], a call can have its own environment and standard input, which carry the secrets, and its
//! output is never shortened.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use host::Output;
use host::poll::Poller;

/// The deadline of a call that only reads.
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(120);
pub const CHANGE_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// The deadline of a call that copies a disk.
pub const COPY_TIMEOUT: Duration = Duration::from_secs(60 * 60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Debug, thiserror::Error)]
pub enum ToolError {
    #[error("the program is not installed")]
    NotInstalled,
    #[error("no response within {} s", .0.as_secs())]
    Timeout(Duration),
    /// The program's error output, on one line.
    #[error("{0}")]
    Failed(String),
    #[error(transparent)]
    Io(#[from] io::Error),
}

pub fn run(command: &mut Command, input: &[u8], timeout: Duration) -> Result<Output, ToolError> {
    // These files have no name. Unlike a pipe, a file needs no reader, and a surviving ssh process cannot keep it open.
    let (stdout, stderr) = (tempfile::tempfile()?, tempfile::tempfile()?);
    let spawned =
        command.stdin(Stdio::piped()).stdout(stdout.try_clone()?).stderr(stderr.try_clone()?).spawn();
    let mut child = spawned.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => ToolError::NotInstalled,
        _ => error.into(),
    })?;
    if let Some(mut pipe) = child.stdin.take().filter(|_| !input.is_empty()) {
        let input = input.to_vec();
        // The program's exit status reports that it has not read its input.
        thread::spawn(move || pipe.write_all(&input));
    }
    let poller = Poller::new(timeout, POLL_INTERVAL);
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        if !poller.again() {
            child.kill()?;
            child.wait()?;
            return Err(ToolError::Timeout(timeout));
        }
    };
    let output = Output { stdout: text(stdout)?, stderr: text(stderr)? };
    match one_line(&output.stderr) {
        _ if status.success() => Ok(output),
        message if message.is_empty() => Err(ToolError::Failed(status.to_string())),
        message => Err(ToolError::Failed(message)),
    }
}

fn text(mut file: File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Joins the lines of an error output, without the prefixes of govc and virsh.
pub fn one_line(stderr: &str) -> String {
    let lines =
        stderr.lines().map(|line| line.trim_start_matches("govc:").trim_start_matches("error:").trim());
    Vec::from_iter(lines.filter(|line| !line.is_empty())).join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str, input: &[u8], timeout: Duration) -> Result<Output, ToolError> {
        run(Command::new("sh").args(["-c", script]), input, timeout)
    }

    #[test]
    fn program_that_never_reads_its_input_is_killed_at_the_deadline() {
        let result = shell("exec sleep 60", &vec![0; 1 << 20], Duration::from_millis(50));
        assert!(matches!(result, Err(ToolError::Timeout(_))), "{result:?}");
    }

    #[test]
    fn long_output_is_complete() {
        let input = vec![b'x'; 8 << 20];
        assert_eq!(shell("cat", &input, QUERY_TIMEOUT).unwrap().stdout.len(), input.len());
    }
}
