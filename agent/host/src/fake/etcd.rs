//! etcd's members: those of control planes, and those of an external etcd.

use std::net::SocketAddr;

use serde_json::{Value, json};

use super::Fake;
use super::cluster::{Answer, Refusal};
use crate::kube::Request;
use model::paths::{ETCD_FILE, ETCD_MANIFEST};
use model::ports::ETCD_CLIENT;
use model::role::components::etcd_minor;

impl Fake {
    pub(super) fn answer_as_etcd(&self, address: SocketAddr, request: &Request<'_>) -> Answer {
        if request.path == "/v3/maintenance/alarm" {
            return Ok("{}".into());
        }
        let asks_external = address.port() == ETCD_CLIENT
            && (matches!(request.path, "/health" | "/version")
                || request.path == "/v3/kv/range" && self.active.borrow().contains_key("etcd.service"))
            && !self.has(ETCD_MANIFEST);
        if asks_external || self.etcd_members.borrow().is_some() {
            return self.answer_as_external_etcd(request);
        }
        let is_own = self.is_own(address.ip());
        let runs = if is_own { self.etcd_runs() } else { self.cluster_is_up.get() };
        match request.path {
            _ if !runs => Err(Refusal::Silent),
            "/members" => Ok(self.member_list()),
            "/version" => {
                let version = self.cluster.borrow().kubernetes.unwrap_or(self.kubeadm_version());
                let own = is_own.then(|| self.etcd_image()).flatten();
                let version = own.unwrap_or_else(|| format!("3.{}.0", etcd_minor(version)));
                Ok(json!({ "etcdserver": version, "etcdcluster": *self.etcd_cluster_version.borrow() })
                    .to_string())
            }
            // An etcd that was started again without a quorum does not answer.
            _ if !self.has_quorum() => Err(Refusal::Silent),
            "/v3/cluster/member/remove" if self.refuses_removal() => Err(Refusal::Status(503)),
            "/v3/cluster/member/remove" => {
                let id = request.body.and_then(|b| b["ID"].as_str()?.parse::<usize>().ok()).unwrap_or(0);
                let mut cluster = self.cluster.borrow_mut();
                let (_, url) = cluster.members.remove(id);
                cluster.learner = cluster.learner.take().filter(|learner| *learner != url);
                Ok("{}".into())
            }
            "/v3/cluster/member/add" => {
                let url = self.own_peer_url();
                let mut cluster = self.cluster.borrow_mut();
                cluster.members.push((String::new(), url.clone()));
                cluster.learner = Some(url);
                Ok("{}".into())
            }
            "/v3/cluster/member/promote" => {
                self.cluster.borrow_mut().learner = None;
                Ok("{}".into())
            }
            "/v3/maintenance/status" => {
                Ok(json!({ "header": { "cluster_id": "7", "member_id": "1" }, "leader": "2" }).to_string())
            }
            _ if is_own && self.own_is_learner() => Err(Refusal::Status(501)),
            _ => Ok("{}".into()),
        }
    }

    /// The version in the tag of the image that the kubelet starts.
    fn etcd_image(&self) -> Option<String> {
        let manifest = self.text(ETCD_MANIFEST)?;
        let (_, tag) = manifest.split_once("/etcd:")?;
        Some(tag.split('-').next()?.to_owned())
    }

    fn own_is_learner(&self) -> bool {
        self.cluster.borrow().learner.as_ref() == Some(&self.own_peer_url())
    }

    fn refuses_removal(&self) -> bool {
        let left = &mut self.cluster.borrow_mut().refuses_removal;
        *left = left.saturating_sub(1);
        *left > 0
    }

    fn member_list(&self) -> String {
        // A rejoining member announces itself as soon as the kubelet has started it.
        if self.has(model::paths::REJOINING) {
            self.etcd_runs();
        }
        let members = self.cluster.borrow().members.clone();
        let members: Vec<Value> = members
            .iter()
            .enumerate()
            .map(|(id, (name, url))| {
                let clients: &[&str] = if name.is_empty() { &[] } else { &["https://client:2379"] };
                let learner = self.cluster.borrow().learner.as_ref() == Some(url);
                json!({ "id": id, "name": name, "peerURLs": [url], "clientURLs": clients, "isLearner": learner })
            })
            .collect();
        Value::from(members).to_string()
    }

    /// Starts etcd: its log begins at once, and the other members know it.
    pub(super) fn start_etcd(&self) {
        if !self.has("/var/lib/etcd/member/wal/0.wal") {
            *self.etcd_began_with.borrow_mut() = self.text(ETCD_FILE).unwrap_or_default();
        }
        self.put("/var/lib/etcd/member/snap/db", "");
        self.put("/var/lib/etcd/member/wal/0.wal", "");
        for member in self.etcd_members.borrow_mut().iter_mut().flatten() {
            if member["clientURLs"].as_array().is_none_or(Vec::is_empty) {
                member["name"] = "this".into();
                member["clientURLs"] = json!(["https://this:2379"]);
            }
        }
    }

    fn answer_as_external_etcd(&self, request: &Request<'_>) -> Answer {
        if request.path == "/members" {
            let members = self.etcd_members.borrow();
            return members.as_ref().map(|list| Value::from(list.clone()).to_string()).ok_or(Refusal::Silent);
        }
        if !(self.etcd_is_up.get() || self.active.borrow().contains_key("etcd.service")) {
            return Err(Refusal::Silent);
        }
        match request.path {
            "/version" => Ok(json!({ "etcdserver": self.etcd_version.borrow().as_str() }).to_string()),
            "/health" => Ok(r#"{"health":"true"}"#.into()),
            "/v3/kv/range" => Ok("{}".into()),
            _ => self.change_members(request).map_err(Refusal::Status),
        }
    }

    /// Answers as etcd's gateway, with a status as refusal. No member is added before all have seen each other for some
    /// seconds.
    fn change_members(&self, request: &Request<'_>) -> Result<String, u16> {
        if self.cluster.borrow().refuses_removal > 0 && self.refuses_removal() {
            return Err(503);
        }
        let mut members = self.etcd_members.borrow_mut();
        let (list, body) = (members.as_mut().ok_or(503u16)?, request.body.ok_or(400u16)?);
        match request.path {
            "/v3/cluster/member/remove" => {
                let id: u64 = body["ID"].as_str().and_then(|id| id.parse().ok()).ok_or(400u16)?;
                let before = list.len();
                list.retain(|member| member["id"] != id);
                if list.len() == before { Err(404) } else { Ok("{}".into()) }
            }
            "/v3/cluster/member/add" => {
                let urls = body["peerURLs"].clone();
                if list.iter().any(|member| member["peerURLs"] == urls) {
                    return Err(400);
                }
                list.push(json!({ "id": 99, "name": "", "peerURLs": urls, "clientURLs": [], "isLearner": body["isLearner"] == true }));
                Ok("{}".into())
            }
            "/v3/cluster/member/promote" => {
                let is_started_learner =
                    |member: &&mut Value| member["isLearner"] == true && member["name"] != "";
                list.iter_mut().find(is_started_learner).ok_or(400u16)?["isLearner"] = false.into();
                Ok("{}".into())
            }
            _ => Err(404),
        }
    }
}
