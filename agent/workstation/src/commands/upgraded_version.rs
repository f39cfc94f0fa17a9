//! Brings `kubernetes` in the cluster file up to date after an upgrade or a rollback. Otherwise `apply` would be refused.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::flags::ClusterAccess;
use crate::client::rollout::session::Session;
use crate::console::{self, Console};
use crate::project::cluster_file::{Cluster, edit};
use host::{atomic, input_file};
use model::upgrade::{Plan, State};

/// Edits the file if `may_edit` is set, or else prints the edit. Does nothing unless the last rollout is a finished upgrade.
pub fn record(session: &Session, access: &ClusterAccess, cluster: Option<&Cluster>, may_edit: bool) {
    let Some((cluster, state)) = cluster.zip(session.upgrade_state().ok()) else { return };
    let plan = &state.upgrade_spec.plan;
    if state.state() == State::Done && plan.changes_image() && cluster.kubernetes != plan.kubernetes {
        // With only --kubeconfig, the file in the current directory may describe another cluster.
        let is_own =
            cluster.kubernetes == plan.from() && (access.kubeconfig.is_none() || access.file.is_given());
        update(session.console, access.file.path(), plan, may_edit && is_own);
    }
}

fn update(console: Console, path: &Path, plan: &Plan, may_edit: bool) {
    let (version, file) = (plan.kubernetes.to_string(), path.display());
    let edit = format!("set kubernetes = \"{version}\" in {file}");
    match may_edit.then(|| rewrite(path, &version)) {
        Some(Ok(())) => return console.print(edit),
        Some(Err(error)) => console::warn(format!("cannot edit {file}: {error}")),
        None => {}
    }
    console.print(format!("next: {edit}"));
}

fn rewrite(path: &Path, version: &str) -> io::Result<()> {
    let path = path.canonicalize()?;
    let metadata = fs::metadata(&path)?;
    if !metadata.is_file()
        || metadata.permissions().readonly()
        || metadata.uid() != nix::unistd::geteuid().as_raw()
    {
        return Err(io::Error::other("it is read-only, or belongs to another user"));
    }
    let text = edit::set_string(&input_file::read_text(&path)?, "kubernetes", version);
    let text = text.ok_or_else(|| io::Error::other("it has changed during the upgrade"))?;
    atomic::write(&path, text.as_bytes(), metadata.mode() & 0o777)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn only_the_value_changes_and_a_link_and_the_mode_are_kept() {
        let directory = tempfile::tempdir().unwrap();
        let [file, link] = ["file", "link"].map(|name| directory.path().join(name));
        let text = "\u{feff}# kubernetes = \"v1.36.3\"\r\n\"kubernetes\"='1.36.3' # pinned\r\n[a]\r\nkubernetes = 1\r\n";
        fs::write(&file, text).unwrap();
        fs::set_permissions(&file, PermissionsExt::from_mode(0o640)).unwrap();
        symlink(&file, &link).unwrap();
        rewrite(&link, "v1.37.2").unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), text.replace("'1.36.3'", "\"v1.37.2\""));
        assert!(link.is_symlink() && file.metadata().unwrap().mode() & 0o777 == 0o640);
        fs::set_permissions(&file, PermissionsExt::from_mode(0o440)).unwrap();
        assert!(rewrite(&link, "v1.38.0").is_err());
    }
}
