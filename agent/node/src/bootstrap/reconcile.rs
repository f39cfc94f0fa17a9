//! The work of a step's action: look, then act.

use host::Host;
use host::error::StepError;
use model::file_spec::FileSpec;
use model::role::NodeSpec;

/// What an action may use: the host, the spec, and what is known of its own earlier runs.
pub struct Context<'a> {
    pub host: &'a dyn Host,
    pub spec: &'a NodeSpec,
    /// The step completed on this machine before.
    pub completed: bool,
    /// The step began on this machine before and did not complete: what matches may be half of it.
    pub interrupted: bool,
    /// Reports what is waited for.
    pub waiting: &'a mut dyn FnMut(&str),
    /// Reports what the step does itself.
    pub working: &'a mut dyn FnMut(&str),
}

/// The result of a look at the host.
#[derive(Debug, PartialEq, Eq)]
pub enum CheckResult {
    /// Nothing to do, with a remark.
    Matches(Option<String>),
    /// What differs.
    Differs(String),
}

impl CheckResult {
    pub fn matches() -> Self {
        Self::Matches(None)
    }

    /// Nothing to do where nothing is listed.
    pub fn differing(list: &[String]) -> Self {
        if list.is_empty() { Self::matches() } else { Self::Differs(list.join(", ")) }
    }
}

pub trait Reconcile {
    /// Compares the host with what the action wants; changes nothing.
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError>;

    /// Does what [`Reconcile::check`] found missing, and may be interrupted anywhere. Returns a remark.
    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError>;

    /// Whether the action only waits for others: then it cannot be interrupted, and its result is not checked again.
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
