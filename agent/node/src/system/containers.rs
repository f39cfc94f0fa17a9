//! Stops containers while the kubelet is stopped, before the node reboots or powers off.
//!
//! systemd ignores a pod's grace period, and would wait up to 90 seconds for a container that ignores SIGTERM.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;

use host::error::StepError;
use host::{Command, Host};

/// The container annotations in which the kubelet records the pod's grace period in seconds, and the `preStop` hook.
const GRACE_ANNOTATION: &str = "io.kubernetes.pod.terminationGracePeriod";
const HOOK_ANNOTATION: &str = "io.kubernetes.container.preStopHandler";
/// The same limit as `TimeoutStopSec=` of the containers' systemd scopes.
const MAX_GRACE_SECS: u64 = 30;
/// What the kubelet grants a container whose hook has used up the grace period.
const MIN_GRACE_SECS: u64 = 2;

#[derive(Deserialize)]
struct List {
    containers: Vec<Container>,
}

#[derive(Deserialize)]
pub struct Container {
    id: String,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

impl Container {
    /// Returns the namespace, the pod's name and the container's name.
    pub fn names(&self) -> [&str; 3] {
        ["pod.namespace", "pod.name", "container.name"]
            .map(|key| self.labels.get(&format!("io.kubernetes.{key}")).map_or("", String::as_str))
    }

    pub fn pod_uid(&self) -> Option<&str> {
        self.labels.get("io.kubernetes.pod.uid").map(String::as_str)
    }

    pub fn grace_secs(&self) -> u64 {
        self.annotations.get(GRACE_ANNOTATION).and_then(|secs| secs.parse().ok()).unwrap_or(MAX_GRACE_SECS)
    }

    /// Returns the shell command that runs an `exec` or `sleep` hook for at most `grace` seconds.
    fn hook(&self, grace: u64) -> Option<String> {
        let hook: Value =
            serde_json::from_str(self.annotations.get(HOOK_ANNOTATION)?).ok().filter(|_| grace > 0)?;
        if let Some(secs) = hook["sleep"]["seconds"].as_u64() {
            return Some(format!("sleep {}", secs.min(grace)));
        }
        let words = hook["exec"]["command"].as_array()?.iter().filter_map(Value::as_str).map(quoted);
        Some(format!(
            "crictl exec --sync --timeout={grace} {} {}",
            quoted(&self.id),
            Vec::from_iter(words).join(" ")
        ))
    }

    /// Returns the shell command that stops the container in the background.
    fn stop_command(&self, limit_secs: u64) -> String {
        let (grace, id) = (self.grace_secs().min(limit_secs), quoted(&self.id));
        let Some(hook) = self.hook(grace) else { return format!("crictl stop --timeout={grace} {id} &\n") };
        let left = format!(
            "left=$((end - $(date +%s))); crictl stop --timeout=$((left > {MIN_GRACE_SECS} ? left : {MIN_GRACE_SECS}))"
        );
        format!("(end=$(($(date +%s) + {grace})); {hook} >/dev/null 2>&1; {left} {id}) &\n")
    }
}

fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}

pub fn running(host: &dyn Host) -> Result<Vec<Container>, StepError> {
    let list = host.run(&Command::query("crictl", ["ps", "--output=json"]))?.stdout;
    serde_json::from_str(&list).map(|List { containers }| containers).map_err(|error| {
        StepError::permanent(
            format!("cannot parse the container list from crictl: {error}"),
            "run `kindling node containers NODE`",
        )
    })
}

/// Stops the containers in parallel. Each gets its pod's grace period, up to `limit_secs`.
pub fn stop(host: &dyn Host, containers: &[Container], limit_secs: u64) -> Result<(), StepError> {
    // One crictl process would stop the containers one at a time. One argument may have only 128 KiB.
    let commands = containers.iter().map(|it| it.stop_command(limit_secs));
    let args = ["-c", r#"for command; do eval "$command"; done; wait"#, "sh"]
        .map(str::to_owned)
        .into_iter()
        .chain(commands);
    host.run(&Command::new("sh", args).timeout(Duration::from_secs(limit_secs + MAX_GRACE_SECS)))
        // The command line contains the pods' hooks.
        .map(drop)
        .map_err(|_| {
            StepError::transient(
                "the containers have not stopped in time",
                "run `kindling node containers NODE`",
            )
        })
}

/// Stops the containers that remain after a drain, such as those of DaemonSets.
pub fn stop_all(host: &dyn Host) -> Result<(), StepError> {
    stop(host, &running(host)?, MAX_GRACE_SECS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Runs the command with a `crictl` that prints its arguments.
    fn calls(annotations: Value, limit_secs: u64) -> String {
        let container: Container =
            serde_json::from_value(json!({ "id": "a", "annotations": annotations })).unwrap();
        let script = format!(
            "exec 3>&1; crictl() {{ printf '<%s>' \"$@\" >&3; }}; {} wait",
            container.stop_command(limit_secs)
        );
        String::from_utf8(std::process::Command::new("sh").args(["-c", &script]).output().unwrap().stdout)
            .unwrap()
    }

    #[test]
    fn each_container_gets_its_grace_period_up_to_the_limit() {
        assert_eq!(calls(json!({ GRACE_ANNOTATION: "1" }), 30), "<stop><--timeout=1><a>");
        assert_eq!(calls(json!({ GRACE_ANNOTATION: "600" }), 30), "<stop><--timeout=30><a>");
        assert_eq!(calls(json!({}), 900), "<stop><--timeout=30><a>");
    }

    #[test]
    fn hook_runs_first_and_the_node_does_not_interpret_it() {
        let hook = json!({ "exec": { "command": ["sh", "-c", "echo '$(id)'"] } }).to_string();
        assert_eq!(
            calls(json!({ GRACE_ANNOTATION: "2", HOOK_ANNOTATION: hook }), 30),
            "<exec><--sync><--timeout=2><a><sh><-c><echo '$(id)'><stop><--timeout=2><a>"
        );
    }
}
