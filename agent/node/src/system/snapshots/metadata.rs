//! Writes the files that accompany the database in a snapshot directory.

use std::path::Path;

use time::OffsetDateTime;

use super::list::{KEYS, Metadata, RECORD, VERSION};
use super::tools::SnapshotStatus;
use crate::system::image::running;
use host::Host;
use host::api::objects::Time;
use host::error::StepError;
use model::role::NodeSpec;
use model::role::types::KubernetesVersion;

pub fn new(
    host: &dyn Host,
    spec: &NodeSpec,
    taken: OffsetDateTime,
    content: &SnapshotStatus,
    etcd_version: String,
    cluster_version: Option<KubernetesVersion>,
) -> Metadata {
    // During an upgrade, the data may already be in the format of a version that this node does not run yet.
    let version = spec.kubernetes().map(|kubernetes| kubernetes.version).max(cluster_version);
    // An upgrade does not update the role file of a node without a kubelet, so prefer its image's version.
    let of_image = || running(host)?.version.split('-').next()?.parse().ok();
    Metadata {
        version: VERSION,
        cluster: spec.cluster.to_string(),
        node: spec.name.to_string(),
        taken: Time(taken),
        kubernetes: version
            .or_else(of_image)
            .or(spec.etcd().map(|etcd| etcd.kubernetes))
            .map_or(String::new(), |v| v.to_string()),
        etcd: etcd_version,
        revision: content.revision,
        keys: content.total_key,
        bytes: content.total_size,
    }
}

/// Writes the metadata file, which marks the snapshot in `directory` as complete.
pub fn write(host: &dyn Host, directory: &Path, record: &Metadata) -> Result<(), StepError> {
    let text = serde_json::to_vec_pretty(record).expect("the snapshot metadata should serialize to JSON");
    write_private(host, &directory.join(RECORD), &text)
}

/// Copies the API server's encryption configuration file, if there is one, into `directory`. After a key rotation,
/// the snapshot can be decrypted only with the old keys in this copy.
pub fn copy_encryption_keys(host: &dyn Host, spec: &NodeSpec, directory: &Path) -> Result<(), StepError> {
    let role = spec.control_plane();
    let Some(file) = role.and_then(|role| role.arguments.api_server_args.get("encryption-provider-config"))
    else {
        return Ok(());
    };
    // The secrets file holds these keys. Next to the snapshot, they would let anyone with a copy decrypt it.
    if file == model::paths::ENCRYPTION_CONFIG {
        return Ok(());
    }
    let file = Path::new(file);
    let keys = host.read(file).map_err(|error| StepError::file("read", file, &error))?;
    let keys = keys.ok_or_else(|| {
        StepError::permanent(
            format!("encryption configuration {} does not exist, and the snapshot cannot be decrypted without it", file.display()),
            "if the cluster uses encryption at rest, provision the encryption configuration file again, in the same way as when the node was created. If not, remove `encryption-provider-config` from [api_server_args]",
        )
    })?;
    write_private(host, &directory.join(KEYS), &keys)
}

fn write_private(host: &dyn Host, path: &Path, content: &[u8]) -> Result<(), StepError> {
    host.write(path, content, 0o600).map_err(|error| StepError::file("write", path, &error))
}
