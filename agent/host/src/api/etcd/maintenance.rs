//! Compacts and defragments etcd, and clears its NOSPACE alarm (<https://etcd.io/docs/v3.6/op-guide/maintenance/>).

use std::net::Ipv4Addr;
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};

use super::{Etcd, MEMBERSHIP_TIMEOUT};
use crate::api::read::parse;
use crate::kube::KubeError;
use model::node_api::views::EtcdStatus;

/// The timeout of a compaction or a defragmentation. Each may rewrite the whole database, which is at most 8 GiB.
const REWRITE_TIMEOUT: Duration = Duration::from_secs(600);
const ALARM_PATH: &str = "/v3/maintenance/alarm";

/// The state of one member's database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Storage {
    /// The size of the database file, which counts against the quota.
    pub bytes: u64,
    /// The size that a defragmentation would leave.
    pub bytes_in_use: u64,
    revision: u64,
}

#[derive(Deserialize)]
struct Alarms {
    #[serde(default)]
    alarms: Vec<Alarm>,
}

#[derive(Deserialize)]
struct Alarm {
    #[serde(rename = "memberID")]
    member_id: String,
    alarm: String,
}

impl Etcd<'_> {
    pub fn storage(&self, at: Ipv4Addr) -> Result<Storage, KubeError> {
        let EtcdStatus { bytes, bytes_in_use, revision, .. } = self.describe(at)?;
        Ok(Storage { bytes, bytes_in_use, revision })
    }

    /// Returns what the member at `at` reports about itself. This request needs no quorum.
    pub fn describe(&self, at: Ipv4Addr) -> Result<EtcdStatus, KubeError> {
        let path = "/v3/maintenance/status";
        let status: Value = parse(path, &self.post_text(at, path, &json!({}), self.timeout)?)?;
        // The gateway writes 64-bit numbers as strings, and omits zeros.
        let text = |value: &Value| value.as_str().unwrap_or_default().trim().to_owned();
        let number = |value: &Value| text(value).parse().unwrap_or(0);
        let errors = status["errors"].as_array().into_iter().flatten().map(text);
        Ok(EtcdStatus {
            cluster_id: text(&status["header"]["cluster_id"]),
            version: text(&status["version"]),
            is_leader: status["leader"] == status["header"]["member_id"],
            revision: number(&status["header"]["revision"]),
            bytes: number(&status["dbSize"]),
            bytes_in_use: number(&status["dbSizeInUse"]),
            alarms: errors.filter(|error| error.contains("alarm:")).collect(),
        })
    }

    /// Returns the member ID and the name of each active alarm.
    pub fn alarms(&self, at: Ipv4Addr) -> Result<Vec<(String, String)>, KubeError> {
        let text = self.post_text(at, ALARM_PATH, &json!({ "action": "GET" }), MEMBERSHIP_TIMEOUT)?;
        let Alarms { alarms } = parse(ALARM_PATH, &text)?;
        Ok(alarms.into_iter().map(|it| (it.member_id, it.alarm)).collect())
    }

    /// Returns the IDs of the members that have raised the NOSPACE alarm. While there is one, etcd rejects all writes.
    pub fn nospace_alarms(&self, at: Ipv4Addr) -> Result<Vec<String>, KubeError> {
        Ok(self.alarms(at)?.into_iter().filter(|(_, alarm)| alarm == "NOSPACE").map(|(id, _)| id).collect())
    }

    pub fn clear_alarm(&self, at: Ipv4Addr, member_id: &str, alarm: &str) -> Result<(), KubeError> {
        let body = json!({ "action": "DEACTIVATE", "memberID": member_id, "alarm": alarm });
        self.post(at, ALARM_PATH, &body, MEMBERSHIP_TIMEOUT)
    }

    /// Discards all revisions before the current revision, on all members.
    pub fn compact(&self, at: Ipv4Addr) -> Result<(), KubeError> {
        let body = json!({ "revision": self.storage(at)?.revision.to_string(), "physical": true });
        match self.post(at, "/v3/kv/compaction", &body, REWRITE_TIMEOUT) {
            Err(KubeError::Status { message, .. }) if message.contains("has been compacted") => Ok(()),
            result => result,
        }
    }

    /// Shrinks the database file of the member at `at`. That member serves no requests meanwhile.
    pub fn defragment(&self, at: Ipv4Addr) -> Result<(), KubeError> {
        self.post(at, "/v3/maintenance/defragment", &json!({}), REWRITE_TIMEOUT)
    }
}
