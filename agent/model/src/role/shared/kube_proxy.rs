//! The `[kube_proxy]` table.

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Images;
use crate::text::input::Section;

/// Settings for kube-proxy, which implements Services.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema), schemars(extend(
    "x-source" = "https://kubernetes.io/docs/reference/config-api/kube-proxy-config.v1alpha1/"
)))]
#[serde(deny_unknown_fields, default)]
pub struct KubeProxy {
    /// Whether kube-proxy runs. Turn it off only with a pod network that replaces it, such as Cilium.
    #[cfg_attr(feature = "schema", schemars(example = true))]
    pub enabled: bool,

    /// How kube-proxy forwards traffic.
    #[cfg_attr(feature = "schema", schemars(example = &"nftables"))]
    pub mode: KubeProxyMode,

    /// Whether nodes in IPVS mode ignore ARP requests for Service addresses. MetalLB needs this with IPVS.
    #[cfg_attr(feature = "schema", schemars(example = true))]
    pub strict_arp: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum KubeProxyMode {
    /// iptables rules.
    #[default]
    Iptables,
    /// The kernel's IP Virtual Server. Deprecated since Kubernetes 1.35.
    Ipvs,
    /// nftables rules, which scale to more Services.
    Nftables,
}

impl Default for KubeProxy {
    fn default() -> Self {
        Self { enabled: true, mode: KubeProxyMode::default(), strict_arp: false }
    }
}

impl KubeProxy {
    pub fn read(root: &mut Section<'_, '_>, images: &Images) -> Self {
        let Some(mut s) = root.section("kube_proxy") else { return Self::default() };
        let proxy = Self {
            enabled: s.optional("enabled", "use true or false").unwrap_or(true),
            mode: s.optional("mode", "use \"iptables\", \"ipvs\" or \"nftables\"").unwrap_or_default(),
            strict_arp: s.optional("strict_arp", "use true or false").unwrap_or_default(),
        };
        if !proxy.enabled && images.has_addon("flannel") {
            s.error(
                "enabled",
                "flannel needs kube-proxy to reach the API server",
                "set `addons` to a list without \"flannel\", and install a pod network that replaces kube-proxy",
            );
        }
        if proxy.enabled
            && proxy.mode == KubeProxyMode::Ipvs
            && !proxy.strict_arp
            && images.has_addon("metallb")
        {
            s.error(
                "mode",
                "in IPVS mode, every node would respond to ARP requests for MetalLB's addresses",
                "add strict_arp = true",
            );
        }
        s.finish();
        proxy
    }
}
