//! Streams the journal, a container's log or kubeadm's log, without this node's secrets.

use std::io::{self, BufRead, BufReader, Read};
use std::process::{self, Child, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use super::gate::{EventSink, Reply};
use super::inspect::containers;
use host::error::StepError;
use host::{Command, Host};
use model::node_api::Problem;
use model::node_api::call::{LogEvent, LogRequest, LogSource};
use model::paths::{AUDIT_LOG, KUBEADM_LOG};
use model::role::Mask;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Without `follow`, the stream fails after this many consecutive heartbeats.
const MAX_IDLE_HEARTBEATS: u32 = 60;
/// Longer lines are truncated.
const MAX_LINE_BYTES: u64 = 64 << 10;

pub fn stream(host: &dyn Host, request: &LogRequest, mask: Mask) -> Result<Reply, StepError> {
    let (command, follow) = (command(host, request)?, request.follow);
    Ok(Reply::Logs(Box::new(move |send| {
        forward(&command, follow, &mask, send).or_else(|error| {
            let remedy = "see any message above, and run `kindling node status NODE`".to_owned();
            send(LogEvent::Failed(Problem { cause: format!("cannot read the log: {error}"), remedy }))
        })
    })))
}

fn command(host: &dyn Host, request: &LogRequest) -> Result<Command, StepError> {
    let LogRequest { source, lines, since_secs, follow } = request;
    let follow = follow.then(|| "--follow".to_owned());
    let journal = |selector: Option<String>| {
        let since = since_secs.map(|secs| format!("--since=@{}", host.wall_clock().saturating_sub(secs)));
        let fixed = [
            "--no-pager",
            "--quiet",
            "--no-hostname",
            "--utc",
            "--output=short-iso",
            &format!("--lines={lines}"),
        ]
        .map(str::to_owned);
        Command::query("journalctl", fixed.into_iter().chain(since).chain(follow.clone()).chain(selector))
    };
    Ok(match source {
        LogSource::Journal => journal(None),
        LogSource::Kernel => journal(Some("--dmesg".into())),
        LogSource::Unit(unit) => journal(Some(format!("--unit={unit}"))),
        LogSource::Kubeadm => {
            Command::query("tail", [format!("--lines={lines}"), KUBEADM_LOG.into()].into_iter().chain(follow))
        }
        LogSource::Audit => {
            if !host::exists(host, AUDIT_LOG)? {
                return Err(StepError::permanent(
                    "this node has no audit log",
                    "select a control plane node, and set audit_log = true in [security]",
                ));
            }
            // The API server renames the file when it rotates the log.
            Command::query(
                "tail",
                [format!("--lines={lines}"), AUDIT_LOG.into()].into_iter().chain(follow.map(|_| "-F".into())),
            )
        }
        LogSource::Container { name, previous } => {
            let id = containers::find(&containers::list(host)?, name, *previous)?.id.clone();
            let since = since_secs.map(|secs| format!("--since={secs}s"));
            let fixed = ["logs".into(), "--timestamps".into(), format!("--tail={lines}")];
            Command::query("crictl", fixed.into_iter().chain(since).chain(follow).chain([id]))
        }
    })
}

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn forward(command: &Command, follow: bool, mask: &Mask, send: EventSink<'_>) -> io::Result<()> {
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
        while read_line(&mut reader).transpose().is_some_and(|line| sender.send(line).is_ok()) {}
    })?;
    let mut idle = 0;
    while follow || idle < MAX_IDLE_HEARTBEATS {
        match lines.recv_timeout(HEARTBEAT_INTERVAL) {
            Ok(line) => {
                idle = 0;
                send(LogEvent::Line(mask.hide(&line?)))?;
            }
            Err(RecvTimeoutError::Timeout) => {
                idle += 1;
                send(LogEvent::Idle)?;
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

fn read_line(reader: &mut impl BufRead) -> io::Result<Option<String>> {
    let mut line = Vec::new();
    if reader.take(MAX_LINE_BYTES).read_until(b'\n', &mut line)? == 0 {
        return Ok(None);
    }
    if line.pop_if(|last| *last == b'\n').is_none() && reader.skip_until(b'\n')? > 0 {
        line.extend(b" [truncated]");
    }
    Ok(Some(String::from_utf8_lossy(&line).into_owned()))
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[test]
    fn output_is_masked_and_truncated_and_a_failure_is_reported() {
        let (mut mask, lines) = (Mask::default(), RefCell::new(Vec::new()));
        mask.add("swordfish");
        let command =
            Command::query("sh", ["-c", "echo a swordfish >&2; printf '%070000d\\nlast' 0; exit 3"]);
        let result = forward(&command, false, &mask, &|event| {
            if let LogEvent::Line(line) = event {
                lines.borrow_mut().push(line);
            }
            Ok(())
        });
        assert!(result.unwrap_err().to_string().contains("exit status: 3"));
        assert_eq!(lines.into_inner(), ["a ***", &("0".repeat(64 << 10) + " [truncated]"), "last"]);
    }

    #[test]
    fn quiet_stream_stops_when_the_client_is_gone() {
        let result = forward(&Command::query("sleep", ["3600"]), true, &Mask::default(), &|_| {
            Err(io::ErrorKind::BrokenPipe.into())
        });
        assert_eq!(result.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }
}
