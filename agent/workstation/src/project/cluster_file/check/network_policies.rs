//! Finds NetworkPolicy objects that the API server would accept, and that nothing would enforce.

use crate::project::cluster_file::draft::Draft;
use crate::project::cluster_file::network_policies::{ADDON, REMEDY};
use model::role::shared::Images;
use model::text::input::Findings;
use model::text::output::short_list;

pub fn network_policies(draft: &Draft, findings: &Findings) {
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
