//! Lists this node's containers through the container runtime, without the Kubernetes API.

use std::cmp::Reverse;

use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::system::clock::uptime_secs;
use crate::system::kubeadm_files::components_of;
use crate::system::query::{query, unparsable};
use host::Host;
use host::api::paths::KUBE_SYSTEM;
use host::error::StepError;
use model::health::{PreviousRun, StaticPod, short_container_id};
use model::node_api::views::Container;
use model::role::NodeSpec;

pub struct Instance {
    pub container: Container,
    /// In seconds since the epoch.
    created: u64,
}

/// Returns all containers, the newest first.
pub fn list(host: &dyn Host) -> Result<Vec<Instance>, StepError> {
    let output = query(host, "crictl", &["ps", "--all", "--output=json"])?;
    let parsed: Value = serde_json::from_str(&output).map_err(|_| unparsable("crictl"))?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let created_nanos = |item: &Value| text(&item["createdAt"]).parse::<u64>().unwrap_or(0);
    let mut items: Vec<&Value> = parsed["containers"].as_array().into_iter().flatten().collect();
    items.sort_by_key(|item| Reverse(created_nanos(item)));
    let container = |item: &Value| Container {
        id: short_container_id(&text(&item["id"])),
        namespace: text(&item["labels"]["io.kubernetes.pod.namespace"]),
        pod: text(&item["labels"]["io.kubernetes.pod.name"]),
        name: text(&item["metadata"]["name"]),
        state: item["state"].as_str().unwrap_or("created").trim_start_matches("CONTAINER_").to_lowercase(),
        restarts: item["metadata"]["attempt"].as_u64().and_then(|count| count.try_into().ok()).unwrap_or(0),
    };
    let instance =
        |item| Instance { container: container(item), created: created_nanos(item) / 1_000_000_000 };
    Ok(items.into_iter().map(instance).collect())
}

pub(super) fn static_pods(host: &dyn Host, spec: &NodeSpec, list: &[Instance]) -> Vec<StaticPod> {
    components_of(spec).map(|name| static_pod(host, name, list)).collect()
}

pub(super) fn static_pod(host: &dyn Host, name: &str, list: &[Instance]) -> StaticPod {
    let mut instances =
        list.iter().filter(|it| it.container.namespace == KUBE_SYSTEM && it.container.name == name);
    let mut pod = StaticPod { name: name.into(), ..StaticPod::default() };
    let Some(Instance { container, created }) = instances.next() else { return pod };
    pod.container_id = Some(container.id.clone());
    pod.state.clone_from(&container.state);
    pod.age_secs = host.wall_clock().saturating_sub(*created);
    pod.restarts = container.restarts;
    // A run that a reboot has ended says nothing about a loop.
    let boot = host.wall_clock().saturating_sub(uptime_secs(host));
    let previous = instances.next().filter(|it| pod.may_be_looping() && it.created >= boot);
    pod.previous = previous.and_then(|it| previous_run(host, it, *created));
    pod
}

/// Returns `None` if the kubelet has removed the container meanwhile.
fn previous_run(host: &dyn Host, previous: &Instance, replaced: u64) -> Option<PreviousRun> {
    let output = query(host, "crictl", &["inspect", "--output=json", &previous.container.id]).ok()?;
    let status = &serde_json::from_str::<Value>(&output).ok()?["status"];
    let finished = OffsetDateTime::parse(status["finishedAt"].as_str()?, &Rfc3339).ok()?;
    let finished = u64::try_from(finished.unix_timestamp()).ok()?;
    Some(PreviousRun {
        exit_code: status["exitCode"].as_i64().unwrap_or(0),
        run_secs: finished.saturating_sub(previous.created),
        backoff_secs: replaced.saturating_sub(finished),
    })
}
