//! Pins the preloaded container images, and starts importing any new image archives (.tar files) that the operator put
//! in /var/lib/kindling/images.

use std::path::Path;

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::images::{PIN, label, new_archives, unpinned};
use crate::system::systemd;
use host::error::StepError;
use host::{Command, Host, read_text};
use model::paths::IMPORT_BEGUN;
use model::paths::unit::IMPORT;

fn is_importing(host: &dyn Host) -> bool {
    systemd::is_active(host, IMPORT)
}

/// The step that pins the preloaded container images to protect them from garbage collection. The step also starts a
/// background import of any container image archives that have not been imported yet. It does not wait for the import.
#[derive(Debug, Clone, PartialEq)]
pub struct Images;

impl Reconcile for Images {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let (unpinned, mut missing) = unpinned(cx.host)?;
        // An update gives a node only the images of its role.
        missing.retain(|name| crate::system::images::is_for_role(cx.spec, name));
        let archives = new_archives(cx.host)?;
        let begun = read_text(cx.host, IMPORT_BEGUN)?.unwrap_or_default();
        let new: Vec<String> =
            archives.iter().filter(|name| !begun.lines().any(|line| line == *name)).cloned().collect();
        if !unpinned.is_empty() || !new.is_empty() {
            return Ok(CheckResult::Differs(unpinned.into_iter().chain(new).collect::<Vec<_>>().join(", ")));
        }
        if !archives.is_empty() {
            let archives = archives.join(", ");
            return Ok(CheckResult::Matches(Some(if is_importing(cx.host) {
                format!("importing {archives} in the background")
            } else {
                format!(
                    "warning: failed to import {archives}; reboot to retry; to see the cause, run `kindling node logs {} --unit {IMPORT}`",
                    cx.spec.name
                )
            })));
        }
        // A missing image is not an error, because it can still be pulled. kubeadm reports an unreachable registry.
        let remark = (!missing.is_empty())
            .then(|| format!("preloaded images missing from the image store: {}", missing.join(", ")));
        Ok(CheckResult::Matches(remark))
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let (unpinned, _) = unpinned(cx.host)?;
        for name in unpinned {
            label(cx.host, &name, PIN)?;
        }
        let archives = new_archives(cx.host)?;
        if archives.is_empty() {
            return Ok(None);
        }
        // Record the archives before the import starts, so that a failing import does not block the node's
        // bootstrap.
        let begun = archives.iter().map(|name| format!("{name}\n")).collect::<String>();
        cx.host
            .write(Path::new(IMPORT_BEGUN), begun.as_bytes(), 0o644)
            .map_err(|e| StepError::file("write", Path::new(IMPORT_BEGUN), &e))?;
        // An import that an earlier run started keeps running and picks up the new archives.
        if !is_importing(cx.host) {
            cx.host.run(&Command::new(
                "systemd-run",
                [
                    &format!("--unit={IMPORT}"),
                    "--collect",
                    "--quiet",
                    "--property=Nice=10",
                    "/usr/bin/kindling",
                    "import-images",
                ],
            ))?;
        }
        Ok(Some(format!("importing {} in the background", archives.join(", "))))
    }
}
