//! Checks the workloads of the add-ons, of CoreDNS and of kube-proxy, and the cluster file's manifests.

use std::collections::BTreeSet;

use time::Duration;

use super::Evaluator;
use crate::health::addons::{self, Declared};
use crate::health::status::DnsRow;
use crate::health::{Finding, Reason};
use host::api::addons::{COREDNS, DEPLOYMENT, FLANNEL, KUBE_PROXY, WORKLOADS, Workload};
use host::api::dns::Dns;
use host::api::objects::{ContainerStatus, Controller, Pod};
use host::api::setup_record::{MANIFEST, MANIFEST_ERROR};

/// How long a Deployment's new pod may take to start while another pod serves.
const START_GRACE: Duration = Duration::minutes(1);
/// A container that fails sooner than this after its start has crashed.
const MAX_CRASHED_RUN: Duration = Duration::minutes(2);
/// How much longer than its previous run a container must stay up to have recovered.
const RECOVERY_MARGIN: Duration = Duration::seconds(15);
/// The exit code that the runtime records for the containers that a power failure has stopped.
const UNKNOWN_EXIT_CODE: i64 = 255;
/// The kubelet's reasons for a container that waits for nothing but its start.
const STARTING: [&str; 2] = ["ContainerCreating", "PodInitializing"];
const PULL_FAILURES: [&str; 4] =
    ["ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName"];

fn containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses)
}

fn waiting_reason(container: &ContainerStatus) -> Option<&str> {
    container.state.waiting.as_ref()?.reason.as_deref()
}

/// Identifies the template from which a pod was created.
fn revision(pod: &Pod) -> Option<&String> {
    ["controller-revision-hash", "pod-template-hash"].iter().find_map(|it| pod.metadata.labels.get(*it))
}

/// Returns the workload's name for kubectl, such as `daemonset/kube-proxy`.
fn resource(workload: Workload<'_>) -> String {
    format!("{}/{}", workload.kind.to_lowercase(), workload.name)
}

/// The remedy for an add-on whose objects are gone.
pub const REINSTALL: &str = "run `kindling apply`, which reinstalls it";

impl<'a> Evaluator<'a> {
    pub(super) fn workloads(&mut self, dns: &DnsRow) {
        for declared in addons::declared(self.cluster, self.api) {
            let workload = declared.workload;
            if workload.addon == COREDNS && dns.state != Dns::Available {
                continue;
            }
            let is_current = |pod: &&Pod| declared.owns(pod) && !pod.is_terminating() && !pod.is_over();
            let pods = Vec::from_iter(self.api.pods.iter().filter(is_current));
            let first = self.findings.len();
            self.missing_pods(&declared, &pods);
            declared.object.into_iter().for_each(|object| self.failing_pods(workload, object, &pods));
            if workload.addon == FLANNEL || !WORKLOADS.contains(&workload) {
                let broken = self.findings[first..].iter().map(|it| it.node.clone());
                self.without_pod_network.extend(broken);
            }
        }
        let listed = self.cluster.iter().flat_map(|it| &it.images.addons);
        let custom =
            Vec::from_iter(listed.filter(|name| WORKLOADS.iter().all(|it| it.addon != *name)).cloned());
        if !custom.is_empty() {
            self.notes
                .push(format!("the workloads of your own add-ons were not checked: {}", custom.join(", ")));
        }
    }

    fn missing_pods(&mut self, Declared { workload, object }: &Declared<'a>, pods: &[&Pod]) {
        let Workload { addon, kind, namespace, name } = *workload;
        let finding = |what: String, remedy: String| {
            let what = format!("the {kind} {namespace}/{name} {what}");
            Finding::new(Reason::AddonUnavailable, &format!("add-on {addon}"), what, remedy)
                .with_subject(format!("{namespace}/{name}"))
        };
        let Some(object) = object else {
            let otherwise = match addon {
                KUBE_PROXY => "set enabled = false in [kube_proxy]",
                _ => "remove it from `addons`",
            };
            let remedy = format!("{REINSTALL}. If you do not need it, first {otherwise} in the cluster file");
            return self.add(finding("does not exist".into(), remedy));
        };
        let (kubectl, resource, desired) =
            (format!("kubectl -n {namespace}"), resource(*workload), object.desired());
        let undo = format!(
            "if its node selector, affinity or tolerations were edited, run `{kubectl} rollout undo {resource}`"
        );
        let describe = format!(
            "run `{kubectl} get events --field-selector reason=FailedCreate` to see what rejects its pods, and `kubectl -n kube-system logs -l component=kube-controller-manager`"
        );
        if desired == 0 && kind == DEPLOYMENT {
            self.add(finding(
                "is scaled to 0 replicas".into(),
                format!("run `{kubectl} scale {resource} --replicas 1`"),
            ));
        } else if [FLANNEL, KUBE_PROXY].contains(&addon) && desired > 0 {
            let served = BTreeSet::from_iter(pods.iter().filter_map(|pod| pod.node()));
            // A new pod gets its node from the scheduler, and is a finding itself until then.
            let is_pending = pods.iter().any(|pod| pod.node().is_none());
            let remedy = if desired < self.api.nodes.len() { undo } else { describe };
            let nodes = self.api.nodes.iter().map(|it| it.name());
            for node in
                Vec::from_iter(nodes.filter(|it| !is_pending && !served.contains(it) && self.is_up(it)))
            {
                self.add(finding(format!("has no pod on {node}"), remedy.clone()).on(node));
            }
        } else if desired == 0 {
            self.add(finding("selects no node".into(), undo));
        } else if pods.is_empty() || (pods.len() < desired && object.status.replicas < desired) {
            // A DaemonSet's pod on a node that is down cannot finish terminating.
            let down = self.api.nodes.iter().filter(|it| !it.is_ready()).count();
            if kind == DEPLOYMENT || pods.len() + down < desired {
                self.add(finding(format!("has {} of {desired} pods", pods.len()), describe));
            }
        }
    }

    fn failing_pods(&mut self, workload: Workload<'_>, object: &Controller, pods: &[&'a Pod]) {
        let judged = pods.iter().filter(|pod| pod.node().is_none_or(|node| self.is_up(node)));
        let judged = Vec::from_iter(judged.map(|pod| (*pod, pod.fault().or_else(|| self.crash_loop(pod)))));
        let working =
            BTreeSet::from_iter(judged.iter().filter(|(_, why)| why.is_none()).map(|(pod, _)| revision(pod)));
        for (pod, why) in judged {
            let Some(mut why) = why else { continue };
            let event = self.start_failure(pod);
            let is_replacement = workload.kind == DEPLOYMENT
                && !working.is_empty()
                && event.is_none()
                && self.is_starting(pod);
            if is_replacement
                || (!pod.spec.host_network && pod.node().is_some_and(|it| self.lacks_pod_network(it)))
            {
                continue;
            }
            why.extend(event.map(|it| format!(": {}", it.message)));
            // No pod of this template works, and there has been another template.
            let is_edited = object.metadata.generation > 1 && !working.contains(&revision(pod));
            let remedy = pod_remedy(workload, pod, event.map(|it| it.message.as_str()), is_edited);
            let at = pod.node().map(|node| format!(" on {node}")).unwrap_or_default();
            let finding = Finding::new(Reason::PodUnhealthy, &format!("pod {}{at}", pod.name()), why, remedy);
            self.add(
                finding.on(pod.node()).with_subject(format!("{}/{}", workload.namespace, workload.name)),
            );
        }
    }

    /// Whether the pod is new, and nothing has failed.
    fn is_starting(&self, pod: &Pod) -> bool {
        let is_new = pod.metadata.creation_timestamp.is_some_and(|it| self.api_time() - it.0 < START_GRACE);
        let is_clean = |it: &ContainerStatus| {
            it.restart_count == 0 && waiting_reason(it).is_none_or(|it| STARTING.contains(&it))
        };
        is_new && !pod.has_no_place() && containers(pod).all(is_clean)
    }

    /// A container without a readiness probe is ready between its crashes.
    fn crash_loop(&self, pod: &Pod) -> Option<String> {
        let report = pod.node().and_then(|node| self.observed.report(node));
        let uptime = report.map(|it| Duration::seconds(it.uptime_secs.try_into().unwrap_or(i64::MAX)));
        containers(pod).find_map(|container| {
            let (since, last) = (container.state.running.as_ref()?.since?.0, container.last_state.terminated.as_ref()?);
            let (finished, now) = (last.finished_at?.0, self.api_time());
            let run = finished - last.started_at?.0;
            let has_crashed = ![0, UNKNOWN_EXIT_CODE].contains(&last.exit_code)
                && run < MAX_CRASHED_RUN
                && uptime.is_none_or(|uptime| now - finished < uptime);
            (has_crashed && container.restart_count > 1 && now - since < run + RECOVERY_MARGIN).then(|| {
                format!(
                    "the container {} keeps crashing: it has restarted {} times, most recently after exit code {}",
                    container.name, container.restart_count, last.exit_code
                )
            })
        })
    }

    /// An error stays recorded after a manifest has been reverted, so only a manifest that was never applied counts.
    pub(super) fn manifests(&mut self) {
        let record = &self.api.setup;
        for name in self.cluster.into_iter().flat_map(|it| &it.setup.manifests).map(|it| &it.name) {
            let error = record.get(&format!("{MANIFEST_ERROR}{name}"));
            if let Some(error) = error.filter(|_| !record.contains_key(&format!("{MANIFEST}{name}"))) {
                let (about, what) = (format!("manifest {name}"), format!("cannot be applied: {error}"));
                self.find(
                    Reason::ManifestNotApplied,
                    &about,
                    what,
                    "correct the manifest, and run `kindling apply`",
                );
            }
        }
    }
}

/// `event` is the kubelet's reason for not starting the pod.
fn pod_remedy(workload: Workload<'_>, pod: &Pod, event: Option<&str>, is_edited: bool) -> String {
    let (kubectl, resource) = (format!("kubectl -n {}", workload.namespace), resource(workload));
    let undo = format!("if the {} was edited, run `{kubectl} rollout undo {resource}`", workload.kind);
    let crashed = containers(pod).filter(|it| it.last_state.terminated.is_some()).min_by_key(|it| it.ready);
    let pulls = containers(pod).filter_map(waiting_reason).any(|it| PULL_FAILURES.contains(&it));
    let action = match (pod.node(), crashed) {
        (None, _) => format!(
            "free resources or remove a taint on a node; `{kubectl} describe pod {}` shows what the pod needs",
            pod.name()
        ),
        // The kubelet's message is `configmap "NAME" not found`.
        _ if event.is_some_and(|it| it.ends_with("\" not found")) && WORKLOADS.contains(&workload) => {
            format!(
                "run `{kubectl} delete {resource}` and then `kindling apply`, which reinstalls all objects of the add-on"
            )
        }
        (Some(node), _) if pulls => format!(
            "check that {node} can resolve and reach the registry, and [[registries]] in the cluster file; then run `{kubectl} delete pod {}` to retry",
            pod.name()
        ),
        (Some(node), Some(container)) => format!(
            "read `{kubectl} logs {} -c {} --previous`. If the cause is on the node, run `kindling reboot {node}`",
            pod.name(),
            container.name
        ),
        (Some(node), None) => format!(
            "if the pod does not start within a minute, run `kindling reboot {node}`; `{kubectl} describe pod {}` shows its events",
            pod.name()
        ),
    };
    if is_edited { format!("{undo}. Otherwise, {action}") } else { action }
}
