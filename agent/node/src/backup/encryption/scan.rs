//! Finds the names of the encryption keys that an etcd snapshot uses.
//!
//! The API server stores each encrypted value with the prefix `k8s:enc:PROVIDER:VERSION:KEY:`. The scan reads the raw
//! file, so it may also find the keys of old revisions and of deleted objects.

use std::collections::BTreeSet;
use std::io::{self, Write};

use memchr::memmem;

const MARKER: &[u8] = b"k8s:enc:";
const MAX_PREFIX_BYTES: usize = 256;
/// The scan stops recording at this number of keys, so that crafted data cannot exhaust memory.
const MAX_KEYS: usize = 100;

#[derive(Default)]
pub struct KeyScanner {
    /// The end of the previous write, which may hold the start of a prefix.
    tail: Vec<u8>,
    /// The keys found so far, each as `PROVIDER/KEY`.
    pub keys: BTreeSet<String>,
}

impl Write for KeyScanner {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.tail.extend_from_slice(bytes);
        for at in memmem::find_iter(&self.tail, MARKER) {
            let rest = &self.tail[at + MARKER.len()..self.tail.len().min(at + MAX_PREFIX_BYTES)];
            if let Some(key) = parse(rest).filter(|_| self.keys.len() < MAX_KEYS) {
                self.keys.insert(key);
            }
        }
        self.tail.drain(..self.tail.len().saturating_sub(MAX_PREFIX_BYTES));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn parse(prefix: &[u8]) -> Option<String> {
    let parts: Vec<&[u8]> = prefix.splitn(4, |byte| *byte == b':').collect();
    let [provider, b"v1" | b"v2", key, _] = parts[..] else { return None };
    let text = |bytes| str::from_utf8(bytes).ok().filter(|text| text.chars().all(|it| it.is_ascii_graphic()));
    Some(format!("{}/{}", text(provider)?, text(key)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_found_across_any_write_boundary() {
        let data =
            b"\0k8s:enc:aescbc:v1:old:\xff\x01 k8s:enc:broken k8s:enc:kms:v2:vault:x k8s:enc:aescbc:v1:cut";
        for size in 1..data.len() {
            let mut scanner = KeyScanner::default();
            data.chunks(size).for_each(|chunk| scanner.write_all(chunk).unwrap());
            assert_eq!(Vec::from_iter(scanner.keys), ["aescbc/old", "kms/vault"], "{size}");
        }
    }
}
