//! Implements `kindling report`.

use std::path::{Path, PathBuf};

use super::flags::{CredentialFlag, LocalCluster};
use crate::console;
use crate::local::Running;
use crate::report::{Align, Document, Shape, page, read, svg};
use host::atomic;
use model::error::Diagnostic;
use model::error::{CliError, CliResult, Exit};
use model::status::LocalRecord;

#[derive(Debug, clap::Args)]
pub struct Options {
    /// Status files (`kindling status --json`), serial logs, or one `kindling report --json` [default: the cluster of `kindling up`, or else the node API]
    files: Vec<PathBuf>,
    #[command(flatten)]
    local: LocalCluster,
    #[command(flatten)]
    credential: CredentialFlag,
    /// The file to write, NAME.html or NAME.svg; may be repeated [default: report.html]
    #[arg(long, value_name = "FILE")]
    out: Vec<PathBuf>,
    /// Print the collected records as JSON, and write only the files that --out specifies
    #[arg(long)]
    json: bool,
    /// Align the nodes' timelines by their clocks, or by the moment of their boot
    #[arg(long, value_enum, default_value_t = Align::Clock)]
    align: Align,
    /// Read the records, but write no file
    #[arg(long)]
    dry_run: bool,
}

pub fn report(options: &Options) -> CliResult {
    let LocalCluster { file, state } = &options.local;
    options.local.warn_if_unused_file_is_missing();
    if file.is_given() && state.is_none() && !options.files.is_empty() {
        file.load_optional()?;
        console::warn(
            "--cluster has no effect if files are specified; add --state to include a local cluster",
        );
    }
    let has_state = state.is_some() || options.files.is_empty();
    let state = has_state.then(|| crate::local::state_directory(state.clone(), file.path())).transpose()?;
    let is_local = options.local.state.is_some()
        || state.as_ref().is_none_or(|it| it.exists() && !options.credential.is_given());
    let document = if !is_local && options.credential.is_available(file) {
        crate::report::from_nodes(&options.credential.connect(file)?, options.align)?
    } else {
        read(&options.files, state.as_deref().map(local_records).transpose()?, options.align)?
    };
    if options.json {
        println!("{}", serde_json::to_string_pretty(&document).expect("the report is serializable as JSON"));
    }
    let mut out = options.out.clone();
    if out.is_empty() && !options.json {
        out.push("report.html".into());
    }
    for path in &out {
        if !options.dry_run {
            write(&document, path).map_err(|error| {
                let cause = format!("cannot write {}: {error}", path.display());
                CliError::new(Exit::Failed, cause, "specify a writable path with --out")
            })?;
        }
        if !options.json {
            println!("{} {}", if options.dry_run { "would write" } else { "wrote" }, path.display());
        }
    }
    if !options.json {
        println!("{}", document.headline());
    }
    Ok(Exit::Done)
}

fn write(document: &Document, path: &Path) -> std::io::Result<()> {
    let picture = path.extension().is_some_and(|e| e == "svg");
    let text = if picture { svg(document, Shape::Wide) } else { page(document) };
    std::fs::create_dir_all(atomic::directory_of(path))?;
    atomic::write(path, text.as_bytes(), 0o644)
}

fn local_records(state: &Path) -> Result<(String, Vec<LocalRecord>), CliError> {
    let running = Running::open(state, None).map_err(|error| {
        let remedy = error.remedy().map(|remedy| {
            format!("{remedy}; for nodes that `kindling up` did not start, pass --credential, or each node's serial log as a file")
        });
        CliError::new(Exit::Config, error.to_string(), remedy.unwrap_or_default())
    })?;
    Ok((running.cluster().to_owned(), running.records()))
}
