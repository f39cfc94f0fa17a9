//! Logs kubeadm's output and converts its failures into errors. Also collects the host settings that are needed to
//! render kubeadm's configuration file.

use std::path::Path;

use super::facts::Facts;
use host::error::StepError;
use host::{Command, CommandError, Host, Output, exists, readable_text};
use model::paths::{KUBEADM_LOG, KUBEADM_TRACES};
use model::role::{Kubernetes, Mask, NodeSpec};
use model::{cri_socket, render};

pub fn environment(spec: &NodeSpec, kubernetes: &Kubernetes, facts: &Facts) -> render::Environment {
    let kubeadm = facts.kubeadm.unwrap_or(kubernetes.version);
    render::Environment {
        cri_socket: cri_socket::socket(kubernetes.runtime).into(),
        container: facts.container.is_some(),
        kubeadm,
        deadlines: spec.deadlines,
        emulated: facts.emulated,
    }
}

/// Before new output is appended, kubeadm's log file is trimmed to this size by dropping the oldest output.
const MAX_OLD_LOG_BYTES: usize = 256 << 10;

/// Returns the first path in [`KUBEADM_TRACES`] that exists. Such a path shows that kubeadm has run on this node.
pub fn trace(host: &dyn Host) -> Result<Option<&'static str>, StepError> {
    for path in KUBEADM_TRACES {
        if exists(host, path)? {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

/// Appends a kubeadm command's output to [`KUBEADM_LOG`], and converts a failure into a transient error.
///
/// For a kubeadm command that waits for a control plane component to start, use [`log_result_with_detail`] instead.
/// That function lets the caller add the component's state to the error message.
pub fn log_result(
    host: &dyn Host,
    spec: &NodeSpec,
    name: &str,
    command: &Command,
    result: Result<Output, CommandError>,
) -> Result<(), StepError> {
    log_result_with_detail(
        host,
        spec,
        name,
        command,
        result,
        "",
        "check whether the node is starved of CPU or disk I/O. If so, give the VM more CPUs or a faster disk",
    )
}

/// Appends a kubeadm command's output to [`KUBEADM_LOG`], and converts a failure into a transient error.
///
/// - `name` is a short name for the command, such as `init`.
/// - `detail` is extra text, which follows kubeadm's own message in the error.
/// - `timeout_remedy` is the advice for the operator if the command timed out.
pub fn log_result_with_detail(
    host: &dyn Host,
    spec: &NodeSpec,
    name: &str,
    command: &Command,
    result: Result<Output, CommandError>,
    detail: &str,
    timeout_remedy: &str,
) -> Result<(), StepError> {
    let output = match &result {
        Ok(output) => Some(output),
        Err(error) => error.output(),
    };
    if let Some(output) = output {
        // Mask secrets: kubeadm prints the bootstrap token in its suggested join command.
        let text = Mask::of(spec).hide(&format!("$ {command}\n{}{}", output.stdout, output.stderr));
        // Keep the previous output, because many commands may run after the one that failed. A failure to
        // write the log is ignored.
        let before = readable_text(host, KUBEADM_LOG).unwrap_or_default();
        let from = before.len().saturating_sub(MAX_OLD_LOG_BYTES);
        let from = (from..before.len()).find(|n| before.is_char_boundary(*n)).unwrap_or(before.len());
        let _ = host.write(Path::new(KUBEADM_LOG), (before[from..].to_owned() + &text).as_bytes(), 0o600);
    }
    result.map(|_| ()).map_err(|error| {
        let remedy = match &error {
            CommandError::Start { .. } => "bake the node image again with `kindling image build`: the binary named in the error is missing from the image".to_owned(),
            CommandError::Timeout { .. } => format!("{timeout_remedy}. To read kubeadm's output, run `kindling node logs {} --kubeadm`", spec.name),
            _ => format!("fix the cause that kubeadm reports. For details, run `kindling node logs {0} --kubeadm`, `kindling node logs {0} --unit kubelet` and `kindling node containers {0}`", spec.name),
        };
        StepError::transient(describe_failure(&error, name, detail), remedy)
    })
}

/// Formats the error message for a failed kubeadm command. The message has these parts, in order:
///
/// 1. The error that kubeadm printed.
/// 2. `detail`, which is extra text from the caller, such as which control plane component crashed.
/// 3. The command's short name (`name`) and exit status.
pub fn describe_failure(error: &CommandError, name: &str, detail: &str) -> String {
    match error {
        CommandError::Failed { status, output, .. } => match output.error_summary() {
            summary if summary.is_empty() => {
                format!("kubeadm {name} failed without a message ({status}){detail}")
            }
            summary => format!("{summary}{detail} (kubeadm {name}: {status})"),
        },
        other => format!("{other}{detail}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cause_starts_with_kubeadm_error_and_ends_with_command() {
        let failed = |stderr: &str| CommandError::Failed {
            command: "kubeadm join --config /etc/kindling/kubeadm.yaml --skip-phases=preflight".into(),
            status: "exit status: 1".into(),
            output: Output {
                stdout: "[preflight] Running pre-flight checks\n".into(),
                stderr: stderr.into(),
            },
        };
        let error = failed(
            "\t[WARNING Swap]: swap is on\nerror: error execution phase etcd-join: etcd cluster is not healthy\n\
             To see the stack trace of this error execute with --v=5 or higher\n",
        );
        assert_eq!(
            describe_failure(&error, "etcd-join", "; etcd exited; last log line: no space"),
            "error execution phase etcd-join: etcd cluster is not healthy; etcd exited; last log line: no space \
             (kubeadm etcd-join: exit status: 1)"
        );
        let late =
            CommandError::Timeout { command: "kubeadm init".into(), seconds: 9, output: Output::default() };
        assert_eq!(describe_failure(&late, "init", ""), "`kubeadm init` timed out after 9 s");
    }
}
