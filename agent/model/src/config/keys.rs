//! Compares two configurations of a node key by key, under the names that the keys have in the cluster file.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::change::{Change, Class, Difference, differing};
use super::network::NodeNetwork;
use super::rules;
use crate::role::RoleFile;
use crate::role::encryption::Key;
use crate::role::host::HostSettings;
use crate::role::setup::{File, Setup};

/// The prefix of the keys that list the cluster's nodes, each with its address.
pub const NODES: &str = "nodes.";
pub const LABELS: &str = "labels.";
pub const TAINTS: &str = "taints";

/// A node's role file and network settings.
#[derive(Debug, Clone, PartialEq)]
pub struct Settings {
    pub role: RoleFile,
    pub network: NodeNetwork,
}

pub fn compare(current: &Settings, wanted: &Settings, direct: bool) -> Vec<Change> {
    let [old, new] = [current, wanted].map(by_key);
    let change = |(key, from, to): (&String, Option<&Value>, Option<&Value>)| {
        let (class, note) = rules::classify(key, &current.role, &wanted.role, direct).unwrap_or((
            Class::NotPossible,
            "this image cannot change the key: run `kindling upgrade` first",
        ));
        let [from, to] = [from, to].map(|value| value.cloned().unwrap_or_default());
        let is_hidden =
            ["password", "secret_key", ".ca", ".trusted_cas"].iter().any(|suffix| key.ends_with(suffix))
                && ![NODES, LABELS].iter().any(|prefix| key.starts_with(prefix));
        let is_file = key.starts_with("files.") || key == "containerd";
        let difference =
            if is_hidden || is_file { Difference::Hidden } else { Difference::Value { from, to } };
        Change { key: key.clone(), class, difference, note: (!note.is_empty()).then(|| note.to_owned()) }
    };
    differing(&old, &new).map(change).collect()
}

/// The pattern lists every field, so that a new field does not compile until it is handled here.
fn by_key(Settings { role: file, network: links }: &Settings) -> BTreeMap<String, Value> {
    let RoleFile {
        version: _,
        shape: _,
        scrubbed: _,
        token: _,
        token_expires: _,
        pki: _,
        cluster,
        name,
        role,
        adopted,
        kubernetes,
        runtime,
        networking,
        images,
        flannel,
        network,
        endpoint,
        hosts,
        deadlines,
        snapshots,
        kubelet,
        node,
        host,
        setup,
        registries,
        vrrp,
        proxy,
        control_plane,
        etcd,
    } = file;
    let NodeNetwork { interface, mac, gateway, gateway6, dns, search, mtu, cards, routes, card_settings } =
        links;
    let mut parts = vec![
        json!({ "name": cluster, "host_name": name, "role": role, "address": network.address, "mac": mac,
            "cards": cards, "endpoint": endpoint, "nodes": hosts, "deadlines": deadlines, "snapshots": snapshots }),
        json!({ "network": network.time }),
        json!({ "network": network.proxies }),
        json!({ "network": network.site }),
        json!({ "network": { "interface": interface, "gateway": gateway, "dns": dns, "search": search, "mtu": mtu } }),
        json!({ "address6": network.address6, "network": { "gateway6": gateway6 } }),
        json!({ "network": { "routes": routes }, "cards": card_settings }),
        json!({ "proxy": proxy, "adopted": adopted }),
    ];
    // The other roles ignore these keys, and an upgrade does not update their Kubernetes version.
    if role.runs_kubelet() {
        let registries: BTreeMap<_, _> = registries.iter().map(|it| (&it.host, it)).collect();
        parts.extend([json!(networking), json!(images)]);
        parts.push(json!({ "kubernetes": kubernetes, "runtime": runtime, "flannel": flannel,
            "registries": registries, "kubelet": kubelet, "node": { "kubelet": node.kubelet },
            "labels": node.labels, "taints": node.taints }));
    }
    if let Some(vrrp) = vrrp {
        parts.push(json!({ "vrrp": vrrp.settings }));
        parts.push(json!({ "vrrp": { "priority": vrrp.priority, "peers": vrrp.peers } }));
    }
    if let Some(own) = control_plane {
        parts.extend([
            json!(own.settings),
            json!(own.arguments),
            json!({ "control_plane_peers": own.peers }),
        ]);
    }
    parts.extend(etcd.iter().map(|etcd| json!({ "etcd_members": etcd.members, "etcd_args": etcd.args })));
    parts.extend([of_host(host), of_setup(setup)]);
    parts.into_iter().flat_map(flatten).collect()
}

fn contents(files: &[File]) -> BTreeMap<&str, &str> {
    files.iter().map(|file| (file.name.as_str(), file.encoded.expose())).collect()
}

fn of_host(host: &HostSettings) -> Value {
    let HostSettings {
        external_cloud_provider,
        kubelet_certificates,
        file_modes,
        kernel_modules,
        sysctls,
        containerd,
        disks,
    } = host;
    json!({ "cloud_provider": external_cloud_provider.then_some("external"), "kernel_modules": kernel_modules,
        "sysctls": sysctls, "containerd": containerd, "disks": disks,
        "security": { "kubelet_certificates": kubelet_certificates, "file_modes": file_modes } })
}

fn of_setup(setup: &Setup) -> Value {
    let Setup {
        delete_bootstrap_tokens,
        kube_proxy_metrics,
        kube_proxy,
        kubelets,
        encryption,
        files,
        manifests,
    } = setup;
    let manifests = BTreeMap::from_iter(
        manifests.iter().map(|it| (&it.name, json!({ "mode": it.mode, "sha256": it.sha256.get(..12) }))),
    );
    let keys = BTreeSet::from_iter(encryption.keys.iter().map(Key::name));
    json!({ "kube_proxy": kube_proxy, "metrics": { "kube_proxy": kube_proxy_metrics.then_some("0.0.0.0") },
        "kubelets": kubelets, "files": contents(files), "manifests": manifests,
        "encryption": { "write_key": encryption.write_key(), "keys": keys },
        "security": { "delete_bootstrap_tokens": delete_bootstrap_tokens } })
}

/// Returns each value that is neither a table nor `null`, by its dotted path.
pub fn flatten(value: Value) -> BTreeMap<String, Value> {
    let (mut flat, mut pending) = (BTreeMap::new(), vec![(String::new(), value)]);
    while let Some((path, value)) = pending.pop() {
        let join = |key: String| if path.is_empty() { key } else { format!("{path}.{key}") };
        match value {
            Value::Object(fields) => {
                pending.extend(fields.into_iter().map(|(key, value)| (join(key), value)))
            }
            Value::Null => {}
            value => drop(flat.insert(path, value)),
        }
    }
    flat
}
