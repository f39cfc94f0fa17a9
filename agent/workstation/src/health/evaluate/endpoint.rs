//! Checks the endpoint, the VIP and the readiness of the API.

use std::net::Ipv4Addr;

use super::Evaluator;
use crate::health::Reason;
use crate::health::status::VipRow;

impl<'a> Evaluator<'a> {
    pub(super) fn endpoint(&mut self) {
        if let Some(error) = &self.api.endpoint_error {
            let what = format!(
                "the endpoint is not responding, but the API server at {} is: {error}",
                self.api.server
            );
            self.find(Reason::EndpointUnreachable, "endpoint", what, self.endpoint_remedy());
        }
        if let Some(error) = &self.api.readyz_error {
            self.find(
                Reason::ApiNotReady,
                "API",
                format!("not ready: {error}"),
                "run `kindling etcd status` and `kindling node logs --role control-plane --container kube-apiserver`: without etcd quorum, all writes fail",
            );
        }
    }

    fn endpoint_remedy(&self) -> String {
        let Some(vip) = self.cluster.and_then(|it| it.endpoint.vip) else {
            return "check that the endpoint's address leads to a load balancer, and that this forwards to the control plane nodes".into();
        };
        match self.vip_owners()[..] {
            _ if self.api.host.parse().is_ok_and(|host: Ipv4Addr| host != vip) => format!(
                "the kubeconfig does not use the cluster file's VIP: run `kindling render` for a new seeds/admin.conf, or change the address in the kubeconfig's `server` to {vip}"
            ),
            [owner] => format!(
                "{owner} owns the VIP: run `kindling node services {owner}` to check its proxy, and `kindling node network {owner}` to check its addresses. If another operator has moved the VIP, get the current cluster file instead"
            ),
            _ => "run `kindling node status` to find the node that owns the VIP, and `kindling node services` to check keepalived, the proxy and kindling-watcher. If another operator has moved the VIP, get the current cluster file instead".into(),
        }
    }

    fn vip_owners(&self) -> Vec<&'a str> {
        self.observed.responses().filter(|(_, it)| it.owns_vip).map(|(name, _)| name).collect()
    }

    pub(super) fn vip(&mut self) -> Option<VipRow> {
        let address = self.cluster?.endpoint.vip?.to_string();
        let holder = match &self.vip_owners()[..] {
            [] => self.api.vip.as_ref()?.holder.clone(),
            [owner] => Ok(((*owner).to_owned(), "reported by the node")),
            owners => {
                let what = format!("several nodes own it: {}", owners.join(", "));
                let remedy = format!(
                    "allow VRRP (IP protocol 112) between these nodes, and check `kindling node logs {} --unit keepalived`",
                    owners.join(" ")
                );
                self.find(Reason::VipConflict, &format!("VIP {address}"), &what, remedy);
                Err(what)
            }
        };
        Some(match holder {
            Ok((holder, how)) => VipRow { address, holder: Some(holder), how: how.into() },
            Err(how) => VipRow { address, holder: None, how },
        })
    }
}
