//! Compares the Nodes' roles with the cluster file.

use super::Evaluator;
use crate::client::migration::{ROLE_REMEDY, other_role};
use crate::health::Reason;
use model::role::types::RoleName;

impl Evaluator<'_> {
    pub(super) fn roles(&mut self) {
        for node in &self.api.nodes {
            let name = node.name();
            let Some(listed) = self.listed.get(name).map(|it| it.role) else { continue };
            if let Some(actual) = other_role(listed, node) {
                let what = format!("the cluster file has the role {listed}, but this is a {actual} node");
                self.find_on(Reason::RoleMismatch, name, what, ROLE_REMEDY);
            } else if listed == RoleName::ControlPlane && !node.is_control_plane() {
                self.find_on(
                    Reason::ControlPlaneRoleMissing,
                    name,
                    "the Node lacks the control plane role, so ordinary pods may be scheduled on it",
                    format!("the node restores its role within two minutes. If it does not, run `kindling node logs {name} --unit kindling-upgrade`"),
                );
            }
        }
    }
}
