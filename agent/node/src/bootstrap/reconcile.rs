//! Defines the interface that every step's action implements: check, then act.

use host::Host;
use host::error::StepError;
use model::file_spec::FileSpec;
use model::role::NodeSpec;

/// The inputs of an action: the host, the spec, and the outcome of the step's previous runs.
pub struct Context<'a> {
    pub host: &'a dyn Host,
    pub spec: &'a NodeSpec,
    /// Whether the step has completed on this node before.
    pub completed: bool,
    /// Whether the step started on this node before and did not complete. State that looks correct may be partial.
    pub interrupted: bool,
    /// Reports what the step is waiting for.
    pub waiting: &'a mut dyn FnMut(&str),
    /// Reports what the step is doing.
    pub working: &'a mut dyn FnMut(&str),
}

/// The result of comparing the host with the desired state.
#[derive(Debug, PartialEq, Eq)]
pub enum CheckResult {
    /// The host is in the desired state. Holds an optional message for the status.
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
    /// optional message for the status.
    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError>;

    /// Whether the action only waits and changes nothing. Such an action is never recorded as interrupted, and is not
    /// checked again after it runs.
    fn only_waits(&self) -> bool {
        false
    }

    /// The files that the action writes, for `kindling plan`.
    fn files(&self) -> Vec<&FileSpec> {
        Vec::new()
    }

    /// The commands that the action may run, for `kindling plan`.
    fn commands(&self) -> Vec<String> {
        Vec::new()
    }
}
