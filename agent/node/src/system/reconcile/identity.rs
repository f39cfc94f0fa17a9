//! Updates the objects in etcd that contain the cluster's CAs, or that a dropped key has signed.
//!
//! They are outdated after a key rotation, and after the restore of a snapshot from before it.

use host::api::admin_client::AdminClient;
use host::api::objects::{ConfigMap, Patch, Pod, ROOT_CA, Secret};
use host::api::paths::{self, KUBE_PUBLIC, KUBE_SYSTEM, ROOT_CAS};
use host::api::read::Reader;
use host::api::setup_record::{self, ROTATION, Record};
use host::api::write::{Writer, send};
use host::api::{kubeconfig, tokens};
use host::error::StepError;
use host::kube::{KubeError, Method};
use model::identity::fingerprints;
use model::ledger::key_record::KeyRecord;
use model::pki::chain::has_same_blocks;
use model::role::{ControlPlaneRole, NodeSpec};

use crate::system::api::api_error;
use crate::system::config::current_role;
use crate::system::ledger::revoked::api_settings;

pub fn reconcile(
    client: &AdminClient<'_>,
    spec: &NodeSpec,
    role: &ControlPlaneRole,
    record: &Record,
) -> Result<(), StepError> {
    let host = client.host();
    let is_rotating = !current_role(host)?.pki.trusted.is_empty()
        || api_settings(host)?.is_some_and(|it| it.trusted.is_some());
    if is_rotating != record.contains_key(ROTATION) {
        setup_record::set(client, ROTATION, is_rotating.then(String::new)).map_err(api_error)?;
    }
    update_cluster_info(client, spec)
        .and_then(|()| update_aggregation(client, spec, role))
        .and_then(|()| replace_tokens(client, role))
        .map_err(api_error)
}

/// Copies the ledger's record of the keys into etcd. Except after a restore, the copy never loses anything, because this
/// node's ledger may be behind.
pub fn publish(client: &AdminClient<'_>, ledger: &KeyRecord, is_restored: bool) -> Result<(), KubeError> {
    let published = setup_record::identity(&setup_record::read(client)?).ok();
    let mut wanted = published.clone().filter(|_| !is_restored).unwrap_or_default();
    wanted.merge(ledger.clone());
    if published.as_ref() == Some(&wanted) { Ok(()) } else { setup_record::set_identity(client, &wanted) }
}

fn set(
    client: &AdminClient<'_>,
    namespace: &str,
    name: &str,
    key: &str,
    text: String,
) -> Result<(), KubeError> {
    log::info!("updating {key} in the ConfigMap {namespace}/{name}");
    client.patch_config_map(
        namespace,
        name,
        &Patch { data: [(key.into(), Some(text))].into(), ..Patch::default() },
    )
}

/// A joining worker takes its CAs from this ConfigMap.
fn update_cluster_info(client: &AdminClient<'_>, spec: &NodeSpec) -> Result<(), KubeError> {
    let (name, key) = ("cluster-info", "kubeconfig");
    let Some(text) = client.find_config_map(KUBE_PUBLIC, name)?.and_then(|mut it| it.data.remove(key)) else {
        return Ok(());
    };
    let invalid = |why: String| KubeError::Client(format!("the ConfigMap {KUBE_PUBLIC}/{name} {why}"));
    let [Some(published), _] = kubeconfig::certificates(&text) else {
        return Err(invalid("has no CA certificate".into()));
    };
    if published == *spec.ca {
        return Ok(());
    }
    if fingerprints(&published).is_disjoint(&fingerprints(&spec.ca.first())) {
        recreate_pods(client, spec)?;
    }
    // A seed from the time of a dropped CA must not get a certificate from the new one.
    if !fingerprints(&published).is_subset(&fingerprints(&spec.ca)) {
        for token in tokens::bootstrap_tokens(client)? {
            log::info!("deleting {}, which predates the cluster CA", token.name);
            send(client, Method::Delete, &paths::object::<Secret>(Some(KUBE_SYSTEM), &token.name), None)?;
        }
    }
    let updated =
        kubeconfig::with_certificates(&text, &spec.ca, None).map_err(|error| invalid(error.to_string()))?;
    set(client, KUBE_PUBLIC, name, key, updated)
}

/// After the restore of a snapshot from before a rotation, the kubelets start its pods with the dropped CA, before the
/// controller manager has published the current one. Most clients read the CA only at their start.
fn recreate_pods(client: &AdminClient<'_>, spec: &NodeSpec) -> Result<(), KubeError> {
    for ConfigMap { metadata, .. } in client.items(ROOT_CAS)? {
        let namespace = metadata.namespace.unwrap_or_default();
        set(client, &namespace, ROOT_CA, "ca.crt", spec.server_trust().to_string())?;
    }
    for pod in client.list::<Pod>(None)?.iter().filter(|pod| !pod.is_over() && pod.mounts_cluster_ca()) {
        let name = pod.metadata.full_name();
        if pod.workload().0 == "Pod" {
            log::warn!("the pod {name} may trust only a dropped CA, and has no controller that recreates it");
        } else {
            log::info!("recreating the pod {name}, which may trust only a dropped CA");
            match client.delete_pod(pod.namespace(), pod.name(), &pod.metadata.uid) {
                Err(error) if matches!(error.status(), Some(404 | 409)) => {}
                deleted => deleted?,
            }
        }
    }
    Ok(())
}

/// Aggregated API servers authenticate their clients with these CAs. The API servers add their own, and remove one only
/// when it expires (pkg/controlplane/controller/clusterauthenticationtrust).
fn update_aggregation(
    client: &AdminClient<'_>,
    spec: &NodeSpec,
    role: &ControlPlaneRole,
) -> Result<(), KubeError> {
    let name = "extension-apiserver-authentication";
    let data = client.find_config_map(KUBE_SYSTEM, name)?.map(|it| it.data).unwrap_or_default();
    for (flag, bundle) in
        [("client-ca-file", &spec.ca), ("requestheader-client-ca-file", &role.pki.front_proxy_ca)]
    {
        let is_outdated = data.get(flag).is_some_and(|published| !has_same_blocks(published, bundle));
        if is_outdated && !role.arguments.api_server_args.contains_key(flag) {
            set(client, KUBE_SYSTEM, name, flag, bundle.to_string())?;
        }
    }
    Ok(())
}

/// Removes each token that no API server accepts any more from its Secret. The token controller then issues a new one.
fn replace_tokens(client: &AdminClient<'_>, role: &ControlPlaneRole) -> Result<(), KubeError> {
    if role.arguments.api_server_args.contains_key("service-account-key-file") {
        return Ok(());
    }
    let trusted = fingerprints(&role.pki.sa_public);
    let patch = Patch { data: [("token".into(), None)].into(), ..Patch::default() };
    tokens::signed_by_other_keys(client, &trusted)?.iter().try_for_each(|secret| {
        log::info!("replacing the token in the Secret {}", secret.full_name());
        client.patch::<Secret>(secret.namespace.as_deref(), &secret.name, &patch)
    })
}
