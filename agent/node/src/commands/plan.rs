//! Implements `kindling plan`, which prints the bootstrap steps without running them.

use std::path::Path;

use serde_json::{Value, json};

use super::support::require_node;
use crate::bootstrap::plan::plan;
use crate::bootstrap::steps::{Action, Step};
use crate::system::facts::{Facts, facts_error};
use crate::system::identity;
use host::linux::Linux;
use host::role_file::load_here;
use model::error::{CliResult, Exit};
use model::file_spec::FileSpec;
use model::role::{NodeSpec, emulated};

#[derive(clap::Args)]
#[group(id = "plan-options")]
pub struct Options {
    /// Omit the content of the files
    #[arg(long)]
    short: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Options {
    pub const SHORT: Self = Self { short: true, json: false };
}

/// Prints every bootstrap step, with the commands that it runs and the files that it writes. If a file contains
/// secrets, prints the file's line count instead of its content.
pub fn print_plan(spec: &NodeSpec, facts: &Facts, &Options { short, json }: &Options) {
    if json {
        let steps = Vec::from_iter(plan(spec, facts).iter().map(|step| describe(step, short)));
        let (node, role) = (&spec.name, spec.role_name());
        return println!(
            "{:#}",
            json!({ "version": 1, "cluster": spec.cluster, "node": node, "role": role, "steps": steps })
        );
    }
    println!("{} ({}) of cluster {}", spec.name, spec.role_name(), spec.cluster);
    for (n, step) in plan(spec, facts).iter().enumerate() {
        println!("\n{:>2}. {}: {}", n + 1, step.id, step.title);
        if let Action::Preflight(findings) = &step.action {
            for finding in &findings.0 {
                println!("    {:?}: {} (remedy: {})", finding.weight, finding.message, finding.remedy);
            }
        }
        for command in step.commands() {
            println!("    run   {command}");
        }
        for file in step.files() {
            let lines = file.content.lines().count();
            let secret = if file.secret { format!(" ({lines} lines with secrets)") } else { String::new() };
            println!("    write {} {:04o}{secret}", file.path.display(), file.mode);
            if short || file.secret {
                continue;
            }
            for line in file.content.lines() {
                println!("          {line}");
            }
        }
    }
}

fn describe(step: &Step, short: bool) -> Value {
    let file = |file: &FileSpec| {
        let content = (!short && !file.secret).then_some(&file.content);
        json!({ "path": file.path.to_string_lossy(), "mode": format!("{:04o}", file.mode), "secret": file.secret, "content": content })
    };
    let findings = if let Action::Preflight(findings) = &step.action { &findings.0[..] } else { &[] };
    let findings =
        Vec::from_iter(findings.iter().map(|it| json!({ "message": it.message, "remedy": it.remedy })));
    let files = Vec::from_iter(step.files().iter().map(|it| file(it)));
    json!({ "id": step.id, "title": step.title, "findings": findings, "commands": step.commands(), "files": files })
}

/// Prints the bootstrap steps that `kindling apply` would run on this node, based on its role file and the current
/// state of the host.
pub fn plan_here(role_file: &Path, options: &Options) -> CliResult {
    let host = Linux::default();
    require_node(&host, role_file, "on a workstation, run `kindling plan --node NAME`")?;
    let (spec, _) = load_here(role_file, &host)?;
    if let Err(error) = identity::check(&host, &spec) {
        eprintln!("kindling: warning: the preflight checks would fail: {error}");
    }
    let facts = Facts::gather(&spec, &host).map_err(facts_error)?;
    print_plan(&emulated::suit(spec, facts.emulated), &facts, options);
    Ok(Exit::Done)
}
