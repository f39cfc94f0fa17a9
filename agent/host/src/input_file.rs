//! Reads files that an operator names, which may be anything.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// The most bytes of a file that a person or `kindling render` writes: a hundred times what a cluster of a thousand machines has.
pub const WRITTEN: u64 = 1 << 20;

/// The content of a file. One of more than `most` bytes is an error, and so is a device that never ends.
pub fn read(path: &Path, most: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = File::open(path)?.take(most + 1).read_to_end(&mut bytes)?;
    if read as u64 > most {
        let message = format!("the file is larger than {} MiB", most >> 20);
        return Err(io::Error::new(ErrorKind::FileTooLarge, message));
    }
    Ok(bytes)
}

/// As [`read`], for a text of at most [`WRITTEN`] bytes. The error's kind is [`ErrorKind::InvalidData`] where it is none.
pub fn read_text(path: &Path) -> io::Result<String> {
    String::from_utf8(read(path, WRITTEN)?)
        .map_err(|_| io::Error::new(ErrorKind::InvalidData, "the file is not UTF-8 text"))
}
