//! Ends a rollout's cordon early if the cluster cannot do without the node.
//!
//! The node's health may depend on the pods that its drain has evicted: a DaemonSet may need a Deployment, and the probe
//! pod may need cluster DNS or an admission webhook. A failure is only logged, because a webhook may reject the change.

use super::cluster_view::ClusterView;
use host::api::admin_client::AdminClient;
use host::api::disruption::{Placement, Snapshot};
use host::api::objects::{Node, Patch};
use host::api::read::Reader;
use host::api::upgrade::node_status;
use host::api::write::Writer;
use host::kube::KubeError;
use model::upgrade::{Assignment, Done};

/// Releases the nodes that have carried out their change, and have not passed their checks yet.
pub fn release_changed_nodes(view: &ClusterView<'_>) {
    let spec = &view.upgrade_state.upgrade_spec;
    let is_current = |it: &Assignment| it.task == spec.plan.main_task() && it.attempt == spec.attempt;
    for node in view.nodes.iter().filter(|node| node.spec.unschedulable) {
        let member = view.member(node.name());
        if member.assignment(&spec.plan).is_some_and(is_current)
            && (member.has_changed(&spec.plan) || member.done(&spec.plan) >= Done::Applied)
        {
            release(view.client, node);
        }
    }
}

/// Releases the nodes of a rollout that stops. An operator may not respond for days, and pods must run until then.
pub fn release_all_nodes(client: &AdminClient<'_>) {
    match client.nodes() {
        Ok(nodes) => {
            nodes.iter().filter(|node| node.spec.unschedulable).for_each(|node| release(client, node))
        }
        Err(error) => log::warn!("cannot list the cordoned nodes: {error}"),
    }
}

/// Uncordons `node` if the rollout has cordoned it, and the cluster needs it. The node keeps its assignment.
fn release(client: &AdminClient<'_>, node: &Node) {
    let uncordon = || -> Result<(), KubeError> {
        // A pod that is not scheduled has an empty node name.
        let pods = [client.pods_on("")?, client.pods_on(node.name())?].concat();
        if Placement::new(&Snapshot::of_pods(client, pods)?).is_needed(node) {
            log::info!("{}: uncordoning the node, because pods can run nowhere else", node.name());
            client.patch_node(node.name(), &Patch::default().with_unschedulable(Some(false)))?;
        }
        Ok(())
    };
    if node_status(node).assignment.as_ref().is_some_and(Assignment::has_cordoned)
        && let Err(error) = uncordon()
    {
        log::warn!("{}: cannot uncordon the node for the pods that need it: {error}", node.name());
    }
}
