//! Cluster DNS: what kubeadm makes of CoreDNS, and where its pods are.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::Fake;
use super::cluster::{FakeDns, metadata};
use crate::Host;
use crate::api::dns::has_upstream;
use crate::api::objects::Time;
use crate::api::paths::{DNS_ENDPOINT_SLICES, DNS_PODS};
use crate::kube::{Method, Request};

const DEPLOYMENT: &str = "/apis/apps/v1/namespaces/kube-system/deployments/coredns";
const COREFILE: &str = "/api/v1/namespaces/kube-system/configmaps/coredns";
/// The address of every pod.
const ADDRESS: &str = "10.244.0.2";

impl Fake {
    /// kubeadm's add-on phase.
    pub(super) fn make_dns(&self) {
        let own = self.hostname();
        self.cluster.borrow_mut().dns.get_or_insert_with(|| FakeDns::on(&own));
    }

    fn nodes(&self, dns: &FakeDns) -> Vec<String> {
        let mut names: BTreeSet<String> = dns.pods.iter().map(|(_, node)| node.clone()).collect();
        names.extend(self.cluster.borrow().members.iter().map(|(name, _)| name.clone()));
        names.extend(self.is_registered().then(|| self.hostname()));
        names.retain(|name| !name.is_empty());
        names.into_iter().collect()
    }

    /// Answers a request about cluster DNS, with a status as refusal; `None` for any other request.
    pub(super) fn answer_dns(&self, request: &Request<'_>) -> Option<Result<String, u16>> {
        let mut dns = self.cluster.borrow().dns.clone().unwrap_or_else(|| FakeDns::on("cp1"));
        let evicted = request
            .path
            .strip_prefix("/api/v1/namespaces/kube-system/pods/")
            .and_then(|path| path.strip_suffix("/eviction"));
        let lacks_network = self.cluster.borrow().lacks_network;
        let answer = match (request.method, request.path, evicted) {
            (_, DEPLOYMENT, _) if !dns.has_deployment => Err(404),
            (_, DEPLOYMENT, _) => Ok(json!({ "spec": { "replicas": 2 } }).to_string()),
            (_, DNS_ENDPOINT_SLICES, _) => {
                let ready = dns.unled == 0;
                dns.unled = dns.unled.saturating_sub(1);
                let endpoint = json!({ "addresses": [ADDRESS], "conditions": { "ready": ready } });
                Ok(json!({ "items": [{ "endpoints": [endpoint] }] }).to_string())
            }
            (_, DNS_PODS, _) => Ok(self.dns_pods(&dns).to_string()),
            (_, "/api/v1/nodes", _) => Ok(json!({ "items": self.nodes(&dns).iter().map(|name| json!({
                "metadata": metadata(name),
                "status": { "conditions": [{ "type": "Ready", "status": if lacks_network { "False" } else { "True" } }] },
            })).collect::<Vec<_>>() })
            .to_string()),
            (_, path, _) if path.ends_with("/kubeadm-config") && dns.is_disabled => Ok(
                json!({
                    "metadata": metadata("kubeadm-config"),
                    "data": { "ClusterConfiguration": "dns:\n  disabled: true\nkind: x\n" },
                })
                .to_string(),
            ),
            (Method::Patch, COREFILE, _) => {
                let body = request.body.cloned().unwrap_or_default();
                if body["metadata"]["resourceVersion"].as_str().is_some_and(|it| it != dns.version.to_string()) {
                    return Some(Err(409));
                }
                dns.corefile = body["data"]["Corefile"].as_str().unwrap_or_default().to_owned();
                dns.version += 1;
                Ok(dns.config_map())
            }
            (_, COREFILE, _) => Ok(dns.config_map()),
            (_, _, Some(_)) if dns.has_budget => Err(429),
            (_, _, Some(name)) => {
                let place = dns.pods.iter().position(|(pod, _)| pod == name);
                match place.map(|place| dns.pods.remove(place)) {
                    None => Err(404),
                    Some((_, node)) => {
                        let free = self.nodes(&dns).into_iter().find(|name| *name != node);
                        let next = free.filter(|_| !dns.sticks).unwrap_or(node);
                        dns.made += 1;
                        dns.replaced = Some(crate::date(self));
                        dns.pods.push((format!("coredns-{}", dns.made), next));
                        Ok("{}".into())
                    }
                }
            }
            _ => return None,
        };
        self.cluster.borrow_mut().dns = Some(dns);
        Some(answer)
    }

    fn dns_pods(&self, dns: &FakeDns) -> Value {
        let config = self.text("/var/lib/kubelet/config.yaml").unwrap_or_default();
        let named = config.lines().find_map(|line| line.strip_prefix("resolvConf: "));
        let resolv_conf = self.text(named.unwrap_or("/etc/resolv.conf")).unwrap_or_default();
        let upstream = dns.has_upstream || has_upstream(&resolv_conf);
        let ends = dns.corefile.contains("forward . /etc/resolv.conf") && !upstream;
        let trouble = dns.trouble.clone().or_else(|| ends.then(|| "CrashLoopBackOff".into()));
        let state = match &trouble {
            Some(reason) => json!({ "waiting": { "reason": reason } }),
            None => json!({ "running": { "startedAt": "2030-01-01T00:00:00Z" } }),
        };
        let ready = trouble.is_none();
        let pod = |(name, node): &(String, String)| {
            json!({
                "metadata": { "name": name, "uid": name, "creationTimestamp": dns.replaced.map(Time) },
                "spec": {
                    "nodeName": node,
                    "affinity": { "podAntiAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": [] } },
                },
                "status": {
                    "phase": if ready { "Running" } else { "Pending" },
                    "podIP": ADDRESS,
                    "conditions": [{ "type": "Ready", "status": if ready { "True" } else { "False" } }],
                    "containerStatuses": [{ "ready": ready, "state": state }],
                },
            })
        };
        json!({ "items": dns.pods.iter().map(pod).collect::<Vec<_>>() })
    }
}
