//! Defines the interface that every bootstrap step implements: check the host's state, then fix any differences.

use host::Host;
use host::error::StepError;
use model::file_spec::FileSpec;
use model::role::NodeSpec;

/// The inputs of a bootstrap step: the host, the node's spec, and the outcome of the step's previous runs.
pub struct Context<'a> {
    pub host: &'a dyn Host,
    pub spec: &'a NodeSpec,
    /// Whether the step has completed on this node before.
    pub completed: bool,
    /// Whether an earlier run of the step on this node was interrupted. If so, the step's changes may be incomplete
    /// even if the host appears to be in the desired state.
    pub interrupted: bool,
    /// Reports what the step is waiting for.
    pub waiting: &'a mut dyn FnMut(&str),
    /// Reports what the step is doing.
    pub working: &'a mut dyn FnMut(&str),
}

/// The result of comparing the host with the desired state.
#[derive(Debug, PartialEq, Eq)]
pub enum CheckResult {
    /// The host is in the desired state. Holds an optional message to show in the step's status.
    Matches(Option<String>),
    /// The host is not in the desired state. Holds a description of the difference.
    Differs(String),
}

impl CheckResult {
    pub fn matches() -> Self {
        Self::Matches(None)
    }

    /// Returns `Differs` with the listed differences, or `Matches` if the list is empty.
    pub fn differing(list: &[String]) -> Self {
        if list.is_empty() { Self::matches() } else { Self::Differs(list.join(", ")) }
    }
}

pub trait Reconcile {
    /// Compares the host with the desired state. Must not change anything.
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError>;

    /// Fixes the differences that [`Reconcile::check`] found. Must be safe to interrupt at any point. Returns an
    /// optional message to show in the step's status.
    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError>;

    /// Whether the step only waits and changes nothing. Such a step is never recorded as interrupted. Unlike other
    /// steps, it is not verified with a second call to [`Reconcile::check`] after it runs.
    fn only_waits(&self) -> bool {
        false
    }

    /// Returns the files that the step writes, so that `kindling plan` can show them.
    fn files(&self) -> Vec<&FileSpec> {
        Vec::new()
    }

    /// Returns the commands that the step may run, so that `kindling plan` can show them.
    fn commands(&self) -> Vec<String> {
        Vec::new()
    }
}
