//! Reads the output of a command line by line, while the command runs.

use std::io::{self, BufRead, BufReader, Read};
use std::process::{self, Child, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use host::Command;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Without `follow`, the stream fails after this many consecutive heartbeats.
const MAX_IDLE_HEARTBEATS: u32 = 60;
/// The end of a line that was longer than the limit.
pub const TRUNCATED: &str = " [truncated]";

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs `command`, and calls `send` with each line, or with `None` after each second without output. An error from `send`
/// kills the command.
pub fn read(
    command: &Command,
    follow: bool,
    max_line_bytes: u64,
    send: &mut dyn FnMut(Option<&str>) -> io::Result<()>,
) -> io::Result<()> {
    // One pipe keeps the order of a container's standard output and standard error.
    let (reader, writer) = io::pipe()?;
    let child = process::Command::new(&command.program)
        .args(&command.args)
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .spawn()?;
    let mut child = KillOnDrop(child);
    let (sender, lines) = mpsc::sync_channel(16);
    std::thread::Builder::new().spawn(move || {
        let mut reader = BufReader::new(reader);
        while read_line(&mut reader, max_line_bytes).transpose().is_some_and(|line| sender.send(line).is_ok())
        {
        }
    })?;
    let mut idle = 0;
    while follow || idle < MAX_IDLE_HEARTBEATS {
        match lines.recv_timeout(HEARTBEAT_INTERVAL) {
            Ok(line) => {
                idle = 0;
                send(Some(&line?))?;
            }
            Err(RecvTimeoutError::Timeout) => {
                idle += 1;
                send(None)?;
            }
            Err(RecvTimeoutError::Disconnected) => {
                let status = child.0.wait()?;
                return if status.success() {
                    Ok(())
                } else {
                    Err(io::Error::other(format!("{} failed ({status})", command.program)))
                };
            }
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}

fn read_line(reader: &mut impl BufRead, max_bytes: u64) -> io::Result<Option<String>> {
    let mut line = Vec::new();
    if reader.take(max_bytes).read_until(b'\n', &mut line)? == 0 {
        return Ok(None);
    }
    if line.pop_if(|last| *last == b'\n').is_none() && reader.skip_until(b'\n')? > 0 {
        line.extend(TRUNCATED.as_bytes());
    }
    Ok(Some(String::from_utf8_lossy(&line).into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_truncated_and_a_failure_is_reported() {
        let mut lines = Vec::new();
        let command = Command::query("sh", ["-c", "echo first >&2; printf '%070000d\\nlast' 0; exit 3"]);
        let result = read(&command, false, 64 << 10, &mut |line| {
            lines.extend(line.map(str::to_owned));
            Ok(())
        });
        assert!(result.unwrap_err().to_string().contains("exit status: 3"));
        assert_eq!(lines, ["first", &("0".repeat(64 << 10) + " [truncated]"), "last"]);
    }

    #[test]
    fn quiet_stream_stops_when_the_client_is_gone() {
        let result = read(&Command::query("sleep", ["3600"]), true, 100, &mut |_| {
            Err(io::ErrorKind::BrokenPipe.into())
        });
        assert_eq!(result.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }
}
