//! Renders the fields of the KubeProxyConfiguration that the cluster file determines.

use serde_json::{Value, json};

use crate::ports::KUBE_PROXY_METRICS;
use crate::role::setup::Setup;
use crate::role::shared::KubeProxyMode;

/// Returns each field's dotted path and value. A default is the zero value that kubeadm writes.
pub fn kube_proxy_fields(setup: &Setup) -> [(&'static str, Value); 3] {
    let mode = setup.kube_proxy.mode;
    let metrics = setup.kube_proxy_metrics.then(|| format!("0.0.0.0:{KUBE_PROXY_METRICS}"));
    [
        ("mode", if mode == KubeProxyMode::default() { json!("") } else { json!(mode) }),
        ("ipvs.strictARP", json!(setup.kube_proxy.strict_arp)),
        ("metricsBindAddress", json!(metrics.unwrap_or_default())),
    ]
}
