//! Waits at the end of an upgrade or rollback until the add-ons, kube-proxy and CoreDNS have rolled out.

use std::collections::BTreeMap;

use super::cluster_view::{ClusterView, retryable};
use super::context::{Coordinator, Progress};
use super::status::StatusWriter;
use crate::system::image::running;
use host::api::addons::{WORKLOADS, Workload, with_kubeadm_addons};
use host::api::objects::{Controller, Pod, Truth};
use host::api::paths;
use host::api::read::Reader;
use host::api::workload_rollout::{self, Progress as Rollout};
use host::error::StepError;
use model::upgrade::{CLUSTER_STEP, HEALTH_TIMEOUT_MINUTES, Phase};

/// How long a new container must have run. A crashing container without a readiness probe is briefly ready after each start.
const STABLE_SECS: u64 = 10;

pub(super) enum Outcome {
    /// The rollout may finish, with these remarks.
    Finish(Vec<String>),
    Wait,
    /// The text is the rollout's last message.
    Stop(String),
}

#[derive(Default)]
struct Sample {
    updated_pods: usize,
    pending: Vec<String>,
    held: Vec<String>,
}

impl Coordinator<'_> {
    /// The timeout starts again with each updated pod, because a DaemonSet updates one node at a time.
    pub(super) fn await_addons(
        &self,
        view: &ClusterView<'_>,
        status: &StatusWriter<'_>,
        progress: &mut Progress,
    ) -> Result<Outcome, StepError> {
        let plan = &view.upgrade_state.upgrade_spec.plan;
        if running(self.host).is_none_or(|image| plan.image() != Some(&image.version)) {
            return Ok(Outcome::Finish(Vec::new()));
        }
        let Sample { updated_pods, pending, mut held } = self.sample(view)?;
        let Some(first) = pending.first() else { return Ok(Outcome::Finish(held)) };
        let has_advanced = progress.updated_addon_pods.is_none_or(|most| updated_pods > most);
        progress.updated_addon_pods = progress.updated_addon_pods.max(Some(updated_pods));
        let is_over_limit = status.track_blocked(!has_advanced)?;
        let minutes = plan.health_timeout.unwrap_or(HEALTH_TIMEOUT_MINUTES);
        if has_advanced || (!is_over_limit && status.blocked_secs() < minutes * 60) {
            status.set(Phase::Running, &format!("{CLUSTER_STEP}waiting for {first}"))?;
            return Ok(Outcome::Wait);
        }
        let cause = format!("an add-on has not rolled out: {first}");
        // A rollback is the last resort, and nothing remains that it could do.
        if plan.is_rollback() {
            held.push(cause);
            return Ok(Outcome::Finish(held));
        }
        Ok(Outcome::Stop(format!(
            "all nodes have been upgraded, but {cause}; run `kindling status` for the remedy, and then `kindling rollout resume`, which ignores the pods that still fail. To return to the previous add-on, run `kindling upgrade rollback`"
        )))
    }

    fn sample(&self, view: &ClusterView<'_>) -> Result<Sample, StepError> {
        let (mut sample, mut pods) = (Sample::default(), BTreeMap::new());
        let stable_since = self.host.wall_clock().saturating_sub(STABLE_SECS);
        let addons = with_kubeadm_addons(&self.role.kubernetes.images.addons, true, true);
        for Workload { kind, namespace, name, .. } in
            WORKLOADS.into_iter().filter(|it| addons.iter().any(|name| name == it.addon))
        {
            let path = paths::workload(kind, namespace, name);
            // The operator may have removed the add-on.
            let Some(workload) = view.client.find::<Controller>(&path).map_err(retryable)? else { continue };
            if !pods.contains_key(namespace) {
                pods.insert(namespace, view.client.list::<Pod>(Some(namespace)).map_err(retryable)?);
            }
            let (pods, title) = (&pods[namespace], format!("{kind} {namespace}/{name}"));
            let is_new = |pod: &Pod| {
                pod.workload() == (kind, name)
                    && pod.is_available()
                    && !pod.predates(stable_since)
                    && !is_excused(view, pod)
            };
            sample.updated_pods += workload.status.updated_replicas;
            match workload_rollout::progress(kind, &workload, pods, |pod| is_excused(view, pod)) {
                Rollout::Pending(why) => sample.pending.push(format!("{title}: {why}")),
                _ if pods.iter().any(is_new) => {
                    sample
                        .pending
                        .push(format!("{title}: its pods have not stayed ready for {STABLE_SECS} s"));
                }
                Rollout::Held => {
                    sample.held.push(format!("{title} finishes its update when all its pods are available"))
                }
                Rollout::Complete => {}
            }
        }
        Ok(sample)
    }
}

/// Whether the pod has failed before the upgrade, or is on a node that is off or was left out.
fn is_excused(view: &ClusterView<'_>, pod: &Pod) -> bool {
    let (plan, node) = (&view.upgrade_state.upgrade_spec.plan, pod.node());
    let is_absent = |name: &str| {
        let ready = view.node(name).and_then(|node| node.condition("Ready"));
        ready.is_none_or(|it| it.status == Truth::Unknown) || view.member(name).is_skipped(plan)
    };
    node.is_some_and(is_absent)
        || pod.unhealthy_key().is_some_and(|key| plan.was_unhealthy(&key, node.unwrap_or_default()))
}
