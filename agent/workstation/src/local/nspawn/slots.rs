//! Emulates the boot loader's choice between the A/B slots for an nspawn container.
//!
//! The node's /boot is a directory on this host. Its entries have the paths and names that systemd-boot reads, with the
//! number of attempts left (<https://uapi-group.org/specifications/specs/boot_loader_specification/#boot-counting>).
//! The first slot is the baked root file system. An update writes its root as a file next to the entries.

use std::cmp::Ordering;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use model::image;
use model::paths::{COUNTED_IN_CONTAINER, ENTRIES_IN_CONTAINER, ROOTS_IN_CONTAINER};

/// One entry of the boot loader.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Entry {
    file: String,
    /// `kindling_VERSION`.
    name: String,
    /// The attempts that are left and those that are used. `None` once they are no longer counted.
    tries: Option<(u32, u32)>,
}

impl Entry {
    fn parse(file: &str) -> Option<Self> {
        let stem = file.strip_suffix(".efi")?;
        let file = file.to_owned();
        let Some((name, tries)) = stem.rsplit_once('+') else {
            return Some(Self { file, name: stem.to_owned(), tries: None });
        };
        let (left, done) = tries.split_once('-').unwrap_or((tries, "0"));
        Some(Self { file, name: name.to_owned(), tries: Some((left.parse().ok()?, done.parse().ok()?)) })
    }

    fn has_no_try_left(&self) -> bool {
        matches!(self.tries, Some((0, _)))
    }

    /// The order in which systemd-boot prefers entries, the best last.
    fn order(&self, other: &Self) -> Ordering {
        other
            .has_no_try_left()
            .cmp(&self.has_no_try_left())
            .then_with(|| parts(&self.name).cmp(&parts(&other.name)))
    }
}

/// A version as numbers and the texts between them.
fn parts(version: &str) -> Vec<(u64, &str)> {
    let mut rest = version;
    let mut parts = Vec::new();
    while !rest.is_empty() {
        let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
        let (number, after) = rest.split_at(digits);
        let text = after.bytes().take_while(|byte| !byte.is_ascii_digit()).count();
        let (between, next) = after.split_at(text);
        parts.push((number.parse().unwrap_or(0), between));
        rest = next;
    }
    parts
}

/// Creates the /boot of a new disk, whose only entry is the baked root file system.
pub fn make(boot: &Path, tree: &Path) -> io::Result<()> {
    let entries = below(boot, ENTRIES_IN_CONTAINER);
    fs::create_dir_all(&entries)?;
    fs::create_dir_all(below(boot, ROOTS_IN_CONTAINER))?;
    fs::write(entries.join(format!("kindling_{}.efi", version(tree)?)), "")
}

/// IMAGE_VERSION of a root file system, os-release(5).
fn version(tree: &Path) -> io::Result<String> {
    let release = fs::read_to_string(tree.join("usr/lib/os-release"))?;
    Ok(image::version(&release).unwrap_or("0").to_owned())
}

/// Selects the entry to boot, and counts the attempt. Returns the root image of an update, or `None` for the baked root
/// file system.
pub fn choose(boot: &Path) -> io::Result<Option<PathBuf>> {
    let directory = below(boot, ENTRIES_IN_CONTAINER);
    let mut entries = Vec::new();
    for file in fs::read_dir(&directory)? {
        entries.extend(file?.file_name().to_str().and_then(Entry::parse));
    }
    let Some(best) = entries.iter().max_by(|a, b| a.order(b)) else { return Ok(None) };
    let counted = below(boot, COUNTED_IN_CONTAINER);
    match best.tries {
        None => remove(&counted)?,
        Some((left, done)) => {
            let tried = format!("{}+{}-{}.efi", best.name, left.saturating_sub(1), done + 1);
            fs::rename(directory.join(&best.file), directory.join(&tried))?;
            fs::write(&counted, tried)?;
        }
    }
    let root = below(boot, ROOTS_IN_CONTAINER).join(format!("{}.root.raw", best.name));
    Ok(root.exists().then_some(root))
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Translates a path in the node's /boot to this host.
fn below(boot: &Path, path: &str) -> PathBuf {
    boot.join(path.trim_start_matches("/boot/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_version_is_tried_three_times_and_then_the_one_before() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let root = temporary.path().to_owned();
        let (tree, boot) = (root.join("tree"), root.join("boot"));
        fs::create_dir_all(tree.join("usr/lib")).expect("make");
        fs::write(tree.join("usr/lib/os-release"), "ID=debian\nIMAGE_VERSION=\"1.9.1-1\"\n").expect("write");
        make(&boot, &tree).expect("a /boot");
        assert_eq!(choose(&boot).expect("the tree"), None);
        let entries = boot.join("EFI/Linux");
        let update = boot.join("roots/kindling_1.10.0-1.root.raw");
        fs::write(&update, "").expect("write");
        fs::write(entries.join("kindling_1.10.0-1+3-0.efi"), "").expect("write");
        for left in ["+2-1", "+1-2", "+0-3"] {
            assert_eq!(choose(&boot).expect("the update").as_ref(), Some(&update), "{left}");
            let tried = format!("kindling_1.10.0-1{left}.efi");
            assert!(entries.join(&tried).exists(), "{left}");
            assert_eq!(fs::read_to_string(boot.join("counted")).expect("read"), tried);
        }
        assert_eq!(choose(&boot).expect("the tree"), None);
        assert!(!boot.join("counted").exists());
    }
}
