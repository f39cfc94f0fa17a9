//! Unpacks the embedded copy of the repository's `image` directory, and runs its scripts.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{fs, io};

use model::digest::sha256;
use model::error::{CliError, Exit};
use model::text::shell::quoted;

/// Has every option of the bake. An empty value keeps the bake from inheriting an unrelated variable, such as `OUT`.
pub type Variables = BTreeMap<String, String>;

/// Returns the directory of the image that a bake without `--out` has written.
pub fn default_directory() -> PathBuf {
    let [ubuntu, debian] = ["build/image/ubuntu", "build/image/debian"].map(PathBuf::from);
    if debian.exists() && !ubuntu.exists() { debian } else { ubuntu }
}

pub struct Scripts {
    root: PathBuf,
}

impl Scripts {
    /// Each version has a separate directory in the cache, so a running bake survives an update of this binary.
    pub fn unpack(archive: &[u8], cache: &Path) -> Result<Self, CliError> {
        let root = cache.join("sources").join(&sha256(archive)[..16]);
        if !root.exists() {
            let partial = root.with_extension(std::process::id().to_string());
            let unpacked =
                tar::Archive::new(archive).unpack(&partial).and_then(|()| publish(&partial, &root));
            let _ = fs::remove_dir_all(&partial);
            // A concurrent command may have finished first.
            if let Err(error) = unpacked
                && !root.exists()
            {
                return Err(CliError::new(
                    Exit::Config,
                    format!("cannot write to the cache {}: {}", cache.display(), error.kind()),
                    "run the command as root, or pass a writable directory with --cache",
                ));
            }
        }
        Ok(Self { root })
    }

    /// Returns the script's standard output, or `None` if it has failed. The script prints its progress and its errors.
    pub fn run(&self, name: &str, args: &[&str], variables: &Variables) -> Result<Option<String>, CliError> {
        let script = self.root.join("image").join(name);
        let words = std::env::current_exe()
            .into_iter()
            .map(PathBuf::into_os_string)
            .chain(std::env::args_os().skip(1));
        let line = Vec::from_iter(words.map(|word| quoted(&word.to_string_lossy()))).join(" ");
        let output = Command::new(&script)
            .args(args)
            .envs(variables)
            .env("KINDLING_COMMAND", line)
            .stderr(Stdio::inherit())
            .output();
        let output = output.map_err(|error| {
            CliError::new(
                Exit::Config,
                format!("cannot run {}: {error}", script.display()),
                "install bash, and pass --cache with a directory that is not mounted with noexec",
            )
        })?;
        Ok(output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned()))
    }
}

/// Without the sync, a power failure could leave empty files, which later bakes would copy into the image.
fn publish(partial: &Path, root: &Path) -> io::Result<()> {
    nix::unistd::syncfs(fs::File::open(partial)?)?;
    fs::rename(partial, root)
}
