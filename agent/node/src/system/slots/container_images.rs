//! Imports the container images of an update while the previous version still runs, so that the new version's kubelet
//! finds them when it first starts. No copy remains outside containerd's store.

use std::path::Path;

use super::error::{Error, Result};
use super::files;
use super::process::{self, TRANSFER_TIMEOUT};
use super::sysupdate::Definitions;
use crate::system::files::remove;
use crate::system::images;
use host::{Command, Host};
use model::paths::{ARCHIVES, UNPACKED, unit};

pub fn import(host: &dyn Host, definitions: &Definitions, report: &dyn Fn(&str)) -> Result<()> {
    files::recreate_directory(host, Path::new(UNPACKED))?;
    files::create_directory(Path::new(ARCHIVES))?;
    definitions.run(&["update"])?;
    for bundle in files::list(Path::new(UNPACKED))? {
        let Some(name) = files::name(&bundle).strip_suffix(".tar") else { continue };
        let is_active = Command::query("systemctl", ["is-active", "--quiet", unit::CONTAINERD]);
        if process::query(host, &is_active)?.is_some() {
            let archives = import_bundle(host, &bundle, name)?;
            report(&format!("imported: {}", archives.join(", ")));
        } else {
            report("containerd is not running, so this node needs no container images");
        }
    }
    Ok(remove(host, UNPACKED)?)
}

/// Imports a tar file that contains the image archives `NAME-*.tar`. Returns the names of the imported archives.
fn import_bundle(host: &dyn Host, bundle: &Path, name: &str) -> Result<Vec<String>> {
    let extract = Command::new("tar", ["-C", ARCHIVES, "-xf", &bundle.to_string_lossy()]);
    process::run(&extract.timeout(TRANSFER_TIMEOUT))?;
    remove(host, bundle)?;
    let imported = images::import(host);
    // The archives are removed even if the import failed. The operator's own archives are kept.
    let prefix = format!("{name}-");
    for archive in files::list(Path::new(ARCHIVES))? {
        let file_name = files::name(&archive);
        if file_name.starts_with(&prefix) && file_name.ends_with(".tar") {
            remove(host, &archive)?;
        }
    }
    imported.map_err(Error::ImageImport)
}
