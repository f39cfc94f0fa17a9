//! Parses and compares image versions, which appear in file names and partition labels as `kindling_VERSION`.

use std::cmp::Ordering;
use std::path::Path;

use super::error::{Error, Result};
use super::{files, process};
use host::{Command, Host};

pub const PREFIX: &str = "kindling_";

/// Returns the version of the running image.
pub fn running(host: &dyn Host) -> Result<String> {
    let os_release = files::read(host, Path::new("/usr/lib/os-release"))?;
    let version = model::image::version(&os_release).filter(|version| !version.is_empty());
    version.map(str::to_owned).ok_or(Error::NoRunningVersion)
}

/// Extracts the version from a file name or partition label of the form `kindling_<version><suffix>`.
pub fn in_name<'a>(name: &'a str, suffix: &str) -> Option<&'a str> {
    name.strip_prefix(PREFIX)?.strip_suffix(suffix).filter(|version| !version.is_empty())
}

/// Whether `version` is newer than `other` in the boot loader's sort order. Runs systemd-analyze, which compares
/// versions in the same way as systemd-boot.
pub fn is_newer(host: &dyn Host, version: &str, other: &str) -> Result<bool> {
    let compare = Command::query("systemd-analyze", ["compare-versions", version, "gt", other]);
    Ok(process::query(host, &compare)?.is_some())
}

/// Compares two versions, treating each sequence of digits as a number (so 1.10 is newer than 1.9). Callers use this
/// order to find the file with the highest version in a directory.
pub fn compare(a: &str, b: &str) -> Ordering {
    fn key(version: &str) -> impl Iterator<Item = (usize, &[u8])> {
        version.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()).map(|run| {
            // Strip leading zeros, then compare by length and by digits. Parsing the number could overflow.
            let run = &run[run.iter().take_while(|byte| **byte == b'0').count()..];
            (run.iter().filter(|byte| byte.is_ascii_digit()).count(), run)
        })
    }
    key(a).cmp(key(b))
}

#[cfg(test)]
mod tests {
    use super::*;
    use host::fake::Fake;

    #[test]
    fn numbers_in_versions_are_compared_by_value() {
        let ascending = [
            "1.9.0-260101.0000-aaaaaaa",
            "1.37.2",
            "1.37.2-260201.0000-bbbbbbb",
            "1.37.2-260201.0900-bbbbbbb",
            "1.37.2-260201.1000-aaaaaaa",
            "1.37.2-260301.0000-0cccccc",
            "1.37.10-260101.0000-ddddddd",
            "1.100000000000000000000000.0",
        ];
        for (i, a) in ascending.iter().enumerate() {
            for (j, b) in ascending.iter().enumerate() {
                assert_eq!(compare(a, b), i.cmp(&j), "{a} and {b}");
            }
        }
    }

    #[test]
    fn version_is_extracted_from_names_of_the_image_only() {
        assert_eq!(in_name("kindling_1.37.2-1.root.raw", ".root.raw"), Some("1.37.2-1"));
        for name in ["_empty", "kindling_.efi", "kindling_1.raw", ".#kindling_1.efi", "debian_1.efi"] {
            assert_eq!(in_name(name, ".efi"), None, "{name}");
        }
    }

    #[test]
    fn system_without_an_image_version_is_an_error() {
        let host = Fake::new();
        host.put("/usr/lib/os-release", "ID=debian\n");
        assert!(matches!(running(&host), Err(Error::NoRunningVersion)));
        host.put("/usr/lib/os-release", "ID=debian\nIMAGE_VERSION=\"1.37.2-1\"\n");
        assert_eq!(running(&host).unwrap(), "1.37.2-1");
    }
}
