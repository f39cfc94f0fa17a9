//! Writes a file so that after a power cut either the old or the new content is there, whole.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Replaces the file, if there is one; its folder must be there.
pub fn write(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let temporary = Temporary::write(path, mode, |file| file.write_all(content))?;
    fs::rename(&temporary.0, path)?;
    sync_folder(path)
}

/// Writes a new file. The error is [`ErrorKind::AlreadyExists`] where there is one, even if another process has just
/// made it.
pub fn write_new(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    write_new_by(path, mode, |file| file.write_all(content))
}

/// As [`write_new`], for what does not fit into memory. If `fill` fails there is no file.
pub fn write_new_by(
    path: &Path,
    mode: u32,
    fill: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<()> {
    let temporary = Temporary::write(path, mode, fill)?;
    // link(2) refuses an existing name, which rename(2) would replace.
    match fs::hard_link(&temporary.0, path) {
        // A file system without hard links, a shared folder of a hypervisor for instance.
        Err(error) if error.kind() != ErrorKind::AlreadyExists && path.symlink_metadata().is_err() => {
            fs::rename(&temporary.0, path)?;
        }
        placed => placed?,
    }
    // The temporary name goes before the folder is synced.
    drop(temporary);
    sync_folder(path)
}

pub fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Syncs the path's folder, so that a name that is new or removed there survives a power cut.
pub fn sync_folder(path: &Path) -> io::Result<()> {
    File::open(directory_of(path))?.sync_all()
}

/// A temporary file beside the one to be written, removed unless it was renamed. Its name cannot be guessed, so nobody else can
/// have made it.
struct Temporary(PathBuf);

const ENDING: &str = ".kindling";

impl Temporary {
    fn write(path: &Path, mode: u32, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<Self> {
        let name = path.file_name().ok_or(ErrorKind::InvalidInput)?.to_string_lossy();
        remove_leftovers(directory_of(path), &format!(".{name}."));
        let random = model::pki::password(12).map_err(io::Error::other)?;
        let temporary = path.with_file_name(format!(".{name}.{}-{random}{ENDING}", std::process::id()));
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
        let temporary = Self(temporary);
        // Before there is anything in it; the umask may take bits from the mode of open(2).
        file.set_permissions(Permissions::from_mode(mode))?;
        fill(&mut file)?;
        file.sync_all()?;
        Ok(temporary)
    }
}

/// Removes temporary files that ended processes left, as they may hold secrets.
fn remove_leftovers(folder: &Path, beginning: &str) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let process = name.to_str().and_then(|name| name.strip_prefix(beginning)?.strip_suffix(ENDING));
        let process = process.and_then(|name| name.split('-').next()?.parse::<u32>().ok());
        let Some(process) = process else { continue };
        if process == std::process::id() || !Path::new(&format!("/proc/{process}")).exists() {
            let _ = fs::remove_file(entry.path());
        }
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_written_is_there_alone_and_a_new_file_replaces_none() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let folder = temporary.path().to_owned();
        let path = folder.join("file");
        // The largest process id is 4194304 (proc_sys_kernel(5)).
        fs::write(folder.join(".file.4194305-abc.kindling"), "half of a sec").expect("a power cut left it");
        write(&path, b"one", 0o640).expect("a file");
        write(&path, b"two", 0o640).expect("a file");
        let error = write_new(&path, b"three", 0o640).expect_err("it is there");
        assert_eq!(error.kind(), ErrorKind::AlreadyExists);
        write_new(&folder.join("other"), b"four", 0o600).expect("a new one");
        assert_eq!(fs::read(&path).expect("the file"), b"two");
        assert_eq!(fs::metadata(&path).expect("the file").permissions().mode() & 0o7777, 0o640);
        assert_eq!(fs::read_dir(&folder).expect("the folder").count(), 2, "no temporary file stays");
    }
}
