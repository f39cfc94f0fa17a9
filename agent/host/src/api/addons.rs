//! The workloads of the image's add-ons, and of kubeadm's CoreDNS and kube-proxy.

use serde::de::IgnoredAny;

use super::cluster_configuration::{self, ClusterConfiguration};
use super::paths::{self, KUBE_SYSTEM};
use super::read::Reader;
use super::setup_record::{self, ADDONS, ADOPTED, Record};
use crate::kube::KubeError;

pub const COREDNS: &str = "coredns";
pub const KUBE_PROXY: &str = "kube-proxy";
pub const FLANNEL: &str = "flannel";
/// The add-on, its namespace and its Deployment have this name.
pub const TRAEFIK: &str = "traefik";
pub const DAEMON_SET: &str = "DaemonSet";
pub const DEPLOYMENT: &str = "Deployment";

/// The namespaces of the control plane and of all add-ons.
pub const NAMESPACES: [&str; 5] =
    [KUBE_SYSTEM, "kube-flannel", "local-path-storage", "metallb-system", TRAEFIK];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Workload<'a> {
    pub addon: &'a str,
    pub kind: &'a str,
    pub namespace: &'a str,
    pub name: &'a str,
}

const fn workload<'a>(addon: &'a str, kind: &'a str, namespace: &'a str, name: &'a str) -> Workload<'a> {
    Workload { addon, kind, namespace, name }
}

/// The pod network comes first, because the other pods depend on it.
pub const WORKLOADS: [Workload<'static>; 9] = [
    workload(FLANNEL, DAEMON_SET, "kube-flannel", "kube-flannel-ds"),
    workload(KUBE_PROXY, DAEMON_SET, KUBE_SYSTEM, KUBE_PROXY),
    workload(COREDNS, DEPLOYMENT, KUBE_SYSTEM, COREDNS),
    workload("network-policies", DAEMON_SET, KUBE_SYSTEM, "kube-network-policies"),
    workload("metrics-server", DEPLOYMENT, KUBE_SYSTEM, "metrics-server"),
    workload("local-path", DEPLOYMENT, "local-path-storage", "local-path-provisioner"),
    workload("metallb", DEPLOYMENT, "metallb-system", "controller"),
    workload("metallb", DAEMON_SET, "metallb-system", "speaker"),
    workload(TRAEFIK, DEPLOYMENT, TRAEFIK, TRAEFIK),
];

/// Returns `addons`, with CoreDNS and kube-proxy unless they are turned off.
pub fn with_kubeadm_addons(addons: &[String], has_dns: bool, has_kube_proxy: bool) -> Vec<String> {
    let own = [(COREDNS, has_dns), (KUBE_PROXY, has_kube_proxy)].into_iter().filter(|(_, is_on)| *is_on);
    addons.iter().cloned().chain(own.map(|(name, _)| name.to_owned())).collect()
}

/// Returns the add-ons that have been installed according to the record. `None` if the record is incomplete.
pub fn installed(record: &Record, kubeadm: Option<&ClusterConfiguration>) -> Option<Vec<String>> {
    let changed = setup_record::list(record, setup_record::KUBE_PROXY).unwrap_or_default();
    let has_kube_proxy =
        !changed.iter().any(|it| it == "enabled") && kubeadm.is_none_or(|it| it.has_kube_proxy());
    let has_dns = kubeadm.is_none_or(|it| it.has_dns());
    Some(with_kubeadm_addons(&setup_record::list(record, ADDONS)?, has_dns, has_kube_proxy))
}

/// Returns the add-ons that have been installed and are still wanted, but lack a workload.
pub fn deleted(
    api: &impl Reader,
    record: &Record,
    addons: &[String],
    has_kube_proxy: bool,
) -> Result<Vec<&'static str>, KubeError> {
    // An adopted cluster has installed its add-ons in its own way.
    if record.contains_key(ADOPTED) {
        return Ok(Vec::new());
    }
    let kubeadm = cluster_configuration::find(api)?.as_ref().and_then(ClusterConfiguration::of);
    let installed = installed(record, kubeadm.as_ref()).unwrap_or_default();
    let (wanted, mut deleted) = (with_kubeadm_addons(addons, true, has_kube_proxy), Vec::new());
    for Workload { addon, kind, namespace, name } in WORKLOADS {
        if [&installed, &wanted].iter().all(|list| list.iter().any(|it| it == addon))
            && !deleted.contains(&addon)
            && api.find::<IgnoredAny>(&paths::workload(kind, namespace, name))?.is_none()
        {
            deleted.push(addon);
        }
    }
    Ok(deleted)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An API from which the objects with these names have been deleted.
    struct Without(&'static [&'static str]);

    impl Reader for Without {
        fn text(&self, path: &str) -> Result<String, KubeError> {
            if path == paths::KUBEADM_CONFIG || self.0.iter().any(|name| path.ends_with(name)) {
                let address = std::net::SocketAddr::from(([127, 0, 0, 1], 1)).into();
                return Err(KubeError::Status {
                    address,
                    status: 404,
                    path: path.into(),
                    message: String::new(),
                });
            }
            Ok("{}".into())
        }
    }

    #[test]
    fn addon_is_deleted_only_if_it_was_installed_and_is_wanted() {
        let api =
            Without(&["speaker", "controller", "kube-proxy", "metrics-server", "local-path-provisioner"]);
        let wanted = ["flannel", "metallb", "local-path"].map(String::from);
        let of = |entries: &[(&str, &str)], has_kube_proxy| {
            let record = entries.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
            deleted(&api, &record, &wanted, has_kube_proxy).unwrap()
        };
        let installed = (ADDONS, "flannel,metallb,metrics-server");
        assert_eq!(of(&[installed], true), ["kube-proxy", "metallb"]);
        assert_eq!(of(&[installed], false), ["metallb"]);
        assert_eq!(of(&[installed, (setup_record::KUBE_PROXY, "enabled")], true), ["metallb"]);
        assert!(of(&[installed, (ADOPTED, "")], true).is_empty() && of(&[], true).is_empty());
    }
}
