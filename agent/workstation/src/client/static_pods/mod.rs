//! Finds the flags in a control plane static pod that kubeadm would not generate from the cluster's configuration.

pub mod fields;

use std::collections::BTreeMap;

use host::api::cluster_configuration::ClusterConfiguration;
use host::api::objects::Pod;
use model::role::components::Component;

/// Returns the flags that kubeadm sets by default. `NAME=VALUE` has a constant value. The value of a bare `NAME` depends
/// on the node or the version, and is not compared.
///
/// The source is `cmd/kubeadm/app/phases/{controlplane/manifests.go,etcd/local.go}` in Kubernetes 1.32 to 1.38.
fn defaults(component: Component) -> &'static str {
    match component {
        Component::ApiServer => {
            "advertise-address allow-privileged=true authorization-mode=Node,RBAC client-ca-file \
             enable-admission-plugins=NodeRestriction enable-bootstrap-token-auth=true etcd-cafile etcd-certfile \
             etcd-keyfile etcd-servers kubelet-client-certificate kubelet-client-key \
             kubelet-preferred-address-types=InternalIP,ExternalIP,Hostname proxy-client-cert-file \
             proxy-client-key-file requestheader-allowed-names=front-proxy-client requestheader-client-ca-file \
             requestheader-extra-headers-prefix requestheader-group-headers requestheader-username-headers \
             secure-port=6443 service-account-issuer service-account-key-file service-account-signing-key-file \
             service-cluster-ip-range tls-cert-file tls-private-key-file"
        }
        Component::ControllerManager => {
            "allocate-node-cidrs=true authentication-kubeconfig authorization-kubeconfig bind-address=127.0.0.1 \
             client-ca-file cluster-cidr cluster-name cluster-signing-cert-file cluster-signing-key-file \
             controllers=*,bootstrapsigner,tokencleaner kubeconfig leader-elect=true requestheader-client-ca-file \
             root-ca-file service-account-private-key-file service-cluster-ip-range \
             use-service-account-credentials=true"
        }
        Component::Scheduler => {
            "authentication-kubeconfig authorization-kubeconfig bind-address=127.0.0.1 kubeconfig leader-elect=true"
        }
        // Kindling sets the three `initial-cluster` flags for the first start only.
        Component::Etcd => {
            "advertise-client-urls cert-file client-cert-auth=true data-dir experimental-initial-corrupt-check \
             experimental-watch-progress-notify-interval feature-gates=InitialCorruptCheck=true \
             initial-advertise-peer-urls initial-cluster initial-cluster-state initial-cluster-token key-file \
             listen-client-urls listen-metrics-urls=http://127.0.0.1:2381 listen-peer-urls name peer-cert-file \
             peer-client-cert-auth=true peer-key-file peer-trusted-ca-file snapshot-count=10000 trusted-ca-file \
             watch-progress-notify-interval=5s"
        }
    }
}

/// Returns kubeadm's default flags, each with its value if that is constant.
pub fn default_flags(component: Component) -> BTreeMap<&'static str, Option<&'static str>> {
    defaults(component).split_whitespace().map(split).collect()
}

/// Returns the names of the flags that were added to, changed in or removed from `pod` by hand. Returns `None` if there
/// are none, or if `pod` is not a control plane static pod. Values are omitted, because they may be secret.
pub fn edited_flags(pod: &Pod, config: &ClusterConfiguration) -> Option<Vec<String>> {
    let component = component_of(pod)?;
    let configured = config.flags(component);
    let mut expected: BTreeMap<&str, Option<&str>> = default_flags(component);
    expected.extend(configured.iter().map(|(name, value)| (name.as_str(), Some(value.as_str()))));
    let flags = pod.spec.containers.first()?.command.iter().filter_map(|word| word.strip_prefix("--"));
    let actual: BTreeMap<&str, Option<&str>> = flags.map(split).collect();
    let changed = actual.iter().filter(|(name, value)| match expected.get(*name) {
        Some(wanted) => wanted.is_some() && wanted != *value,
        None => true,
    });
    let removed = configured.keys().map(String::as_str).filter(|name| !actual.contains_key(name));
    let names: Vec<String> =
        changed.map(|(name, _)| *name).chain(removed).map(|name| format!("--{name}")).collect();
    (!names.is_empty()).then_some(names)
}

/// Returns the component that `pod` runs, if it is a control plane static pod.
pub fn component_of(pod: &Pod) -> Option<Component> {
    [Component::ApiServer, Component::ControllerManager, Component::Scheduler, Component::Etcd]
        .into_iter()
        .find(|it| pod.is_mirror() && pod.metadata.is_labelled("component", it.name()))
}

fn split(flag: &str) -> (&str, Option<&str>) {
    flag.split_once('=').map_or((flag, None), |(name, value)| (name, Some(value)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn added_changed_and_removed_flags_are_found() {
        let config = json!({ "scheduler": { "extraArgs": [{ "name": "v", "value": "2" }] } });
        let config: ClusterConfiguration = serde_json::from_value(config).unwrap();
        let edited = |flags: &[&str]| {
            let metadata = json!({ "name": "a", "uid": "1", "labels": { "component": "kube-scheduler" },
                "annotations": { "kubernetes.io/config.mirror": "x" } });
            let pod = json!({ "metadata": metadata, "spec": { "containers": [{ "command": flags }] } });
            edited_flags(&serde_json::from_value(pod).unwrap(), &config)
        };
        assert_eq!(edited(&["kube-scheduler", "--bind-address=127.0.0.1", "--kubeconfig=/a", "--v=2"]), None);
        assert_eq!(
            edited(&["kube-scheduler", "--bind-address=0.0.0.0", "--profiling=false"]).unwrap(),
            ["--bind-address", "--profiling", "--v"]
        );
    }
}
