//! Reports all preflight findings together, before any step changes the node.

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::identity;
use host::error::StepError;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub message: String,
    pub remedy: String,
    pub weight: Severity,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    /// A problem that is reported but does not fail the preflight step.
    Warning,
    /// A transient error, which may clear without intervention. The step is retried.
    Transient,
    /// A permanent error, which an operator must fix.
    Permanent,
}

/// The step that reports the preflight warnings and errors. It holds the problems that
/// [`crate::bootstrap::preflight::check`] found on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Preflight(pub Vec<Finding>);

impl Reconcile for Preflight {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        // Report an identity mismatch alone. If the seed belongs to another cluster, the remedies of the other
        // findings would mislead.
        identity::check(cx.host, cx.spec)?;
        let (warnings, errors): (Vec<_>, Vec<_>) = self.0.iter().partition(|f| f.weight == Severity::Warning);
        for warning in &warnings {
            (cx.working)(&format!("warning: {}", warning.message));
        }
        if errors.is_empty() {
            let remark = (!warnings.is_empty())
                .then(|| warnings.iter().map(|f| f.message.clone()).collect::<Vec<_>>().join("; "));
            return Ok(CheckResult::Matches(remark));
        }
        let list = |text: fn(&Finding) -> &String| {
            let mut texts: Vec<&str> = errors.iter().map(|finding| text(finding).as_str()).collect();
            // Findings of the same kind are adjacent and share a remedy, so `dedup` removes the repeats.
            texts.dedup();
            texts.join("; ")
        };
        Err(StepError {
            cause: list(|f| &f.message),
            remedy: list(|f| &f.remedy),
            retry: errors.iter().all(|f| f.weight == Severity::Transient),
        })
    }

    fn act(&self, _: &mut Context<'_>) -> Result<Option<String>, StepError> {
        Ok(None)
    }
}
