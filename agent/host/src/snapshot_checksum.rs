//! Verifies the SHA-256 checksum that etcd appends to a snapshot.
//!
//! `etcdutl snapshot status` checks only the structure of the database, so it accepts a snapshot with a damaged value.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::Path;

use aws_lc_rs::digest::{Context, Digest, SHA256, SHA256_OUTPUT_LEN};

/// Copies an etcd database, and appends its checksum.
pub fn append(database: impl io::Read, to: &mut impl Write) -> io::Result<()> {
    let checksum = copy_and_hash(database, to)?;
    to.write_all(checksum.as_ref())
}

/// Appends the checksum to the etcd database file `path`, without copying the file.
pub fn append_in_place(path: &Path) -> io::Result<()> {
    let mut file = OpenOptions::new().read(true).append(true).open(path)?;
    // etcd expects the checksum at a multiple of 512 bytes. This pads the part of one that an interruption has left.
    file.set_len(file.metadata()?.len().next_multiple_of(512))?;
    let checksum = copy_and_hash(&file, &mut io::sink())?;
    file.write_all(checksum.as_ref())?;
    file.sync_all()
}

fn copy_and_hash(mut database: impl io::Read, to: &mut impl Write) -> io::Result<Digest> {
    let (mut hash, mut part) = (Context::new(&SHA256), vec![0; 1 << 16]);
    while let length @ 1.. = database.read(&mut part)? {
        hash.update(&part[..length]);
        to.write_all(&part[..length])?;
    }
    Ok(hash.finish())
}

/// Hashes an etcd snapshot as its bytes are written to this value.
pub struct Verifier {
    hash: Context,
    has_data: bool,
    /// The most recent bytes. They are not hashed yet, because they are the checksum if no more bytes follow.
    tail: Vec<u8>,
}

impl Default for Verifier {
    fn default() -> Self {
        Self { hash: Context::new(&SHA256), has_data: false, tail: Vec::new() }
    }
}

impl Verifier {
    /// Whether the written bytes end with the checksum of all preceding bytes.
    pub fn is_valid(self) -> bool {
        self.has_data && self.hash.finish().as_ref() == self.tail
    }
}

impl Write for Verifier {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.tail.extend(bytes);
        let data = self.tail.len().saturating_sub(SHA256_OUTPUT_LEN);
        self.hash.update(&self.tail[..data]);
        self.tail.drain(..data);
        self.has_data |= data > 0;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
