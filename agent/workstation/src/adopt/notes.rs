//! Collects the settings that are not carried over, and the reasons to refuse the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;

use model::error::{CliError, Exit};
use model::text::hidden::shown;

/// The remedy if the cluster cannot be changed to suit Kindling.
pub const NEW_CLUSTER: &str = "leave this cluster as it is, create a new one, and move the workloads";
/// If more nodes than this have the same note, one note lists them.
const MAX_REPEATED_NOTES: usize = 3;

/// No text quotes the content of a file.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Note {
    pub about: String,
    pub cause: String,
    pub remedy: String,
    /// The nodes that `*` in `about` stands for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
}

#[derive(Debug, Default)]
pub struct Notes {
    omitted: Vec<Note>,
    refusals: Vec<Note>,
    seen: BTreeSet<Note>,
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "  {}: {}\n    remedy: {}", self.about, self.cause, self.remedy)
    }
}

impl Note {
    /// Splits `nodes.NAME.KEY` into the node's name, and this note for any node.
    fn for_any_node(&self) -> Option<(&str, Self)> {
        let rest = self.about.strip_prefix("nodes.")?;
        let end =
            [".labels.", ".kubelet", ".taints", ".address"].iter().filter_map(|key| rest.find(key)).min()?;
        Some((&rest[..end], Self { about: format!("nodes.*{}", &rest[end..]), ..self.clone() }))
    }
}

/// Replaces the notes that many nodes share by one each.
fn grouped(notes: Vec<Note>) -> Vec<Note> {
    let mut groups = BTreeMap::<Note, Vec<String>>::new();
    for (node, note) in notes.iter().filter_map(Note::for_any_node) {
        groups.entry(note).or_default().push(node.into());
    }
    let replace = |note: Note| match note
        .for_any_node()
        .map(|(node, shared)| (node, &groups[&shared], shared))
    {
        Some((node, nodes, shared)) if nodes.len() > MAX_REPEATED_NOTES => (nodes[0] == node).then(|| Note {
            cause: format!("{} (on {node} and {} other nodes)", shared.cause, nodes.len() - 1),
            nodes: nodes.clone(),
            ..shared
        }),
        _ => Some(note),
    };
    notes.into_iter().filter_map(replace).collect()
}

impl Notes {
    /// Records a setting that the new nodes will not have.
    pub fn omit(&mut self, about: &str, cause: &str, remedy: &str) {
        self.omit_unless(false, about, cause, remedy);
    }

    pub fn refuse(&mut self, about: &str, cause: &str, remedy: &str) {
        self.omit_unless(true, about, cause, remedy);
    }

    /// Refuses the cluster if it cannot work without the setting.
    pub fn omit_unless(&mut self, is_essential: bool, about: &str, cause: &str, remedy: &str) {
        let note =
            Note { about: shown(about), cause: shown(cause), remedy: shown(remedy), nodes: Vec::new() };
        if self.seen.insert(note.clone()) {
            if is_essential { &mut self.refusals } else { &mut self.omitted }.push(note);
        }
    }

    pub fn refused_subjects(&self) -> Vec<String> {
        self.refusals.iter().map(|it| it.about.clone()).collect()
    }

    pub fn has_refusals(&self) -> bool {
        !self.refusals.is_empty()
    }

    /// Returns the settings that are not carried over, unless there is a refusal.
    pub fn result(&self) -> Result<Vec<Note>, CliError> {
        if self.refusals.is_empty() {
            return Ok(grouped(self.omitted.clone()));
        }
        let reasons =
            String::from_iter(grouped(self.refusals.clone()).iter().map(|note| format!("\n{note}")));
        let cause = format!("cannot adopt this cluster safely; nothing was written:{reasons}");
        Err(CliError::new(Exit::Config, cause, "follow the remedies above, then run `kindling adopt` again"))
    }
}
