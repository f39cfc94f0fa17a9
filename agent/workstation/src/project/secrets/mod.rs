//! `secrets.toml`: the keys and passwords of a cluster. `kindling new` generates them once. Nothing is random after
//! that, so the same two files always give the same seeds.

pub mod change;
pub mod components;
pub mod credentials;
mod follow;
mod key_tables;
mod keys;
pub mod kubeconfig;
pub mod node_api;
mod passwords;
mod phases;
mod recipients;
pub mod rotation;
pub mod sealed;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::ops::RangeInclusive;
use std::path::Path;

use time::format_description::well_known::Rfc3339;
use time::{Duration, OffsetDateTime};

use crate::project::cluster_file::Cluster;
use crate::project::files::FileError;
use components::ComponentSecrets;
pub use keys::Expired;
use keys::Pki;
use model::identity::{Identity, Part};
use model::node_api::authority::secret_of;
use model::pki;
use model::pki::KeyType;
use model::pki::chain::issuers_of;
use model::pki::{KeyPairPem, Pair, PkiError};
use model::role::encryption::Key;
use model::role::types::Certificate;
use model::role::types::{BootstrapToken, STATS_PASSWORD, Secret, Timestamp, VRRP_PASSWORD, read_password};
use model::text::input::{Report, Section, Source};
use node_api::NodeApiSecrets;
use passwords::read_proxy_password;
use passwords::{RESTORE_FILE, check_registries, check_s3_key, read_registries, read_s3_key};
use rotation::{Retired, Rotation};
use sealed::{Recipients, SecretsFile};

/// The newest secrets file version this binary reads. Version 2 adds `[node_api]`, and version 3 `[encryption]` and
/// `[files]`. Version 4 adds `[rotation]`, `[retired]`, `[proxy]` and certificate chains. A file has the lowest version
/// that supports its content.
const VERSION: i64 = 4;
const FOURTH_TABLES: [&str; 3] = ["rotation", "retired", "proxy"];

fn lowest_version(has_node_api: bool, has_components: bool, is_fourth: bool) -> i64 {
    match (is_fourth, has_components) {
        (true, _) => 4,
        (_, true) => 3,
        _ => 1 + i64::from(has_node_api),
    }
}

const RENEW: &str = "before cluster bootstrap, run `kindling secrets renew` to generate a new token; to add a node to a running \
                     cluster, run `kindling render --node NAME`, which creates a token in the cluster";

/// Validated secrets. Their `Debug` shows none of them.
#[derive(Debug, Clone)]
pub struct Secrets {
    pub token: BootstrapToken,
    /// When the token was generated. Its validity counts from this time until the cluster is bootstrapped.
    pub token_made: OffsetDateTime,
    /// The expiry of a token that was created in the running cluster. No file contains such a token.
    pub token_ends: Option<OffsetDateTime>,
    /// VRRP's password of 8 characters.
    pub vrrp_password: Secret,
    pub stats_password: Secret,
    pub ca: Pair,
    pub front_proxy_ca: Pair,
    pub etcd_ca: Pair,
    pub service_account: KeyPairPem,
    pub admin: Pair,
    /// The issuers of any intermediate CAs.
    pub issuers: Vec<Certificate>,
    pub rotation: Option<Rotation>,
    pub retired: Retired,
    /// The password for `network.proxy_username`.
    pub proxy_password: Option<Secret>,
    /// Passwords by the registry's host, as in the cluster file.
    pub registries: BTreeMap<String, Secret>,
    /// The secret key for the snapshot bucket, if the cluster file specifies one.
    pub s3_key: Option<Secret>,
    /// `None` in a file of version 1.
    pub node_api: Option<NodeApiSecrets>,
    pub components: ComponentSecrets,
    /// Age recipients that the file is encrypted for; a plain file has none.
    pub recipients: Vec<String>,
}

impl Secrets {
    /// Makes new random secrets.
    pub fn generate(now: OffsetDateTime) -> Result<Self, PkiError> {
        let now = whole_seconds(now);
        let ca = pki::authority("kubernetes", now)?;
        Ok(Self {
            token: new_token()?,
            token_made: now,
            vrrp_password: Secret::new(pki::password(8)?),
            stats_password: Secret::new(pki::password(24)?),
            front_proxy_ca: pki::authority("front-proxy-ca", now)?,
            etcd_ca: pki::authority("etcd-ca", now)?,
            service_account: pki::key_pair(KeyType::Rsa)?,
            issuers: Vec::new(),
            rotation: None,
            retired: Retired::default(),
            proxy_password: None,
            admin: pki::admin(&ca, now)?,
            node_api: Some(NodeApiSecrets::initial(&ca.key)),
            ca,
            registries: BTreeMap::new(),
            s3_key: None,
            components: ComponentSecrets { encryption_keys: vec![Key::generate()?], files: BTreeMap::new() },
            recipients: Vec::new(),
            token_ends: None,
        })
    }

    pub fn identity(&self) -> Identity {
        let mut identity = Identity::default();
        identity.add(Part::Ca, &self.ca.certificate);
        identity.add(Part::FrontProxyCa, &self.front_proxy_ca.certificate);
        identity.add(Part::EtcdCa, &self.etcd_ca.certificate);
        identity.add(Part::ServiceAccount, &self.service_account.public);
        identity
    }

    /// Replaces the bootstrap token and the administrator's certificate, the two that expire.
    pub fn renewed(mut self, now: OffsetDateTime) -> Result<Self, PkiError> {
        let now = whole_seconds(now);
        // The operator has replaced the CA of a new cluster, and the node API's secret must be derived from its key.
        if !self.is_admin_trusted() && self.rotation.is_none() && !self.is_node_api_derived() {
            let previous =
                self.node_api.as_mut().map(|api| std::mem::replace(&mut api.key, secret_of(&self.ca.key)));
            self.retired.node_api_keys.extend(previous);
        }
        Ok(Self { token: new_token()?, token_made: now, admin: pki::admin(self.client_ca(), now)?, ..self })
    }

    /// As [`Secrets::renewed`], with new passwords too: all secrets that can change in a running cluster.
    pub fn rotated(self, now: OffsetDateTime) -> Result<Self, PkiError> {
        Ok(Self {
            vrrp_password: Secret::new(pki::password(8)?),
            stats_password: Secret::new(pki::password(24)?),
            ..self.renewed(now)?
        })
    }

    /// Replaces the token by one that was created in the running cluster.
    pub fn with_token(self, token: BootstrapToken, ends: OffsetDateTime) -> Self {
        Self { token, token_ends: Some(ends), ..self }
    }

    /// Whether the token was created in the running cluster.
    pub fn is_token_of_cluster(&self) -> bool {
        self.token_ends.is_some()
    }

    /// The file's bytes: encrypted where it has recipients.
    pub fn to_file(&self, path: &Path) -> Result<Vec<u8>, FileError> {
        if self.recipients.is_empty() {
            return Ok(self.to_toml().expose().as_bytes().to_vec());
        }
        sealed::seal(&self.recipients, path, |comment| self.text(comment))
    }

    /// Returns when the token expires, unless the cluster is bootstrapped later. `None` if it never expires.
    pub fn token_expires(&self, cluster: &Cluster) -> Option<OffsetDateTime> {
        let life = Duration::hours(i64::from(cluster.control_plane.token_ttl_hours));
        self.token_ends.or_else(|| (!life.is_zero()).then(|| self.token_made + life))
    }

    /// Reads and validates a secrets file, which must be its owner's alone. With a cluster, also checks that the two
    /// files match and that the token has not expired at `now`.
    pub fn load(
        path: &Path,
        cluster: Option<&Cluster>,
        now: OffsetDateTime,
    ) -> Result<(Self, Report), Report> {
        Self::load_with(&SecretsFile::new(path, None), cluster, now, Expired::Refused)
    }

    /// As [`Secrets::load`], for secrets that may have expired.
    pub fn load_with(
        from: &SecretsFile,
        cluster: Option<&Cluster>,
        now: OffsetDateTime,
        expired: Expired,
    ) -> Result<(Self, Report), Report> {
        Self::parse_with(from.read()?, cluster, now, expired)
    }

    pub fn parse(
        source: Source,
        cluster: Option<&Cluster>,
        now: OffsetDateTime,
    ) -> Result<(Self, Report), Report> {
        Self::parse_with(source, cluster, now, Expired::Refused)
    }

    pub fn parse_with(
        source: Source,
        cluster: Option<&Cluster>,
        now: OffsetDateTime,
        expired: Expired,
    ) -> Result<(Self, Report), Report> {
        model::text::input::read(source, |root| read(root, cluster, now, expired))
    }

    /// The text that [`Secrets::parse`] reads back.
    pub fn to_toml(&self) -> Secret {
        self.text(&format!("{} on every write.", recipients::COMMENT))
    }

    /// `comment` precedes `age_recipients`.
    fn text(&self, comment: &str) -> Secret {
        let is_fourth = self.rotation.is_some()
            || self.retired != Retired::default()
            || self.proxy_password.is_some()
            || Part::CAS
                .iter()
                .any(|part| !issuers_of(&self.authority(*part).certificate, &self.issuers).is_empty());
        let version = lowest_version(self.node_api.is_some(), !self.components.is_empty(), is_fourth);
        let mut text = format!(
            "# Cluster secrets, generated by `kindling new`. Keep this file at mode 0600, back it up securely,\n\
             # and never commit it: it grants full control of the cluster.\n\
             version = {version}\n",
        );
        let made = self.token_made.format(&Rfc3339).expect("the creation time is within the RFC 3339 range");
        let mut line = |line: std::fmt::Arguments<'_>| text_line(&mut text, line);
        if !self.recipients.is_empty() {
            let list: Vec<String> = self.recipients.iter().map(|r| format!("\"{r}\"")).collect();
            line(format_args!("{comment}\nage_recipients = [{}]", list.join(", ")));
        }
        line(format_args!(
            "\n# The bootstrap token that nodes use to join. `kindling secrets renew` replaces it."
        ));
        line(format_args!("[token]\nvalue = \"{}\"\nmade = {made}", self.token.expose()));
        line(format_args!("\n[vrrp]\npassword = \"{}\"", self.vrrp_password.expose()));
        line(format_args!(
            "\n# The password of the HAProxy stats page. The user name is `kindling`.\n[stats]\npassword = \"{}\"",
            self.stats_password.expose()
        ));
        line(format_args!("\n# Passwords for registries that have a `username` in the cluster file:"));
        line(format_args!("# [registries.\"harbor.example.org\"]\n# password = \"...\""));
        let quoted = |text: &str| toml::Value::String(text.to_owned()).to_string();
        for (host, password) in &self.registries {
            line(format_args!("[registries.{}]\npassword = {}", quoted(host), quoted(password.expose())));
        }
        line(format_args!("\n# The secret access key for the [snapshots.s3] bucket in the cluster file:"));
        match &self.s3_key {
            None => line(format_args!("# [s3]\n# secret_key = \"...\"")),
            Some(key) => line(format_args!("[s3]\nsecret_key = {}", quoted(key.expose()))),
        }
        if let Some(api) = &self.node_api {
            line(format_args!("{}", api.to_toml().expose()));
        }
        if let Some(password) = &self.proxy_password {
            line(format_args!("\n[proxy]\npassword = {}", quoted(password.expose())));
        }
        line(format_args!("{}", self.components.to_toml().expose()));
        text += self.key_tables().expose();
        Secret::new(text)
    }
}

fn text_line(text: &mut String, line: std::fmt::Arguments<'_>) {
    writeln!(text, "{line}").expect("writing to a String cannot fail");
}

pub(super) fn whole_seconds(now: OffsetDateTime) -> OffsetDateTime {
    now.to_offset(time::UtcOffset::UTC).replace_nanosecond(0).expect("0 is a valid nanosecond value")
}

pub fn new_token() -> Result<BootstrapToken, PkiError> {
    let text = format!("{}.{}", pki::password(6)?, pki::password(16)?);
    Ok(text.parse().expect("generated passwords use only bootstrap token characters"))
}

fn read(
    root: &mut Section<'_, '_>,
    cluster: Option<&Cluster>,
    now: OffsetDateTime,
    expired: Expired,
) -> Option<Secrets> {
    let fourth = FOURTH_TABLES.into_iter().find(|table| root.has(table));
    let lowest =
        lowest_version(root.has("node_api"), root.has("encryption") || root.has("files"), fourth.is_some());
    let version =
        root.required_secret::<i64>("version", &format!("add version = {lowest} as the first line"));
    if version.is_some_and(|version| (1..lowest).contains(&version)) {
        let earlier = if lowest == 3 { "[encryption] or [files]" } else { "[node_api]" };
        let tables = fourth.map_or(earlier.into(), |table| format!("[{table}]"));
        root.error(
            "version",
            format!("a file with {tables} must have version {lowest}"),
            format!("set version = {lowest}"),
        );
    }
    let components = ComponentSecrets::read(root, cluster.map(|it| &it.setup));
    let node_api = if version == Some(2) {
        root.required_section("node_api", RESTORE_FILE)
    } else {
        root.section("node_api")
    };
    let node_api = node_api.and_then(NodeApiSecrets::read);
    if let Some(version) = version
        && !(1..=VERSION).contains(&version)
    {
        root.error(
            "version",
            format!("secrets file version {version} is not supported: this kindling binary supports versions 1 to {VERSION}"),
            "use the kindling version that wrote the file, or a newer version",
        );
    }
    let recipients = root.optional_secret("age_recipients", "specify a list of age public keys (age1...)");
    let token = root.required_section("token", RESTORE_FILE).map(|s| read_token(s, cluster, now, expired));
    let vrrp_password =
        root.required_section("vrrp", RESTORE_FILE).and_then(|s| read_machines_password(s, VRRP_PASSWORD));
    let stats_password =
        root.required_section("stats", RESTORE_FILE).and_then(|s| read_machines_password(s, STATS_PASSWORD));
    let registries = root.section("registries").map(read_registries).unwrap_or_default();
    let s3_key = root.section("s3").map(read_s3_key);
    if let Some(cluster) = cluster {
        check_registries(root, cluster, &registries);
        check_s3_key(root, cluster, s3_key.is_some());
    }
    let proxy_password = read_proxy_password(root, cluster);
    let pki = keys::read(root, now, expired);
    let (token, token_made) = token??;
    let Pki { ca, front_proxy_ca, etcd_ca, service_account, admin, issuers, rotation, retired } = pki?;
    let secrets = Secrets {
        issuers,
        rotation,
        retired,
        proxy_password,
        node_api,
        components,
        token,
        token_made,
        vrrp_password: vrrp_password?,
        stats_password: stats_password?,
        ca,
        front_proxy_ca,
        etcd_ca,
        admin,
        service_account,
        registries: registries
            .into_iter()
            .map(|(host, password)| Some((host, password?)))
            .collect::<Option<_>>()?,
        s3_key: match s3_key {
            None => None,
            Some(key) => Some(key?),
        },
        recipients: recipients.map(|Recipients(list)| list).unwrap_or_default(),
        token_ends: None,
    };
    if expired == Expired::Warned && secrets.rotation.is_none() && !secrets.is_node_api_derived() {
        root.warning(
            "node_api",
            "the secret is not derived from `pki.ca_key`, so the control plane nodes cannot exchange their ledger",
            "before cluster bootstrap, run `kindling secrets renew`. For a running cluster, run `kindling secrets rotate-identity node-api`",
        );
    }
    Some(secrets)
}

fn read_token(
    mut s: Section<'_, '_>,
    cluster: Option<&Cluster>,
    now: OffsetDateTime,
    expired: Expired,
) -> Option<(BootstrapToken, OffsetDateTime)> {
    let value = s.required_secret("value", RENEW);
    let made: Option<Timestamp> =
        s.required_secret("made", "specify the creation time of the token, such as 2026-01-31T12:00:00Z");
    let made = made.map(|Timestamp(time)| time);
    if let (Some(made), Some(cluster), Expired::Refused | Expired::Warned) = (made, cluster, expired) {
        let life = Duration::hours(i64::from(cluster.control_plane.token_ttl_hours));
        if !life.is_zero() && made + life <= now {
            let report = if expired == Expired::Warned { Section::warning } else { Section::error };
            report(
                &s,
                "made",
                format!(
                    "the bootstrap token expired: it was created {} hours ago and its TTL is {} hours (`token_ttl_hours` in the cluster file)",
                    (now - made).whole_hours(),
                    cluster.control_plane.token_ttl_hours
                ),
                RENEW,
            );
        }
    }
    s.finish();
    Some((value?, made?))
}

fn read_machines_password(mut s: Section<'_, '_>, lengths: RangeInclusive<usize>) -> Option<Secret> {
    let password = read_password(&mut s, "password", lengths, RESTORE_FILE);
    s.finish();
    password
}
