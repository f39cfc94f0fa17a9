//! The note that the cluster came back from a snapshot: ConfigMap `kube-system/kindling-restored`, which every kubelet may read. It
//! has the ID of etcd's cluster, which is another one after each restore.

use super::admin_client::AdminClient;
use super::objects::{ConfigMap, Metadata, Reference, readers};
use super::paths::KUBE_SYSTEM;
use super::read::Reader;
use super::write::Writer;
use crate::kube::KubeError;

const NAME: &str = "kindling-restored";
const KEY: &str = "etcdCluster";

/// The ID that was noted last; `None` where the cluster was never restored.
pub fn read(api: &impl Reader) -> Result<Option<String>, KubeError> {
    match api.find_config_map(KUBE_SYSTEM, NAME) {
        // The rule that lets a kubelet ask comes with the first note.
        Err(error) if error.status() == Some(403) => Ok(None),
        found => Ok(found?.and_then(|mut note| note.data.remove(KEY))),
    }
}

/// Notes a restore, over one that the snapshot knew.
pub fn note(api: &AdminClient<'_>, id: &str) -> Result<(), KubeError> {
    let (role, binding) = readers(KUBE_SYSTEM, NAME, vec![Reference::to("Group", "system:nodes")]);
    api.create_if_absent(&role)?;
    api.create_if_absent(&binding)?;
    let metadata = Metadata::new(Some(KUBE_SYSTEM), NAME);
    let note = ConfigMap { metadata, data: [(KEY.to_owned(), id.to_owned())].into() };
    api.create_if_absent(&note)?;
    api.replace(&note)
}
