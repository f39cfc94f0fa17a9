//! Streams the journal, a container's log or kubeadm's log, without this node's secrets.

use super::gate::{LogProducer, Reply};
use super::inspect::containers;
use crate::system::output_lines;
use host::error::StepError;
use host::{Command, Host};
use model::node_api::Problem;
use model::node_api::call::{LogEvent, LogRequest, LogSource};
use model::paths::{AUDIT_LOG, KUBEADM_LOG};
use model::role::Mask;

/// Longer lines are truncated.
const MAX_LINE_BYTES: u64 = 64 << 10;

pub fn stream(host: &dyn Host, request: &LogRequest, mask: Mask) -> Result<Reply, StepError> {
    Ok(Reply::Logs(masked_output(command(host, request)?, request.follow, mask)))
}

fn masked_output(command: Command, follow: bool, mask: Mask) -> LogProducer {
    Box::new(move |send| {
        let mut forward =
            |line: Option<&str>| send(line.map_or(LogEvent::Idle, |it| LogEvent::Line(mask.hide(it))));
        output_lines::read(&command, follow, MAX_LINE_BYTES, &mut forward).or_else(|error| {
            let remedy = "see any message above, and run `kindling node status NODE`".to_owned();
            send(LogEvent::Failed(Problem { cause: format!("cannot read the log: {error}"), remedy }))
        })
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streamed_line_is_masked() {
        let (mut mask, (sender, events)) = (Mask::default(), std::sync::mpsc::channel());
        mask.add("canary-password");
        let produce = masked_output(Command::query("echo", ["login with canary-password"]), false, mask);
        produce(&|event| sender.send(event).map_err(|_| std::io::ErrorKind::BrokenPipe.into())).unwrap();
        assert!(
            events.try_iter().any(|event| matches!(event, LogEvent::Line(line) if line == "login with ***"))
        );
    }
}
