//! Uploads an `update` directory to the nodes through the node API, for a workstation that they cannot connect to.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::time::{Duration, Instant};

use serde::de::IgnoredAny;

use crate::client::node_api::{Fleet, NodeError};
use crate::project::cluster_file::Node;
use host::download::FILE_SCHEME;
use host::error::StepError;
use model::node_api::MAX_UPLOAD_PART_BYTES;
use model::node_api::call::{Call, View};
use model::paths::UPLOADED_UPDATE;
use model::update::{Archive, Offer};

/// All uploads share one tunnel, and each part must arrive within the node's time limit.
const MAX_PARALLEL_UPLOADS: usize = 4;
const PART_BYTES: u64 = MAX_UPLOAD_PART_BYTES as u64 / 2;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Checks that each recipient accepts an upload.
pub fn check(fleet: &Fleet, recipients: &[String]) -> Result<(), StepError> {
    let results = fleet.each(&nodes(fleet, recipients)?, |node| fleet.get::<IgnoredAny>(node, View::Update));
    results.into_iter().try_for_each(|(_, result)| result.map(drop).map_err(explain))
}

/// Returns the URL at which each recipient finds its copy.
pub fn send(
    fleet: &Fleet,
    recipients: &[String],
    directory: &Path,
    offer: &Offer,
    print: &(dyn Fn(&str) + Sync),
) -> Result<String, StepError> {
    let (nodes, upload) = (nodes(fleet, recipients)?, Upload { fleet, directory, offer, print });
    for batch in nodes.chunks(MAX_PARALLEL_UPLOADS) {
        fleet.each(batch, |node| upload.to(node)).into_iter().try_for_each(|(_, result)| result)?;
    }
    Ok(format!("{FILE_SCHEME}{UPLOADED_UPDATE}"))
}

struct Upload<'a> {
    fleet: &'a Fleet,
    directory: &'a Path,
    offer: &'a Offer,
    print: &'a (dyn Fn(&str) + Sync),
}

impl Upload<'_> {
    /// Returns the names of the files that `node` needs. The list is empty if the node has already staged the image.
    fn select(&self, node: &Node) -> Result<Vec<String>, StepError> {
        let Offer { files, archives, .. } = self.offer;
        let selected: Vec<String> =
            self.fleet.call_with_retries(node, &Call::SelectFiles(self.offer.clone())).map_err(explain)?;
        // The node must not be able to request any other file of this workstation.
        let archives = archives.iter().flat_map(|list| &list.archives).map(Archive::file_name);
        let mut names =
            Vec::from_iter(files.iter().cloned().chain(archives).filter(|it| selected.contains(it)));
        names.extend((!names.is_empty()).then(|| "SHA256SUMS".to_owned()));
        Ok(names)
    }

    fn to(&self, node: &Node) -> Result<(), StepError> {
        let call = |call: Call| self.fleet.call_with_retries::<IgnoredAny>(node, &call).map_err(explain);
        call(Call::DiscardUpdate)?;
        let names = self.select(node)?;
        if names.is_empty() {
            (self.print)(&format!("{}: has already staged the image", node.name));
            return Ok(());
        }
        let size = |name: &String| {
            let path = self.directory.join(name);
            path.metadata().map(|it| it.len()).map_err(|error| StepError::file("read", &path, &error))
        };
        let total_bytes = names.iter().map(size).sum::<Result<u64, _>>()?;
        (self.print)(&format!("{}: uploading the image ({} MiB)", node.name, total_bytes >> 20));
        let (mut sent_bytes, mut reported) = (0, Instant::now());
        for name in &names {
            let path = self.directory.join(name);
            let unreadable = |error| StepError::file("read", &path, &error);
            let file = File::open(&path).map_err(unreadable)?;
            for offset in (0..file.metadata().map_err(unreadable)?.len().max(1)).step_by(PART_BYTES as usize)
            {
                let mut bytes = Vec::new();
                sent_bytes += (&file).take(PART_BYTES).read_to_end(&mut bytes).map_err(unreadable)? as u64;
                call(Call::UploadUpdate { file: name.clone(), offset, bytes })?;
                if reported.elapsed() >= PROGRESS_INTERVAL {
                    (self.print)(&format!(
                        "{}: received {}%",
                        node.name,
                        sent_bytes * 100 / total_bytes.max(1)
                    ));
                    reported = Instant::now();
                }
            }
        }
        (self.print)(&format!("{}: received the image", node.name));
        Ok(())
    }
}

fn nodes<'f>(fleet: &'f Fleet, names: &[String]) -> Result<Vec<&'f Node>, StepError> {
    let find = |name: &String| {
        fleet.cluster.node(name).ok_or_else(|| {
            StepError::permanent(
                format!("cannot upload the image to {name}: the cluster file has no such node"),
                format!("add the node to the cluster file, or pass --skip {name}"),
            )
        })
    };
    names.iter().map(find).collect()
}

fn explain(error: NodeError) -> StepError {
    StepError::transient(format!("cannot upload the image to {error}"), error.remedy)
}
