//! Finds the last error that a crashed component logged, so that a timeout error can show the likely cause.

use std::path::Path;

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::system::kubeadm_files::COMPONENTS;
use crate::system::static_pods;
use host::{Command, Host, date, readable_text};

/// The directory of container logs, laid out as NAMESPACE_POD_UID/CONTAINER/ATTEMPT.log. ATTEMPT increases with each
/// restart of the container.
const LOGS: &str = "/var/log/pods";
/// Container crashes older than this are ignored. A container that is still crash-looping has a more recent crash,
/// because the kubelet restarts it at least every five minutes.
const MAX_CRASH_AGE_SECS: i64 = 600;
const MAX_ERROR_AGE_SECS: i64 = 90;
/// Log lines are truncated to this length, because a line may contain a whole API object.
const MAX_LINE_CHARS: usize = 400;

/// Returns the last lines of a unit's journal, to append to an error message. Empty if the journal cannot be read.
pub fn of_unit(host: &dyn Host, unit: &str) -> String {
    let journal = host.run(&Command::query("journalctl", ["-b", "-o", "cat", "-n", "5", "-u", unit]));
    journal.map(|o| format!("\n{}", o.stdout.trim())).unwrap_or_default()
}

/// Returns the last error that a unit's own processes have logged, as text to append to an error message.
pub fn last_error_of_unit(host: &dyn Host, unit: &str) -> String {
    last_error_in(
        host,
        &Command::query("journalctl", ["-b", "-o", "cat", "-n", "20", &format!("_SYSTEMD_UNIT={unit}")]),
    )
}

/// Like [`last_error_of_unit`], for the newest exited container of a static pod.
pub fn last_error_of_component(host: &dyn Host, component: &str) -> String {
    let read = || {
        let id = static_pods::last_exited(host, component).ok()??;
        let error = last_error_in(host, &Command::query("crictl", ["logs", "--tail=20", &id]));
        (!error.is_empty()).then_some(error)
    };
    // The kubelet removes a container when its successor exits, which can happen between the two commands.
    read().or_else(read).unwrap_or_default()
}

fn last_error_in(host: &dyn Host, print_log: &Command) -> String {
    let log = host.run(print_log).map(|output| output.stdout + &output.stderr).unwrap_or_default();
    let line = log.lines().rfind(|line| is_error(line)).or_else(|| log.trim_end().lines().next_back());
    let describe = |line: &str| {
        let kind = if is_error(line) { "error" } else { "message" };
        format!("; last {kind}: {}", String::from_iter(line.chars().take(MAX_LINE_CHARS)))
    };
    line.map(describe).unwrap_or_default()
}

/// Returns the name and last logged error of a control plane component that crashed recently, as text to append to an
/// error message. If several components crashed, reports the one that is listed first in `COMPONENTS`. That list is in
/// dependency order, so this crash may have caused the others.
///
/// Returns an empty string if no component crashed recently. An older crash is not the cause of the current failure.
pub fn of_control_plane(host: &dyn Host) -> String {
    let describe = |component| {
        last_error(host, component, false).map(|line| format!("; {component} exited; last error: {line}"))
    };
    // The components are in dependency order, so the first crash may be the cause of the others.
    COMPONENTS.into_iter().find_map(describe).unwrap_or_default()
}

/// Returns the last recent error of a component: of its newest container with `of_newest`, or else of one that crashed.
pub fn last_error(host: &dyn Host, component: &str, of_newest: bool) -> Option<String> {
    let names = |path: &Path| host.list(path).unwrap_or_default();
    // A recreated pod has a new UID, and the old directory remains for a while. Use the pod with the most restarts.
    let pods =
        names(Path::new(LOGS)).into_iter().filter(|n| n.starts_with(&format!("kube-system_{component}-")));
    let (attempt, dir) = pods
        .map(|pod| Path::new(LOGS).join(pod).join(component))
        .filter_map(|dir| Some((names(&dir).iter().filter_map(|n| attempt(n)).max()?, dir)))
        .max()?;
    // The newest container may still be running, so prefer the previous container's log. During restart backoff that
    // log is gone, because the kubelet keeps only one exited container. Then use the newest log.
    let log_of = |attempt: u32| readable_text(host, dir.join(format!("{attempt}.log")));
    let log = if of_newest {
        log_of(attempt)?
    } else {
        log_of(attempt.checked_sub(1)?).or_else(|| log_of(attempt))?
    };
    let lines: Vec<(Option<OffsetDateTime>, String)> = log.lines().map(parts).collect();
    let ended = lines.last().and_then(|(at, _)| *at);
    if ended.is_some_and(|at| (date(host) - at).whole_seconds() > MAX_CRASH_AGE_SECS) {
        return None;
    }
    // An error from long before the end of the log does not explain the current failure.
    let is_old = |at: Option<OffsetDateTime>| {
        at.zip(ended).is_some_and(|(at, ended)| (ended - at).whole_seconds() > MAX_ERROR_AGE_SECS)
    };
    let lines: Vec<String> = lines
        .into_iter()
        .filter(|(at, _)| !is_old(*at))
        .map(|(_, line)| line)
        .filter(|line| !line.trim().is_empty())
        .collect();
    let line = lines.iter().rfind(|line| is_error(line)).or(lines.last())?;
    Some(line.trim().chars().take(MAX_LINE_CHARS).collect())
}

fn attempt(name: &str) -> Option<u32> {
    name.strip_suffix(".log")?.parse().ok()
}

/// Splits a log line into its timestamp and its message. Supports the CRI format (time, stream, tag, message) and
/// Docker's JSON format.
fn parts(line: &str) -> (Option<OffsetDateTime>, String) {
    #[derive(serde::Deserialize)]
    struct Docker {
        log: String,
        #[serde(default)]
        time: String,
    }
    let date = |text: &str| OffsetDateTime::parse(text, &Rfc3339).ok();
    if let Ok(docker) = serde_json::from_str::<Docker>(line) {
        return (date(&docker.time), docker.log);
    }
    let mut parts = line.splitn(4, ' ');
    match (parts.next(), parts.next(), parts.next(), parts.next()) {
        (Some(time), Some("stdout" | "stderr"), Some("F" | "P"), Some(text)) => (date(time), text.to_owned()),
        _ => (None, line.to_owned()),
    }
}

/// Whether a log line reports an error. These formats are recognized:
///
/// - klog errors and fatal errors (`E1126 16:01:02...`)
/// - command-line errors from cobra (`Error: ...`)
/// - zap JSON entries at level `fatal` or `panic`
/// - Go panics
fn is_error(line: &str) -> bool {
    let klog = line.starts_with(['E', 'F'])
        && line.get(1..5).is_some_and(|date| date.bytes().all(|b| b.is_ascii_digit()));
    klog || ["Error:", "error:", "panic:", "fatal error:"].iter().any(|word| line.starts_with(word))
        || ["\"level\":\"fatal\"", "\"level\":\"panic\""].iter().any(|level| line.contains(level))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use host::fake::Fake;

    fn set_clock(host: &Fake, date: &str, later: i64) {
        let seconds = OffsetDateTime::parse(date, &Rfc3339).expect("a date").unix_timestamp() + later;
        host.wrong_clock.set(Some((u64::try_from(seconds).expect("after 1970"), Duration::MAX)));
    }

    fn host(logs: &[(&str, &str)]) -> Fake {
        let host = Fake::new();
        set_clock(&host, "2026-11-26T16:02:03Z", 0);
        for (path, text) in logs {
            host.put(&format!("/var/log/pods/kube-system_{path}"), text);
        }
        host
    }

    #[test]
    fn unknown_api_server_flag_is_reported() {
        let message = of_control_plane(&host(&[
            (
                "etcd-cp1_1f/etcd/0.log",
                "2026-11-26T16:01:02.003Z stderr F {\"level\":\"info\",\"msg\":\"ready\"}\n",
            ),
            (
                "kube-apiserver-cp1_2a/kube-apiserver/3.log",
                "2026-11-26T16:01:02.003Z stderr F Error: unknown flag: --evnt-ttl\n2026-11-26T16:01:02.004Z stderr F Usage:\n",
            ),
        ]));
        assert_eq!(message, "; kube-apiserver exited; last error: Error: unknown flag: --evnt-ttl");
    }

    #[test]
    fn docker_logs_are_parsed_and_the_root_cause_is_reported() {
        let message = of_control_plane(&host(&[
            (
                "etcd-cp1_1f/etcd/0.log",
                "{\"log\":\"{\\\"level\\\":\\\"fatal\\\",\\\"msg\\\":\\\"no space\\\"}\\n\",\"stream\":\"stderr\",\"time\":\"2026\"}\n",
            ),
            ("etcd-cp1_1f/etcd/1.log", ""),
            ("kube-apiserver-cp1_2a/kube-apiserver/0.log", "x stderr F E1126 16:01:02.003 no etcd\n"),
            ("kube-apiserver-cp1_2a/kube-apiserver/1.log", ""),
        ]));
        assert_eq!(message, "; etcd exited; last error: {\"level\":\"fatal\",\"msg\":\"no space\"}");
    }

    #[test]
    fn old_crash_is_not_reported() {
        let (day, ended) = ("2026-11-26T16:01:02.003456789Z", "E1126 16:01:02.003 no etcd");
        let docker = format!("{{\"log\":\"{ended}\\n\",\"stream\":\"stderr\",\"time\":\"{day}\"}}\n");
        for log in [format!("{day} stderr F {ended}\n"), docker] {
            let host = host(&[
                ("kube-scheduler-cp1_2a/kube-scheduler/0.log", &log),
                ("kube-scheduler-cp1_2a/kube-scheduler/1.log", ""),
            ]);
            for (later, reported) in [(0, true), (400, true), (4000, false)] {
                set_clock(&host, day, later);
                assert_eq!(!of_control_plane(&host).is_empty(), reported, "{later} s later: {log}");
            }
        }
    }

    #[test]
    fn running_containers_are_not_reported() {
        let log = "2026-11-26T16:01:02.003Z stderr F E1126 16:01:02.003456       1 a.go:1] not yet\n";
        assert_eq!(of_control_plane(&host(&[("kube-apiserver-cp1_2a/kube-apiserver/0.log", log)])), "");
        assert_eq!(of_control_plane(&host(&[])), "");
    }
}
