//! The exceptions that let a rollout get past a node that blocks it.

use host::api::objects::Node;
use host::error::StepError;
use model::upgrade::Plan;

#[derive(Debug, Clone, Default)]
pub struct Overrides {
    /// The workers that stay unchanged.
    pub skip: Vec<String>,
    /// The nodes whose pods are deleted regardless of PodDisruptionBudgets.
    pub force_drain: Vec<String>,
}

impl Overrides {
    /// Checks the node names in `--skip` and `--force-drain`. The error lists every invalid name.
    pub fn check(&self, nodes: &[Node]) -> Result<(), StepError> {
        let find = |name: &str| nodes.iter().find(|node| node.name() == name);
        let skipped = self.skip.iter().filter_map(|name| {
            let problem = match find(name) {
                None => "the cluster has no such Node",
                Some(node) if node.is_control_plane() => "a control plane node cannot be skipped",
                Some(_) if self.force_drain.contains(name) => "the node is also passed to --force-drain",
                Some(_) => return None,
            };
            Some(format!("--skip {name}: {problem}"))
        });
        let unknown = self.force_drain.iter().filter(|name| find(name).is_none());
        let forced = unknown.map(|name| format!("--force-drain {name}: the cluster has no such Node"));
        let problems: Vec<String> = skipped.chain(forced).collect();
        if problems.is_empty() {
            return Ok(());
        }
        Err(StepError::permanent(
            problems.join("; "),
            "run `kubectl get nodes` to list the nodes and their roles",
        ))
    }

    /// Adds the skipped and force-drained nodes to the upgrade plan. For each node, the most recent flag applies.
    pub fn apply(&self, plan: &mut Plan) {
        plan.skip.retain(|name| !self.force_drain.contains(name));
        plan.force_drain.retain(|name| !self.skip.contains(name));
        plan.skip.extend(self.skip.iter().cloned());
        plan.force_drain.extend(self.force_drain.iter().cloned());
    }
}
