//! Makes the changes to Kubernetes objects that belong to a configuration change.

use serde_json::{Value, json};

use super::cluster_view::{ClusterView, retryable};
use super::context::{Coordinator, End};
use super::status::StatusWriter;
use crate::system::config::cluster_objects::ClusterObjects;
use crate::system::config::kube_proxy::KubeProxy;
use crate::system::config::{current_role, spec_of};
use crate::system::facts::Facts;
use crate::system::kubeadm::environment;
use crate::system::manifests::Applier;
use crate::system::{addons, encryption, files};
use host::api::admin_client::AdminClient;
use host::api::dns;
use host::api::kubeadm_addons::KubeadmAddon;
use host::api::objects::{Node, Patch};
use host::api::paths::{self, KUBE_SYSTEM};
use host::api::read::Reader;
use host::api::setup_record::{self, ENCRYPTION_KEY, NODE};
use host::api::write::{Writer, send};
use host::error::StepError;
use host::kube::{KubeError, Method};
use model::config::change::NodeEdit;
use model::upgrade::{CLUSTER_STEP, FollowUp, Phase};

/// The annotation of a pod template whose change restarts the pods.
const REVISION: &str = "kindling/configuration";

const SECRETS_PER_STATUS: usize = 200;
const RETRY_INTERVAL: std::time::Duration = std::time::Duration::from_secs(3);

impl Coordinator<'_> {
    /// Updates the cluster-wide objects after every node has committed the change. Safe to repeat.
    pub(super) fn update_cluster_objects(
        &self,
        view: &ClusterView<'_>,
        status: &StatusWriter<'_>,
    ) -> Result<(), StepError> {
        let (host, client, plan) = (self.host, view.client, &view.upgrade_state.upgrade_spec.plan);
        let facts = Facts { emulated: host::emulated::here(), ..Facts::of_system(self.spec, host) };
        // `self.spec` may predate this node's own change.
        let spec = &spec_of(host, &current_role(host)?, facts.emulated)?;
        let role = spec.control_plane().expect("the coordinator is a control plane node");
        let env = &environment(spec, &role.kubernetes, &facts);
        ClusterObjects { client, spec, role, env }.update()?;
        let restart =
            json!({ "spec": { "template": { "metadata": { "annotations": { REVISION: plan.id } } } } });
        KubeProxy::read(client, &role.setup)?.update(
            view.lock,
            &model::render::kubeadm_init(spec, role, env),
            &restart,
        )?;
        let FollowUp { install_addons, restart_dns, dns_forwarding, rewrite_secrets } =
            plan.follow_up.clone().unwrap_or_default();
        for name in &install_addons {
            files::write(host, &addons::render(name, &addons::template(host, name)?, &role.kubernetes))?;
            view.lock.keep_while(&addons::kubectl(spec, &addons::apply(&addons::rendered_path(name))))?;
        }
        dns_forwarding.map_or(Ok(()), |is_on| set_forwarding(client, is_on)).map_err(retryable)?;
        if restart_dns && dns::deployment(client).map_err(retryable)?.is_some() {
            send(client, Method::Patch, &KubeadmAddon::Coredns.path(), Some(&restart)).map_err(retryable)?;
        }
        let record = setup_record::read(client).map_err(retryable)?;
        // The role files now list every node of the cluster file.
        for key in record.keys().filter(|key| key.starts_with(NODE)) {
            setup_record::set(client, key, None).map_err(retryable)?;
        }
        let key = encryption::in_use(host, &role.setup.encryption)?.and_then(|it| it.write_key());
        if rewrite_secrets || record.get(ENCRYPTION_KEY) != key.as_ref() {
            encryption::rewrite_secrets(client, key, &mut |done, all| {
                if done % SECRETS_PER_STATUS == 1 {
                    status.set(Phase::Running, &format!("{CLUSTER_STEP}rewriting Secret {done} of {all}"))?;
                }
                view.lock.keep()
            })?;
        }
        Applier { client, spec, lock: view.lock }.update(&role.setup.manifests)
    }

    /// Reports an error of [`Self::update_cluster_objects`], and stops the rollout if errors outlast the health timeout.
    /// A manifest may fail at first, for example until its webhook has started.
    pub(super) fn retry_or_stop(
        &self,
        view: &ClusterView<'_>,
        status: &StatusWriter<'_>,
        error: &StepError,
    ) -> Result<Option<End>, StepError> {
        view.lock.check()?;
        let is_over_limit = status.track_blocked(true)?;
        if is_over_limit
            || view
                .upgrade_state
                .upgrade_spec
                .plan
                .health_timeout
                .is_some_and(|minutes| status.blocked_secs() >= minutes * 60)
        {
            return status.end(
                Phase::Stopped,
                &format!(
                    "all nodes have been changed, but the last step has failed: {}; {}",
                    error.cause, error.remedy
                ),
            );
        }
        status.set(Phase::Running, &format!("{CLUSTER_STEP}retrying: {}", error.cause))?;
        self.host.sleep(RETRY_INTERVAL);
        Ok(None)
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
