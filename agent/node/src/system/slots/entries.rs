//! Lists and parses the boot loader entries. Each version of the node image has one entry, which is a kernel file.
//! Until the version has booted successfully, the file's name includes a counter of boot attempts
//! (<https://uapi-group.org/specifications/specs/boot_loader_specification/#boot-counting>).

use std::path::{Path, PathBuf};

use serde::Serialize;

use super::error::Result;
use super::{files, version};

#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Entry {
    pub version: String,
    pub path: PathBuf,
    /// The number of remaining boot attempts and the number of attempts made. `None` after this version has booted
    /// successfully (was marked as good).
    pub tries: Option<Tries>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Tries {
    pub left: u32,
    pub done: u32,
}

impl Entry {
    /// Parses a file name of the form `kindling_VERSION[+LEFT[-DONE]].efi`. `LEFT` is the number of remaining boot
    /// attempts, and `DONE` is the number of attempts made. Returns `None` for any other name.
    fn parse(path: &Path) -> Option<Self> {
        let stem = version::in_name(files::name(path), ".efi")?;
        let counted = stem.rsplit_once('+').and_then(|(version, counter)| {
            let (left, done) = counter.split_once('-').unwrap_or((counter, "0"));
            Some((version, Some(Tries { left: left.parse().ok()?, done: done.parse().ok()? })))
        });
        let (version, tries) = counted.unwrap_or((stem, None));
        Some(Self { version: version.to_owned(), path: path.to_owned(), tries })
    }

    /// Returns this entry's path with the remaining boot attempts in the file name set to zero. After the entry is
    /// renamed to that path, the boot loader selects the entry only as a last resort.
    pub fn exhausted_path(&self) -> PathBuf {
        self.path.with_file_name(format!("{}{}+0-3.efi", version::PREFIX, self.version))
    }
}

/// Returns the boot loader entries of Kindling images in `directory`. Other files are ignored.
pub fn list(directory: &Path) -> Result<Vec<Entry>> {
    Ok(files::list(directory)?.iter().filter_map(|path| Entry::parse(path)).collect())
}

/// Returns the boot loader entries for `version` in `directory`, with or without a boot counter.
pub fn of_version(directory: &Path, version: &str) -> Result<Vec<Entry>> {
    Ok(list(directory)?.into_iter().filter(|entry| entry.version == version).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(name: &str) -> Option<Entry> {
        Entry::parse(&Path::new("/efi").join(name))
    }

    #[test]
    fn boot_counter_is_separated_from_the_version() {
        for (name, version, tries) in [
            ("kindling_1.37.2-1.efi", "1.37.2-1", None),
            ("kindling_1.37.2-1+3-0.efi", "1.37.2-1", Some((3, 0))),
            ("kindling_1.37.2-1+0-3.efi", "1.37.2-1", Some((0, 3))),
            ("kindling_1.37.2-1+2.efi", "1.37.2-1", Some((2, 0))),
            ("kindling_1.37.2+vendor-1.efi", "1.37.2+vendor-1", None),
            ("kindling_1.37.2+vendor-1+1-2.efi", "1.37.2+vendor-1", Some((1, 2))),
        ] {
            let entry = parse(name).unwrap();
            let found = entry.tries.map(|tries| (tries.left, tries.done));
            assert_eq!((entry.version.as_str(), found), (version, tries), "{name}");
        }
    }

    #[test]
    fn other_files_are_not_entries() {
        for name in ["debian_13.efi", "kindling_1.efi.bak", ".#kindling_1+3-0.efi"] {
            assert_eq!(parse(name), None, "{name}");
        }
    }

    #[test]
    fn exhausted_path_replaces_the_counter() {
        for name in ["kindling_1.efi", "kindling_1+2-1.efi", "kindling_1+0-3.efi"] {
            assert_eq!(parse(name).unwrap().exhausted_path(), Path::new("/efi/kindling_1+0-3.efi"));
        }
    }

    #[test]
    fn missing_directory_is_an_error() {
        assert!(list(Path::new("/nonexistent/EFI/Linux")).is_err());
    }
}
