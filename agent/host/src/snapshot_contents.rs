//! Decrypts every live value of an etcd snapshot, to prove that an API server could read it.
//!
//! The API server stores an encrypted value as `k8s:enc:PROVIDER:VERSION:KEY:` followed by the provider's ciphertext
//! (<https://github.com/kubernetes/apiserver/tree/master/pkg/storage/value/encrypt>).

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use aws_lc_rs::{aead, cipher};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crypto_secretbox::XSalsa20Poly1305;
use crypto_secretbox::aead::{Aead, KeyInit};
use serde_json::Value;

use crate::Host;
use crate::api::objects::{ConfigMap, Metadata};
use crate::etcd_database::config_map_data;
use model::role::encryption::{Encryption, PROVIDER};
use model::text::hidden::shown;
use model::text::output::short_list;

const MARKER: &[u8] = b"k8s:enc:";
const SECRETS_PREFIX: &[u8] = b"/registry/secrets/";
const SYSTEM_CONFIG_MAPS: &[u8] = b"/registry/configmaps/kube-system/";
/// The check records at most this many key names, so that crafted data cannot exhaust memory.
const MAX_KEYS: usize = 100;

/// The keys to decrypt with, by `PROVIDER/KEY`. Two configurations may use one name for different keys. A KMS provider
/// has an empty key. The type has no `Debug` implementation, because it holds keys.
#[derive(Default)]
pub struct Keyring(BTreeMap<String, Vec<Vec<u8>>>);

impl Keyring {
    /// Adds the keys of an EncryptionConfiguration.
    pub fn add_config(&mut self, config: &Value) {
        let list = |value: &'_ Value| value.as_array().cloned().unwrap_or_default();
        let providers = list(&config["resources"]).into_iter().flat_map(|entry| list(&entry["providers"]));
        for (provider, settings) in providers.filter_map(|it| it.as_object().cloned()).flatten() {
            // A KMS provider has a name instead of a list of keys.
            for key in settings["keys"].as_array().map_or(std::slice::from_ref(&settings), Vec::as_slice) {
                if let Some(name) = key["name"].as_str() {
                    self.add(&provider, name, key["secret"].as_str().unwrap_or_default());
                }
            }
        }
    }

    pub fn add_keys(&mut self, encryption: &Encryption) {
        encryption.keys.iter().for_each(|key| self.add(PROVIDER, &key.name(), key.encoded.expose()));
    }

    fn add(&mut self, provider: &str, name: &str, encoded: &str) {
        self.0
            .entry(format!("{provider}/{name}"))
            .or_default()
            .push(STANDARD.decode(encoded).unwrap_or_default());
    }

    pub fn names(&self) -> BTreeSet<String> {
        self.0.keys().map(|name| shown(name)).collect()
    }

    /// Reads the snapshot file `path`, and tries to decrypt each live value.
    pub fn check(&self, host: &dyn Host, path: &Path) -> io::Result<Contents> {
        let mut contents = Contents::default();
        host.read_etcd_values(path, &mut |key, value| _ = self.check_value(key, value, &mut contents))?;
        Ok(contents)
    }

    /// Reads ConfigMaps of `kube-system` from the snapshot file `path`. One that is missing or unreadable has no data.
    pub fn system_config_maps<const N: usize>(
        &self,
        host: &dyn Host,
        path: &Path,
        names: [&str; N],
    ) -> io::Result<[ConfigMap; N]> {
        let mut found = names.map(|_| ConfigMap { metadata: Metadata::default(), data: BTreeMap::new() });
        host.read_etcd_values(path, &mut |key, value| {
            let name = key.strip_prefix(SYSTEM_CONFIG_MAPS);
            if let Some(index) = names.iter().position(|it| Some(it.as_bytes()) == name) {
                let decrypted = self.check_value(key, value, &mut Contents::default());
                found[index].data =
                    config_map_data(decrypted.as_deref().unwrap_or(value)).unwrap_or_default();
            }
        })?;
        Ok(found)
    }

    /// Returns the plaintext of an encrypted value.
    fn check_value(&self, path: &[u8], value: &[u8], contents: &mut Contents) -> Option<Vec<u8>> {
        contents.values += 1;
        let Some(rest) = value.strip_prefix(MARKER) else {
            contents.has_plain_secrets |= path.starts_with(SECRETS_PREFIX);
            return None;
        };
        let parts = Vec::from_iter(rest.splitn(3, |byte| *byte == b':'));
        let [provider, _, named] = parts[..] else {
            contents.add_damaged(path);
            return None;
        };
        // A key's name may contain colons, so match the configured names as the API server does.
        let text = [provider, b"/", named].concat();
        let matching = Vec::from_iter(self.0.iter().filter_map(|(name, keys)| {
            Some((name, keys, text.strip_prefix(name.as_bytes())?.strip_prefix(b":")?))
        }));
        let decrypting = matching.iter().find_map(|(name, keys, data)| {
            Some((name, keys.iter().find_map(|key| decrypt(provider, key, path, data))?))
        });
        let name = match (&decrypting, matching.last()) {
            (Some((name, ..)), _) => {
                contents.decrypted += 1;
                shown(name)
            }
            (None, Some((name, ..))) => {
                if provider == b"kms" {
                    contents.unverified += 1
                } else {
                    contents.add_damaged(path)
                }
                shown(name)
            }
            (None, None) => {
                let Some(end) = text.iter().position(|byte| *byte == b':') else {
                    contents.add_damaged(path);
                    return None;
                };
                if contents.missing.len() >= MAX_KEYS {
                    return None;
                }
                let name = shown(&String::from_utf8_lossy(&text[..end]));
                contents.missing.insert(name.clone());
                name
            }
        };
        contents.keys.insert(name);
        decrypting.map(|(_, plaintext)| plaintext)
    }
}

/// Whether `name` is the key that [`Contents::keys`] lists as `listed`. The name of a missing key ends at its first colon.
pub fn is_listed_as(name: &str, listed: &str) -> bool {
    name.strip_prefix(listed).is_some_and(|rest| rest.is_empty() || rest.starts_with(':'))
}

fn decrypt(provider: &[u8], key: &[u8], path: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    match provider {
        b"secretbox" => {
            let (nonce, text) = data.split_first_chunk::<24>()?;
            XSalsa20Poly1305::new_from_slice(key).ok()?.decrypt(nonce.into(), text).ok()
        }
        b"aesgcm" => {
            let (nonce, text) = data.split_first_chunk::<{ aead::NONCE_LEN }>()?;
            let algorithms = [&aead::AES_128_GCM, &aead::AES_192_GCM, &aead::AES_256_GCM];
            let key = algorithms.into_iter().find_map(|it| aead::UnboundKey::new(it, key).ok())?;
            let (nonce, mut text) = (aead::Nonce::assume_unique_for_key(*nonce), text.to_vec());
            aead::LessSafeKey::new(key)
                .open_in_place(nonce, aead::Aad::from(path), &mut text)
                .ok()
                .map(|it| it.to_vec())
        }
        b"aescbc" => {
            let (iv, text) = data.split_first_chunk::<16>()?;
            let algorithm = match key.len() {
                16 => &cipher::AES_128,
                24 => &cipher::AES_192,
                32 => &cipher::AES_256,
                _ => return None,
            };
            let key = cipher::UnboundCipherKey::new(algorithm, key).ok()?;
            let (context, mut text) = (cipher::DecryptionContext::Iv128(iv.into()), text.to_vec());
            let plain =
                cipher::PaddedBlockDecryptingKey::cbc_pkcs7(key).ok()?.decrypt(&mut text, context).ok()?;
            // CBC is not authenticated, so check that the result starts like a Protobuf, JSON or CBOR object.
            [&b"k8s\0"[..], b"{\"", b"\xd9\xd9\xf7"]
                .iter()
                .any(|start| plain.starts_with(start))
                .then(|| plain.to_vec())
        }
        _ => None,
    }
}

/// The result of [`Keyring::check`].
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Contents {
    pub values: u64,
    pub decrypted: u64,
    /// The number of values that only a KMS plugin can decrypt.
    pub unverified: u64,
    pub has_plain_secrets: bool,
    /// The keys that the live values need, each as `PROVIDER/KEY`.
    pub keys: BTreeSet<String>,
    /// Those of `keys` that the keyring lacks.
    pub missing: BTreeSet<String>,
    /// The number of values that their key does not decrypt, and the first few of their etcd keys.
    damaged: (u64, Vec<String>),
}

impl Contents {
    fn add_damaged(&mut self, path: &[u8]) {
        self.damaged.0 += 1;
        self.damaged.1.extend((self.damaged.0 <= 3).then(|| shown(&String::from_utf8_lossy(path))));
    }

    /// Describes the values that do not decrypt although a key with their key's name is available.
    pub fn damage(&self) -> Option<String> {
        let (count, paths) = &self.damaged;
        (*count > 0).then(|| {
            format!(
                "{count} value(s) do not decrypt with the key that they specify, such as {}",
                short_list(paths)
            )
        })
    }

    pub fn describe(&self) -> String {
        let mut text = format!("{} live values", self.values);
        if self.keys.is_empty() {
            return text + ", none of them encrypted";
        }
        text += &format!(
            "; {} decrypt with {}",
            self.decrypted,
            Vec::from_iter(self.keys.iter().cloned()).join(", ")
        );
        if self.unverified > 0 {
            text += &format!("; {} need the KMS plugin, and were not checked", self.unverified);
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_found_whatever_its_name() {
        let (key, nonce) = ([7; 32], [1; 24]);
        let sealed = XSalsa20Poly1305::new(&key.into()).encrypt(&nonce.into(), &b"k8s\0"[..]).unwrap();
        for name in ["key1", "key-2026-12-01T10:00:00Z", "a:", ":", "a:b", "a/b", "schlüssel 1", "a\tb"] {
            let value = [format!("k8s:enc:secretbox:v1:{name}:").as_bytes(), &nonce, &sealed].concat();
            let check = |keyring: &Keyring| {
                let mut contents = Contents::default();
                keyring.check_value(b"/registry/secrets/a/b", &value, &mut contents);
                contents
            };
            let mut keyring = Keyring::default();
            let missing = check(&keyring).missing.pop_first().unwrap();
            assert!(is_listed_as(&shown(&format!("secretbox/{name}")), &missing), "{name}: {missing}");
            keyring.add("secretbox", "a", &STANDARD.encode([8; 32]));
            keyring.add("secretbox", name, &STANDARD.encode(key));
            let found = check(&keyring);
            assert!(found.decrypted == 1 && found.missing.is_empty() && found.damage().is_none(), "{name}");
            assert!(found.keys.is_subset(&keyring.names()), "{name}");
        }
    }
}
