//! Simulates the pods that a drain lists and evicts.

use std::time::Duration;

use serde_json::{Value, json};
use time::OffsetDateTime;

use super::Fake;
use super::cluster::{Answer, FakePod, Refusal};
use crate::api::objects::Time;
use crate::kube::{Method, Request};

/// The time from a pod's eviction until the API deletes the pod.
const TERMINATION_TIME: Duration = Duration::from_secs(20);

impl FakePod {
    fn at(&self, now: Duration, date: OffsetDateTime) -> Option<Value> {
        let mut object = self.object.clone();
        match self.evicted_at {
            None => {}
            Some(at) if now < at + TERMINATION_TIME => {
                object["metadata"]["deletionTimestamp"] =
                    Time(date + (at + TERMINATION_TIME - now)).to_string().into();
            }
            Some(_) if self.is_replaced => object["metadata"]["uid"] = "replacement".into(),
            Some(_) => return None,
        }
        Some(object)
    }
}

impl Fake {
    /// Responds to a request for a node's pods, a probe pod, or a pod's eviction or deletion; `None` for any other request.
    pub(super) fn answer_pods(&self, request: &Request<'_>) -> Option<Answer> {
        if request.path.contains("/pods/kindling-probe-") {
            let error = self.cluster.borrow().probe_error.clone();
            let phase = if error.is_some() { "Failed" } else { "Succeeded" };
            let state = json!({ "terminated": { "exitCode": u8::from(error.is_some()), "message": error } });
            let status = json!({ "phase": phase, "containerStatuses": [{ "state": state }] });
            return Some(Ok(
                json!({ "metadata": super::cluster::metadata("probe"), "status": status }).to_string()
            ));
        }
        let (pods, now) = (&mut self.cluster.borrow_mut().pods, self.clock.get());
        if let Some(node) = request.path.strip_prefix("/api/v1/pods?fieldSelector=spec.nodeName%3D") {
            let on_node = pods.iter().filter(|pod| pod.object["spec"]["nodeName"] == node);
            let items: Vec<Value> = on_node.filter_map(|pod| pod.at(now, crate::date(self))).collect();
            return Some(Ok(json!({ "items": items }).to_string()));
        }
        let is_deletion = request.method == Method::Delete && request.path.contains("/pods/");
        let path = if is_deletion { request.path } else { request.path.strip_suffix("/eviction")? };
        let name = path.rsplit('/').next()?;
        let pod = pods.iter_mut().find(|pod| pod.object["metadata"]["name"] == name)?;
        if now < pod.protected_until && !is_deletion {
            return Some(Err(Refusal::Status(429)));
        }
        pod.evicted_at.get_or_insert(now);
        Some(Ok("{}".into()))
    }
}
