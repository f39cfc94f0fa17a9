//! Implements `kindling support`, which writes one archive for a bug report.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::json;
use time::OffsetDateTime;

use super::flags::{ClusterAccess, Context, CredentialFlag, SecretsFlags, Selector};
use crate::client::node_api::Fleet;
use crate::project::cluster_file::Node;
use crate::project::files;
use crate::project::secrets::{Expired, Secrets, sealed};
use crate::support::{Archive, mask_of};
use model::error::{CliResult, Exit};
use model::node_api::call::MAX_LOG_LINES;
use model::role::Mask;
use model::role::types::Timestamp;
use model::text::output::DRY_RUN;

/// How many of the missing files are listed on the terminal.
const MAX_PRINTED_ERRORS: usize = 10;

#[derive(clap::Args)]
#[group(id = "support-options")]
pub struct Options {
    #[command(flatten)]
    selector: Selector,
    #[command(flatten)]
    access: ClusterAccess,
    #[command(flatten)]
    credential: CredentialFlag,
    #[command(flatten)]
    secrets: SecretsFlags,
    /// The file to create [default: CLUSTER-support-TIME.tar.gz, with .age if it is encrypted]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Encrypt the archive for this age recipient, in addition to those of the secrets file; may be repeated
    #[arg(long, value_name = "AGE1")]
    age_recipient: Vec<String>,
    /// How many lines of each log to include
    #[arg(long, value_name = "N", default_value_t = 5000, value_parser = clap::value_parser!(u32).range(0..=i64::from(MAX_LOG_LINES)))]
    lines: u32,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Print the file's name; contact no node and write nothing
    #[arg(long)]
    dry_run: bool,
}

impl Options {
    pub fn run(self, cx: &Context) -> CliResult {
        let (fleet, now) = (self.credential.connect(&self.access.file)?, OffsetDateTime::now_utc());
        let nodes = self.selector.select(&fleet.cluster)?;
        let mut recipients = sealed::recipients(&self.age_recipient, &[])?;
        // A colleague has no secrets file. A file that exists must be readable, because it may require encryption.
        let file = self.secrets.file_in(cx, &self.access.file.directory());
        let mut mask = Mask::default();
        if self.secrets.is_given() || file.path().exists() {
            let (secrets, _) = Secrets::load_with(&file, None, now, Expired::All)?;
            file.check_recipients(&secrets.recipients)?;
            mask = mask_of(&secrets);
            recipients.extend(secrets.recipients);
        }
        let is_encrypted = !recipients.is_empty();
        let name = format!(
            "{}-support-{}.tar.gz{}",
            fleet.cluster.name,
            Timestamp(now).in_a_name(),
            if is_encrypted { ".age" } else { "" }
        );
        let is_archive = |path: &Path| {
            [".tar.gz", ".tgz", ".tar.gz.age"].iter().any(|it| path.to_string_lossy().ends_with(it))
        };
        let output = files::Output::new(
            self.out.clone().unwrap_or(name.into()),
            is_archive,
            "pass another path with --out",
        )?;
        let out = &output.path;
        let mut errors = Vec::new();
        if !self.dry_run {
            output.write(|file| {
                let mut write = |to: &mut dyn Write| {
                    self.write(to, &fleet, &nodes, &mask).map(|missing| errors = missing)
                };
                if !is_encrypted {
                    return write(file);
                }
                let mut encrypted = sealed::encryptor(&recipients)?.wrap_output(file)?;
                write(&mut encrypted).and_then(|()| encrypted.finish().map(drop))
            })?;
        }
        let what =
            format!("{} ({})", out.display(), if is_encrypted { "encrypted" } else { "not encrypted" });
        if self.json {
            println!(
                "{:#}",
                json!({ "version": 1, "dry_run": self.dry_run, "path": out.to_string_lossy(), "encrypted": is_encrypted, "errors": errors })
            );
        } else if self.dry_run {
            println!("would write {what}\n{DRY_RUN}");
        } else {
            errors
                .iter()
                .take(MAX_PRINTED_ERRORS)
                .for_each(|error| eprintln!("kindling: cannot collect {error}"));
            println!(
                "wrote {what}{}",
                if errors.is_empty() {
                    String::new()
                } else {
                    format!("; errors.txt lists {} missing item(s)", errors.len())
                }
            );
        }
        Ok(if errors.is_empty() { Exit::Done } else { Exit::Failed })
    }

    /// Writes the archive, and returns what could not be collected.
    fn write(
        &self,
        to: &mut dyn Write,
        fleet: &Fleet,
        nodes: &[&Node],
        mask: &Mask,
    ) -> io::Result<Vec<String>> {
        let mut archive = Archive {
            tar: tar::Builder::new(GzEncoder::new(to, Compression::fast())),
            mask,
            errors: Vec::new(),
        };
        archive.add(("version.txt".into(), Ok(format!("kindling {}\n", env!("CARGO_PKG_VERSION")))))?;
        // Parsing drops the comments, which may contain anything.
        let cluster_file = host::input_file::read_text(self.access.file.path())?
            .parse::<toml::Table>()
            .map_err(io::Error::other)?;
        archive.add(("cluster.toml".into(), Ok(cluster_file.to_string())))?;
        archive.add_nodes(fleet, nodes, self.lines)?;
        archive.add_objects(
            self.access.session(self.json).map(|(session, _)| session.kube).map_err(|error| error.cause()),
        )?;
        archive.add((
            "errors.txt".into(),
            Ok(archive.errors.iter().map(|error| format!("{error}\n")).collect()),
        ))?;
        archive.tar.into_inner()?.finish()?;
        Ok(archive.errors)
    }
}
