//! Verifies the files in a local update directory against its SHA256SUMS file. systemd-sysupdate verifies checksums
//! only for updates that it downloads from a URL.

use std::path::{Path, PathBuf};

use super::error::{Error, Result};
use super::{files, version};
use host::Host;
use host::input_file::sha256;

pub const FILE_NAME: &str = "SHA256SUMS";

/// Verifies each listed file. If `is_signed`, also fails if the directory has an image file that the list omits.
pub fn verify(host: &dyn Host, directory: &Path, is_signed: bool) -> Result<()> {
    let list = directory.join(FILE_NAME);
    let text = files::read(host, &list)?;
    let checksums = parse(&list, &text)?;
    if checksums.is_empty() {
        return Err(Error::NoChecksums(directory.to_owned()));
    }
    let is_unlisted = |path: &PathBuf| {
        let name = files::name(path);
        is_signed && name.starts_with(version::PREFIX) && checksums.iter().all(|(_, listed)| *listed != name)
    };
    if let Some(path) = files::list(directory)?.into_iter().find(is_unlisted) {
        return Err(Error::Unlisted(path));
    }
    for (expected, name) in checksums {
        let path = directory.join(name);
        let actual = sha256(&path).map_err(|cause| files::error("read", &path, &cause))?;
        if !actual.eq_ignore_ascii_case(expected) {
            return Err(Error::ChecksumMismatch(path));
        }
    }
    Ok(())
}

/// Parses the output of sha256sum(1) into pairs of checksum and file name. Accepts both text and binary mode lines.
fn parse<'a>(path: &Path, text: &'a str) -> Result<Vec<(&'a str, &'a str)>> {
    let parse_line = |line: &'a str| {
        let (checksum, rest) = line.split_once(' ')?;
        let name = rest.strip_prefix([' ', '*']).filter(|name| !name.is_empty())?;
        (checksum.len() == 64 && checksum.bytes().all(|byte| byte.is_ascii_hexdigit()))
            .then_some((checksum, name))
    };
    let lines = text.lines().zip(1..).filter(|(text, _)| !text.is_empty() && !text.starts_with('#'));
    lines
        .map(|(text, line)| {
            parse_line(text).ok_or_else(|| Error::InvalidChecksums { path: path.to_owned(), line })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_and_binary_mode_lines_are_parsed() {
        let sum = "a".repeat(64);
        let text = format!("# comment\n{sum}  a b.efi\n\n{sum} *c.gz\r\n");
        assert_eq!(parse(Path::new(FILE_NAME), &text).unwrap(), [(&*sum, "a b.efi"), (&*sum, "c.gz")]);
    }

    #[test]
    fn malformed_line_is_reported_with_its_number() {
        let sum = "a".repeat(64);
        for line in [sum.clone(), format!("{sum}  "), format!("{sum}0  a"), format!("{}  a", "g".repeat(64))]
        {
            let error = parse(Path::new(FILE_NAME), &format!("{sum}  good\n{line}\n")).unwrap_err();
            assert!(matches!(error, Error::InvalidChecksums { line: 2, .. }), "{line}");
        }
    }
}
