//! Implements `kindling plan`, which prints the bootstrap steps without running them.

use std::path::Path;

use super::support::require_node;
use crate::bootstrap::plan::plan;
use crate::bootstrap::steps::Action;
use crate::system::facts::{Facts, facts_error};
use crate::system::identity;
use host::linux::Linux;
use host::role_file::load_here;
use model::error::{CliResult, Exit};
use model::role::{NodeSpec, emulated};

/// Prints every bootstrap step, with the commands that it runs and the files that it writes. If a file contains
/// secrets, prints the file's line count instead of its content.
pub fn print_plan(spec: &NodeSpec, facts: &Facts, short: bool) {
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

/// Prints the bootstrap steps that `kindling apply` would run on this node, based on its role file and the current
/// state of the host.
pub fn plan_here(role_file: &Path, short: bool) -> CliResult {
    let host = Linux::default();
    require_node(&host, role_file, "on a workstation, run `kindling plan --node NAME`")?;
    let (spec, _) = load_here(role_file, &host)?;
    if let Err(error) = identity::check(&host, &spec) {
        eprintln!("kindling: warning: the preflight checks would fail: {error}");
    }
    let facts = Facts::gather(&spec, &host).map_err(facts_error)?;
    print_plan(&emulated::suit(spec, facts.emulated), &facts, short);
    Ok(Exit::Done)
}
