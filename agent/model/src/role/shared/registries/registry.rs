//! Defines the settings of one registry.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use crate::role::types::{Certificates, Secret};

/// Settings for one container registry.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(deny_unknown_fields, extend(
    "x-source" = "https://github.com/containerd/containerd/blob/main/docs/hosts.md"
)))]
pub struct Registry {
    /// The registry host with an optional port, without `https://` or a path.
    #[cfg_attr(feature = "schema", schemars(regex(pattern = r"^[a-z0-9][a-z0-9.-]*(:\d{1,5})?$"), example = &"harbor.example.org:8443"))]
    pub host: String,
    /// Mirror URLs, tried in order before the registry itself. A mirror that needs a custom CA, credentials or
    /// `insecure` must have a separate `[[registries]]` entry for its host. Docker supports mirrors only for
    /// docker.io, and only without a path or credentials.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(default, inner(regex(pattern = r"^https?://\S+$")), example = MIRRORS, extend(
        "default" = []
    )))]
    pub mirrors: Vec<String>,
    /// Skips TLS certificate verification for this registry. For a registry without TLS, use `plain_http`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "schema", schemars(default, example = true, extend("default" = false)))]
    pub insecure: bool,
    /// Connects to this registry over plain HTTP, without TLS. Anyone on the network path can read and modify the
    /// pulled images. A mirror with an `http://` URL does not need this key.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "schema", schemars(default, example = true, extend("default" = false)))]
    pub plain_http: bool,
    /// One or more PEM-encoded CA certificates, used to verify this registry's certificate. Mirrors need their own
    /// `ca`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(extend("x-default" = "the CAs that the image trusts")))]
    pub ca: Option<Certificates>,
    /// The user name, used for this host only. Set the password in secrets.toml, as `password` under
    /// `[registries."HOST"]`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(example = &"admin", extend("x-default" = "no credentials")))]
    pub username: Option<String>,
    /// The registry password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<Secret>,
}

impl Registry {
    /// Whether another one could answer in its place.
    pub fn is_unverified(&self) -> bool {
        self.insecure || self.plain_http
    }

    /// The login as user and password.
    pub fn login(&self) -> Option<(&str, &Secret)> {
        self.username.as_deref().zip(self.password.as_ref())
    }
}

/// User and password in one word (RFC 7617).
pub fn basic(username: &str, password: &Secret) -> String {
    STANDARD.encode(format!("{username}:{}", password.expose()))
}

/// The host and port of a URL.
pub fn host_of(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    rest.split_once('/').map_or(rest, |(host, _)| host)
}

/// What follows the host of a URL, without the first `/`.
pub fn path_of(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    rest.split_once('/').map_or("", |(_, path)| path)
}

#[cfg(feature = "schema")]
const MIRRORS: [&str; 1] = ["https://mirror.example.org"];
