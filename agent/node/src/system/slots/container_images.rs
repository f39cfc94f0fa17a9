//! Imports the container images of an update into containerd before the node reboots. The images are then already
//! present when the updated kubelet first starts. The image archives are deleted after the import.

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
    let is_active = Command::query("systemctl", ["is-active", "--quiet", unit::CONTAINERD]);
    if process::query(host, &is_active)?.is_none() {
        report("skipping the import of container images: containerd is not running on this node");
        return Ok(());
    }
    files::recreate_directory(host, Path::new(UNPACKED))?;
    files::create_directory(Path::new(ARCHIVES))?;
    definitions.run(&["update"])?;
    for bundle in files::list(Path::new(UNPACKED))? {
        let Some(name) = files::name(&bundle).strip_suffix(".tar") else { continue };
        let archives = import_bundle(host, &bundle, name)?;
        report(&format!("imported: {}", archives.join(", ")));
    }
    Ok(remove(host, UNPACKED)?)
}

/// Extracts the tar file `bundle`, and imports the image archives in it (`<name>-*.tar`) into containerd. Returns the
/// names of the imported archives.
fn import_bundle(host: &dyn Host, bundle: &Path, name: &str) -> Result<Vec<String>> {
    let extract = Command::new("tar", ["-C", ARCHIVES, "-xf", &bundle.to_string_lossy()]);
    process::run(&extract.timeout(TRANSFER_TIMEOUT))?;
    remove(host, bundle)?;
    let imported = images::import(host);
    // Remove the bundle's archives even if the import failed. Keep the archives that the operator added.
    let prefix = format!("{name}-");
    for archive in files::list(Path::new(ARCHIVES))? {
        let file_name = files::name(&archive);
        if file_name.starts_with(&prefix) && file_name.ends_with(".tar") {
            remove(host, &archive)?;
        }
    }
    imported.map_err(Error::ImageImport)
}
