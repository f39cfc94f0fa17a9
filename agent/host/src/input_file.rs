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

/// Like [`read`], for a text of at most [`WRITTEN`] bytes. If it is not UTF-8, the error's kind is [`ErrorKind::InvalidData`].
pub fn read_text(path: &Path) -> io::Result<String> {
    read_text_within(path, WRITTEN)
}

/// Like [`read_text`], with another size limit.
pub fn read_text_within(path: &Path, max_bytes: u64) -> io::Result<String> {
    String::from_utf8(read(path, max_bytes)?).map_err(|error| {
        let message = match model::text::syntax::utf16_error(error.as_bytes()) {
            Some(utf16) => utf16.cause,
            None => {
                let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
                let line = valid.split(|byte| *byte == b'\n').count();
                format!("the file is not UTF-8 text: line {line} has an invalid byte")
            }
        };
        io::Error::new(ErrorKind::InvalidData, message)
    })
}
