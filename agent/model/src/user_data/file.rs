//! Reads the `write_files` entries of a cloud-config, as cloud-init's `cc_write_files.py` does.

use super::{UserData, decode_base64, gunzip};
use crate::text::yaml::tree::Node;

pub const KEY: &str = "write_files";

impl UserData {
    /// Returns the content of the last `write_files` entry for `wanted` in any part, even if cloud-init would drop it.
    pub fn file(&self, wanted: &str) -> Option<Vec<u8>> {
        let configs = self.cloud_configs();
        let all = configs.iter().flat_map(|config| entries(config));
        all.filter(|entry| path(entry) == Some(wanted)).last().and_then(content)
    }
}

/// Returns the entries of every `write_files` key. cloud-init reads only the last one if the key is repeated.
pub fn entries(config: &Node) -> impl Iterator<Item = &Node> {
    let lists = config.entries().filter(|(key, _)| key.text() == Some(KEY));
    lists.flat_map(|(_, list)| list.items()).map(|entry| &**entry)
}

pub fn path(entry: &Node) -> Option<&str> {
    entry.at(&["path"])
}

pub fn is_deferred(entry: &Node) -> bool {
    entry.at(&["defer"]).is_some_and(|it| ["true", "yes", "on", "1"].contains(&&*it.to_lowercase()))
}

/// Returns `None` if the content cannot be decoded.
pub fn content(entry: &Node) -> Option<Vec<u8>> {
    let text = entry.at(&["content"]).unwrap_or_default().as_bytes();
    match entry.at(&["encoding"]).unwrap_or_default().trim().to_lowercase().as_str() {
        "b64" | "base64" => decode_base64(text),
        // Without `+b64`, the content is YAML's `!!binary`, which is base64 too.
        "gz" | "gzip" | "gz+b64" | "gzip+b64" | "gz+base64" | "gzip+base64" => {
            gunzip(&decode_base64(text)?).ok()
        }
        _ => Some(text.to_vec()),
    }
}
