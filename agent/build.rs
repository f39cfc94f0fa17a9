//! Embeds the commit and the image's sources in the workstation's binary, so that it bakes without a checkout.
//!
//! The node's binary gets neither, so that an unrelated commit does not change the image.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::UNIX_EPOCH;
use std::{env, fs, io};

/// What `image/bake` reads.
const SOURCES: [&str; 3] = ["image", "docs/image.md", "Cargo.lock"];
const CRATES: [&str; 5] = ["agent/src", "agent/model", "agent/host", "agent/node", "agent/workstation"];

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    let mut version = env!("CARGO_PKG_VERSION").to_owned();
    if env::var_os("CARGO_FEATURE_WORKSTATION").is_some() {
        env::set_current_dir("..")?;
        // image/build passes the last commit of the sources, so that other commits cause no new link.
        println!("cargo::rerun-if-env-changed=KINDLING_COMMIT");
        let revision = env::var("KINDLING_COMMIT").ok().filter(|commit| !commit.is_empty());
        watch(SOURCES.into_iter().chain(CRATES));
        if revision.is_none() {
            watch_head();
        }
        let is_modified = git(&[&["status", "--porcelain", "--"][..], &SOURCES, &CRATES].concat()).is_some();
        let commit = git(&["rev-parse", "--short=12", revision.as_deref().unwrap_or("HEAD")]);
        let commit = commit.unwrap_or("unknown commit".into());
        version += &format!(" ({commit}{})", if is_modified { "-dirty" } else { "" });
        write_archive(
            &PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR")).join("sources.tar"),
        )?;
    }
    println!("cargo::rustc-env=KINDLING_VERSION={version}");
    Ok(())
}

fn watch_head() {
    let branch = git(&["symbolic-ref", "HEAD"]).unwrap_or("HEAD".into());
    let of_git = ["HEAD", "logs/HEAD", &branch].map(|name| git(&["rev-parse", "--git-path", name]));
    watch(of_git.iter().flatten().map(String::as_str));
}

fn watch<'a>(paths: impl Iterator<Item = &'a str>) {
    // A missing path would make cargo run this script in every build.
    for path in paths.filter(|path| Path::new(path).exists()) {
        println!("cargo::rerun-if-changed={}", Path::new("..").join(path).display());
    }
}

/// Returns `None` if git fails or prints nothing. `--git-dir` keeps git from using an enclosing repository.
fn git(args: &[&str]) -> Option<String> {
    let output =
        Command::new("git").args(["--git-dir=.git", "--no-optional-locks"]).args(args).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?.trim().to_owned();
    (output.status.success() && !text.is_empty()).then_some(text)
}

fn children(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths =
        fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| !path.ends_with("__pycache__"));
    paths.sort();
    Ok(paths)
}

fn write_archive(path: &Path) -> io::Result<()> {
    let mut archive = tar::Builder::new(fs::File::create(path)?);
    archive.mode(tar::HeaderMode::Deterministic);
    archive.follow_symlinks(false);
    let mut pending = Vec::from(SOURCES.map(PathBuf::from));
    while let Some(path) = pending.pop() {
        archive.append_path(&path)?;
        if path.symlink_metadata()?.is_dir() {
            pending.extend(children(&path)?);
        }
    }
    let list = path.with_file_name("commits");
    fs::write(&list, last_commits()?)?;
    archive.append_path_with_name(list, "commits")?;
    archive.finish()
}

/// Returns a line `PATH TIME COMMIT` for each path that `last_commit` in image/steps/inputs.sh is called with.
fn last_commits() -> io::Result<String> {
    let without_git = fs::metadata("Cargo.lock")?.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
    let named = SOURCES.into_iter().chain(["agent", "Cargo.toml"]).map(PathBuf::from);
    let line = |path: PathBuf| {
        let commit = git(&["log", "-1", "--format=%ct %H", "--", &path.to_string_lossy()]);
        format!("{} {}\n", path.display(), commit.unwrap_or(without_git.as_secs().to_string()))
    };
    Ok(named.map(line).collect())
}
