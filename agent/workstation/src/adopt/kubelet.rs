//! Carries over the cluster's KubeletConfiguration, and the settings in which a node's kubelet differs from it.

use std::collections::BTreeSet;

use ipnet::Ipv4Net;
use serde_json::{Value, json};

use super::notes::Notes;
use super::observed::Observed;
use crate::client::kubernetes::json::text;
use model::paths::{MANIFESTS, PKI};
use model::role::shared::kubelet::refusal;

/// With another value than kubeadm's, a new kubelet would not start, or its pods would not resolve names.
pub fn is_essential(field: &str) -> bool {
    [
        "cgroupDriver",
        "clusterDNS",
        "clusterDomain",
        "resolvConf",
        "staticPodPath",
        "tlsCertFile",
        "tlsPrivateKeyFile",
    ]
    .contains(&field)
}

/// The values that kubeadm puts into every KubeletConfiguration (`componentconfigs/kubelet.go`).
fn of_kubeadm(observed: &Observed) -> Value {
    let networking = &observed.config["networking"];
    let services = text(&networking["serviceSubnet"]).split(',').find_map(|it| it.parse::<Ipv4Net>().ok());
    json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": { "anonymous": { "enabled": false }, "webhook": { "enabled": true }, "x509": { "clientCAFile": format!("{PKI}/ca.crt") } },
        "authorization": { "mode": "Webhook" },
        "cgroupDriver": "systemd",
        "clusterDNS": [services.and_then(|it| it.hosts().nth(9))],
        "clusterDomain": networking["dnsDomain"],
        "healthzBindAddress": "127.0.0.1",
        "healthzPort": 10248,
        "resolvConf": "/run/systemd/resolve/resolv.conf",
        "rotateCertificates": true,
        "staticPodPath": MANIFESTS,
    })
}

/// The kubelet's defaults for the fields that are commonly set on single nodes (`pkg/kubelet/apis/config/v1beta1/defaults.go`).
/// A null means that the kubelet reports the field only if it is set.
fn of_kubelet() -> Value {
    json!({
        "allowedUnsafeSysctls": null, "containerLogMaxFiles": 5, "containerLogMaxSize": "10Mi", "cpuManagerPolicy": "none",
        "evictionHard": { "imagefs.available": "15%", "imagefs.inodesFree": "5%", "memory.available": "100Mi", "nodefs.available": "10%", "nodefs.inodesFree": "5%" },
        "evictionSoft": null, "evictionSoftGracePeriod": null, "featureGates": null, "imageGCHighThresholdPercent": 85,
        "imageGCLowThresholdPercent": 80, "kubeReserved": null, "maxParallelImagePulls": null, "maxPods": 110, "memoryManagerPolicy": "None",
        "podPidsLimit": -1, "protectKernelDefaults": null, "providerID": null, "readOnlyPort": null, "reservedSystemCPUs": null, "seccompDefault": false,
        "serializeImagePulls": true, "shutdownGracePeriod": null, "shutdownGracePeriodCriticalPods": null, "systemReserved": null,
        "tlsCipherSuites": null, "tlsMinVersion": null, "topologyManagerPolicy": "none",
    })
}

/// Removes the zero values that Go writes for unset fields.
fn without_unset(value: &Value, is_logging: bool) -> Value {
    let Some(fields) = value.as_object() else { return value.clone() };
    let fields = fields
        .iter()
        .map(|(field, value)| (field.clone(), without_unset(value, is_logging || field == "logging")));
    let is_unset = |it: &Value| {
        it.is_null() || it == "" || it == "0s" || *it == json!({}) || (is_logging && (it == 0 || it == "0"))
    };
    fields.filter(|(_, value)| !is_unset(value)).collect()
}

pub fn carry(observed: &Observed, table: &mut Value, notes: &mut Notes) {
    let (shared, kubeadm, defaults) =
        (without_unset(&observed.kubelet, false), of_kubeadm(observed), of_kubelet());
    for (field, value) in
        shared.as_object().into_iter().flatten().filter(|(field, value)| kubeadm[*field] != **value)
    {
        match field.as_str() {
            "serverTLSBootstrap" => table["security"]["kubelet_certificates"] = value.clone(),
            // Kindling sets the runtime's socket for each node.
            "containerRuntimeEndpoint" => {}
            _ => table["kubelet"][field] = value.clone(),
        }
    }
    let mut running = Vec::new();
    for (name, config) in &observed.kubelets {
        match config {
            Ok(config) => running.push((name, without_unset(config, false))),
            Err(error) => notes.omit(
                &format!("nodes.{name}.kubelet"),
                &format!("cannot read the kubelet's own settings: {error}"),
                "compare the node's /var/lib/kubelet/config.yaml with [kubelet]",
            ),
        }
    }
    let fields = running.iter().filter_map(|(_, config)| config.as_object()).flat_map(|it| it.keys());
    for field in
        BTreeSet::from_iter(fields).into_iter().filter(|it| refusal(it).is_none() && *it != "logging")
    {
        let values = Vec::from_iter(running.iter().map(|(_, config)| &config[field]));
        let most_common =
            || values.iter().copied().max_by_key(|value| values.iter().filter(|it| *it == value).count());
        let usual = shared.get(field).or(defaults.get(field)).or_else(most_common);
        for (name, config) in running.iter().filter(|(_, config)| Some(&config[field]) != usual) {
            table["nodes"][name]["kubelet"][field] = config[field].clone();
        }
    }
}
