//! Compacts and defragments etcd, and clears its NOSPACE alarm (<https://etcd.io/docs/v3.6/op-guide/maintenance/>).

use std::net::Ipv4Addr;
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};

use super::{Etcd, MEMBERSHIP_TIMEOUT};
use crate::api::read::parse;
use crate::kube::{KubeError, Server};
use model::node_api::views::EtcdStatus;
use model::ports;

/// The timeout of a compaction or a defragmentation. Each may rewrite the whole database, which is at most 8 GiB.
const REWRITE_TIMEOUT: Duration = Duration::from_secs(600);
const ALARM_PATH: &str = "/v3/maintenance/alarm";

/// Returns the quota for a value of `--quota-backend-bytes`. 0 selects etcd's default, and a negative value no quota.
pub fn effective_quota(flag: i64) -> u64 {
    if flag == 0 { 2 << 30 } else { flag.try_into().unwrap_or(u64::MAX) }
}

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

    /// Returns the quota with which the member at `at` runs. Its status has that value only from etcd 3.6 on.
    pub fn quota(&self, at: Ipv4Addr) -> Result<u64, KubeError> {
        let (server, path) = (Server::at(&self.ca, at, ports::ETCD_CLIENT), "/metrics");
        let metrics = self.host.get(&server, &self.credentials, path, MEMBERSHIP_TIMEOUT)?;
        let value = metrics.lines().find_map(|line| line.strip_prefix("etcd_server_quota_backend_bytes "));
        value.and_then(|it| it.parse::<f64>().ok()).map(|it| effective_quota(it as i64)).ok_or_else(|| {
            KubeError::Answer { path: path.into(), reason: "the response contains no quota".into() }
        })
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
