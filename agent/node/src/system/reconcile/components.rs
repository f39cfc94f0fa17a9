//! Updates kube-proxy, CoreDNS and the add-ons after a change of their settings.

use serde_json::json;

use crate::system::api::api_error;
use crate::system::config::cluster_objects::ClusterObjects;
use crate::system::config::kube_proxy::KubeProxy;
use crate::system::{addons, files};
use host::api::admin_client::AdminClient;
use host::api::dns;
use host::api::kubeadm_addons::KubeadmAddon;
use host::api::lease::Lock;
use host::api::objects::Patch;
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::api::setup_record::{self, ADDONS, Record};
use host::api::write::{Writer, send};
use host::error::StepError;
use host::kube::{KubeError, Method};
use model::upgrade::FollowUp;

/// The annotation of a pod template whose change restarts the pods.
const REVISION: &str = "kindling/configuration";

pub fn record_addons(client: &AdminClient<'_>, names: &[String]) -> Result<(), StepError> {
    setup_record::set(client, ADDONS, Some(names.join(","))).map_err(api_error)
}

/// `follow_ups` belong to the generations that the cluster lacks, oldest first. `revision` identifies the last of them.
/// The add-ons in `deleted` are installed again.
pub fn update(
    objects: &ClusterObjects<'_>,
    lock: &Lock<'_>,
    record: &Record,
    follow_ups: &[&FollowUp],
    deleted: &[&str],
    revision: &str,
) -> Result<(), StepError> {
    let ClusterObjects { client, spec, role, env } = *objects;
    let restart =
        json!({ "spec": { "template": { "metadata": { "annotations": { REVISION: revision } } } } });
    let kubeadm_config = model::render::kubeadm_init(spec, role, env);
    for addon in KubeadmAddon::ALL.into_iter().filter(|it| deleted.contains(&it.name())) {
        reinstall(client, lock, addon, &kubeadm_config)?;
    }
    KubeProxy::read(client, &role.setup)?.update(lock, &kubeadm_config, &restart)?;

    let (wanted, installed) = (&role.kubernetes.images.addons, setup_record::list(record, ADDONS));
    let is_new = |name: &&String| {
        installed.as_ref().is_some_and(|it| !it.contains(name))
            || follow_ups.iter().any(|it| it.install_addons.contains(name))
            || deleted.contains(&name.as_str())
    };
    for name in wanted.iter().filter(is_new) {
        let kubernetes = addons::with_running_backend(client, &role.kubernetes).map_err(api_error)?;
        files::write(
            client.host(),
            &addons::render(name, &addons::template(client.host(), name)?, &kubernetes),
        )?;
        lock.check()?;
        lock.keep_while(&addons::kubectl(spec, &addons::apply(&addons::rendered_path(name))))?;
    }
    record_addons(client, wanted)?;

    if let Some(is_on) = follow_ups.iter().rev().find_map(|it| it.dns_forwarding) {
        set_forwarding(client, is_on).map_err(api_error)?;
    }
    if follow_ups.iter().any(|it| it.restart_dns) && dns::deployment(client).map_err(api_error)?.is_some() {
        send(client, Method::Patch, &KubeadmAddon::Coredns.path(), Some(&restart)).map_err(api_error)?;
    }
    Ok(())
}

/// Keeps the add-on's ConfigMap, which kubeadm would reset.
fn reinstall(
    client: &AdminClient<'_>,
    lock: &Lock<'_>,
    addon: KubeadmAddon,
    kubeadm_config: &str,
) -> Result<(), StepError> {
    let kept = client.find_config_map(KUBE_SYSTEM, addon.name()).map_err(api_error)?;
    lock.check()?;
    addons::install_with_kubeadm(client.host(), lock, addon, kubeadm_config)?;
    let Some(kept) = kept else { return Ok(()) };
    let data = kept.data.into_iter().map(|(key, value)| (key, Some(value))).collect();
    client.patch_config_map(KUBE_SYSTEM, addon.name(), &Patch { data, ..Patch::default() }).map_err(api_error)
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
