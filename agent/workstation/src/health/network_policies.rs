//! Reports NetworkPolicy objects that the cluster has accepted, and does not enforce.

use serde::Deserialize;

use super::{Finding, Reason};
use crate::project::cluster_file::network_policies::{ADDON, ADDON_DAEMON_SET, REMEDY, is_enforcer};
use host::api::objects::Metadata;
use host::api::paths;
use host::api::read::Reader;
use host::kube::KubeError;
use model::text::output::short_list;

const FLANNEL_DAEMON_SET: &str = "kube-flannel-ds";

#[derive(Debug, Clone, Default)]
pub struct NetworkPolicies {
    /// Each is `NAMESPACE/NAME`.
    pub policies: Vec<String>,
    /// The names of all DaemonSets, if there is a policy.
    pub daemon_sets: Vec<String>,
}

#[derive(Deserialize)]
struct Object {
    metadata: Metadata,
}

impl NetworkPolicies {
    pub(super) fn read(api: &impl Reader) -> Result<Self, KubeError> {
        let policies =
            Vec::from_iter(api.items(paths::NETWORK_POLICIES)?.into_iter().map(|Object { metadata }| {
                format!("{}/{}", metadata.namespace.unwrap_or_default(), metadata.name)
            }));
        let daemon_sets: Vec<Object> =
            if policies.is_empty() { Vec::new() } else { api.items(paths::DAEMON_SETS)? };
        Ok(Self { policies, daemon_sets: daemon_sets.into_iter().map(|it| it.metadata.name).collect() })
    }

    /// `without_queue` are the nodes whose kernel cannot run the add-on.
    pub fn finding(&self, without_queue: &[String]) -> Option<Finding> {
        let has = |name: &str| self.daemon_sets.iter().any(|it| it == name);
        let (why, remedy) = if has(ADDON_DAEMON_SET) && !without_queue.is_empty() {
            (
                format!("the add-on {ADDON} needs nft_queue, which the kernel of {} lacks", short_list(without_queue)),
                "run the nodes as VMs, for example with `kindling up --driver qemu`, or on a host whose kernel has that module. If you do not need the policies, set ignore_network_policies = true in [security]".into(),
            )
        } else if has(FLANNEL_DAEMON_SET) && !self.daemon_sets.iter().any(|it| is_enforcer(it)) {
            ("flannel alone ignores policies".into(), format!("{REMEDY}. Then run `kindling apply`"))
        } else {
            return None;
        };
        (!self.policies.is_empty()).then(|| Finding {
            reason: Reason::NetworkPolicyNotEnforced,
            about: "network policies".into(),
            what: format!("nothing enforces {}: {why}", short_list(&self.policies)),
            remedy,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policy_is_a_finding_unless_something_can_enforce_it() {
        let names = |text: &str| Vec::from_iter(text.split_whitespace().map(String::from));
        for (policies, daemon_sets, without_queue, expected) in [
            ("shop/deny", "kube-flannel-ds kube-proxy", "", Some("shop/deny: flannel alone")),
            ("", "kube-flannel-ds", "", None),
            ("shop/deny", "kube-flannel-ds kube-network-policies", "", None),
            ("shop/deny", "kube-flannel-ds kube-network-policies", "w1", Some("the kernel of w1 lacks")),
            ("", "kube-flannel-ds kube-network-policies", "w1", None),
            ("shop/deny", "kube-flannel-ds calico-node", "w1", None),
            ("shop/deny", "another-network", "", None),
        ] {
            let observed = NetworkPolicies { policies: names(policies), daemon_sets: names(daemon_sets) };
            match (observed.finding(&names(without_queue)), expected) {
                (Some(finding), Some(text)) => assert!(finding.what.contains(text), "{finding:?}"),
                (finding, _) => assert!(finding.is_none() && expected.is_none(), "{observed:?}: {finding:?}"),
            }
        }
    }
}
