//! Manifests of the image's add-ons, with the cluster's values in them.

use serde_json::json;

use crate::role::Kubernetes;
use crate::role::shared::{FlannelBackend, Networking};

/// Replaces the placeholders by the cluster's values. `@PODS6@` and `@SERVICES6@` are empty without IPv6.
///
/// In a dual-stack cluster, `@FLANNEL_BACKEND@` also adds the IPv6 fields to the enclosing object, so that it works in a
/// flannel manifest that an operator has copied from an earlier image.
pub fn substitute(text: &str, kubernetes: &Kubernetes) -> String {
    let repository = kubernetes.images.repository();
    let flannel = kubernetes.flannel;
    let backend = match flannel.backend {
        FlannelBackend::Vxlan => json!({ "Type": "vxlan", "Port": flannel.vxlan_port }),
        FlannelBackend::HostGw => json!({ "Type": "host-gw" }),
    };
    let Networking { pods6, services6, .. } = kubernetes.networking;
    let ipv6 = pods6.map_or("", |_| r#", "EnableIPv6": true, "IPv6Network": "@PODS6@""#);
    let [pods6, services6] = [pods6, services6].map(|cidr| cidr.map(|it| it.to_string()).unwrap_or_default());
    text.replace("@FLANNEL_BACKEND@", &format!("{backend}{ipv6}"))
        .replace("@PODS6@", &pods6)
        .replace("@SERVICES6@", &services6)
        .replace("@PODS@", &kubernetes.networking.pods.to_string())
        .replace("@SERVICES@", &kubernetes.networking.services.to_string())
        .replace("@IMAGE_REPOSITORY@", repository)
}
