//! The programs that enforce NetworkPolicy objects.

pub const ADDON: &str = "network-policies";
pub const ADDON_DAEMON_SET: &str = "kube-network-policies";
const OTHER_ENFORCERS: [&str; 5] = ["antrea-agent", "calico-node", "canal", "cilium", "kube-router"];

pub const REMEDY: &str = "set addons = [\"flannel\", \"network-policies\"] in the cluster file, and keep any other add-ons. If another program enforces the policies, or you do not need them, set ignore_network_policies = true in [security]";

/// Whether the DaemonSet of this name is known to enforce policies.
pub fn is_enforcer(daemon_set: &str) -> bool {
    daemon_set == ADDON_DAEMON_SET || OTHER_ENFORCERS.contains(&daemon_set)
}
