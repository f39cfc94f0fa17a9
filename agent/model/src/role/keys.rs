//! The role file's `[pki]` table: the parts of the cluster's identity that one node has.

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use super::types::{Certificate, Certificates, PrivateKey, PublicKey};
use crate::text::input::Section;

/// Certificates and keys in PEM format. Workers and load balancers have only `ca`; external etcd nodes also have the
/// etcd CA.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(deny_unknown_fields))]
pub struct Pki {
    /// The cluster's CA.
    pub ca: Certificate,
    /// The key of the cluster's CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_key: Option<PrivateKey>,
    /// The CA of the API server's aggregation layer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub front_proxy_ca: Option<Certificate>,
    /// The key of the aggregation layer's CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub front_proxy_ca_key: Option<PrivateKey>,
    /// etcd's CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub etcd_ca: Option<Certificate>,
    /// The key of etcd's CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub etcd_ca_key: Option<PrivateKey>,
    /// The public key that verifies service account tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sa_public: Option<PublicKey>,
    /// The private key that signs service account tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sa_key: Option<PrivateKey>,
    /// The issuers of an intermediate cluster CA. They verify servers for OpenSSL, and never authenticate a client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_chain: Option<Certificates>,
    /// What is trusted too while keys are being rotated.
    #[serde(skip_serializing_if = "Trusted::is_empty")]
    #[cfg_attr(feature = "schema", schemars(default))]
    pub trusted: Trusted,
}

/// The previous or the next keys of a rotation. They sign nothing on this node.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(deny_unknown_fields))]
pub struct Trusted {
    /// Another cluster CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<Certificate>,
    /// Another CA of the aggregation layer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub front_proxy_ca: Option<Certificate>,
    /// Another etcd CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub etcd_ca: Option<Certificate>,
    /// Another public key that verifies service account tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sa_public: Option<PublicKey>,
}

impl Trusted {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Pki {
    /// What a worker or a load balancer has.
    pub fn of_ca(ca: Certificate) -> Self {
        Self {
            ca,
            ca_key: None,
            front_proxy_ca: None,
            front_proxy_ca_key: None,
            etcd_ca: None,
            etcd_ca_key: None,
            sa_public: None,
            sa_key: None,
            ca_chain: None,
            trusted: Trusted::default(),
        }
    }

    pub(super) fn read(mut s: Section<'_, '_>, remedy: &str) -> Option<Self> {
        let ca = s.required_secret("ca", remedy);
        let [ca_key, front_proxy_ca_key, etcd_ca_key, sa_key] =
            ["ca_key", "front_proxy_ca_key", "etcd_ca_key", "sa_key"]
                .map(|key| s.optional_secret(key, remedy));
        let [front_proxy_ca, etcd_ca] =
            ["front_proxy_ca", "etcd_ca"].map(|key| s.optional_secret(key, remedy));
        let (sa_public, ca_chain) =
            (s.optional_secret("sa_public", remedy), s.optional_secret("ca_chain", remedy));
        let trusted = s.section("trusted").map(|mut s| {
            let [ca, front_proxy_ca, etcd_ca] =
                ["ca", "front_proxy_ca", "etcd_ca"].map(|key| s.optional_secret(key, remedy));
            let sa_public = s.optional_secret("sa_public", remedy);
            s.finish();
            Trusted { ca, front_proxy_ca, etcd_ca, sa_public }
        });
        s.finish();
        Some(Self {
            ca: ca?,
            ca_key,
            front_proxy_ca,
            front_proxy_ca_key,
            etcd_ca,
            etcd_ca_key,
            sa_public,
            sa_key,
            ca_chain,
            trusted: trusted.unwrap_or_default(),
        })
    }
}
