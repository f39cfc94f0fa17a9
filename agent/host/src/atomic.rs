//! Writes a file so that after a power cut either the old or the new content is there, whole.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Replaces the file, if there is one; its folder must be there.
pub fn write(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    write_by(path, mode, |file| file.write_all(content))
}

/// As [`write()`], for what does not fit into memory. If `fill` fails, nothing is replaced.
pub fn write_by(path: &Path, mode: u32, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let temporary = Temporary::write(path, mode, fill)?;
    fs::rename(&temporary.path, path)?;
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
    // `fill` may download for an hour.
    if path.symlink_metadata().is_ok() {
        return Err(ErrorKind::AlreadyExists.into());
    }
    let temporary = Temporary::write(path, mode, fill)?;
    // link(2) refuses an existing name, which rename(2) would replace.
    match fs::hard_link(&temporary.path, path) {
        // A file system without hard links, a shared folder of a hypervisor for instance.
        Err(error) if error.kind() != ErrorKind::AlreadyExists && path.symlink_metadata().is_err() => {
            fs::rename(&temporary.path, path)?;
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
struct Temporary {
    path: PathBuf,
    /// Locked, to show other writers that the file is in use.
    file: File,
}

const ENDING: &str = ".kindling";

impl Temporary {
    fn write(path: &Path, mode: u32, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<Self> {
        let name = path.file_name().ok_or(ErrorKind::InvalidInput)?.to_string_lossy();
        remove_leftovers(directory_of(path));
        let random = model::pki::password(12).map_err(io::Error::other)?;
        let temporary = path.with_file_name(format!(".{name}.{}-{random}{ENDING}", std::process::id()));
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
        let mut temporary = Self { path: temporary, file };
        let file = &mut temporary.file;
        // On a file system without locks, `remove_leftovers` removes nothing.
        let _ = file.try_lock();
        // Before there is anything in it; the umask may take bits from the mode of open(2).
        file.set_permissions(Permissions::from_mode(mode))?;
        fill(file)?;
        file.sync_all()?;
        Ok(temporary)
    }
}

/// Removes the temporary files of all processes that have exited, because they may hold secrets. The final name does not
/// matter: one that contains the time is never written again.
fn remove_leftovers(directory: &Path) {
    let writer = |name: &str| {
        let (_, unique) = name.strip_prefix('.')?.strip_suffix(ENDING)?.rsplit_once('.')?;
        unique.split_once('-')?.0.parse::<u32>().ok()
    };
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let Some(process) = entry.file_name().to_str().and_then(writer) else { continue };
        let Some(metadata) = entry.metadata().ok().filter(fs::Metadata::is_file) else { continue };
        // In a container, each run may have the same process ID. Another thread's file is empty until it is locked.
        let may_have_exited = (process == std::process::id() && metadata.len() > 0)
            || !Path::new(&format!("/proc/{process}")).exists();
        // The lock also shows a writer on another host, or in another PID namespace.
        if may_have_exited && File::open(entry.path()).is_ok_and(|file| file.try_lock_shared().is_ok()) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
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

    #[test]
    fn leftovers_of_other_files_are_removed_unless_their_writer_is_running() {
        let directory = tempfile::tempdir().unwrap();
        let create = |name: &str| {
            fs::write(directory.path().join(name), "data").unwrap();
            directory.path().join(name)
        };
        let dead = create(".demo-20270101T000000Z.db.4194305-abc.kindling");
        let reused_id = create(&format!(".old.db.{}-abc.kindling", std::process::id()));
        let kept =
            [".a.4194305-abc.kindling", ".b.1-abc.kindling", ".notes.kindling", "c.4194305-abc.kindling"]
                .map(create);
        let in_another_pid_namespace = File::options().write(true).open(&kept[0]).unwrap();
        in_another_pid_namespace.lock().unwrap();
        write_new_by(&directory.path().join("outer"), 0o600, |file| {
            file.write_all(b"outer")?;
            write(&directory.path().join("inner"), b"inner", 0o600)
        })
        .unwrap();
        assert!(!dead.exists() && !reused_id.exists());
        assert!(kept.iter().all(|path| path.exists()));
    }

    #[test]
    fn existing_file_is_refused_before_the_content_is_produced() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let error = write_new_by(file.path(), 0o600, |_| panic!("the download has started")).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::AlreadyExists);
    }
}
