//! Manifests of the image's add-ons, with the cluster's values in them.

use serde_json::json;

use crate::role::Kubernetes;
use crate::role::shared::FlannelBackend;

/// Replaces `@PODS@`, `@SERVICES@`, `@IMAGE_REPOSITORY@` and `@FLANNEL_BACKEND@` by the cluster's values.
pub fn substitute(text: &str, kubernetes: &Kubernetes) -> String {
    let repository = kubernetes.images.repository();
    let flannel = kubernetes.flannel;
    let backend = match flannel.backend {
        FlannelBackend::Vxlan => json!({ "Type": "vxlan", "Port": flannel.vxlan_port }),
        FlannelBackend::HostGw => json!({ "Type": "host-gw" }),
    };
    text.replace("@FLANNEL_BACKEND@", &backend.to_string())
        .replace("@PODS@", &kubernetes.networking.pods.to_string())
        .replace("@SERVICES@", &kubernetes.networking.services.to_string())
        .replace("@IMAGE_REPOSITORY@", repository)
}
