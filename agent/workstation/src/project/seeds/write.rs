//! Writes the seeds and the hypervisor's files into the seeds directory.

use std::path::Path;
use std::time::{Duration, Instant};

use super::hypervisor::{self, Origin, Target};
use super::{Output, RenderError, for_each_output};
use crate::console;
use crate::project::batch::{Batch, Written};
use crate::project::cluster_file::Cluster;
use crate::project::secrets::Secrets;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);

/// Writes the seeds, the inventory and the files for a hypervisor below `directory`. Other files there stay. Nothing is
/// written unless everything can be rendered.
pub fn write(
    cluster: &Cluster,
    secrets: &Secrets,
    directory: &Path,
    only: Option<&str>,
    target: Option<Target>,
    dry_run: bool,
) -> Result<Vec<Written>, RenderError> {
    write_from(&Origin::default(), cluster, secrets, directory, only, target, dry_run)
}

/// Like [`write()`], and tells the hypervisor's script which files the command has read.
pub fn write_from(
    origin: &Origin,
    cluster: &Cluster,
    secrets: &Secrets,
    directory: &Path,
    only: Option<&str>,
    target: Option<Target>,
    dry_run: bool,
) -> Result<Vec<Written>, RenderError> {
    let (mut batch, mut reported) = (Batch::new(directory, dry_run)?, Instant::now());
    let mut add = |output: Output| {
        if reported.elapsed() >= PROGRESS_INTERVAL {
            console::progress(format!("rendering {}", output.path.display()));
            reported = Instant::now();
        }
        Ok(batch.add(&output.path, &output.bytes, output.mode())?)
    };
    for_each_output(cluster, secrets, only, &mut add)?;
    add(hypervisor::inventory(cluster, target))?;
    if let Some(target) = target {
        hypervisor::settings(cluster, only, target, directory, origin).into_iter().try_for_each(&mut add)?;
        hypervisor::for_each_output(cluster, secrets, only, target, add)?;
    }
    Ok(batch.commit()?)
}
