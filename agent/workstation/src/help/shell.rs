//! Manual pages, and the words that complete a command line.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use clap_complete::CompletionCandidate;

use crate::cluster_file;
use model::error::{CliError, CliResult, Exit};
use model::text::output::DRY_RUN;

/// `kindling man`: a manual page for the program, and one for each of its commands.
pub fn man(command: clap::Command, folder: &Path, dry_run: bool) -> CliResult {
    if dry_run {
        println!("would write the man pages to {}\n{DRY_RUN}", folder.display());
        return Ok(Exit::Done);
    }
    std::fs::create_dir_all(folder).and_then(|()| pages(command, folder)).map_err(|error| {
        let cause = format!("cannot write the man pages to {}: {error}", folder.display());
        CliError::new(Exit::Failed, cause, "specify a writable directory")
    })?;
    println!(
        "wrote the man pages to {}; to read them, run `man -l {}`",
        folder.display(),
        folder.join("kindling.1").display()
    );
    Ok(Exit::Done)
}

fn pages(command: clap::Command, folder: &Path) -> std::io::Result<()> {
    // `kindling help` has the same text as the pages.
    let mut command = command.disable_help_subcommand(true);
    command.build();
    page(&command, folder)
}

/// Writes the page of a command and those of its subcommands.
fn page(command: &clap::Command, folder: &Path) -> std::io::Result<()> {
    let name = command.get_display_name().unwrap_or_else(|| command.get_name()).to_uppercase();
    clap_mangen::Man::new(command.clone())
        .title(name)
        // A blank, so that the page is the same at each call; with an empty date the next field would take its place.
        .date(" ")
        .source(concat!("Kindling ", env!("CARGO_PKG_VERSION")))
        .manual("Kindling")
        .generate_to(folder)?;
    command.get_subcommands().filter(|inner| !inner.is_hide_set()).try_for_each(|inner| page(inner, folder))
}

/// The nodes of the cluster file that the command line names, or of `cluster.toml` in this folder.
pub fn nodes(current: &OsStr) -> Vec<CompletionCandidate> {
    let Some(current) = current.to_str() else { return Vec::new() };
    let Ok((cluster, _)) = cluster_file::load_for_access(&named_file(std::env::args_os().collect())) else {
        return Vec::new();
    };
    cluster
        .nodes
        .iter()
        .filter(|node| node.name.as_str().starts_with(current))
        .map(|node| {
            CompletionCandidate::new(node.name.as_str())
                .help(Some(format!("{}, {}", node.role, node.address.label()).into()))
        })
        .collect()
}

/// The cluster file that the command line names. During completion the program's arguments are the words of that line.
fn named_file(words: Vec<std::ffi::OsString>) -> PathBuf {
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        if word == "--cluster" {
            return words.next().unwrap_or_default().into();
        }
        if let Some(file) = word.to_str().and_then(|word| word.strip_prefix("--cluster=")) {
            return file.into();
        }
    }
    crate::directory::CLUSTER_FILE.into()
}

/// The keys that `kindling explain` knows.
pub fn keys() -> Vec<CompletionCandidate> {
    super::keys()
        .iter()
        .map(|key| CompletionCandidate::new(&key.key).help(Some(key.summary().to_owned().into())))
        .collect()
}
