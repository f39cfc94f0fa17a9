//! Predicts which `write_files` entries reach the node (cloud-init's `cc_write_files.py`).

use std::path::Path;

use super::image::{self, Modules};
use super::owners::Owners;
use model::role::NodeSpec;
use model::text::hidden::shown;
use model::text::input::Severity;
use model::text::yaml::tree::Node;
use model::user_data::file;

/// Why the node does not get a file.
pub struct Loss {
    pub severity: Severity,
    pub cause: String,
    pub remedy: String,
    /// Whether cloud-init's module fails here, and skips its remaining files.
    stops: bool,
}

impl Loss {
    fn error(cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { severity: Severity::Error, cause: cause.into(), remedy: remedy.into(), stops: false }
    }

    fn stopping(cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { stops: true, ..Self::error(cause, remedy) }
    }
}

/// The state of the node when cloud-init writes the files.
pub struct Target<'a> {
    pub modules: &'a Modules,
    /// The image's accounts, and those that the user-data creates. Only deferred files can belong to the latter.
    pub owners: Owners,
    pub spec: Option<&'a NodeSpec>,
}

impl Target<'_> {
    /// Returns for each entry, in the order of the merged list, why the node does not get the file.
    pub fn losses<'n>(&self, entries: impl Iterator<Item = &'n Node>) -> Vec<Option<Loss>> {
        // The deferred files have their own module.
        let mut stopped_at: [Option<&str>; 2] = [None, None];
        let predict = |entry: &'n Node| {
            let is_deferred = file::is_deferred(entry);
            let stopped_at = &mut stopped_at[usize::from(is_deferred)];
            let skipped = stopped_at.map(|path| {
                Loss::error(format!("cloud-init has stopped at {}", shown(path)), "correct that entry")
            });
            let loss = self.loss(entry, is_deferred).or(skipped)?;
            *stopped_at = stopped_at.or(file::path(entry).filter(|_| loss.stops));
            Some(loss)
        };
        entries.map(predict).collect()
    }

    fn loss(&self, node: &Node, is_deferred: bool) -> Option<Loss> {
        let Some(path) = file::path(node) else {
            return Some(Loss::error("it has no `path`", "add the path"));
        };
        let owner = node.at(&["owner"]).unwrap_or_default();
        Some(if is_deferred && !self.modules.has("write_files_deferred") {
            let remedy = "add `write-files-deferred` to `cloud_init_modules`, after `users-groups`";
            Loss {
                severity: Severity::Warning,
                ..Loss::error("no enabled module writes deferred files", remedy)
            }
        } else if !image::is_writable(path) {
            Loss::stopping(
                "its directory is read-only",
                "choose a path in /etc, /var or /opt, or bake the file into the image",
            )
        } else if file::content(node).is_none() {
            Loss::stopping("its content does not match its `encoding`", "encode the content again")
        } else if let Some(missing) = self.owners.missing(owner) {
            Loss::stopping(
                format!("its `owner` is the {}, which the image does not have", shown(&missing)),
                "use `root:root`, or create the owner under `users` or `groups` and set `defer: true`",
            )
        } else if let Some(missing) = Owners::of_image().missing(owner).filter(|_| !is_deferred) {
            Loss::stopping(
                format!("its `owner` is the {}, which cloud-init creates only afterwards", shown(&missing)),
                "set `defer: true`",
            )
        } else {
            let keys = image::overwritten_by(self.spec?, Path::new(path))?;
            Loss::error(
                "the agent overwrites this file",
                format!("remove the entry, and use {keys} in the cluster file"),
            )
        })
    }
}
