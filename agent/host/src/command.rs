//! A program that is run with a deadline, and how it fails.

use std::fmt;
use std::io;
use std::time::Duration;

use crate::error_summary::error_summary;

/// A command with a deadline. Secrets never stand in `args`: every user of the machine can read them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    pub program: String,
    pub args: Vec<String>,
    pub timeout: Duration,
    /// Whether it changes nothing. The fake host counts and refuses effects, not queries.
    pub query: bool,
    /// If set, [`crate::Host::run_watched`] pauses the command during each call of its callback, for at most this long.
    pub max_pause: Option<Duration>,
}

impl Command {
    pub fn new<S: Into<String>>(program: &str, args: impl IntoIterator<Item = S>) -> Self {
        Self {
            program: program.to_owned(),
            args: args.into_iter().map(Into::into).collect(),
            timeout: Duration::from_secs(60),
            query: false,
            max_pause: None,
        }
    }

    pub fn query<S: Into<String>>(program: &str, args: impl IntoIterator<Item = S>) -> Self {
        Self { query: true, ..Self::new(program, args) }
    }

    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    pub fn max_pause(mut self, limit: Duration) -> Self {
        self.max_pause = Some(limit);
        self
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.program)?;
        for arg in &self.args {
            write!(f, " {arg}")?;
        }
        Ok(())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Output {
    pub stdout: String,
    pub stderr: String,
}

#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    #[error("cannot start `{command}`: {source}")]
    Start { command: String, source: io::Error },
    #[error("`{command}` timed out after {} s{}", seconds, tail(.output))]
    Timeout { command: String, seconds: u64, output: Output },
    #[error("`{command}` was killed{}", tail(.output))]
    Ended { command: String, output: Output },
    #[error("`{command}` failed ({status}){}", tail(.output))]
    Failed { command: String, status: String, output: Output },
}

impl CommandError {
    pub fn output(&self) -> Option<&Output> {
        match self {
            Self::Start { .. } => None,
            Self::Timeout { output, .. } | Self::Ended { output, .. } | Self::Failed { output, .. } => {
                Some(output)
            }
        }
    }
}

/// The error that a failed command printed, behind a colon; empty where there is none.
fn tail(output: &Output) -> String {
    let said = output.error_summary();
    if said.is_empty() { said } else { format!(": {said}") }
}

impl Output {
    /// Returns the error in what the command printed, without warnings and progress.
    pub fn error_summary(&self) -> String {
        error_summary(&self.stdout, &self.stderr)
    }
}
