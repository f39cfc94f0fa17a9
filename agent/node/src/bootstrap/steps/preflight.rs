//! The findings of preflight in one report, before anything is changed.

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::identity;
use host::error::StepError;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub message: String,
    pub remedy: String,
    pub weight: Weight,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Weight {
    /// Reported, and passed over.
    Warning,
    /// May go away by itself.
    Passing,
    /// Stays until an operator changes something.
    Lasting,
}

/// The findings that [`crate::bootstrap::preflight::check`] makes from the facts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Preflight(pub Vec<Finding>);

impl Reconcile for Preflight {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        // Reported alone: for a seed of another cluster, the remedies of the other findings would mislead.
        identity::check(cx.host, cx.spec)?;
        let (warnings, errors): (Vec<_>, Vec<_>) = self.0.iter().partition(|f| f.weight == Weight::Warning);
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
            // Findings of one kind follow each other, and have one remedy.
            texts.dedup();
            texts.join("; ")
        };
        Err(StepError {
            cause: list(|f| &f.message),
            remedy: list(|f| &f.remedy),
            retry: errors.iter().all(|f| f.weight == Weight::Passing),
        })
    }

    fn act(&self, _: &mut Context<'_>) -> Result<Option<String>, StepError> {
        Ok(None)
    }
}
