//! Completion of the command line.

use clap_complete::env::{Bash, CompleteEnv, EnvCompleter, Fish, Zsh};
use model::error::{CliError, CliResult, Exit};
use model::print;

/// The variable by which a shell asks this binary for completions. Other programs may have set clap's own, `COMPLETE`.
const VARIABLE: &str = "KINDLING_COMPLETE";

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub enum Shell {
    Bash,
    Zsh,
    Fish,
}

/// Answers a shell that asks for completions, and does not return then.
pub fn complete(command: impl Fn() -> clap::Command) {
    CompleteEnv::with_factory(command).var(VARIABLE).complete();
}

/// `kindling completions`: the script that makes a shell ask [`complete`]. It calls the `kindling` on the PATH.
pub fn completions(shell: Shell) -> CliResult {
    let completer: &dyn EnvCompleter = match shell {
        Shell::Bash => &Bash,
        Shell::Zsh => &Zsh,
        Shell::Fish => &Fish,
    };
    let mut script = Vec::new();
    completer.write_registration(VARIABLE, "kindling", "kindling", "kindling", &mut script).map_err(
        |error| CliError::new(Exit::Failed, format!("cannot generate the completion script: {error}"), ""),
    )?;
    print!("{}", String::from_utf8_lossy(&script));
    Ok(Exit::Done)
}
