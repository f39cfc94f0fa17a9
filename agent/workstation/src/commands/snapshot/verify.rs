//! Implements `kindling snapshot verify`.

use crate::client::node_api::Runner;
use crate::client::node_api::results::successes;
use crate::commands::flags::{Context, FleetAccess, SecretsFlags};
use crate::console::{self, Console};
use crate::restore::keys::{Keys, optional_secrets};
use crate::restore::offline::check_locally;
use crate::restore::source::Source;
use model::error::{CliError, CliResult, Exit};
use serde_json::json;
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct Verify {
    /// A snapshot file or directory, NODE:NAME, NODE:latest, or s3://BUCKET/PREFIX for the newest snapshot there
    snapshot: PathBuf,
    /// The API server's encryption configuration at the time of the snapshot [default: encryption.yaml in the snapshot's directory]
    #[arg(long, value_name = "FILE")]
    encryption_config: Option<PathBuf>,
    /// Check a local snapshot with the keys in the secrets file; this is the default if no control plane node responds
    #[arg(long)]
    offline: bool,
    #[command(flatten)]
    access: FleetAccess,
    #[command(flatten)]
    secrets: SecretsFlags,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

impl Verify {
    pub fn run(&self, cx: &Context) -> CliResult {
        let result = self.check(cx);
        if self.json {
            let (by, error) = (result.as_ref().ok(), result.as_ref().err().map(CliError::cause));
            println!(
                "{:#}",
                json!({ "version": 1, "restorable": result.is_ok(), "checked_on": by.and_then(Option::as_ref), "error": error })
            );
        } else if result.is_ok() {
            println!("{} can be restored", self.snapshot.display());
        }
        result.map(|_| Exit::Done)
    }

    /// Returns the node that has made the check, or `None` for this workstation.
    fn check(&self, cx: &Context) -> Result<Option<String>, CliError> {
        let (file, config) =
            (self.secrets.file_in(cx, &self.access.file.directory()), self.encryption_config.as_deref());
        let secrets = optional_secrets(&file, self.secrets.is_given())?;
        let is_local = self.snapshot.exists();
        if !self.offline && (!is_local || self.access.is_available()) {
            let fleet = &self.access.connect()?;
            let (mut source, keys) =
                (Source::find(fleet, &self.snapshot, config, &file)?, Keys::find(fleet, secrets.clone()));
            if !is_local || successes(&keys.summaries).next().is_some() {
                keys.add_to(&mut source)?;
                return Ok(Some(
                    keys.verify(&Runner::new(fleet, false, self.json), &source)?.name.to_string(),
                ));
            }
            console::note(format!(
                "no control plane node can make the check, so it uses only the keys in {}",
                file.path().display()
            ));
        }
        let summary = check_locally(Source::find_local(&self.snapshot, config)?, secrets)?;
        Console { json: self.json }.print(summary);
        Ok(None)
    }
}
