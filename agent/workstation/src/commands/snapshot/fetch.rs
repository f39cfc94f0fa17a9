//! Implements `kindling snapshot fetch`.

use crate::commands::completion;
use crate::commands::flags::{Context, Inputs};
use crate::project::cluster_file::Cluster;
use crate::project::files::{self, FileError};
use crate::project::secrets::Expired;
use crate::snapshot::live::{failed, find, save};
use clap_complete::ArgValueCompleter;
use model::error::{CliResult, Exit};
use model::role::types::Timestamp;
use model::text::output::DRY_RUN;
use std::path::PathBuf;
use std::time::Instant;
use time::OffsetDateTime;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Download a snapshot from etcd to this workstation, for `kindling restore`
    #[command(
        after_help = "Examples:\n  kindling snapshot fetch\n  kindling snapshot fetch --node cp2 backup.db"
    )]
    Fetch(Fetch),
}

#[derive(clap::Args)]
pub struct Fetch {
    #[command(flatten)]
    inputs: Inputs,
    /// The node to download from [default: the first etcd member that has quorum]
    #[arg(long, value_name = "NAME", add = ArgValueCompleter::new(completion::nodes))]
    node: Option<String>,
    /// Find an etcd member, but download nothing
    #[arg(long)]
    dry_run: bool,
    /// The file to create [default: CLUSTER-TIME.db]
    out: Option<PathBuf>,
}

impl Command {
    pub fn run(self, cx: &Context) -> CliResult {
        let Self::Fetch(Fetch { inputs, node, dry_run, out }) = self;
        let (cluster, secrets) = inputs.load(cx, Expired::Token)?;
        let (name, member) = find(&cluster, &secrets, node.as_deref())?;
        let out = out.unwrap_or_else(|| default_name(&cluster));
        let remedy = "specify a different output file, or remove the existing file";
        if dry_run {
            if out.symlink_metadata().is_ok() {
                return Err(failed(FileError::Exists { path: out, remedy: remedy.into() }));
            }
            println!("would download a snapshot from {name} to {}\n{DRY_RUN}", out.display());
            return Ok(Exit::Done);
        }
        let begun = Instant::now();
        let mut bytes = 0;
        files::write_new_by(&out, 0o600, remedy, |file| {
            bytes = save(&member, file)?;
            Ok(())
        })
        .map_err(failed)?;
        println!(
            "{}: downloaded {} MiB from {name} in {} s; the snapshot contains all of the cluster's Secrets",
            out.display(),
            bytes >> 20,
            begun.elapsed().as_secs()
        );
        Ok(Exit::Done)
    }
}

fn default_name(cluster: &Cluster) -> PathBuf {
    format!("{}-{}.db", cluster.name, Timestamp(OffsetDateTime::now_utc()).in_a_name()).into()
}
