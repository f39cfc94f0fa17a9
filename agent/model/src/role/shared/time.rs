//! Time servers and the time zone of all machines.

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use crate::role::types::HostOrAddress;
use crate::text::input::Section;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(default))]
pub struct Time {
    /// The NTP servers. Clock skew between nodes causes certificates and tokens to be rejected.
    #[cfg_attr(feature = "schema", schemars(example = ["ntp.example.org"], extend(
        "x-default" = "the NTP servers configured in the image",
        "x-source" = "chrony.conf(5)"
    )))]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ntp: Vec<HostOrAddress>,

    /// The time zone, as an IANA (tzdata) name.
    #[cfg_attr(feature = "schema", schemars(regex(pattern = r"^[A-Za-z0-9_+-][A-Za-z0-9/_+-]*$"), example = &"Asia/Shanghai", extend(
        "x-default" = "UTC",
        "x-source" = "https://www.iana.org/time-zones"
    )))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timezone: Option<String>,
}

impl Time {
    /// Reads the keys from `[network]`.
    pub fn read(s: &mut Section<'_, '_>) -> Self {
        const ZONE: &str = "use an IANA time zone name, such as Asia/Shanghai";
        let time = Self {
            ntp: s.optional("ntp", "use a list of host names or IP addresses").unwrap_or_default(),
            timezone: s.optional("timezone", ZONE),
        };
        let letter = |b: u8| b.is_ascii_alphanumeric() || b"/_+-".contains(&b);
        if let Some(zone) = &time.timezone
            && (zone.is_empty() || zone.starts_with('/') || !zone.bytes().all(letter))
        {
            s.error("timezone", format!("`{zone}` is not a valid time zone"), ZONE);
        }
        time
    }
}
