//! Collects the settings that are not carried over, and the reasons to refuse the cluster.

use std::fmt;

use serde::Serialize;

use model::error::{CliError, Exit};
use model::text::hidden::shown;

/// No text quotes the content of a file.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Note {
    pub about: String,
    pub cause: String,
    pub remedy: String,
}

#[derive(Debug, Default)]
pub struct Notes {
    omitted: Vec<Note>,
    refusals: Vec<Note>,
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "  {}: {}\n    remedy: {}", self.about, self.cause, self.remedy)
    }
}

fn push(list: &mut Vec<Note>, about: &str, cause: &str, remedy: &str) {
    let note = Note { about: shown(about), cause: shown(cause), remedy: shown(remedy) };
    if !list.contains(&note) {
        list.push(note);
    }
}

impl Notes {
    /// Records a setting that the new nodes will not have.
    pub fn omit(&mut self, about: &str, cause: &str, remedy: &str) {
        push(&mut self.omitted, about, cause, remedy);
    }

    pub fn refuse(&mut self, about: &str, cause: &str, remedy: &str) {
        push(&mut self.refusals, about, cause, remedy);
    }

    /// Refuses the cluster if it cannot work without the setting.
    pub fn omit_unless(&mut self, is_essential: bool, about: &str, cause: &str, remedy: &str) {
        push(if is_essential { &mut self.refusals } else { &mut self.omitted }, about, cause, remedy);
    }

    pub fn refused_subjects(&self) -> Vec<String> {
        self.refusals.iter().map(|it| it.about.clone()).collect()
    }

    pub fn has_refusals(&self) -> bool {
        !self.refusals.is_empty()
    }

    /// Returns the settings that are not carried over, unless there is a refusal.
    pub fn into_result(self) -> Result<Vec<Note>, CliError> {
        if self.refusals.is_empty() {
            return Ok(self.omitted);
        }
        let reasons = String::from_iter(self.refusals.iter().map(|note| format!("\n{note}")));
        let cause = format!("cannot adopt this cluster safely; nothing was written:{reasons}");
        Err(CliError::new(
            Exit::Config,
            cause,
            "correct these in the existing cluster or on the command line, then run `kindling adopt` again",
        ))
    }
}
