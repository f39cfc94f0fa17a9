//! SHA-256 digests in hexadecimal.

use aws_lc_rs::digest::{SHA256, digest};

pub fn sha256(content: impl AsRef<[u8]>) -> String {
    hex(digest(&SHA256, content.as_ref()).as_ref())
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
