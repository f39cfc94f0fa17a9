//! Refuses this node's connections to the `kubernetes` Service until kube-proxy has set up that Service.
//!
//! flanneld and kube-proxy start at the same time. If flanneld connects first, its packets leave the node untranslated,
//! and conntrack keeps them that way. flanneld then waits 30 s for its timeout, and the node has no pod network meanwhile.

use host::{Command, Host};
use model::role::NodeSpec;

/// The rule follows kube-proxy's address translation, so it matches nothing once that is in place. It lasts until the
/// next boot. A failure is only logged, because it merely slows the boot.
pub fn refuse(host: &dyn Host, spec: &NodeSpec) {
    let with_flannel = spec.kubernetes().filter(|it| it.images.addons.iter().any(|name| name == "flannel"));
    let Some(service) = with_flannel.and_then(|it| it.networking.services.net().hosts().next()) else {
        return;
    };
    let rules = format!(
        "add table ip kindling; flush table ip kindling; \
         add chain ip kindling output {{ type filter hook output priority filter; }}; \
         add rule ip kindling output ip daddr {service} tcp dport 443 tcp flags syn reject with tcp reset"
    );
    if let Err(error) = host.run(&Command::new("nft", [rules.as_str()])) {
        log::warn!("the pod network may start 30 s later: {error}");
    }
}
