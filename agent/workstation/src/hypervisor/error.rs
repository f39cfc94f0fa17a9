//! The errors of a hypervisor.

use serde::Serialize;

use model::error::{Diagnostic, Exit};

/// A cause with its remedy. Neither contains a secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Problem {
    pub cause: String,
    pub remedy: String,
}

impl Problem {
    pub fn new(cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { cause: cause.into(), remedy: remedy.into() }
    }
}

#[derive(Debug, Clone, thiserror::Error)]
pub enum HypervisorError {
    /// The tool is not installed or too old, or no address or login is configured.
    #[error("{}", .0.cause)]
    NotConfigured(Problem),
    /// A call failed or timed out. It may still have taken effect.
    #[error("{}", .0.cause)]
    Failed(Problem),
    /// The reasons why nothing was changed.
    #[error("{}", list(.0, "nothing was changed"))]
    Refused(Vec<Problem>),
    /// The failures of steps that ran in parallel.
    #[error("{}", list(.0, "run the command again to continue"))]
    Incomplete(Vec<Problem>),
}

impl HypervisorError {
    pub fn failed(cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::Failed(Problem::new(cause, remedy))
    }

    pub fn not_configured(cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::NotConfigured(Problem::new(cause, remedy))
    }

    pub fn into_problems(self) -> Vec<Problem> {
        match self {
            Self::NotConfigured(problem) | Self::Failed(problem) => vec![problem],
            Self::Refused(problems) | Self::Incomplete(problems) => problems,
        }
    }
}

fn list(problems: &[Problem], outcome: &str) -> String {
    if let [problem] = problems {
        let cause = &problem.cause;
        return if cause.contains(outcome) { cause.clone() } else { format!("{cause}; {outcome}") };
    }
    let lines = problems.iter().map(|it| format!("\n- {}\n  remedy: {}", it.cause, it.remedy));
    format!("{} errors; {outcome}:{}", problems.len(), String::from_iter(lines))
}

impl Diagnostic for HypervisorError {
    fn remedy(&self) -> Option<String> {
        match self {
            Self::NotConfigured(problem) | Self::Failed(problem) => Some(problem.remedy.clone()),
            Self::Refused(problems) | Self::Incomplete(problems) => match &problems[..] {
                [problem] => Some(problem.remedy.clone()),
                _ => None,
            },
        }
    }

    fn exit(&self) -> Exit {
        match self {
            Self::NotConfigured(_) | Self::Refused(_) => Exit::Config,
            Self::Failed(_) | Self::Incomplete(_) => Exit::Failed,
        }
    }
}
