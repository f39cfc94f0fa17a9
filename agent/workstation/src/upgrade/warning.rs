//! Defines a warning about an upgrade.

use serde::Serialize;

#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reason {
    RemovedApiInUse,
    BlockingDisruptionBudget,
    PodWithoutController,
    EmptyDirData,
    UnhealthyDaemonSet,
    DnsUnavailable,
    UnsignedAssignments,
    CustomCorefile,
    AddonEditLost,
    ManifestEditLost,
    NoClusterFile,
}

#[derive(Debug, Serialize)]
pub struct Warning {
    pub reason: Reason,
    pub message: String,
}

impl Reason {
    pub fn because(self, message: String) -> Warning {
        Warning { reason: self, message }
    }
}
