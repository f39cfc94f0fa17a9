//! VRRP between the machines that may hold the VIP.

use aws_lc_rs::digest::{SHA256, digest};
#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use crate::role::types::{ClusterName, Vrid};
use crate::text::input::Section;

/// VRRP settings (version 3, unicast) for the nodes that can own the VIP. All keys are optional.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(deny_unknown_fields, extend("x-source" = "RFC 5798, keepalived.conf(5)")))]
pub struct VrrpSettings {
    /// The virtual router ID (VRID). It must be unique among the clusters on the same network.
    #[cfg_attr(feature = "schema", schemars(with = "Option<Vrid>", example = 66, extend(
        "x-default" = "derived from the cluster name",
        "x-source" = "RFC 5798, section 5.2.3"
    )))]
    pub vrid: Vrid,

    /// The advertisement interval, in milliseconds. The other nodes detect a failed VIP owner after about three
    /// intervals. The value must be a multiple of 10, because VRRP uses centiseconds.
    #[cfg_attr(feature = "schema", schemars(with = "Option<u32>", range(min = 10, max = 40950), example = 200, extend(
        "multipleOf" = 10,
        "default" = ADVERT_MS,
        "x-source" = "RFC 5798, section 5.2.7"
    )))]
    pub advert_ms: u32,
}

const ADVERT_MS: u32 = 100;

impl VrrpSettings {
    /// The defaults of a cluster.
    pub fn of(cluster: &ClusterName) -> Self {
        Self { vrid: vrid_of(cluster), advert_ms: ADVERT_MS }
    }

    /// Reads the keys from `[vrrp]`. `None` if neither the identifier nor the cluster's name could be read.
    pub fn read(s: &mut Section<'_, '_>, cluster: Option<&ClusterName>) -> Option<Self> {
        const ADVERT: &str = "advert_ms";
        let vrid =
            s.optional("vrid", "use a number from 1 to 255 that no other cluster on this network uses");
        let advert_ms = s.optional(ADVERT, "use a number of milliseconds, such as 200").unwrap_or(ADVERT_MS);
        // RFC 5798, section 5.2.7: 12 bits of centiseconds
        if !(10..=40_950).contains(&advert_ms) || !advert_ms.is_multiple_of(10) {
            s.error(
                ADVERT,
                "must be a multiple of 10 from 10 to 40950 milliseconds, because VRRP uses centiseconds",
                "use a multiple of 10, such as 200",
            );
        }
        Some(Self { vrid: vrid.or_else(|| cluster.map(vrid_of))?, advert_ms })
    }
}

/// Derives an identifier from the cluster's name, so that two clusters on a network seldom have the same one
/// (kubeasz#99). Each render gives the same.
fn vrid_of(cluster: &ClusterName) -> Vrid {
    let hash = digest(&SHA256, format!("vrid\n{cluster}").as_bytes());
    let bytes = hash.as_ref();
    Vrid((u16::from_be_bytes([bytes[0], bytes[1]]) % 255) as u8 + 1)
}
