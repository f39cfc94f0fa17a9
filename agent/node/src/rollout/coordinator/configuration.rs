//! Makes the changes to Kubernetes objects that belong to a configuration change.

use serde_json::{Value, json};

use super::cluster_view::{ClusterView, retryable};
use super::context::Coordinator;
use crate::system::config::cluster_objects::ClusterObjects;
use crate::system::config::{current_role, spec_of};
use crate::system::facts::Facts;
use crate::system::kubeadm::environment;
use crate::system::{addons, files};
use host::api::admin_client::AdminClient;
use host::api::dns;
use host::api::kubeadm_addons::KubeadmAddon;
use host::api::objects::{Node, Patch};
use host::api::paths::{self, KUBE_SYSTEM};
use host::api::read::Reader;
use host::api::write::{Writer, send};
use host::error::StepError;
use host::kube::{KubeError, Method};
use model::config::change::NodeEdit;
use model::upgrade::FollowUp;

/// The annotation of CoreDNS's pod template whose change restarts the pods.
const DNS_REVISION: &str = "kindling/configuration";

impl Coordinator<'_> {
    /// Updates the cluster-wide objects after every node has committed the change. Safe to repeat.
    pub(super) fn update_cluster_objects(&self, view: &ClusterView<'_>) -> Result<(), StepError> {
        let (host, client, plan) = (self.host, view.client, &view.upgrade_state.upgrade_spec.plan);
        let facts = Facts { emulated: host::emulated::here(), ..Facts::of_system(self.spec, host) };
        // `self.spec` may predate this node's own change.
        let spec = &spec_of(host, &current_role(host)?, facts.emulated)?;
        let role = spec.control_plane().expect("the coordinator is a control plane node");
        ClusterObjects { client, spec, role, env: &environment(spec, &role.kubernetes, &facts) }.update()?;
        let FollowUp { install_addons, restart_dns, dns_forwarding } =
            plan.follow_up.clone().unwrap_or_default();
        for name in &install_addons {
            files::write(host, &addons::render(name, &addons::template(host, name)?, &role.kubernetes))?;
            view.lock.keep_while(&addons::kubectl(spec, &["apply", "-f", &addons::rendered_path(name)]))?;
        }
        dns_forwarding.map_or(Ok(()), |is_on| set_forwarding(client, is_on)).map_err(retryable)?;
        if restart_dns && dns::deployment(client).map_err(retryable)?.is_some() {
            let patch = json!({ "spec": { "template": { "metadata": { "annotations": { DNS_REVISION: plan.id } } } } });
            send(client, Method::Patch, &KubeadmAddon::Coredns.path(), Some(&patch)).map_err(retryable)?;
        }
        Ok(())
    }
}

/// CoreDNS exits if it must forward queries and the node has no DNS server.
fn set_forwarding(client: &AdminClient<'_>, is_on: bool) -> Result<(), KubeError> {
    let Some(map) = client.find_config_map(KUBE_SYSTEM, dns::NAME)? else { return Ok(()) };
    let edit = if is_on { dns::with_upstream } else { dns::without_upstream };
    let Some(text) = map.data.get("Corefile").and_then(|text| edit(text)) else { return Ok(()) };
    let mut patch = Patch { data: [("Corefile".to_owned(), Some(text))].into(), ..Patch::default() };
    patch.metadata.resource_version = map.metadata.resource_version;
    client.patch_config_map(KUBE_SYSTEM, dns::NAME, &patch)
}

/// Changes a Node's labels and taints, and keeps those that other clients have set.
pub fn edit_node(client: &AdminClient<'_>, name: &str, edit: &NodeEdit) -> Result<(), KubeError> {
    let path = paths::object::<Node>(None, name);
    let node: Value = client.read(&path)?;
    let mut taints = node["spec"]["taints"].as_array().cloned().unwrap_or_default();
    let replaced = || edit.remove_taints.iter().chain(&edit.add_taints);
    taints.retain(|old| !replaced().any(|it| old["key"] == it.key && old["effect"] == it.effect));
    taints.extend(
        edit.add_taints.iter().map(|it| json!({ "key": it.key, "value": it.value, "effect": it.effect })),
    );
    // A merge patch replaces the whole list, so it must fail if the Node has changed since it was read.
    let metadata = json!({ "resourceVersion": node["metadata"]["resourceVersion"], "labels": edit.labels });
    send(client, Method::Patch, &path, Some(&json!({ "metadata": metadata, "spec": { "taints": taints } })))
}
