//! Reads and extends the API server's EncryptionConfiguration
//! (<https://kubernetes.io/docs/reference/config-api/apiserver-config.v1/#apiserver-config-k8s-io-v1-EncryptionConfiguration>).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// Has no `Debug` implementation, because it holds keys.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Config {
    resources: Vec<Entry>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Entry {
    resources: Vec<String>,
    /// The API server encrypts with the first provider, and decrypts with any provider.
    providers: Vec<Value>,
}

fn identity() -> Value {
    json!({ "identity": {} })
}

impl Config {
    /// Returns the configured keys, each as `PROVIDER/KEY`.
    pub fn keys(&self) -> BTreeSet<String> {
        let providers = self.providers().filter_map(Value::as_object).flatten();
        let names = providers.flat_map(|(provider, settings)| {
            // A KMS provider has a name instead of a list of keys.
            let keys = settings["keys"].as_array().map_or(std::slice::from_ref(settings), Vec::as_slice);
            keys.iter().filter_map(move |key| Some(format!("{provider}/{}", key["name"].as_str()?)))
        });
        names.collect()
    }

    /// Returns the names of the resources that the configuration covers. A name may be a wildcard.
    pub fn resources(&self) -> BTreeSet<&str> {
        self.resources.iter().flat_map(|entry| &entry.resources).map(String::as_str).collect()
    }

    /// Returns a configuration that writes like this one, and can also read what `earlier` wrote. Without `earlier`, the
    /// result can also read unencrypted data.
    pub fn reading(&self, earlier: Option<&Self>) -> Self {
        // A KMS provider needs a running plugin, and its name must be unique.
        let local =
            |config: &Self| config.providers().filter(|it| it.get("kms").is_none()).cloned().collect();
        let mut providers: Vec<Value> = earlier.map(local).unwrap_or_default();
        if earlier.is_none_or(|earlier| !self.resources().is_subset(&earlier.resources())) {
            providers.push(identity());
        }
        let mut merged = self.clone();
        let covered = self.resources();
        let dropped = earlier.into_iter().flat_map(Self::resources).filter(|name| !covered.contains(name));
        let dropped: Vec<String> = dropped.map(str::to_owned).collect();
        // The API server rejects an entry that an earlier wildcard already covers.
        if !dropped.is_empty() && !covered.iter().any(|name| name.contains('*')) {
            merged.resources.push(Entry { resources: dropped, providers: vec![identity()] });
        }
        for entry in &mut merged.resources {
            for provider in &providers {
                if !entry.providers.contains(provider) {
                    entry.providers.push(provider.clone());
                }
            }
        }
        merged
    }

    fn providers(&self) -> impl Iterator<Item = &Value> {
        self.resources.iter().flat_map(|entry| &entry.providers)
    }
}
