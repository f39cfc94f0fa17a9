//! Cluster DNS as the API shows it: the Deployment that kubeadm makes of CoreDNS, and its pods.

mod corefile;
mod spread;
mod taints;

use crate::api::cluster_configuration::{self, ClusterConfiguration};
use crate::api::objects::{ConfigMap, Deployment, EndpointSlice, Node, Pod};
use crate::api::paths::{self, KUBE_SYSTEM};
use crate::api::read::Reader;
use crate::kube::KubeError;

pub use corefile::{has_upstream, with_upstream, without_upstream};
pub use spread::{Spread, spread};
use taints::taints;

/// The name of CoreDNS's Deployment and of its ConfigMap.
pub const NAME: &str = "coredns";

/// The remedy if cluster DNS is not available.
pub const REMEDY: &str = "run `kubectl -n kube-system describe pod -l k8s-app=kube-dns` and `kubectl -n kube-system logs -l k8s-app=kube-dns`; if the pods are running but are not endpoints of the Service, run `kubectl -n kube-system get pods -l component=kube-controller-manager`. Without cluster DNS, pods cannot resolve Service names";

/// Whether names are resolved in the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Dns {
    Available,
    /// kubeadm's configuration has `dns.disabled`, so there is nothing to wait for.
    Disabled,
    /// The reason why names are not resolved.
    Unavailable(String),
}

/// The API's objects that show whether cluster DNS works.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Answers {
    pub deployment: Option<Deployment>,
    /// kubeadm's ConfigMap; asked for only where there is no Deployment.
    pub kubeadm: Option<ConfigMap>,
    pub pods: Vec<Pod>,
    pub slices: Vec<EndpointSlice>,
    /// The Nodes, asked for only where a pod has no place: the scheduler counts taints and names none.
    pub nodes: Vec<Node>,
}

/// Reads the CoreDNS Deployment; `None` if it does not exist.
pub fn deployment(api: &impl Reader) -> Result<Option<Deployment>, KubeError> {
    api.find_object(Some(KUBE_SYSTEM), NAME)
}

pub fn pods(api: &impl Reader) -> Result<Vec<Pod>, KubeError> {
    api.items(paths::DNS_PODS)
}

/// Lists the EndpointSlices of the `kube-dns` Service.
pub fn endpoint_slices(api: &impl Reader) -> Result<Vec<EndpointSlice>, KubeError> {
    api.items(paths::DNS_ENDPOINT_SLICES)
}

impl Answers {
    pub fn ask(api: &impl Reader) -> Result<Self, KubeError> {
        let deployment = deployment(api)?;
        let kubeadm = if deployment.is_none() { cluster_configuration::find(api)? } else { None };
        let pods = pods(api)?;
        let slices = endpoint_slices(api)?;
        let has_unschedulable_pod = pods.iter().any(Pod::has_no_place);
        let nodes = if has_unschedulable_pod { api.nodes()? } else { Vec::new() };
        Ok(Self { deployment, kubeadm, pods, slices, nodes })
    }

    /// The pods that count: neither being deleted nor ended. An evicted pod stays on its Node as `Failed`.
    pub fn pods(&self) -> impl Iterator<Item = &Pod> {
        self.pods.iter().filter(|pod| pod.metadata.deletion_timestamp.is_none() && !pod.is_over())
    }

    pub fn ready_pods(&self) -> u64 {
        self.pods().filter(|pod| pod.fault().is_none()).count() as u64
    }

    /// The number of pods that the Deployment asks for.
    pub fn wanted(&self) -> u64 {
        self.deployment.as_ref().map_or(0, |deployment| deployment.spec.replicas)
    }

    /// Whether the Service leads to this pod, under the address that it has now: a power cut gives it another one.
    fn is_endpoint(&self, pod: &Pod) -> bool {
        let Some(address) = &pod.status.pod_ip else { return false };
        let mut endpoints = self.slices.iter().flat_map(|slice| &slice.endpoints);
        endpoints.any(|endpoint| endpoint.is_ready() && endpoint.addresses.contains(address))
    }

    /// Decides whether names are resolved: one ready pod to which the Service leads is enough, and the Deployment's own
    /// condition may be true without any. `counts` decides whether a pod's report that it is ready is believed, as the
    /// API shows old reports for a while after a power cut.
    pub fn judge(&self, counts: impl Fn(&Pod) -> bool) -> Dns {
        if self.deployment.is_none() {
            return if self.kubeadm.as_ref().is_some_and(is_disabled) {
                Dns::Disabled
            } else {
                Dns::Unavailable("the coredns Deployment does not exist in kube-system".into())
            };
        }
        if self.wanted() == 0 {
            return Dns::Unavailable("the coredns Deployment is scaled to 0 replicas".into());
        }
        let mut why: Vec<String> = Vec::new();
        for pod in self.pods() {
            match pod.fault() {
                None if counts(pod) && self.is_endpoint(pod) => return Dns::Available,
                None if counts(pod) => why.push(
                    "the CoreDNS pods are ready, but kube-controller-manager has not added them to the endpoints of the kube-dns Service".into(),
                ),
                None => why.push("the status of the CoreDNS pods has not been updated since their nodes booted".into()),
                Some(fault) => why.push(fault),
            }
            if pod.has_no_place() {
                why.extend(taints(&self.nodes, pod));
            }
        }
        why.sort();
        why.dedup();
        Dns::Unavailable(if why.is_empty() { "CoreDNS has no pods yet".into() } else { why.join("; ") })
    }
}

/// Whether kubeadm's ClusterConfiguration has `dns.disabled`.
fn is_disabled(kubeadm: &ConfigMap) -> bool {
    ClusterConfiguration::of(kubeadm).is_some_and(|config| !config.has_dns())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    fn of<T: DeserializeOwned>(value: Value) -> T {
        serde_json::from_value(value).expect("an object as the API has it")
    }

    fn answers(deployment: Option<Value>, pods: &[Pod]) -> Answers {
        Answers {
            deployment: deployment.map(of),
            pods: pods.to_vec(),
            slices: slices("10.244.0.2", true),
            ..Answers::default()
        }
    }

    fn slices(address: &str, ready: bool) -> Vec<EndpointSlice> {
        of(json!([{ "endpoints": [
            { "addresses": ["10.244.0.9"], "conditions": { "ready": false } },
            { "addresses": [address], "conditions": { "ready": ready } },
        ] }]))
    }

    fn pod(ready: bool, state: Value) -> Pod {
        of(json!({ "metadata": { "name": "coredns-1", "uid": "1" }, "status": {
            "phase": if ready { "Running" } else { "Pending" },
            "podIP": "10.244.0.2",
            "conditions": [{ "type": "Ready", "status": if ready { "True" } else { "False" } }],
            "containerStatuses": [{ "ready": ready, "state": state }],
        } }))
    }

    fn two() -> Option<Value> {
        Some(json!({ "spec": { "replicas": 2 } }))
    }

    #[test]
    fn one_pod_that_is_ready_is_enough_unless_it_speaks_of_the_time_before_a_power_cut() {
        let good = pod(true, json!({ "running": {} }));
        let looping = pod(false, json!({ "waiting": { "reason": "CrashLoopBackOff" } }));
        let both = answers(two(), &[looping.clone(), good]);
        assert_eq!(both.judge(|_| true), Dns::Available);
        assert_eq!(
            both.judge(|_| false),
            Dns::Unavailable(
                "CrashLoopBackOff; the status of the CoreDNS pods has not been updated since their nodes booted".into()
            )
        );
        let bad = answers(two(), &[looping.clone(), looping]);
        assert_eq!(bad.judge(|_| true), Dns::Unavailable("CrashLoopBackOff".into()));
    }

    #[test]
    fn a_ready_pod_that_the_service_does_not_lead_to_is_not_enough() {
        let good = pod(true, json!({ "running": {} }));
        let why = "the CoreDNS pods are ready, but kube-controller-manager has not added them to the endpoints of the kube-dns Service";
        // The address from before the power cut; a pod that is not ready yet; no endpoints; no slices.
        let none = || of(json!([{ "endpoints": null }]));
        for slices in [slices("10.244.0.1", true), slices("10.244.0.2", false), none(), Vec::new()] {
            let answers = Answers { slices, ..answers(two(), std::slice::from_ref(&good)) };
            assert_eq!(answers.judge(|_| true), Dns::Unavailable(why.into()));
        }
    }

    #[test]
    fn a_pod_that_is_about_to_go_does_not_count() {
        let mut leaving = pod(true, json!({ "running": {} }));
        leaving.metadata.deletion_timestamp = of(json!("2026-11-29T10:00:00Z"));
        assert_eq!(
            answers(two(), &[leaving]).judge(|_| true),
            Dns::Unavailable("CoreDNS has no pods yet".into())
        );
    }

    #[test]
    fn what_cannot_be_placed_and_what_is_scaled_away_say_so() {
        let pending = json!({ "metadata": { "name": "coredns-1", "uid": "1" }, "status": { "phase": "Pending",
            "conditions": [{ "type": "PodScheduled", "status": "False", "message": "0/1 nodes are available" }] } });
        assert_eq!(
            answers(two(), &[of(pending.clone())]).judge(|_| true),
            Dns::Unavailable("0/1 nodes are available".into())
        );
        struct Api(Value);
        impl Reader for Api {
            fn text(&self, path: &str) -> Result<String, KubeError> {
                let full = json!({ "metadata": { "name": "cp1", "uid": "2" }, "spec": { "taints": [
                    { "key": "node.kubernetes.io/disk-pressure", "effect": "NoSchedule" }] } });
                Ok(match path.trim_end_matches(paths::PAGE_LIMIT).trim_end_matches(['?', '&']) {
                    "/apis/apps/v1/namespaces/kube-system/deployments/coredns" => two().expect("it has one"),
                    paths::DNS_PODS => json!({ "items": [self.0] }),
                    paths::DNS_ENDPOINT_SLICES => json!({ "items": [] }),
                    "/api/v1/nodes" => json!({ "items": [full] }),
                    other => panic!("{other} is not needed"),
                }
                .to_string())
            }
        }
        assert_eq!(
            Answers::ask(&Api(pending)).expect("it answers").judge(|_| true),
            Dns::Unavailable(
                "0/1 nodes are available; cp1 has the taint node.kubernetes.io/disk-pressure".into()
            )
        );
        let none = answers(Some(json!({ "spec": { "replicas": 0 } })), &[]);
        assert_eq!(
            none.judge(|_| true),
            Dns::Unavailable("the coredns Deployment is scaled to 0 replicas".into())
        );
    }

    #[test]
    fn nothing_is_missing_only_where_kubeadm_was_told_to_make_no_dns() {
        let kubeadm = |text: &str| Answers {
            kubeadm: Some(of(json!({ "metadata": { "name": "kubeadm-config", "uid": "3" },
                "data": { "ClusterConfiguration": text } }))),
            ..answers(None, &[])
        };
        let missing = Dns::Unavailable("the coredns Deployment does not exist in kube-system".into());
        assert_eq!(kubeadm("dns:\n  disabled: true\nproxy: {}\n").judge(|_| true), Dns::Disabled);
        assert_eq!(kubeadm("dns: {}\nproxy:\n  disabled: true\n").judge(|_| true), missing);
        assert_eq!(kubeadm("dns:\n  imageTag: v1\nproxy:\n  disabled: true\n").judge(|_| true), missing);
        assert_eq!(answers(None, &[]).judge(|_| true), missing);
    }
}
