//! How a seed and an applied configuration combine at boot.

use super::*;
use crate::boot::Agent;
use model::error::Exit;
use model::paths::SEED_ID;

const CHANGE: &str = "network.dns = ['10.0.0.53']\nnetwork.http_proxy = 'http://proxy.test'";

/// Writes the role file as cloud-init does, and runs the agent. Returns whether the agent reboots the node first.
fn boot_with_seed(node: &Running, edit: &str, id: &str) -> bool {
    node.host.put(ROLE_FILE, &node.render(edit).0.to_toml());
    node.host.put(SEED_ID, id);
    node.boot();
    let reboots = Agent::on(&node.host).run_until("role-file") == Exit::Running;
    assert!(current_role(&node.host).unwrap().token.is_some(), "the seed's token must be kept");
    assert_eq!(crate::boot::start_agent(&node.host).state, State::Done);
    reboots
}

#[test]
fn seed_changes_a_node_only_until_its_first_apply() {
    let Some(node) = Running::new("w1", "") else { return };
    boot_with_seed(&node, "network.ntp = ['ntp.test']", "second");
    assert_eq!(node.compare("network.ntp = ['ntp.test']").changes, []);
    node.apply(CHANGE);
    assert!(!boot_with_seed(&node, "", "first"));
    assert_eq!(node.compare(CHANGE).changes, []);
}

#[test]
fn rescue_seed_overrides_only_earlier_changes() {
    let Some(node) = Running::new("w1", "") else { return };
    let [older, newer] = [ISSUED - 1, ISSUED + 1].map(|time| format!("test-w1-0_rescue_{time}"));
    node.apply(CHANGE);
    assert!(!boot_with_seed(&node, "", &older));
    assert_eq!(node.compare(CHANGE).changes, []);
    assert!(boot_with_seed(&node, "", &newer));
    assert_eq!(node.compare("").changes, []);
    node.apply(CHANGE);
    assert!(!boot_with_seed(&node, "", &newer));
    assert_eq!(node.compare(CHANGE).changes, []);
}

#[test]
fn seed_does_not_change_the_backend_of_a_running_flannel() {
    let Some(node) = Running::new("cp1", "") else { return };
    node.host.put("/usr/share/kindling/addons/flannel.yaml", "Backend: @FLANNEL_BACKEND@\n");
    boot_with_seed(&node, "flannel.backend = 'host-gw'", "second");
    assert!(node.host.text("/var/lib/kindling/addons/flannel.yaml").unwrap().contains("vxlan"));
}

#[test]
fn direct_change_repairs_a_node_that_cannot_join() {
    let Some(mut node) = Running::new("w1", "") else { return };
    node.host = machine("w1");
    node.host.put(ROLE_FILE, &node.render("").0.to_toml());
    let found = node.compare_in(CHANGE, Scope { direct: true, ..Scope::default() }).unwrap();
    assert!(!found.joined);
    node.request(&Staged { direct: true, approved: found.changes, ..node.staged(CHANGE) }).unwrap();
    assert_eq!(node.finish(true).unwrap().phase, Phase::Committed);
    let role = current_role(&node.host).unwrap();
    assert!(role == node.render(CHANGE).0, "the node must keep its bootstrap token");
}
