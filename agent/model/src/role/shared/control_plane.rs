//! Settings that only control planes need.

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use crate::role::types::HostOrAddress;
use crate::text::input::Section;

/// The maximum token TTL, ten years in hours. Go durations overflow at 292 years.
const LONGEST_TOKEN: u32 = 10 * 365 * 24;
const TOKEN_HOURS: &str =
    "use a whole number of hours up to 87600 (ten years), or 0 for a token that never expires";

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(default))]
pub struct ControlPlaneSettings {
    /// The TTL of the bootstrap token that nodes use to join, in hours from cluster bootstrap. With 0, the token
    /// never expires.
    #[cfg_attr(feature = "schema", schemars(range(max = LONGEST_TOKEN), example = 24, extend(
        "x-source" = "https://kubernetes.io/docs/reference/access-authn-authz/bootstrap-tokens/"
    )))]
    pub token_ttl_hours: u32,

    /// Additional subject alternative names (host names and IP addresses) for the API server certificate. The
    /// endpoint host, the VIP and the nodes' names and addresses are always included.
    #[cfg_attr(feature = "schema", schemars(example = ["api.example.org", "203.0.113.10"], extend(
        "default" = [],
        "x-source" = "https://kubernetes.io/docs/reference/config-api/kubeadm-config.v1beta4/ (apiServer.certSANs)"
    )))]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cert_sans: Vec<HostOrAddress>,
}

impl Default for ControlPlaneSettings {
    fn default() -> Self {
        Self { token_ttl_hours: 24, cert_sans: Vec::new() }
    }
}

impl ControlPlaneSettings {
    /// Reads the keys from a table that has others too.
    pub fn read(s: &mut Section<'_, '_>) -> Self {
        const TOKEN: &str = "token_ttl_hours";
        let default = Self::default();
        let settings = Self {
            token_ttl_hours: s.optional(TOKEN, TOKEN_HOURS).unwrap_or(default.token_ttl_hours),
            cert_sans: s
                .optional("cert_sans", "use a list of host names and IP addresses")
                .unwrap_or_default(),
        };
        if settings.token_ttl_hours > LONGEST_TOKEN {
            s.error(TOKEN, "exceeds the maximum of ten years", TOKEN_HOURS);
        }
        settings
    }
}
