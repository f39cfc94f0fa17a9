//! Records Kubernetes Events about a Node.

use serde_json::json;
use time::OffsetDateTime;

use super::objects::Time;
use super::paths::NODE_EVENTS;
use super::write::{Writer, send};
use crate::kube::{KubeError, Method};

/// An Event of the core API group.
#[derive(Debug, Clone, Default, PartialEq, serde::Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Event {
    pub involved_object: Involved,
    pub reason: String,
    pub message: String,
    /// When the event last occurred. The kubelet sets this field.
    pub last_timestamp: Option<super::objects::Time>,
}

#[derive(Debug, Clone, Default, PartialEq, serde::Deserialize)]
#[serde(default)]
pub struct Involved {
    pub namespace: String,
    pub name: String,
    pub uid: String,
}

/// The kubelet's reasons (kubernetes/pkg/kubelet/events/event.go).
impl Event {
    pub const FAILED_MOUNT: &str = "FailedMount";
    pub const FAILED_SANDBOX: &str = "FailedCreatePodSandBox";
}

/// The API server's limit on an Event's message is 1 KiB.
const MAX_MESSAGE_CHARS: usize = 900;

pub struct NodeEvent<'a> {
    pub node: &'a str,
    /// One word in CamelCase, on which alerts and scripts can match.
    pub reason: &'a str,
    pub message: &'a str,
    pub is_warning: bool,
}

impl NodeEvent<'_> {
    pub fn create(&self, api: &impl Writer, now: OffsetDateTime) -> Result<(), KubeError> {
        let event = json!({
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": { "generateName": format!("{}.kindling-", self.node) },
            // As in the kubelet's Events, the UID is the Node's name. `kubectl describe node` searches for that.
            "involvedObject": { "apiVersion": "v1", "kind": "Node", "name": self.node, "uid": self.node },
            "reason": self.reason,
            "message": self.message.chars().take(MAX_MESSAGE_CHARS).collect::<String>(),
            "type": if self.is_warning { "Warning" } else { "Normal" },
            "source": { "component": "kindling" },
            "firstTimestamp": Time(now),
            "lastTimestamp": Time(now),
            "count": 1,
        });
        send(api, Method::Post, NODE_EVENTS, Some(&event))
    }
}
