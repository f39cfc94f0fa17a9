//! Records what works on a node before its drain, and checks that the same works after its reboot.
//!
//! A Ready Node is not enough: the kubelet reports Ready even if the pod network or a storage driver has crashed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::cluster_view::ClusterView;
use super::probe::{self, Outcome, Probe};
use host::api::objects::{DaemonSet, Node, Pod};
use host::api::read::Reader;
use host::api::upgrade::{set_has_network, update};
use host::kube::KubeError;
use model::config::change::Class;
use model::role::Kubernetes;
use model::text::hidden::short;
use model::text::output::short_list;
use model::upgrade::{Assignment, Baseline, Check, HEALTH_TIMEOUT_MINUTES, Kind};

/// How long the probe may fail before a node's upgrade until the node's network counts as already broken.
const BASELINE_TIMEOUT: Duration = Duration::from_secs(90);
/// How long DaemonSet pods must stay ready without a restart. A crashing container without a readiness probe is briefly
/// ready after each start.
const STABLE_TIME: Duration = Duration::from_secs(10);
/// How long an upgraded node may take to report its new faults. The new image may have an agent that never does.
const REPORT_TIMEOUT: Duration = Duration::from_secs(120);

/// The progress of the checks on one node. A new coordinator starts the checks again.
pub struct NodeChecks {
    /// The monotonic time at which the checks started.
    started: Duration,
    probe: Probe,
    /// The IDs of the DaemonSets' ready containers, and the time since which that set has been unchanged.
    containers: Option<(BTreeSet<String>, Duration)>,
}

pub enum Verdict {
    Healthy,
    /// The message says which check has not passed yet.
    Pending(String),
    /// The checks have timed out. The message gives the cause.
    Harmed(String),
}

impl NodeChecks {
    pub fn new(started: Duration) -> Self {
        Self { started, probe: Probe::default(), containers: None }
    }

    /// Determines what works on `node`. The inner error says what the node's upgrade is waiting for.
    ///
    /// A fault that was not there when the operator started or resumed the upgrade blocks the node, because the upgrade
    /// may have caused that fault.
    pub fn baseline(
        &mut self,
        view: &ClusterView<'_>,
        node: &Node,
        kubernetes: &Kubernetes,
    ) -> Result<Result<Baseline, String>, KubeError> {
        let (plan, name) = (&view.upgrade_state.upgrade_spec.plan, node.name());
        let pods = view.client.pods_on(name)?;
        let (ready, failing): (BTreeMap<_, _>, BTreeMap<_, _>) =
            daemon_set_pods(&pods).into_iter().partition(|(_, pod)| pod.is_available());
        let new_faults = failing.iter().filter(|(daemon_set, _)| !plan.was_unhealthy(daemon_set, name));
        let new_faults: Vec<String> =
            new_faults.map(|(daemon_set, pod)| not_ready(daemon_set, pod)).collect();
        if !new_faults.is_empty() {
            self.started = view.client.host().now();
            return Ok(Err(short_list(&new_faults)));
        }
        let network = match self.has_network(view, node, kubernetes, !failing.is_empty())? {
            Ok(network) => network,
            Err(why) => return Ok(Err(why)),
        };
        // A crashing pod may happen to be ready now.
        let daemon_sets =
            ready.into_keys().filter(|daemon_set| !plan.was_unhealthy(daemon_set, name)).collect();
        Ok(Ok(Baseline { image: view.member(name).image.clone().unwrap_or_default(), daemon_sets, network }))
    }

    /// Determines whether a new pod on `node` reaches cluster DNS and a Service. The inner error says what the check is
    /// waiting for. `has_known_fault` is whether the plan reported an unhealthy DaemonSet pod on this node.
    fn has_network(
        &mut self,
        view: &ClusterView<'_>,
        node: &Node,
        kubernetes: &Kubernetes,
        has_known_fault: bool,
    ) -> Result<Result<bool, String>, KubeError> {
        let state = view.upgrade_state;
        let why = match self.probe.advance(view.client, node, kubernetes)? {
            Outcome::Passed if state.has_network => return Ok(Ok(true)),
            Outcome::Passed => {
                return update(view.client, &set_has_network(state.upgrade_spec.attempt)).map(|()| Ok(true));
            }
            Outcome::NodeIsFull => return Ok(Ok(state.has_network)),
            Outcome::Pending(why) => why,
        };
        let has_timed_out = view.client.host().now().saturating_sub(self.started) > BASELINE_TIMEOUT;
        if has_timed_out && (has_known_fault || !state.has_network) {
            log::warn!(
                "{}: skipping the network check, which already fails before the upgrade: {why}",
                node.name()
            );
            probe::delete_pods(view.client, Some(node.name()))?;
            return Ok(Ok(false));
        }
        Ok(Err(format!("checking that a new pod reaches cluster DNS and a Service: {why}")))
    }

    /// Checks the node `name` after its step: it reports no new fault, and what worked before in the cluster works again.
    pub fn verify(
        &mut self,
        view: &ClusterView<'_>,
        name: &str,
        kubernetes: &Kubernetes,
    ) -> Result<Verdict, KubeError> {
        let (plan, assignment) = (&view.upgrade_state.upgrade_spec.plan, view.assignment_of(name));
        let elapsed = view.client.host().now().saturating_sub(self.started);
        let mut faults = Vec::from_iter(match view.member(name).check(plan) {
            Some(Check::NewFaults(new)) if !new.is_empty() => {
                // The text comes from the node, and every node polls the status that shows it.
                Some(format!("the node reports {}", short(short_list(new))))
            }
            Some(Check::Pending) if !plan.changes_image() || elapsed < REPORT_TIMEOUT => {
                Some("the node has not reported its faults yet".into())
            }
            _ => None,
        });
        if let Some((node, baseline)) = view.node(name).zip(assignment.baseline.as_ref()) {
            faults.extend(self.check_pods(view, node, assignment, baseline, kubernetes)?);
        }
        let minutes = plan.health_timeout.unwrap_or(HEALTH_TIMEOUT_MINUTES);
        Ok(if faults.is_empty() {
            Verdict::Healthy
        } else if elapsed.as_secs() < minutes * 60 {
            Verdict::Pending(short_list(&faults))
        } else {
            Verdict::Harmed(format!(
                "unhealthy for {minutes} minutes {}: {}",
                match plan.kind() {
                    Kind::Upgrade | Kind::Stage => "with the new image",
                    Kind::Apply => "with the new configuration",
                    Kind::Reboot => "after its reboot",
                },
                short_list(&faults)
            ))
        })
    }

    /// Returns a message for each part of the baseline that does not work.
    fn check_pods(
        &mut self,
        view: &ClusterView<'_>,
        node: &Node,
        assignment: &Assignment,
        baseline: &Baseline,
        kubernetes: &Kubernetes,
    ) -> Result<Vec<String>, KubeError> {
        let pods = view.client.pods_on(node.name())?;
        let pods = daemon_set_pods(&pods);
        let mut faults = self.check_daemon_sets(view, node, baseline, &pods)?;
        // A pod that starts before the pod network fails, and the kubelet retries it only after 10 to 15 s. The probe
        // therefore waits for the DaemonSets.
        let has_restarted = |pod: &Pod| pod.is_available() && !pod.predates(assignment.since);
        let mut present = baseline.daemon_sets.iter().filter_map(|name| pods.get(name).copied());
        let can_probe = faults.is_empty() || present.all(has_restarted);
        if baseline.network
            && can_probe
            && let Outcome::Pending(why) = self.probe.advance(view.client, node, kubernetes)?
        {
            faults.push(format!("a new pod has not reached cluster DNS and a Service: {why}"));
        }
        Ok(faults)
    }

    /// Returns a message for each DaemonSet of the baseline that has no stable, ready pod on `node`.
    fn check_daemon_sets(
        &mut self,
        view: &ClusterView<'_>,
        node: &Node,
        baseline: &Baseline,
        pods: &BTreeMap<String, &Pod>,
    ) -> Result<Vec<String>, KubeError> {
        let (mut faults, mut containers) = (Vec::new(), BTreeSet::new());
        for daemon_set in &baseline.daemon_sets {
            match pods.get(daemon_set) {
                Some(pod) if pod.is_available() => {
                    containers.extend(
                        pod.status.container_statuses.iter().filter_map(|it| it.container_id.clone()),
                    );
                }
                Some(pod) => faults.push(not_ready(daemon_set, pod)),
                None => {
                    let (namespace, name) = daemon_set.split_once('/').unwrap_or_default();
                    if view.client.exists::<DaemonSet>(Some(namespace), name)? {
                        faults.push(format!("DaemonSet {daemon_set} has no pod on the node"));
                    }
                }
            }
        }
        let now = view.client.host().now();
        let since =
            self.containers.take().filter(|(seen, _)| *seen == containers).map_or(now, |(_, since)| since);
        self.containers = faults.is_empty().then_some((containers, since));
        // After a reboot, the API may still show the previous containers.
        let is_untouched = view.upgrade_state.upgrade_spec.plan.class_of(node.name()) < Class::Reboot
            && pods.values().all(|pod| pod.predates(view.assignment_of(node.name()).since));
        if faults.is_empty() && !is_untouched && !baseline.daemon_sets.is_empty() && now - since < STABLE_TIME
        {
            faults.push(format!("the DaemonSet pods have not stayed ready for {} s", STABLE_TIME.as_secs()));
        }
        Ok(faults)
    }
}

/// Returns each DaemonSet's pod, keyed by `NAMESPACE/NAME`. If a DaemonSet has several pods, a ready pod is preferred.
fn daemon_set_pods(pods: &[Pod]) -> BTreeMap<String, &Pod> {
    let (ready, others): (Vec<&Pod>, Vec<&Pod>) = pods.iter().partition(|pod| pod.is_available());
    others.into_iter().chain(ready).filter_map(|pod| Some((pod.daemon_set_full_name()?, pod))).collect()
}

fn not_ready(daemon_set: &str, pod: &Pod) -> String {
    let why = pod.fault().unwrap_or_else(|| "terminating".into());
    format!("the pod of DaemonSet {daemon_set} is not ready ({why})")
}
