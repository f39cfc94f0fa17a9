//! Finds NetworkPolicy objects that the API server would accept, and that nothing would enforce.

use super::draft::Draft;
use model::role::shared::Images;
use model::text::input::Findings;
use model::text::output::short_list;

pub const ADDON: &str = "network-policies";
pub const ADDON_DAEMON_SET: &str = "kube-network-policies";
const OTHER_ENFORCERS: [&str; 5] = ["antrea-agent", "calico-node", "canal", "cilium", "kube-router"];

pub const REMEDY: &str = "set addons = [\"flannel\", \"network-policies\"] in the cluster file, and keep any other add-ons. If another program enforces the policies, or you do not need them, set ignore_network_policies = true in [security]";

/// Whether the DaemonSet of this name is known to enforce policies.
pub fn is_enforcer(daemon_set: &str) -> bool {
    daemon_set == ADDON_DAEMON_SET || OTHER_ENFORCERS.contains(&daemon_set)
}

pub(super) fn check(draft: &Draft, findings: &Findings) {
    let (images, facts) = (&draft.images, &draft.features.manifest_facts);
    // The content of the operator's own add-ons is unknown.
    let may_enforce =
        |addon: &str| addon == ADDON || (addon != "flannel" && !Images::OPTIONAL_ADDONS.contains(&addon));
    let is_unenforced = images.has_addon("flannel")
        && !images.addons.iter().any(|it| may_enforce(it))
        && !facts.has_policy_enforcer;
    if is_unenforced && !facts.network_policies.is_empty() && !draft.features.security.ignore_network_policies
    {
        let cause = format!("flannel alone does not enforce {}", short_list(&facts.network_policies));
        findings.error(if findings.has("addons") { "addons" } else { "manifests" }, cause, REMEDY);
    }
}
