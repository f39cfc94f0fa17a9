//! The CAs, host names and log server of the site in which the nodes run.

use std::collections::BTreeMap;
use std::net::IpAddr;

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use crate::role::types::{Certificates, DnsName, SyslogUrl};
use crate::text::input::Section;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(default))]
pub struct Site {
    /// One or more PEM-encoded CA certificates that the nodes trust in addition to those in the image, such as the CA
    /// of a proxy that intercepts TLS. They apply to registries, S3, update servers and the syslog server. Pods do not
    /// receive them.
    #[cfg_attr(feature = "schema", schemars(extend("x-default" = "none")))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trusted_cas: Option<Certificates>,

    /// Additional entries in /etc/hosts of each node, for names that DNS does not resolve. Only the node and the pods
    /// in its network use them.
    #[cfg_attr(feature = "schema", schemars(
        example = serde_json::json!({ "harbor.example.org": "10.0.0.5" }),
        extend("default" = {}, "x-source" = "hosts(5)")
    ))]
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub extra_hosts: BTreeMap<DnsName, IpAddr>,

    /// The syslog server to which each node forwards its journal. The scheme is `udp` or `tcp` (default port 514), or
    /// `tls` (default port 6514). The logs of containers are not forwarded.
    #[cfg_attr(feature = "schema", schemars(example = &"tcp://logs.example.org:514", extend(
        "x-default" = "no forwarding",
        "x-source" = "RFC 5424"
    )))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub syslog: Option<SyslogUrl>,
}

impl Site {
    /// Reads the keys from `[network]`.
    pub fn read(s: &mut Section<'_, '_>) -> Self {
        const HOSTS: &str =
            "use a table of quoted names and IP addresses, such as { \"harbor.example.org\" = \"10.0.0.5\" }";
        Self {
            trusted_cas: s
                .optional_secret("trusted_cas", "paste the PEM-encoded CA certificates between ''' and '''"),
            extra_hosts: s.optional("extra_hosts", HOSTS).unwrap_or_default(),
            syslog: s.optional("syslog", "use a URL such as tcp://logs.example.org:514"),
        }
    }
}
