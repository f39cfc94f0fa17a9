//! Finds the objects in the API whose status is older than the state of the node or of the workload.
//!
//! The kubelets and the controllers write each status some time after the change, and a restore brings back old ones. An
//! outdated status looks healthy, so it is no finding.

use std::collections::{BTreeMap, BTreeSet};

use super::runs::{self, Kind};
use super::sample::Sample;
use super::verdict::Unmet;
use host::api::objects::{Node, Pod};
use host::api::workload_rollout::{self, Progress};
use model::node_api::views::NodeStatus;

/// The API has whole seconds, and a node's clock may be corrected early in a boot.
const CLOCK_TOLERANCE_SECS: i64 = 5;
/// The time after a boot in which timestamps are compared with it. Later, the clock may have been set.
const RECENT_BOOT_SECS: i64 = 600;

pub struct Outdated {
    /// Stays the same while the object does not change.
    pub key: String,
    pub unmet: Unmet,
}

/// Lists what was outdated before an operation.
pub fn outdated_keys(sample: &Sample<'_>) -> BTreeSet<String> {
    let all = nodes(sample, |_| None, true).into_iter().chain(workloads(sample, |_| false));
    all.map(|it| it.key).collect()
}

/// Checks the Nodes, Kindling's pods and, with `has_claims`, the pods that use volumes. `powered_on` is in seconds since the
/// epoch.
pub fn nodes(
    sample: &Sample<'_>,
    powered_on: impl Fn(&str) -> Option<i64>,
    has_claims: bool,
) -> Vec<Outdated> {
    let Some(api) = sample.observation.api() else { return Vec::new() };
    let renewals = api.leases.iter().filter_map(|it| Some((it.metadata.name.as_str(), it.spec.renew_time?)));
    let renewals = BTreeMap::from_iter(renewals);
    let containers = sample.runs.iter().filter(|it| it.kind == Kind::Container);
    let owned = BTreeSet::from_iter(containers.map(|it| it.id.as_str()));
    let boot_time = |name: &str| {
        let (now, report) = (sample.observation.now.unix_timestamp(), sample.observation.report(name));
        let reported = report.map(|it| it.clock as i64 - it.uptime_secs as i64);
        let time = reported.max(powered_on(name))?;
        (now - time < RECENT_BOOT_SECS).then_some(time - CLOCK_TOLERANCE_SECS)
    };
    let mut outdated = Vec::new();
    for node in api.nodes.iter().filter(|it| it.is_ready()) {
        let (name, report) = (node.name(), sample.observation.report(node.name()));
        let renewed = renewals.get(name).map(|it| it.0.unix_timestamp());
        if let Some((id, what)) = of_node(node, report, renewed, boot_time(name)) {
            let remedy = format!("run `kindling node logs {name} --unit kubelet`");
            outdated.push(Outdated { key: format!("{name} {id}"), unmet: Unmet::on(name, what, remedy) });
        }
    }
    for pod in &api.pods {
        let Some(name) = pod.node().filter(|it| sample.node(it).is_some_and(Node::is_ready)) else {
            continue;
        };
        let facts = sample.observation.report(name).and_then(|it| it.facts.as_ref());
        let stopped = pod.status.container_statuses.iter().find_map(|status| {
            let (id, running) = (status.container_id.as_deref()?, status.state.running.as_ref()?);
            let runs = || {
                let is_of_this_boot = || Some(running.since?.is_since(boot_time(name)?));
                facts.and_then(|it| it.runs_container(id)).or_else(is_of_this_boot)
            };
            let is_checked = owned.contains(id) || (has_claims && pod.claims() > 0 && !pod.is_terminating());
            (is_checked && runs() == Some(false)).then_some(id)
        });
        outdated
            .extend(stopped.map(|id| Outdated { key: id.to_owned(), unmet: stopped_container(name, pod) }));
    }
    outdated
}

/// Returns an ID of the outdated state, and its description.
fn of_node(
    node: &Node,
    report: Option<&NodeStatus>,
    renewed: Option<i64>,
    boot_time: Option<i64>,
) -> Option<(String, &'static str)> {
    const OLD_BOOT: &str = "the kubelet has not updated the Node since the node booted";
    let Some(report) = report else {
        let heartbeat = node.condition("Ready")?.heartbeat?;
        return (!heartbeat.is_since(boot_time?)).then(|| (heartbeat.to_string(), OLD_BOOT));
    };
    let boot_id = &node.status.node_info.boot_id;
    if !boot_id.is_empty() && *boot_id != report.boot_id {
        return Some((report.boot_id.clone(), OLD_BOOT));
    }
    let kubelet = report.facts.as_ref()?.unit("kubelet")?;
    // Both times come from the node's clock, and each is rounded down.
    let started = report.clock as i64 - kubelet.age_secs as i64 - 1;
    (renewed? < started)
        .then(|| (kubelet.invocation_id.clone(), "the kubelet has not renewed its Lease since it started"))
}

fn stopped_container(node: &str, pod: &Pod) -> Unmet {
    let what = format!("the API still shows a stopped container of {} as running", runs::process_of(pod));
    Unmet::on(node, what, format!("run `kubectl -n {} describe pod {}`", pod.namespace(), pod.name()))
}

/// Checks that Kindling's workloads have rolled out. `is_excused` selects the pods that need not become available.
pub fn workloads(sample: &Sample<'_>, is_excused: impl Fn(&Pod) -> bool) -> Vec<Outdated> {
    let pending = sample.workloads().into_iter().filter_map(|(kind, workload)| {
        let Progress::Pending(why) = workload_rollout::progress(kind, workload, sample.pods(), &is_excused)
        else {
            return None;
        };
        let metadata = &workload.metadata;
        let (namespace, name) = (metadata.namespace.as_deref()?, &metadata.name);
        let unmet = Unmet {
            reason: None,
            about: format!("{kind} {namespace}/{name}"),
            node: None,
            what: format!("has not rolled out: {why}"),
            remedy: format!("run `kubectl -n {namespace} describe {} {name}`", kind.to_lowercase()),
        };
        Some(Outdated { key: format!("{} {}", unmet.about, metadata.generation), unmet })
    });
    pending.collect()
}
