//! Implements `kindling snapshot fetch`.

use super::stored::StoredSnapshot;
use crate::commands::completion;
use crate::commands::flags::{Context, CredentialFlag, Inputs};
use crate::console::Console;
use crate::project::cluster_file::Cluster;
use crate::project::files::Output;
use crate::project::secrets::Expired;
use crate::snapshot::live::{self, failed};
use clap_complete::ArgValueCompleter;
use host::Host;
use host::linux::Linux;
use model::error::{CliResult, Exit};
use model::role::types::Timestamp;
use model::text::output::DRY_RUN;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::Instant;
use time::OffsetDateTime;

#[derive(clap::Args)]
pub struct Fetch {
    #[command(flatten)]
    inputs: Inputs,
    /// The node to download from [default: the first etcd member that has quorum]
    #[arg(long, value_name = "NAME", add = ArgValueCompleter::new(completion::nodes))]
    node: Option<String>,
    /// Download this stored snapshot into a new directory instead; this works without quorum and without the secrets file
    #[arg(long, value_name = "NODE:NAME", conflicts_with = "node", requires = "out", value_parser = stored_name)]
    from: Option<(String, String)>,
    #[command(flatten)]
    credential: CredentialFlag,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Find the snapshot or the etcd member, but download nothing
    #[arg(long)]
    dry_run: bool,
    /// The file or, with --from, the directory to create; an earlier snapshot in that file is renamed [default: CLUSTER-TIME.db]
    out: Option<PathBuf>,
}

fn stored_name(text: &str) -> Result<(String, String), &'static str> {
    let (node, name) =
        text.split_once(':').ok_or("expected NODE:latest, or NODE:NAME from `kindling snapshot list`")?;
    Ok((node.into(), name.into()))
}

impl Fetch {
    pub fn run(self, cx: &Context) -> CliResult {
        let Self { inputs, node, from, credential, json, dry_run, out } = self;
        if let Some(((node, snapshot), out)) = from.zip(out.clone()) {
            return StoredSnapshot { node, snapshot, out, dry_run }
                .run(&credential.connect(&inputs.cluster_file)?, json);
        }
        let is_snapshot = |path: &Path| Linux::default().has_valid_checksum(path).unwrap_or(false);
        let remedy =
            "the file is not a snapshot: specify a different output file, or remove the existing file";
        let output = |cluster: &Cluster| {
            Output::new(out.clone().unwrap_or_else(|| default_name(cluster)), is_snapshot, remedy)
        };
        let (output, (name, stream)) = if credential.replaces(&inputs.secrets_file, &inputs.secrets(cx)?) {
            let fleet = credential.connect(&inputs.cluster_file)?;
            (output(&fleet.cluster)?, live::open_by_node_api(&fleet, node.as_slice())?)
        } else {
            let (cluster, secrets) = inputs.load(cx, Expired::All)?;
            (output(&cluster)?, live::open(&cluster, &secrets, node.as_slice())?)
        };
        let (out, previous) = (&output.path, output.previous.as_ref().map(|it| it.to_string_lossy()));
        let print = |bytes: Option<u64>, text: String| {
            let value = json!({ "version": 1, "dry_run": dry_run, "path": out.to_string_lossy(), "previous": previous, "node": name, "bytes": bytes });
            Console { json }.result(&value, text);
        };
        if dry_run {
            print(None, format!("would download a snapshot from {name} to {}\n{DRY_RUN}", out.display()));
            return Ok(Exit::Done);
        }
        let begun = Instant::now();
        let mut bytes = 0;
        output.write(|file| live::save(stream, file).map(|size| bytes = size)).map_err(failed)?;
        print(
            Some(bytes),
            format!(
                "{}: downloaded {} MiB from {name} in {} s; the snapshot contains all of the cluster's Secrets",
                out.display(),
                bytes >> 20,
                begun.elapsed().as_secs()
            ),
        );
        Ok(Exit::Done)
    }
}

fn default_name(cluster: &Cluster) -> PathBuf {
    format!("{}-{}.db", cluster.name, Timestamp(OffsetDateTime::now_utc()).in_a_name()).into()
}
