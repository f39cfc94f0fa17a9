//! Defines a warning about an upgrade.

use serde::Serialize;

use host::api::disruption;

#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reason {
    RemovedApiInUse,
    UnhealthyDaemonSet,
    DnsUnavailable,
    AgentNotChecked,
    CustomCorefile,
    AddonEditLost,
    ManifestEditLost,
    NoClusterFile,
    #[serde(untagged)]
    Disruption(disruption::Reason),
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
