//! Reports NetworkPolicy objects that the cluster has accepted, and does not enforce.

use super::Evaluator;
use crate::health::{Finding, Reason};
use crate::project::cluster_file::network_policies::{ADDON, ADDON_DAEMON_SET, REMEDY, is_enforcer};
use model::text::output::short_list;

const FLANNEL_DAEMON_SET: &str = "kube-flannel-ds";

impl Evaluator<'_> {
    pub(super) fn network_policies(&mut self) {
        let without_queue =
            self.observed.responses().filter(|(node, it)| it.lacks_nft_queue && self.live.contains_key(node));
        let without_queue = Vec::from_iter(without_queue.map(|(node, _)| node.to_owned()));
        let daemon_sets = Vec::from_iter(self.api.daemon_sets.iter().map(|it| it.metadata.name.clone()));
        self.findings.extend(finding(&self.api.network_policies, &daemon_sets, &without_queue));
    }
}

/// `without_queue` are the nodes whose kernel cannot run the add-on.
fn finding(policies: &[String], daemon_sets: &[String], without_queue: &[String]) -> Option<Finding> {
    let has = |name: &str| daemon_sets.iter().any(|it| it == name);
    let (why, remedy) = if has(ADDON_DAEMON_SET) && !without_queue.is_empty() {
        (
                format!("the add-on {ADDON} needs nft_queue, which the kernel of {} lacks", short_list(without_queue)),
                "run the nodes as VMs, for example with `kindling up --driver qemu`, or on a host whose kernel has that module. If you do not need the policies, set ignore_network_policies = true in [security]".into(),
            )
    } else if has(FLANNEL_DAEMON_SET) && !daemon_sets.iter().any(|it| is_enforcer(it)) {
        ("flannel alone ignores policies".into(), format!("{REMEDY}. Then run `kindling apply`"))
    } else {
        return None;
    };
    let what = format!("nothing enforces {}: {why}", short_list(policies));
    (!policies.is_empty())
        .then(|| Finding::new(Reason::NetworkPolicyNotEnforced, "network policies", what, remedy))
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
            match (finding(&names(policies), &names(daemon_sets), &names(without_queue)), expected) {
                (Some(finding), Some(text)) => assert!(finding.what.contains(text), "{finding:?}"),
                (finding, _) => {
                    assert!(finding.is_none() && expected.is_none(), "{daemon_sets}: {finding:?}")
                }
            }
        }
    }
}
