//! Simulates the pods that a drain lists and evicts.

use std::time::Duration;

use serde_json::{Value, json};

use super::Fake;
use super::cluster::{Answer, FakePod, Refusal};
use crate::kube::Request;

/// The time from a pod's eviction until the API deletes the pod.
const TERMINATION_TIME: Duration = Duration::from_secs(20);

impl FakePod {
    fn at(&self, now: Duration) -> Option<Value> {
        let mut object = self.object.clone();
        match self.evicted_at {
            None => {}
            Some(at) if now < at + TERMINATION_TIME => {
                object["metadata"]["deletionTimestamp"] = "2030-01-01T00:00:00Z".into();
            }
            Some(_) if self.is_replaced => object["metadata"]["uid"] = "replacement".into(),
            Some(_) => return None,
        }
        Some(object)
    }
}

impl Fake {
    /// Responds to a request for a node's pods or for their eviction; `None` for any other request.
    pub(super) fn answer_pods(&self, request: &Request<'_>) -> Option<Answer> {
        let (pods, now) = (&mut self.cluster.borrow_mut().pods, self.clock.get());
        if let Some(node) = request.path.strip_prefix("/api/v1/pods?fieldSelector=spec.nodeName%3D") {
            let on_node = pods.iter().filter(|pod| pod.object["spec"]["nodeName"] == node);
            let items: Vec<Value> = on_node.filter_map(|pod| pod.at(now)).collect();
            return Some(Ok(json!({ "items": items }).to_string()));
        }
        let name = request.path.strip_suffix("/eviction")?.rsplit('/').next()?;
        let pod = pods.iter_mut().find(|pod| pod.object["metadata"]["name"] == name)?;
        if now < pod.protected_until {
            return Some(Err(Refusal::Status(429)));
        }
        pod.evicted_at.get_or_insert(now);
        Some(Ok("{}".into()))
    }
}
