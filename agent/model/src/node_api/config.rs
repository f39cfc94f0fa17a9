//! The node API's file in a seed.
//!
//! It is separate from the role file for two reasons: the API must respond if the role file is invalid, and an image
//! from before the API must still accept the seed after a rollback.

use std::collections::BTreeSet;

use serde::Serialize;

use super::Id;
use crate::identity::fingerprint;
use crate::role::types::{Certificate, PrivateKey, Secret};
use crate::text::input::{self, Report, Source};

/// The newest version of the file. Version 2 adds `trusted`, and is used only during a rotation.
const VERSION: i64 = 2;
const REMEDY: &str =
    "run `kindling render` with the Kindling version of the image, and boot the node with the new seed";

#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Config {
    pub version: i64,
    /// The fingerprint of the Kubernetes CA. A node that has joined ignores the file of another cluster.
    pub cluster: String,
    pub port: u16,
    /// The credentials that had been revoked when the seed was rendered.
    pub revoked: BTreeSet<Id>,
    pub ca: Certificate,
    pub certificate: Certificate,
    pub key: PrivateKey,
    /// During a rotation, the other CA whose credentials are accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trusted: Option<Certificate>,
}

impl Config {
    /// Returns the CAs whose credentials are accepted.
    pub fn client_cas(&self) -> Certificate {
        self.ca.with(self.trusted.as_ref())
    }

    pub fn fingerprints(&self) -> BTreeSet<String> {
        self.trusted.iter().chain([&self.ca]).filter_map(|ca| fingerprint(ca)).collect()
    }

    /// Returns these settings with the keys of `other`.
    pub fn with_keys_of(self, other: &Self) -> Self {
        Self { port: self.port, revoked: self.revoked, ..other.clone() }
    }

    pub fn to_toml(&self) -> Secret {
        Secret::new(toml::to_string(self).expect("TOML supports every type in this file"))
    }

    pub fn parse(source: Source) -> Result<Self, Report> {
        let read = input::read(source, |root| {
            let version = root.required_secret("version", REMEDY);
            if let Some(version) = version.filter(|version: &i64| !(1..=VERSION).contains(version)) {
                root.error(
                    "version",
                    format!(
                        "version {version} is not supported: this image supports versions up to {VERSION}"
                    ),
                    REMEDY,
                );
            }
            let (cluster, port, revoked) = (
                root.required("cluster", REMEDY),
                root.required("port", REMEDY),
                root.required("revoked", REMEDY),
            );
            let [ca, certificate] = ["ca", "certificate"].map(|key| root.required_secret(key, REMEDY));
            let key = root.required_secret("key", REMEDY);
            let trusted = root.optional_secret("trusted", REMEDY);
            Some(Self {
                trusted,
                version: version?,
                cluster: cluster?,
                port: port?,
                revoked: revoked?,
                ca: ca?,
                certificate: certificate?,
                key: key?,
            })
        });
        read.map(|(config, _)| config)
    }
}
