//! Implements `kindling plan`, which prints the bootstrap steps without running them.

use std::path::Path;

use crate::bootstrap::plan::plan;
use crate::bootstrap::steps::Action;
use crate::system::facts::Facts;
use crate::system::identity;
use host::linux::Linux;
use host::role_file::load_here;
use model::role::{NodeSpec, emulated};
use model::status::exit;

/// Prints every step with its commands and files. For a file with secrets, prints the line count instead of
/// the content.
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

/// Prints the plan for this node, from its role file and its facts. Returns the exit code.
pub fn plan_here(role_file: &Path, short: bool) -> u8 {
    let spec = match load_here(role_file, &Linux::default()) {
        Ok((spec, _)) => spec,
        Err(report) => {
            eprintln!("{report}");
            return exit::CONFIG;
        }
    };
    if let Err(error) = identity::check(&Linux::default(), &spec) {
        eprintln!("kindling: warning: preflight would fail: {error}");
    }
    match Facts::gather(&spec, &Linux::default()) {
        Ok(facts) => {
            let spec = emulated::suit(spec, facts.emulated);
            print_plan(&spec, &facts, short);
            exit::DONE
        }
        Err(error) => {
            eprintln!("kindling: cannot gather facts about this node: {error}");
            exit::FAILED
        }
    }
}
