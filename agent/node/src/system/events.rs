//! Records what Kindling does to a Node as a Kubernetes Event. A lost Event never fails the work that it describes.

use std::time::Duration;

use super::api::as_kubelet;
use host::api::events::NodeEvent;
use host::api::read::OneServer;
use host::{Host, date};
use model::role::{Mask, NodeSpec};

const TIMEOUT: Duration = Duration::from_secs(2);

/// Records an Event about this node. A `reason` that ends in `Failed` makes it a warning.
pub fn record(host: &dyn Host, spec: &NodeSpec, reason: &str, message: &str) {
    record_for(host, spec, spec.name.as_str(), reason, message);
}

/// Like [`record`], for any Node. Does nothing on a host without a kubelet.
pub fn record_for(host: &dyn Host, spec: &NodeSpec, node: &str, reason: &str, message: &str) {
    let Ok(api) = as_kubelet(host, spec) else { return };
    let event = NodeEvent {
        node,
        reason,
        message: &Mask::of(spec).hide(message),
        is_warning: reason.ends_with("Failed"),
    };
    if let Err(error) = event.create(&OneServer { timeout: TIMEOUT, ..api }, date(host)) {
        log::debug!("cannot record the Event {reason}: {error}");
    }
}
