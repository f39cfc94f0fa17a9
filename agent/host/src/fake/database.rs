//! etcd's database with its quota, and the Secrets that fill it.

use serde_json::json;

use super::cluster::{Answer, Refusal};
use crate::kube::{Method, Request};

#[derive(Debug, Clone, Default)]
pub struct FakeDatabase {
    pub quota: u64,
    /// The size of the file.
    pub bytes: u64,
    /// The size of the revisions that a compaction discards.
    pub history: u64,
    pub secret_bytes: u64,
    /// Whether each Secret has been stored with the current key.
    pub secrets: Vec<bool>,
    pub has_alarm: bool,
    /// The Secret during whose rewrite another client exceeds the quota.
    pub overflows_at: Option<usize>,
    pub alarms: usize,
    pub compactions: usize,
    pub defragmentations: usize,
}

impl FakeDatabase {
    fn in_use(&self) -> u64 {
        self.secrets.len() as u64 * self.secret_bytes + self.history
    }

    /// Other clients write all the time, so a file that reaches the quota raises the alarm.
    fn grow_to(&mut self, bytes: u64) {
        self.bytes = self.bytes.max(bytes);
        if !self.has_alarm && self.bytes >= self.quota {
            (self.has_alarm, self.alarms) = (true, self.alarms + 1);
        }
    }

    /// Copies three neighbors of each discarded revision, as etcd does at worst.
    fn compact(&mut self) {
        self.grow_to(self.in_use() + 3 * self.history);
        (self.history, self.compactions) = (0, self.compactions + 1);
    }

    fn rewrite(&mut self, number: usize) -> Answer {
        if self.overflows_at.take_if(|it| *it == number).is_some() {
            self.grow_to(self.quota);
        }
        if !self.secrets[number] {
            if self.has_alarm {
                return Err(Refusal::Status(500));
            }
            self.secrets[number] = true;
            self.history += self.secret_bytes;
            self.grow_to(self.in_use());
        }
        Ok("x".repeat(self.secret_bytes as usize))
    }

    /// Returns `None` for a request that does not concern the database.
    pub(super) fn answer(&mut self, request: &Request<'_>) -> Option<Answer> {
        let body = match request.path.split('?').next()? {
            "/metrics" => return Some(Ok(format!("etcd_server_quota_backend_bytes {:e}\n", self.quota))),
            "/v3/maintenance/status" => {
                json!({ "dbSize": self.bytes.to_string(), "dbSizeInUse": self.in_use().to_string(),
                    "header": { "cluster_id": "7", "member_id": "1" }, "leader": "2",
                    "errors": Vec::from_iter(self.has_alarm.then_some("memberID:1 alarm:NOSPACE ")) })
            }
            "/v3/maintenance/alarm" => {
                self.has_alarm &= request.body?["action"] != "DEACTIVATE";
                let alarm = json!({ "memberID": "1", "alarm": "NOSPACE" });
                json!({ "alarms": Vec::from_iter(self.has_alarm.then_some(alarm)) })
            }
            "/v3/kv/compaction" => {
                self.compact();
                json!({})
            }
            "/v3/maintenance/defragment" => {
                (self.bytes, self.defragmentations) = (self.in_use(), self.defragmentations + 1);
                json!({})
            }
            "/api/v1/secrets" => {
                let secret =
                    |n: usize| json!({ "metadata": { "namespace": "a", "name": n.to_string(), "uid": "1" } });
                json!({ "items": Vec::from_iter((0..self.secrets.len()).map(secret)) })
            }
            path if request.method == Method::Patch => {
                return Some(self.rewrite(path.strip_prefix("/api/v1/namespaces/a/secrets/")?.parse().ok()?));
            }
            _ => return None,
        };
        Some(Ok(body.to_string()))
    }
}
