//! Implements `kindling doctor`, which checks the workstation and installs nothing.

mod check;
mod hypervisor;
mod local;

use serde_json::json;

use crate::commands::flags::ClusterFile;
use crate::commands::flags::Context;
use crate::commands::image::flags::Table;
use crate::image::Scripts;
use check::{Check, State};
use model::error::{CliError, CliResult, Exit};
use model::role::NEWEST_MINOR;

/// The space for a first bake. The cache's figure includes the output, which is usually on the same file system.
const CACHE_GIB: u64 = 12;
const OUTPUT_GIB: u64 = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Task {
    Bake,
    Up,
    Deploy,
}

#[derive(clap::Args)]
pub struct Options {
    /// Check only the requirements of this task
    #[arg(value_enum)]
    task: Option<Task>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    file: ClusterFile,
    #[command(flatten)]
    sources: Table<false>,
}

impl Options {
    pub fn run(&self, cx: &Context) -> CliResult {
        let includes = |task| self.task.is_none_or(|it| it == task);
        let mut checks = if includes(Task::Bake) { self.bake_checks(cx)? } else { Vec::new() };
        if includes(Task::Up) {
            checks.extend(local::checks());
        }
        if includes(Task::Deploy) {
            checks.extend(hypervisor::checks(self.file.path(), self.task.is_some())?);
        }
        let is_ready = checks.iter().all(|check| check.state != State::Error);
        if self.json {
            println!("{:#}", json!({ "version": 1, "ready": is_ready, "checks": checks }));
        } else {
            for Check { id, state, message, remedy } in &checks {
                println!("{:<8} {id:<17} {message}", json!(state).as_str().unwrap_or_default());
                remedy.iter().for_each(|remedy| println!("{:<26} remedy: {remedy}", ""));
            }
        }
        Ok(if is_ready { Exit::Done } else { Exit::Config })
    }

    fn bake_checks(&self, cx: &Context) -> Result<Vec<Check>, CliError> {
        let (mut variables, cache) = (self.sources.variables(&self.file)?, self.sources.cache()?);
        if variables["KUBERNETES_VERSION"].is_empty() && variables["KUBERNETES_DIR"].is_empty() {
            variables.insert("KUBERNETES_VERSION".into(), format!("1.{NEWEST_MINOR}.0"));
        }
        let mut checks = vec![
            Check::disk("bake.cache", &cache, CACHE_GIB, "--cache"),
            Check::disk("bake.output", &self.sources.out(), OUTPUT_GIB, "--out"),
        ];
        match Scripts::unpack(cx.image_sources, &cache)
            .and_then(|it| it.run("bake", &["--doctor"], &variables))
        {
            Ok(Some(lines)) => checks.extend(lines.lines().map(parse)),
            Ok(None) => checks.push(Check::new(
                "bake.options",
                State::Error,
                "the bake's checks have stopped early",
                "correct the error that is printed above",
            )),
            Err(CliError::Failed(error)) => checks.push(Check::new(
                "bake.scripts",
                State::Error,
                error.to_string(),
                error.remedy().unwrap_or_default(),
            )),
            Err(error) => return Err(error),
        }
        Ok(checks)
    }
}

/// Parses a line of image/steps/doctor.sh.
fn parse(line: &str) -> Check {
    let mut fields = line.split('\t');
    let [id, state, message, remedy] = std::array::from_fn(|_| fields.next().unwrap_or_default());
    let state = match state {
        "ok" => State::Ok,
        "warning" => State::Warning,
        _ => State::Error,
    };
    Check::new(&format!("bake.{id}"), state, message, remedy)
}
