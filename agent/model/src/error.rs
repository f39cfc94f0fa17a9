//! Defines the exit codes, and turns the error of any command into text and an exit code.

use crate::pki::PkiError;
use crate::text::input::Report;

/// The exit codes of all commands, as `kindling --help` documents them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    Done,
    /// The command failed, and a retry may succeed.
    Failed,
    /// The command line is invalid.
    Usage,
    /// The agent or the upgrade has not finished yet.
    Running,
    /// `kindling status`: the agent has never run on this host.
    NeverRan,
    /// `kindling apply --dry-run`: the cluster differs from the cluster file.
    Differs,
    /// A file is invalid, or a requirement is not met (EX_CONFIG in sysexits.h). The operator must fix the cause, so
    /// the unit does not retry.
    Config,
    /// `kindling up` was interrupted by Ctrl-C.
    Interrupted,
    /// `kindling-slot`: this signal killed a command that writes the slot.
    Killed(u8),
}

impl Exit {
    pub fn code(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Failed => 1,
            Self::Usage => 2,
            Self::Running => 3,
            Self::NeverRan => 4,
            Self::Differs => 5,
            Self::Config => 78,
            // As in a shell, a signal results in 128 plus its number.
            Self::Interrupted => 130,
            Self::Killed(signal) => signal.saturating_add(128),
        }
    }
}

/// An error that an operator reads. Its `Display` text is the cause.
pub trait Diagnostic: std::error::Error {
    /// What the operator should do next.
    fn remedy(&self) -> Option<String>;

    /// The exit code of a command that fails with this error.
    fn exit(&self) -> Exit;

    /// The cause, followed by the remedy on a second line.
    fn with_remedy(&self) -> String {
        match self.remedy().filter(|remedy| !remedy.is_empty()) {
            Some(remedy) => format!("{self}\n  remedy: {remedy}"),
            None => self.to_string(),
        }
    }
}

impl Diagnostic for PkiError {
    fn remedy(&self) -> Option<String> {
        None
    }

    fn exit(&self) -> Exit {
        Exit::Config
    }
}

/// What every command returns. `Ok` with a non-zero code means that the command has printed its result, and the result
/// is bad: an unhealthy cluster, for example.
pub type CliResult = Result<Exit, CliError>;

/// The error that ends a command.
#[derive(Debug)]
pub enum CliError {
    Failed(Box<dyn Diagnostic>),
    /// Every error in the input files, each with its position and remedy.
    InvalidFiles(Vec<Report>),
}

impl CliError {
    /// Creates an error that no caller needs to tell from others.
    pub fn new(exit: Exit, cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Message { exit, cause: cause.into(), remedy: remedy.into() }.into()
    }

    /// Returns the text of the error, for a command that continues after it.
    pub fn cause(&self) -> String {
        match self {
            Self::Failed(error) => error.to_string(),
            Self::InvalidFiles(reports) => reports.iter().map(Report::to_string).collect(),
        }
    }

    /// Returns the error as `--json` prints it.
    pub fn json(&self) -> serde_json::Value {
        let (exit, remedy, problems) = match self {
            Self::Failed(error) => (error.exit(), error.remedy(), Vec::new()),
            Self::InvalidFiles(reports) => {
                (Exit::Config, None, reports.iter().flat_map(Report::records).collect())
            }
        };
        let error = serde_json::json!({ "cause": self.cause(), "remedy": remedy, "problems": problems });
        serde_json::json!({ "version": 1, "state": "failed", "exit_code": exit.code(), "error": error })
    }

    /// Prints the error on standard error, and returns the exit code.
    pub fn report(&self, program: &str) -> Exit {
        match self {
            Self::Failed(error) => {
                eprintln!("{program}: {}", error.with_remedy());
                error.exit()
            }
            Self::InvalidFiles(reports) => {
                reports.iter().for_each(|report| eprintln!("{report}"));
                Exit::Config
            }
        }
    }
}

impl<E: Diagnostic + 'static> From<E> for CliError {
    fn from(error: E) -> Self {
        Self::Failed(Box::new(error))
    }
}

impl From<Report> for CliError {
    fn from(report: Report) -> Self {
        Self::InvalidFiles(vec![report])
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
struct Message {
    exit: Exit,
    cause: String,
    remedy: String,
}

impl Diagnostic for Message {
    fn remedy(&self) -> Option<String> {
        Some(self.remedy.clone())
    }

    fn exit(&self) -> Exit {
        self.exit
    }
}
