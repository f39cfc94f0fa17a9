//! Renders the fields of the KubeProxyConfiguration that the cluster file determines.

use serde_json::{Value, json};

use crate::ports::KUBE_PROXY_METRICS;
use crate::role::setup::Setup;

/// Returns each field's dotted path and value. The mode is never empty, because kube-proxy's default changes in
/// Kubernetes 1.40. The other defaults are the zero values that kubeadm writes.
pub fn kube_proxy_fields(setup: &Setup) -> [(&'static str, Value); 3] {
    let metrics = setup.kube_proxy_metrics.then(|| format!("0.0.0.0:{KUBE_PROXY_METRICS}"));
    [
        ("mode", json!(setup.kube_proxy.mode)),
        ("ipvs.strictARP", json!(setup.kube_proxy.strict_arp)),
        ("metricsBindAddress", json!(metrics.unwrap_or_default())),
    ]
}
