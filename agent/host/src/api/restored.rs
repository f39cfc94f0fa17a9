//! The note that the cluster came back from a snapshot: ConfigMap `kube-system/kindling-restored`, which every kubelet may read. It
//! has the ID of etcd's cluster, which is another one after each restore.

use super::admin_client::AdminClient;
use super::objects::{ConfigMap, Metadata, Object, Reference, readers};
use super::read::Reader;
use crate::kube::{KubeError, Method};

const NAME: &str = "kindling-restored";
const FOLDER: &str = "/api/v1/namespaces/kube-system/configmaps";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/kube-system";
const KEY: &str = "etcdCluster";

/// The ID that was noted last; `None` where the cluster was never restored.
pub fn read(api: &impl Reader) -> Result<Option<String>, KubeError> {
    match api.find::<ConfigMap>(&format!("{FOLDER}/{NAME}")) {
        // The rule that lets a kubelet ask comes with the first note.
        Err(error) if error.status() == Some(403) => Ok(None),
        found => Ok(found?.and_then(|mut note| note.data.remove(KEY))),
    }
}

/// Notes a restore, over one that the snapshot knew.
pub fn note(api: &AdminClient<'_>, id: &str) -> Result<(), KubeError> {
    let (role, binding) = readers("kube-system", NAME, vec![Reference::to("Group", "system:nodes")]);
    api.create(&format!("{RBAC}/roles"), &role)?;
    api.create(&format!("{RBAC}/rolebindings"), &binding)?;
    let metadata = Metadata::new(Some("kube-system"), NAME);
    let note = ConfigMap { metadata, data: [(KEY.to_owned(), id.to_owned())].into() };
    api.create(FOLDER, &note)?;
    api.send(Method::Put, &format!("{FOLDER}/{NAME}"), Some(&note.body()))
}
