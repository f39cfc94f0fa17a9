//! The `[encryption]` and `[files]` tables of the secrets file, which only control plane nodes receive.

use std::collections::BTreeMap;
use std::fmt::Write;

use serde::Deserialize;

use crate::project::cluster_file::MAX_FILES_BYTES;
use model::role::encryption::Key;
use model::role::setup::Setup;
use model::role::types::{Encoded, Multiline, Secret};
use model::text::input::{Section, Unquoted};

const KEYS_REMEDY: &str = "restore the list from a backup; each key is 32 bytes in base64";

#[derive(Debug, Clone, Default)]
pub struct ComponentSecrets {
    /// The first key encrypts. The others decrypt earlier snapshots.
    pub encryption_keys: Vec<Key>,
    /// The content of each file with `secret = true`, by name.
    pub files: BTreeMap<String, Secret>,
}

/// Accepts any element, so that the parser's error cannot quote one.
#[derive(Deserialize)]
struct KeyList(Vec<toml::Value>);

impl Unquoted for KeyList {
    const KIND: &'static str = "array";
}

impl ComponentSecrets {
    pub fn is_empty(&self) -> bool {
        self.encryption_keys.is_empty() && self.files.is_empty()
    }

    /// Replaces the placeholders in `setup`.
    pub fn fill(&self, setup: &mut Setup) {
        if setup.encryption.encrypts {
            setup.encryption.keys.clone_from(&self.encryption_keys);
        }
        for file in setup.files.iter_mut().filter(|it| it.secret) {
            file.encoded = Encoded::new(self.files.get(file.name.as_str()).map_or("", Secret::expose));
        }
    }

    /// Collects the secrets of several seeds. A later seed has more keys, so its order and its files win.
    pub fn recover(mut setups: Vec<Setup>) -> Self {
        setups.sort_by_key(|setup| setup.encryption.keys.len());
        let encryption =
            setups.iter().fold(Default::default(), |older, setup| setup.encryption.also_reading(&older));
        let files = setups.into_iter().flat_map(|setup| setup.files).filter(|file| file.secret);
        Self {
            encryption_keys: encryption.keys,
            files: files.map(|file| (file.name.to_string(), file.encoded.0)).collect(),
        }
    }

    pub(super) fn to_toml(&self) -> Secret {
        let mut text = String::new();
        if !self.encryption_keys.is_empty() {
            text += "\n# The first key encrypts Secrets in etcd. Keep each other key as long as you keep snapshots from its time.\n[encryption]\nkeys = [\n";
            for key in &self.encryption_keys {
                let _ = writeln!(text, "  \"{}\", # {}", key.encoded.expose(), key.name());
            }
            text += "]\n";
        }
        if !self.files.is_empty() {
            let _ = write!(
                text,
                "\n[files]\n{}",
                toml::to_string(&self.files).expect("TOML supports a table of strings")
            );
        }
        Secret::new(text)
    }

    /// With the cluster's `setup`, also checks that the two files match.
    pub(super) fn read(root: &mut Section<'_, '_>, setup: Option<&Setup>) -> Self {
        let encryption_keys = root.section("encryption").map(read_keys).unwrap_or_default();
        if setup.is_some_and(|it| it.encryption.encrypts) && !root.has("encryption") {
            root.error(
                "encryption",
                "the file has no encryption key, but the cluster file turns on `security.encrypt_secrets`",
                "run `kindling secrets rotate-encryption-key`",
            );
        }
        let declared = Vec::from_iter(
            setup.iter().flat_map(|it| &it.files).filter(|it| it.secret).map(|it| it.name.to_string()),
        );
        let (mut files, mut names) = (BTreeMap::new(), Vec::new());
        if let Some(mut s) = root.section("files") {
            names = s.keys();
            for name in &names {
                let text: Option<Multiline> = s.required_secret(
                    name,
                    "quote the name, and use a multi-line string: \"NAME\" = '''...'''",
                );
                if text.is_some() && setup.is_some() && !declared.contains(name) {
                    s.error(
                        name,
                        "the cluster file does not declare this file",
                        "add a [[files]] table with this `name` and secret = true, or remove this entry",
                    );
                }
                files.extend(text.map(|text| (name.clone(), text.0)));
            }
        }
        for name in declared.iter().filter(|name| !names.contains(name)) {
            root.error(
                "files",
                format!("the secret file {name} is missing"),
                format!("add [files] \"{name}\" = '''...'''"),
            );
        }
        if files.values().map(|text| text.expose().len()).sum::<usize>() > MAX_FILES_BYTES {
            root.error(
                "files",
                format!("the files exceed {} KiB together", MAX_FILES_BYTES >> 10),
                "remove or shorten some files",
            );
        }
        Self { encryption_keys, files }
    }
}

fn read_keys(mut s: Section<'_, '_>) -> Vec<Key> {
    let list = s.required_secret("keys", KEYS_REMEDY);
    s.finish();
    let Some(KeyList(list)) = list else { return Vec::new() };
    let keys =
        Vec::from_iter(list.iter().map(|it| Key { encoded: Secret::new(it.as_str().unwrap_or_default()) }));
    if keys.is_empty() {
        s.error("keys", "the list is empty", KEYS_REMEDY);
    }
    for (at, _) in keys.iter().enumerate().filter(|(at, key)| !key.is_valid() || keys[..*at].contains(key)) {
        s.error("keys", format!("key {} is invalid, or is listed twice", at + 1), KEYS_REMEDY);
    }
    keys
}
