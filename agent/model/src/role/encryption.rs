//! The keys that encrypt Secrets at rest, and the API server's file that lists them
//! (<https://kubernetes.io/docs/tasks/administer-cluster/encrypt-data/>).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::types::Secret;
use crate::digest::sha256;
use crate::file_spec::FileSpec;
use crate::paths::ENCRYPTION_CONFIG;
use crate::pki::PkiError;
use crate::text::yaml;

/// The API server's flag for the file.
pub const FLAG: &str = "encryption-provider-config";
/// The provider of the keys from the secrets file. A snapshot check calls a key `PROVIDER/NAME`.
pub const PROVIDER: &str = "secretbox";
const KEY_BYTES: usize = 32;

/// A key for the secretbox provider.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Key {
    /// 32 bytes in base64.
    pub encoded: Secret,
}

impl Key {
    pub fn generate() -> Result<Self, PkiError> {
        let mut bytes = [0; KEY_BYTES];
        aws_lc_rs::rand::fill(&mut bytes).map_err(|_| PkiError::Random)?;
        Ok(Self { encoded: Secret::new(STANDARD.encode(bytes)) })
    }

    /// Stands for the real keys in a role file that was rendered without the secrets file.
    pub fn placeholder() -> Self {
        Self { encoded: Secret::new(STANDARD.encode([0; KEY_BYTES])) }
    }

    pub fn is_valid(&self) -> bool {
        STANDARD.decode(self.encoded.expose()).is_ok_and(|bytes| bytes.len() == KEY_BYTES)
    }

    /// etcd stores the name with each value. It is derived from the key, so that two keys never share a name.
    pub fn name(&self) -> String {
        format!("key-{}", &sha256(self.encoded.expose())[..8])
    }
}

/// The keys with which an API server can read Secrets. It can always read unencrypted Secrets.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Encryption {
    /// Whether the API server encrypts what it writes, with the first key.
    pub encrypts: bool,
    /// The keys.
    pub keys: Vec<Key>,
}

impl Encryption {
    /// Returns the name of the key for new writes.
    pub fn write_key(&self) -> Option<String> {
        self.keys.first().filter(|_| self.encrypts).map(Key::name)
    }

    pub fn has(&self, name: &str) -> bool {
        self.keys.iter().any(|key| key.name() == name)
    }

    /// Returns the configuration that writes with the key `name`, or `None` if that key is missing.
    pub fn writing_with(mut self, name: Option<&str>) -> Option<Self> {
        self.keys.sort_by_cached_key(|key| Some(key.name().as_str()) != name);
        self.encrypts = name.is_some();
        (self.write_key().as_deref() == name).then_some(self)
    }

    /// Returns the configuration that reads with those of `names` that this one has, and writes with `write_key`.
    /// Returns `None` if `write_key` is missing.
    pub fn select(&self, names: &[String], write_key: Option<&str>) -> Option<Self> {
        let is_selected = |key: &&Key| names.contains(&key.name()) || Some(key.name().as_str()) == write_key;
        Self { encrypts: false, keys: self.keys.iter().filter(is_selected).cloned().collect() }
            .writing_with(write_key)
    }

    pub fn names(&self) -> Vec<String> {
        self.keys.iter().map(Key::name).collect()
    }

    /// Returns the configuration that writes like this one, and also reads with the keys of `other`.
    pub fn also_reading(&self, other: &Self) -> Self {
        let added = other.keys.iter().filter(|key| !self.keys.contains(key));
        Self { encrypts: self.encrypts, keys: self.keys.iter().chain(added).cloned().collect() }
    }

    /// Returns the EncryptionConfiguration, or `None` without keys.
    pub fn file(&self) -> Option<FileSpec> {
        let entry = |key: &Key| {
            format!(
                "            - name: {}\n              secret: \"{}\"\n",
                key.name(),
                key.encoded.expose()
            )
        };
        // Only the write key's position matters, so the others are sorted.
        let mut entries = Vec::from_iter(self.keys.iter().map(entry));
        entries.get_mut(usize::from(self.encrypts)..)?.sort();
        let secretbox = format!("      - secretbox:\n          keys:\n{}", entries.concat());
        let mut providers = ["      - identity: {}\n", &secretbox];
        providers.rotate_left(usize::from(self.encrypts));
        let head = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n  - resources: [secrets]\n    providers:\n";
        (!entries.is_empty())
            .then(|| FileSpec::secret(ENCRYPTION_CONFIG, format!("{head}{}", providers.concat())))
    }

    /// Reads the result of [`Self::file`].
    pub fn parse(text: &str) -> Option<Self> {
        let config: Value = yaml::read(text).ok()?;
        let providers = config["resources"][0]["providers"].as_array()?;
        let keys = providers.iter().filter_map(|it| it["secretbox"]["keys"].as_array()).flatten();
        let keys =
            keys.map(|key| Some(Key { encoded: Secret::new(key["secret"].as_str()?) }).filter(Key::is_valid));
        Some(Self {
            encrypts: providers.first()?.get("secretbox").is_some(),
            keys: keys.collect::<Option<_>>()?,
        })
    }
}
