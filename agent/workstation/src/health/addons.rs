//! Selects the workloads for whose health Kindling is responsible. A user's application is none, in whichever namespace.

use super::Api;
use crate::project::cluster_file::Cluster;
use host::api::addons::{self, DAEMON_SET, FLANNEL, WORKLOADS, Workload};
use host::api::cluster_configuration::ClusterConfiguration;
use host::api::objects::{Controller, Pod};
use host::api::paths::KUBE_SYSTEM;
use host::api::setup_record::ADOPTED;

/// The value of the PriorityClass `system-node-critical`.
const NODE_CRITICAL_PRIORITY: i32 = 2_000_001_000;

pub struct Declared<'a> {
    pub workload: Workload<'a>,
    /// `None` if the workload should exist, and does not.
    pub object: Option<&'a Controller>,
}

impl Declared<'_> {
    pub fn owns(&self, pod: &Pod) -> bool {
        let Workload { kind, namespace, name, .. } = self.workload;
        pod.namespace() == namespace && pod.workload() == (kind, name)
    }
}

pub fn is_dns(pod: &Pod) -> bool {
    pod.namespace() == KUBE_SYSTEM && pod.metadata.is_labelled("k8s-app", "kube-dns")
}

/// Returns the workloads of the add-ons that the cluster file lists, or that the cluster has installed.
///
/// A workload must exist only if both agree, because an edit of the file that waits to be applied is no fault.
pub fn declared<'a>(cluster: Option<&Cluster>, api: &'a Api) -> Vec<Declared<'a>> {
    let kubeadm = api.kubeadm.as_ref().and_then(ClusterConfiguration::of);
    let has_dns = kubeadm.as_ref().is_none_or(ClusterConfiguration::has_dns);
    let listed = cluster
        .map(|it| addons::with_kubeadm_addons(&it.images.addons, has_dns, it.setup.kube_proxy.enabled));
    let sources = Vec::from_iter(listed.into_iter().chain(addons::installed(&api.setup, kubeadm.as_ref())));
    let is_adopted = cluster.is_some_and(|it| it.adopted) || api.setup.contains_key(ADOPTED);
    let select = |workload: Workload<'static>| {
        let objects = if workload.kind == DAEMON_SET { &api.daemon_sets } else { &api.deployments };
        let object = objects.iter().find(|it| is_named(it, workload.namespace, workload.name));
        let count = sources.iter().filter(|list| list.iter().any(|it| it == workload.addon)).count();
        let is_selected = match object {
            Some(_) => count > 0 || sources.is_empty(),
            None => count > 0 && count == sources.len() && !is_adopted,
        };
        is_selected.then_some(Declared { workload, object })
    };
    let known = Vec::from_iter(WORKLOADS.into_iter().filter_map(select));
    if known.iter().any(|it| it.workload.addon == FLANNEL) {
        return known;
    }
    let is_known = |name: &str| WORKLOADS.iter().any(|it| it.name == name);
    other_pod_networks(api).filter(|it| !is_known(it.workload.name)).chain(known).collect()
}

fn is_named(object: &Controller, namespace: &str, name: &str) -> bool {
    object.metadata.name == name && object.metadata.namespace.as_deref() == Some(namespace)
}

/// Without flannel, the pod network is among the DaemonSets in kube-system that every node depends on.
fn other_pod_networks(api: &Api) -> impl Iterator<Item = Declared<'_>> {
    let critical = api
        .pods
        .iter()
        .filter(|it| it.spec.priority >= NODE_CRITICAL_PRIORITY && it.namespace() == KUBE_SYSTEM);
    let names = std::collections::BTreeSet::from_iter(critical.filter_map(Pod::daemon_set));
    names.into_iter().filter_map(|name| {
        let object = Some(api.daemon_sets.iter().find(|it| is_named(it, KUBE_SYSTEM, name))?);
        Some(Declared {
            workload: Workload { addon: name, kind: DAEMON_SET, namespace: KUBE_SYSTEM, name },
            object,
        })
    })
}
