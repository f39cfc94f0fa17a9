//! etcd's database with its quota, and the Secrets that fill it.

use serde_json::json;

use super::Fake;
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

    fn rewrite(&mut self, number: usize) -> Answer {
        if self.overflows_at.take_if(|it| *it == number).is_some() {
            self.bytes = self.quota;
        }
        if !self.secrets[number] {
            if !self.has_alarm && self.bytes + self.secret_bytes >= self.quota {
                (self.has_alarm, self.alarms) = (true, self.alarms + 1);
            }
            if self.has_alarm {
                return Err(Refusal::Status(500));
            }
            self.secrets[number] = true;
            self.history += self.secret_bytes;
            self.bytes = self.bytes.max(self.in_use());
        }
        Ok("x".repeat(self.secret_bytes as usize))
    }
}

impl Fake {
    pub(super) fn answer_as_database(&self, request: &Request<'_>) -> Option<Answer> {
        let mut database = self.database.borrow_mut();
        let database = database.as_mut()?;
        let body = match request.path.split('?').next()? {
            "/metrics" => return Some(Ok(format!("etcd_server_quota_backend_bytes {:e}\n", database.quota))),
            "/v3/maintenance/status" => {
                json!({ "dbSize": database.bytes.to_string(), "dbSizeInUse": database.in_use().to_string(),
                    "header": { "cluster_id": "7", "member_id": "1" }, "leader": "2",
                    "errors": Vec::from_iter(database.has_alarm.then_some("memberID:1 alarm:NOSPACE ")) })
            }
            "/v3/maintenance/alarm" => {
                database.has_alarm &= request.body?["action"] != "DEACTIVATE";
                let alarm = json!({ "memberID": "1", "alarm": "NOSPACE" });
                json!({ "alarms": Vec::from_iter(database.has_alarm.then_some(alarm)) })
            }
            "/v3/kv/compaction" => {
                (database.history, database.compactions) = (0, database.compactions + 1);
                json!({})
            }
            "/v3/maintenance/defragment" => {
                (database.bytes, database.defragmentations) =
                    (database.in_use(), database.defragmentations + 1);
                json!({})
            }
            "/api/v1/secrets" => {
                let secret =
                    |n: usize| json!({ "metadata": { "namespace": "a", "name": n.to_string(), "uid": "1" } });
                json!({ "items": Vec::from_iter((0..database.secrets.len()).map(secret)) })
            }
            path if request.method == Method::Patch => {
                return Some(
                    database.rewrite(path.strip_prefix("/api/v1/namespaces/a/secrets/")?.parse().ok()?),
                );
            }
            _ => return None,
        };
        Some(Ok(body.to_string()))
    }
}
