//! Settings for flannel, the pod network add-on in the image.

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Images;
use crate::text::input::Section;

/// Settings for flannel, the pod network (CNI) add-on in the image. They are applied at cluster bootstrap.
/// `kindling apply` refuses a later change, and prints the manual steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(deny_unknown_fields, default, extend(
    "x-source" = "https://github.com/flannel-io/flannel/blob/v0.28.10/Documentation/backends.md"
)))]
pub struct Flannel {
    /// The backend that carries pod traffic between nodes.
    #[cfg_attr(feature = "schema", schemars(example = &"host-gw"))]
    pub backend: FlannelBackend,

    /// The VXLAN UDP port on every node. 4789 is the IANA-assigned port, which firewalls and NICs recognize. Some
    /// hypervisors drop VXLAN traffic on the port that they use themselves.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = 65535), example = 4789))]
    pub vxlan_port: u16,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum FlannelBackend {
    /// Encapsulates pod traffic in UDP packets between nodes.
    Vxlan,
    /// Routes pod traffic directly to each node, without encapsulation. This is faster, but the network must allow
    /// packets with pod IP addresses between nodes.
    HostGw,
}

impl Default for Flannel {
    fn default() -> Self {
        // Linux' own port of a VXLAN, and flannel's.
        Self { backend: FlannelBackend::Vxlan, vxlan_port: 8472 }
    }
}

impl Flannel {
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Its name, with what differs from the default.
    pub fn named(&self) -> String {
        match self.backend {
            _ if self.is_default() => "flannel".to_owned(),
            FlannelBackend::Vxlan => format!("flannel (UDP port {})", self.vxlan_port),
            FlannelBackend::HostGw => "flannel (host-gw)".to_owned(),
        }
    }

    /// Reads `[flannel]`, which has an effect only with that add-on.
    pub fn read(root: &mut Section<'_, '_>, images: &Images) -> Self {
        const PORT: &str = "vxlan_port";
        let default = Self::default();
        let Some(mut s) = root.section("flannel") else { return default };
        let port = s.optional(PORT, "use a UDP port, such as 4789");
        let backend = s.optional("backend", "use \"vxlan\" or \"host-gw\"");
        s.finish();
        let flannel = Self {
            backend: backend.unwrap_or(default.backend),
            vxlan_port: port.unwrap_or(default.vxlan_port),
        };
        if flannel.vxlan_port == 0 {
            s.error(PORT, "0 is not a valid port", "use a UDP port, such as 4789");
        }
        if !images.has_addon("flannel") {
            root.error(
                "flannel",
                "flannel is configured but is not listed in `addons`",
                "add \"flannel\" to `addons`, or remove the [flannel] table",
            );
        }
        flannel
    }
}
