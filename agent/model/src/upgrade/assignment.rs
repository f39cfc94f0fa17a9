//! Defines the tasks that the upgrade coordinator assigns to nodes, and signs and verifies the assignments.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::order::{Invalid, Kind, Signature, Signer, UnusableKey, Verifier};

/// A step that the coordinator assigns to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Task {
    /// Download the new image and write it to the inactive slot.
    Stage,
    /// Upgrade the node's etcd member to the patch version in [`super::Update::etcd`].
    Etcd,
    /// Run `kubeadm upgrade`, after all control plane nodes have rebooted into the new image. In a rollback, revert
    /// kubeadm's changes before the first reboot.
    Kubeadm,
    /// Wait until the coordinator has evicted the node's pods.
    Drain,
    /// Reboot into the new image.
    Boot,
    /// Reboot into [`Baseline::image`], because the node failed its health checks with the new image. In a
    /// configuration change, revert to the previous configuration.
    Revert,
    /// Activate the staged configuration or, in a rolling reboot, reboot.
    Apply,
    /// Keep the new configuration. Without this task, the node reverts the configuration.
    Confirm,
}

/// What worked on a node before its drain. The same must work after the node has rebooted into the new image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Baseline {
    /// The version of the image that the node ran.
    pub image: String,
    /// The DaemonSets (`NAMESPACE/NAME`) that had a ready pod on the node.
    pub daemon_sets: BTreeSet<String>,
    /// Whether a new pod on the node could reach cluster DNS and a Service.
    pub network: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The ID of the upgrade plan that this assignment belongs to ([`super::Plan::id`]).
    pub plan: String,
    pub attempt: u32,
    pub task: Task,
    /// When the task was assigned, in seconds since the epoch.
    pub since: u64,
    /// Whether the rollout must not uncordon the node: the node was already cordoned, or is changed without a drain.
    #[serde(default)]
    pub cordoned_before: bool,
    /// `None` if the node is not checked after its reboot: in a rollback, and on a host without a Node object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub baseline: Option<Baseline>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<Signature>,
}

impl Assignment {
    /// Creates an unsigned assignment without a baseline.
    pub fn new(plan: &str, attempt: u32, task: Task, since: u64) -> Self {
        let plan = plan.to_owned();
        Self { plan, attempt, task, since, cordoned_before: false, baseline: None, signature: None }
    }

    /// Whether the upgrade cordoned the node and must therefore uncordon it.
    pub fn has_cordoned(&self) -> bool {
        !matches!(self.task, Task::Stage | Task::Etcd | Task::Kubeadm) && !self.cordoned_before
    }

    /// Signs the assignment for the node `node`.
    pub fn signed(self, node: &str, signer: &Signer) -> Result<Self, UnusableKey> {
        Ok(Self { signature: Some(signer.sign(Kind::Assignment, &self.signed_text(node))?), ..self })
    }

    /// Checks that an administrator signed this assignment for the node `node`.
    pub fn verify(&self, node: &str, verifier: Verifier<'_>) -> Result<(), Invalid> {
        verifier.verify(Kind::Assignment, &self.signed_text(node), self.signature.as_ref())?;
        verifier.check_age(self.since)
    }

    /// Returns the text that the signature covers. Agents of different releases must compute the same text.
    fn signed_text(&self, node: &str) -> String {
        let Self { plan, attempt, task, since, cordoned_before, baseline, signature: _ } = self;
        let baseline = baseline.as_ref().map(|it| (&it.image, &it.daemon_sets, it.network));
        serde_json::json!([node, plan, attempt, task, since, cordoned_before, baseline]).to_string()
    }
}
