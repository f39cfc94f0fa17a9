//! Formats the differences between the cluster file and the cluster.

use std::fmt;

use super::{Diff, NodeDiff};
use model::config::change::{Change, Class};
use model::text::hidden::shown;

/// Nodes with the same changes share one block. Errors are not included.
impl fmt::Display for Diff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut groups: Vec<(&NodeDiff, Vec<&str>)> = Vec::new();
        for node in &self.nodes {
            let is_same = |it: &NodeDiff| {
                (it.class, &it.changes, &it.actions) == (node.class, &node.changes, &node.actions)
            };
            match groups.iter_mut().find(|(first, _)| is_same(first)) {
                Some((_, names)) => names.push(&node.name),
                None => groups.push((node, vec![&node.name])),
            }
        }
        for (node, names) in groups {
            let actions = if node.actions.is_empty() {
                String::new()
            } else {
                format!(" ({})", shown(&node.actions.join(", ")))
            };
            block(f, &format!("{}: {}{actions}", names.join(", "), node.class), &node.changes)?;
        }
        if !self.cluster.is_empty() {
            block(f, "cluster:", &self.cluster)?;
        }
        for removal in &self.removals {
            writeln!(f, "remove: {}", shown(removal))?;
        }
        for name in &self.new_nodes {
            writeln!(f, "{name}: new: in the cluster file, but has not joined the cluster")?;
        }
        for name in self.missing_from_file.iter().map(|it| shown(&it.name)) {
            writeln!(
                f,
                "{name}: missing from the cluster file, and not removed. To remove the node, restore its line or its pool's count, and run `kindling node remove {name}`"
            )?;
        }
        self.notes.iter().try_for_each(|note| writeln!(f, "note: {}", shown(note)))
    }
}

fn block(f: &mut fmt::Formatter<'_>, heading: &str, changes: &[Change]) -> fmt::Result {
    writeln!(f, "{heading}")?;
    let width = changes.iter().map(|change| change.class.to_string().len()).max().unwrap_or(0);
    for change in changes {
        writeln!(f, "  {:width$}  {}", change.class, shown(&change.to_string()))?;
        if let Some(note) = &change.note {
            let label = if change.class == Class::NotPossible { "remedy" } else { "note" };
            writeln!(f, "  {:width$}  {label}: {}", "", shown(note))?;
        }
    }
    Ok(())
}
