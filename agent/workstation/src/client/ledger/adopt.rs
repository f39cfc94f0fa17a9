//! Adds to the secrets, or to the settings for a seed, what the cluster has and the files lack.

use crate::project::cluster_file::Cluster;
use crate::project::secrets::Secrets;
use crate::project::secrets::node_api::{Issued, NodeApiSecrets};
use model::ledger::{Ledger, OperatorRecord};
use model::node_api::operator::{Access, Operator};
use model::pki::PkiError;
use model::role::RoleFile;
use model::role::encryption::Key;

fn applied_role(ledger: &Ledger) -> Option<RoleFile> {
    ledger.applied.as_ref()?.role(&ledger.all_keys()).ok()
}

/// Merges the ledger's keys into `keys`, and describes each change. `write_key` is the key that the cluster writes with.
pub fn keys(keys: &mut Vec<Key>, ledger: &Ledger, write_key: Option<&str>) -> Vec<String> {
    let names = |keys: &[Key]| Vec::from_iter(keys.iter().map(Key::name));
    let before = names(keys);
    keys.retain(|key| !ledger.destroyed.contains(&key.name()));
    // A first key that the cluster has never had belongs to a rotation that has not been applied yet.
    let keeps_first = keys.first().map(Key::name).is_some_and(|first| {
        let has_write_key = write_key.is_none_or(|name| before.iter().any(|it| it == name));
        before.first() == Some(&first)
            && !ledger.retired.contains(&first)
            && (has_write_key || !ledger.keys.contains_key(&first))
    });
    keys.extend(ledger.keys.iter().filter(|(name, _)| !before.contains(name)).map(|(_, key)| key.clone()));
    if !keeps_first {
        keys.sort_by_cached_key(|key| Some(key.name().as_str()) != write_key);
    }
    let after = names(keys);
    let removed = before
        .iter()
        .filter(|name| !after.contains(name))
        .map(|name| format!("remove the destroyed key {name}"));
    let added = after
        .iter()
        .filter(|name| !before.contains(name))
        .map(|name| format!("add the encryption key {name}"));
    let first = after
        .first()
        .filter(|name| before.first() != Some(name))
        .map(|name| format!("list {name} first, because the cluster encrypts with it"));
    removed.chain(added).chain(first).collect()
}

/// Merges the ledger's operators and revocations into `api`, and describes each change.
pub fn operators(api: &mut NodeApiSecrets, ledger: &Ledger) -> Result<Vec<String>, PkiError> {
    let (before, mut changes) = (api.revoked(), Vec::new());
    for (id, OperatorRecord { name, role, grant }) in &ledger.operators {
        if api.credentials.iter().any(|it| it.operator.id == *id) {
            continue;
        }
        // An operator from before the ledger is known only from the ClusterRoleBinding.
        let is_admin = grant.as_ref().is_some_and(|it| it.cluster_role.as_deref() == Some("cluster-admin"));
        let role = role.unwrap_or(if is_admin { Access::Admin } else { Access::Viewer });
        api.insert(Operator::new(name.clone(), role, id.clone()));
        changes.push(format!("add the operator {name} ({id})"));
    }
    for id in ledger.revoked.difference(&before) {
        api.revoke(id.clone())?;
        changes.push(format!("add the revocation of {id}"));
    }
    Ok(changes)
}

/// Returns the operators and revocations of a secrets file, as additions to the ledger.
pub fn ledger_of(api: &NodeApiSecrets) -> Ledger {
    let record = |it: &Issued| {
        (
            it.operator.id.clone(),
            OperatorRecord {
                name: it.operator.name.clone(),
                role: Some(it.operator.role.listed()),
                grant: None,
            },
        )
    };
    Ledger {
        operators: api.credentials.iter().map(record).collect(),
        revoked: api.revoked(),
        ..Ledger::default()
    }
}

/// Copies the applied passwords and secret files that `cluster` declares, and names each. A value that
/// `secrets` already has is replaced only with `replace`.
pub fn passwords(secrets: &mut Secrets, cluster: &Cluster, ledger: &Ledger, replace: bool) -> Vec<String> {
    let (Some(role), mut changes) = (applied_role(ledger), Vec::new()) else { return Vec::new() };
    for registry in cluster.registries.iter().filter(|it| it.username.is_some()) {
        let applied =
            role.registries.iter().find(|it| it.host == registry.host).and_then(|it| it.password.as_ref());
        let own = secrets.registries.get(&registry.host);
        if let Some(password) = applied.filter(|it| own.is_none_or(|own| replace && own != *it)) {
            secrets.registries.insert(registry.host.clone(), password.clone());
            changes.push(format!("the password of {}", registry.host));
        }
    }
    for file in role.setup.files.iter().filter(|it| it.secret) {
        let is_declared = cluster.setup.files.iter().any(|it| it.secret && it.name == file.name);
        if is_declared
            && secrets
                .components
                .files
                .get(file.name.as_str())
                .is_none_or(|own| replace && *own != file.encoded.0)
        {
            secrets.components.files.insert(file.name.to_string(), file.encoded.0.clone());
            changes.push(format!("the secret file {}", file.name));
        }
    }
    let s3_key = role.snapshots.s3.and_then(|it| it.secret_key).filter(|_| cluster.snapshots.s3.is_some());
    if s3_key.is_some() && s3_key != secrets.s3_key && (replace || secrets.s3_key.is_none()) {
        secrets.s3_key = s3_key;
        changes.push("the S3 secret key".into());
    }
    let proxy = role
        .network
        .proxies
        .proxy_password
        .filter(|_| cluster.network.settings.proxies.proxy_username.is_some());
    if proxy.is_some() && proxy != secrets.proxy_password && (replace || secrets.proxy_password.is_none()) {
        secrets.proxy_password = proxy;
        changes.push("the proxy password".into());
    }
    if let Some(password) =
        role.proxy.and_then(|it| it.stats_password).filter(|it| replace && *it != secrets.stats_password)
    {
        secrets.stats_password = password;
        changes.push("the HAProxy stats password".into());
    }
    changes
}

/// Replaces the cluster-wide settings of a worker by the applied ones. A control plane node does that itself.
pub fn worker_settings(cluster: &mut Cluster, secrets: &mut Secrets, ledger: &Ledger) {
    let Some((role, applied)) = applied_role(ledger).zip(ledger.applied.as_ref()) else { return };
    let (network, host) = (&mut cluster.network.settings, &mut cluster.host);
    secrets.proxy_password.clone_from(&role.network.proxies.proxy_password);
    (network.time, network.proxies, network.site) =
        (role.network.time, role.network.proxies, role.network.site);
    network.dns = applied.config.network.dns.iter().filter_map(|it| it.parse().ok()).collect();
    network.search = applied.config.network.search.iter().filter_map(|it| it.parse().ok()).collect();
    (host.external_cloud_provider, host.kubelet_certificates) =
        (role.host.external_cloud_provider, role.host.kubelet_certificates);
    (host.file_modes, host.containerd) = (role.host.file_modes, role.host.containerd);
    secrets.registries =
        role.registries.iter().filter_map(|it| Some((it.host.clone(), it.password.clone()?))).collect();
    cluster.applied_hosts = Some(role.hosts);
    (cluster.images, cluster.deadlines, cluster.kubelet, cluster.registries) =
        (role.images, role.deadlines, role.kubelet, role.registries);
}
