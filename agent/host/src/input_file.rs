//! Reads files that an operator names, which may be anything.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use aws_lc_rs::digest::{Context, SHA256};

use model::digest::hex;

/// The most bytes of a file that a person or `kindling render` writes: a hundred times what a cluster of a thousand machines has.
pub const WRITTEN: u64 = 1 << 20;
const CHUNK_BYTES: usize = 1 << 20;
/// The remedy for a file with keys that other users can read.
pub const MAKE_PRIVATE: &str =
    "run `chmod 0600` on the file; if other users had access to it, generate new secrets";

/// The content of a file. One of more than `most` bytes is an error, and so is a device that never ends.
pub fn read(path: &Path, most: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(most + 1).read_to_end(&mut bytes)?;
    within(bytes, most)
}

/// Fails if a file's content exceeds `most` bytes.
pub fn within(bytes: Vec<u8>, most: u64) -> io::Result<Vec<u8>> {
    if bytes.len() as u64 > most {
        let message = format!("the file is larger than {} MiB", most >> 20);
        return Err(io::Error::new(ErrorKind::FileTooLarge, message));
    }
    Ok(bytes)
}

/// Like [`read`], for a text of at most [`WRITTEN`] bytes. If it is not UTF-8, the error's kind is [`ErrorKind::InvalidData`].
pub fn read_text(path: &Path) -> io::Result<String> {
    read_text_within(path, WRITTEN)
}

/// Like [`read_text`], with another size limit.
pub fn read_text_within(path: &Path, max_bytes: u64) -> io::Result<String> {
    text(read(path, max_bytes)?)
}

/// Decodes a file's content as UTF-8. The error says where the content is invalid.
pub fn text(bytes: Vec<u8>) -> io::Result<String> {
    String::from_utf8(bytes).map_err(|error| {
        let message = match error.as_bytes() {
            // `>` in Windows PowerShell writes such a file.
            [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => "the file is encoded as UTF-16".into(),
            _ => {
                let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
                let line = valid.split(|byte| *byte == b'\n').count();
                format!("the file is not UTF-8 text: line {line} has an invalid byte")
            }
        };
        io::Error::new(ErrorKind::InvalidData, message)
    })
}

/// Returns the SHA-256 checksum of a file, in hex. Reads in chunks, because a root image may not fit into memory.
pub fn sha256(path: &Path) -> io::Result<String> {
    let (mut file, mut context, mut chunk) = (File::open(path)?, Context::new(&SHA256), vec![0; CHUNK_BYTES]);
    loop {
        match file.read(&mut chunk) {
            Ok(0) => return Ok(hex(context.finish().as_ref())),
            Ok(length) => context.update(&chunk[..length]),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_larger_than_a_chunk_is_hashed_completely() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let path = temporary.path().join("file");
        let content = vec![7; 2 * CHUNK_BYTES + 1];
        std::fs::write(&path, &content).unwrap();
        let actual = sha256(&path);
        assert_eq!(actual.unwrap(), model::digest::sha256(&content));
    }
}
