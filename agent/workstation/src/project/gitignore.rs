//! Keeps the private files in a cluster directory out of git, by listing them in the directory's `.gitignore`.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::Path;

use crate::console;
use host::atomic::directory_of;

pub const FILE: &str = ".gitignore";
const HEADING: &str = "# These files contain the cluster's keys. Kindling adds the missing lines.";
/// The first pattern also covers backups. The encrypted secrets are meant to be shared. The last pattern matches the
/// partial file that an interrupted command leaves.
const PATTERNS: [&str; 6] =
    ["*secrets.toml*", "!secrets.toml.age", "/seeds/", "/operators/", "/.kindling/", ".*.kindling"];
/// A directory with one of these files is a cluster directory.
const MARKERS: [&str; 3] = ["cluster.toml", "secrets.toml", "secrets.toml.age"];

/// Makes git ignore `path`, if it is inside a cluster directory or is the first file of one. Its parent must exist.
///
/// A failure is only a warning, because the directory may not be in git at all.
pub fn add(path: &Path) {
    let (Ok(parent), Some(name)) = (directory_of(path).canonicalize(), path.file_name()) else { return };
    let path = parent.join(name);
    let is_cluster =
        |it: &&Path| MARKERS.iter().any(|marker| it.join(marker) == path || it.join(marker).exists());
    let Some(directory) = parent.ancestors().find(is_cluster) else { return };
    let relative = format!("/{}", path.strip_prefix(directory).expect("it is an ancestor").display());
    let is_covered = MARKERS[1..].contains(&&relative[1..])
        || PATTERNS.iter().any(|it| format!("{relative}/").starts_with(it));
    let own = (!is_covered).then(|| escaped(&relative));
    let file = directory.join(FILE);
    if let Err(error) = append_missing(&file, PATTERNS.into_iter().chain(own.as_deref())) {
        console::warn(format!(
            "cannot update {}: {error}; keep {} out of version control",
            file.display(),
            path.display()
        ));
    }
}

fn escaped(path: &str) -> String {
    let escape = |it: char| match it {
        '\\' | '*' | '?' | '[' | ' ' => format!("\\{it}"),
        // A pattern cannot contain these characters.
        '\n' | '\r' | '\u{fffd}' => "*".into(),
        _ => it.into(),
    };
    path.chars().map(escape).collect()
}

fn append_missing<'a>(file: &Path, patterns: impl Iterator<Item = &'a str>) -> io::Result<()> {
    let old = match fs::read(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        bytes => String::from_utf8_lossy(&bytes?).into_owned(),
    };
    let is_missing = |line: &&str| old.lines().all(|it| it != *line);
    let missing = Vec::from_iter(patterns.filter(is_missing));
    if missing.is_empty() {
        return Ok(());
    }
    let separator = (!old.is_empty() && !old.ends_with('\n')).then_some("");
    let lines = Vec::from_iter(separator.into_iter().chain(Some(HEADING).filter(is_missing)).chain(missing));
    OpenOptions::new().create(true).append(true).open(file)?.write_all((lines.join("\n") + "\n").as_bytes())
}
