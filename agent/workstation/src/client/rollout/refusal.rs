//! Defines the result of a failed pre-check.

use serde::Serialize;

use model::error::{Diagnostic, Exit};
use model::upgrade::Plan;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reason {
    UpgradeInProgress,
    TwoControlPlaneNodes,
    NodeNotReady,
    UnknownVersion,
    Downgrade,
    SkipsMinorVersion,
    UnsupportedFlag,
    UnsupportedFeatureGate,
    UnsupportedRuntime,
    OutdatedAgent,
    InvalidKubeletConfig,
    CredentialsInUrl,
    ChangeNotPossible,
    NodeMissingFromFile,
    PodSecurityViolation,
    OutdatedFiles,
}

#[derive(Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[error("{cause}")]
pub struct Refusal {
    pub reason: Reason,
    pub cause: String,
    pub remedy: String,
}

impl Refusal {
    pub fn new(reason: Reason, cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { reason, cause: cause.into(), remedy: remedy.into() }
    }
}

impl Diagnostic for Refusal {
    fn remedy(&self) -> Option<String> {
        Some(self.remedy.clone())
    }

    fn exit(&self) -> Exit {
        Exit::Config
    }
}

pub fn in_progress(plan: &Plan) -> Refusal {
    let article = if plan.changes_image() { "an" } else { "the" };
    Refusal::new(
        Reason::UpgradeInProgress,
        format!("{article} {} is already in progress", plan.title()),
        "check its progress with `kindling rollout status`. To cancel it, run `kindling rollout abort`",
    )
}

pub fn two_control_plane_nodes() -> Refusal {
    Refusal::new(
        Reason::TwoControlPlaneNodes,
        "the cluster has two control plane nodes: etcd loses quorum while either node restarts",
        "add a third control plane node first",
    )
}
