//! Implements `kindling man`.

use std::path::Path;

use model::error::{CliError, CliResult, Exit};
use model::text::output::DRY_RUN;
use model::text::shell;

/// Writes a man page for `kindling`, and one for each of its commands.
pub fn man(command: clap::Command, directory: &Path, dry_run: bool) -> CliResult {
    if dry_run {
        println!("would write the man pages to {}\n{DRY_RUN}", directory.display());
        return Ok(Exit::Done);
    }
    std::fs::create_dir_all(directory).and_then(|()| pages(command, directory)).map_err(|error| {
        let cause = format!("cannot write the man pages to {}: {error}", directory.display());
        CliError::new(Exit::Failed, cause, "specify a writable directory")
    })?;
    println!(
        "wrote the man pages to {}; to read them, run `man -l {}`",
        directory.display(),
        shell::argument(directory.join("kindling.1"))
    );
    Ok(Exit::Done)
}

fn pages(command: clap::Command, directory: &Path) -> std::io::Result<()> {
    // `kindling help` has the same text as the pages.
    let mut command = command.disable_help_subcommand(true);
    command.build();
    page(&command, directory)
}

/// Writes the page of a command and those of its subcommands.
fn page(command: &clap::Command, directory: &Path) -> std::io::Result<()> {
    let name = command.get_display_name().unwrap_or_else(|| command.get_name()).to_uppercase();
    clap_mangen::Man::new(command.clone())
        .title(name)
        // A blank, so that the page is the same at each call; with an empty date the next field would take its place.
        .date(" ")
        .source(concat!("Kindling ", env!("CARGO_PKG_VERSION")))
        .manual("Kindling")
        .generate_to(directory)?;
    command
        .get_subcommands()
        .filter(|inner| !inner.is_hide_set())
        .try_for_each(|inner| page(inner, directory))
}
