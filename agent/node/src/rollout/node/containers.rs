//! Stops the containers that remain after a drain, such as those of DaemonSets, before the node reboots.
//!
//! systemd ignores a pod's grace period, and would wait up to 90 seconds for a container that ignores SIGTERM.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;

use host::error::StepError;
use host::{Command, Host};

/// The container annotation in which the kubelet records the pod's grace period, in seconds.
const GRACE_ANNOTATION: &str = "io.kubernetes.pod.terminationGracePeriod";
/// The same limit as `TimeoutStopSec=` of the containers' systemd scopes.
const MAX_GRACE_SECS: u64 = 30;
/// Reads pairs of a timeout and a container ID. One crictl process would stop the containers one at a time.
const STOP_IN_PARALLEL: &str =
    r#"while [ $# -gt 0 ]; do crictl stop --timeout="$1" "$2" & shift 2; done; wait"#;

#[derive(Deserialize)]
struct List {
    containers: Vec<Container>,
}

#[derive(Deserialize)]
struct Container {
    id: String,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

/// Stops all running containers, each within its pod's grace period. The kubelet must already be stopped.
pub fn stop_all(host: &dyn Host) -> Result<(), StepError> {
    let list = host.run(&Command::query("crictl", ["ps", "--output=json"]))?.stdout;
    let pairs = timeouts_and_ids(&list).map_err(|error| {
        StepError::permanent(
            format!("cannot parse the container list from crictl: {error}"),
            "no action is needed: the reboot stops the containers",
        )
    })?;
    let args = ["-c", STOP_IN_PARALLEL, "sh"].into_iter().chain(pairs.iter().map(String::as_str));
    host.run(&Command::new("sh", args).timeout(Duration::from_secs(2 * MAX_GRACE_SECS)))?;
    Ok(())
}

fn timeouts_and_ids(list: &str) -> serde_json::Result<Vec<String>> {
    let pair = |container: Container| {
        let grace = container.annotations.get(GRACE_ANNOTATION).and_then(|secs| secs.parse().ok());
        [grace.unwrap_or(MAX_GRACE_SECS).min(MAX_GRACE_SECS).to_string(), container.id]
    };
    Ok(serde_json::from_str::<List>(list)?.containers.into_iter().flat_map(pair).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn each_container_gets_its_grace_period_up_to_the_limit() {
        let with_grace = |id, secs| json!({ "id": id, "annotations": { GRACE_ANNOTATION: secs } });
        let list = json!({ "containers": [with_grace("a", "1"), with_grace("b", "600"), { "id": "c" }] });
        assert_eq!(timeouts_and_ids(&list.to_string()).unwrap(), ["1", "a", "30", "b", "30", "c"]);
    }
}
