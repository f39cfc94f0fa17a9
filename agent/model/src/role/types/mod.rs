//! Types of the values in role files and cluster files, which refuse bad values while they are parsed. Each type has
//! its parser beside the pattern for JSON Schemas.

mod addresses;
mod choices;
mod content;
mod dhcp;
mod ipv6;
mod names;
mod pem;
mod secrets;
mod syslog;
mod timestamp;
mod versions;
mod web_proxy;

pub use addresses::{HostAddress, HostOrAddress, Ipv4, MacAddress, Subnet, Vrid, is_unicast};
pub use choices::{EndpointBy, ProxyKind, RoleName, RuntimeName};
pub use content::{Encoded, FileName, Multiline};
pub use dhcp::{AddressRange, KubeletAddresses, NodeAddress};
pub use ipv6::{HostAddress6, Subnet6};
pub use names::{ClusterName, DnsName, LABEL_KEY, LABEL_VALUE, Taint, is_label_key, is_label_value};
pub use pem::{Certificate, Certificates, PrivateKey, PublicKey};
pub use secrets::{BootstrapToken, STATS_PASSWORD, Secret, VRRP_PASSWORD, read_password};
pub use syslog::{SyslogUrl, Transport};
pub use timestamp::Timestamp;
pub use versions::{KubernetesVersion, NEWEST_MINOR, NEWEST_MINOR_WITH_DOCKER, OLDEST_KUBERNETES};
pub use web_proxy::{NoProxy, ProxyUrl};

/// Why a text is not a valid value of one of these types. The message never quotes a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidValue(String);

impl InvalidValue {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self(message.into())
    }
}

impl From<InvalidValue> for String {
    fn from(error: InvalidValue) -> Self {
        error.0
    }
}

/// Implements `Deserialize` by `FromStr`, `Serialize` by `Display`, and the JSON Schema: a title, a greatest length
/// if there is one, and the pattern of the texts that `FromStr` accepts.
macro_rules! string_type {
    ($name:ident, $title:literal, $pattern:expr) => {
        string_type!(@ $name, $title, None, $pattern);
    };
    ($name:ident, $title:literal, most $most:literal, $pattern:expr) => {
        string_type!(@ $name, $title, Some($most), $pattern);
    };
    (@ $name:ident, $title:literal, $most:expr, $pattern:expr) => {
        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = String::deserialize(deserializer)?;
                text.parse().map_err(serde::de::Error::custom)
            }
        }
        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }
        #[cfg(feature = "schema")]
        super::schema_type!($name, super::text($title, $pattern.as_ref(), $most));
    };
}
use string_type;

/// Implements a JSON Schema that stands inline where the type is used.
#[cfg(feature = "schema")]
macro_rules! schema_type {
    ($name:ident, $schema:expr) => {
        impl schemars::JsonSchema for $name {
            fn inline_schema() -> bool {
                true
            }
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($name).into()
            }
            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                $schema
            }
        }
    };
}
#[cfg(feature = "schema")]
use schema_type;

/// The schema of a text that follows a pattern.
#[cfg(feature = "schema")]
fn text(title: &str, pattern: &str, most: Option<u32>) -> schemars::Schema {
    let mut schema = schemars::json_schema!({ "type": "string", "title": title, "pattern": pattern });
    if let Some(most) = most {
        schema.insert("maxLength".into(), most.into());
    }
    schema
}
