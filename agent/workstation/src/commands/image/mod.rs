//! Implements `kindling image build`, which runs the same scripts as `make image` and `make ova`.

pub mod flags;

use serde_json::json;

use crate::commands::flags::ClusterFile;
use crate::commands::flags::Context;
use crate::image::Scripts;
use model::error::{CliError, CliResult, Exit};
use model::text::output::DRY_RUN;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Bake the node image for the cluster file, or for the flags alone; needs root
    #[command(
        after_help = "Separate the items of a LIST with commas or spaces. To keep a password off the command line, pass a URL in \
        a variable instead, such as KINDLING_MIRROR for --mirror."
    )]
    Build(Box<BuildOptions>),
}

#[derive(clap::Args)]
pub struct BuildOptions {
    #[command(flatten)]
    file: ClusterFile,
    #[command(flatten)]
    table: flags::Table<true>,
    /// Also package the disk for vSphere, as kindling.ova [default: if the cluster file is for vSphere]
    #[arg(long, conflicts_with = "tree-only")]
    ova: bool,
    /// Check the options and print the image's version; write only to the cache
    #[arg(long)]
    dry_run: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Command {
    pub fn run(self, cx: &Context) -> CliResult {
        let Self::Build(options) = self;
        let BuildOptions { file, table, ova, dry_run, json } = *options;
        let (variables, out) = (table.variables(&file)?, table.out());
        let is_for_vsphere = || file.load_optional().ok().flatten().is_some_and(|it| it.vsphere.is_some());
        let ova = ova || (variables.get("TREE_ONLY").is_none_or(String::is_empty) && is_for_vsphere());
        let scripts = Scripts::unpack(cx.image_sources, &table.cache()?)?;
        let Some(mut version) = scripts.run("bake", &["--dry-run"], &variables)? else {
            return Ok(Exit::Config);
        };
        if !dry_run {
            for name in ["bake"].into_iter().chain(ova.then_some("ova")) {
                if scripts.run(name, &[], &variables)?.is_none() {
                    return Ok(Exit::Failed);
                }
            }
            // --refresh changes the version during the bake.
            version = std::fs::read_to_string(out.join("version")).map_err(|error| {
                CliError::new(
                    Exit::Failed,
                    format!("cannot read the image's version in {}: {error}", out.display()),
                    "run the command again",
                )
            })?;
        }
        if json {
            println!(
                "{:#}",
                json!({ "version": 1, "image": version.trim(), "directory": out, "dry_run": dry_run })
            );
        } else if dry_run {
            println!("would bake version {} into {}\n{DRY_RUN}", version.trim(), out.display());
        }
        Ok(Exit::Done)
    }
}
