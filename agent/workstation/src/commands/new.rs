//! Implements `kindling new`.

use std::path::{Path, PathBuf};

use clap::builder::PossibleValuesParser;
use serde_json::json;
use time::OffsetDateTime;

use super::secrets::{Recipients, would};
use crate::console::Console;
use crate::project::new;
use model::error::{CliResult, Exit};

#[derive(clap::Args)]
pub struct Options {
    /// The directory for the new files
    #[arg(default_value = ".")]
    directory: PathBuf,
    /// Start from an example; `template` shows every key as a comment
    #[arg(long, value_parser = PossibleValuesParser::new(new::names()))]
    example: Option<String>,
    #[command(flatten)]
    recipients: Recipients,
    /// Print the files that would be written; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Options {
    pub fn run(self) -> CliResult {
        let (example, now) = (self.example.as_deref(), OffsetDateTime::now_utc());
        let paths = new::create_for(&self.directory, example, self.recipients.read()?, now, self.dry_run)?;
        let names = Vec::from_iter(paths.iter().map(|it| it.to_string_lossy()));
        let finish = |text: String| {
            Console { json: self.json }
                .result(&json!({ "version": 1, "dry_run": self.dry_run, "files": names }), text);
            Ok(Exit::Done)
        };
        if paths.is_empty() {
            return finish(format!(
                "{} already has these files and its keys; nothing was changed",
                self.directory.display()
            ));
        } else if self.dry_run {
            return finish(would("write", &paths));
        }
        let written = String::from_iter(names.iter().map(|path| format!("wrote {path}\n")));
        let cd = if self.directory == Path::new(".") {
            String::new()
        } else {
            format!(" in {}", self.directory.display())
        };
        finish(format!(
            "{written}\ncreated a cluster with new keys and the hardened profile\nnext{cd}:\n  \
             1. back up the secrets file, and keep it private\n  \
             2. in cluster.toml, set the addresses and a `name` that no other cluster has, and run `kindling check`\n  \
             3. bake the node image as root with `kindling image build`\n  \
             4. on vSphere or libvirt, run `kindling deploy`; elsewhere, write the seeds with `kindling render`"
        ))
    }
}
