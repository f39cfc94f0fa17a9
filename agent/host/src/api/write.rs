//! Changes API objects through any client.

use serde_json::{Value, json};

use super::admin_client::AdminClient;
use super::objects::{ConfigMap, DeleteOptions, Eviction, Metadata, Node, Object, Patch, Pod, Preconditions};
use super::paths::{self, Resource};
use super::read::{OneServer, Reader};
use crate::kube::{Kube, KubeError, Method, Request};

/// An API client that changes objects.
pub trait Writer: Reader {
    /// Sends a request and returns the response body.
    fn request(&self, request: &Request<'_>) -> Result<String, KubeError>;

    /// Creates an object in the namespace that its metadata specifies. Fails with a conflict if the object exists.
    fn create<K: Resource + Object>(&self, object: &K) -> Result<(), KubeError> {
        let path = paths::collection::<K>(object.metadata().namespace.as_deref());
        send(self, Method::Post, &path, Some(&object.body()))
    }

    /// Replaces an object. Fails with a conflict if its `resourceVersion` is set and outdated.
    fn replace<K: Resource + Object>(&self, object: &K) -> Result<(), KubeError> {
        let Metadata { namespace, name, .. } = object.metadata();
        send(self, Method::Put, &paths::object::<K>(namespace.as_deref(), name), Some(&object.body()))
    }

    fn create_if_absent<K: Resource + Object>(&self, object: &K) -> Result<(), KubeError> {
        match self.create(object) {
            Err(error) if error.is_conflict() => Ok(()),
            created => created,
        }
    }

    fn create_or_replace<K: Resource + Object>(&self, object: &K) -> Result<(), KubeError> {
        match self.create(object) {
            Err(error) if error.is_conflict() => self.replace(object),
            created => created,
        }
    }

    /// Patches one object. `namespace` is `None` for a cluster-scoped resource.
    fn patch<K: Resource>(
        &self,
        namespace: Option<&str>,
        name: &str,
        patch: &Patch,
    ) -> Result<(), KubeError> {
        send(self, Method::Patch, &paths::object::<K>(namespace, name), Some(&patch.body()))
    }

    fn patch_config_map(&self, namespace: &str, name: &str, patch: &Patch) -> Result<(), KubeError> {
        self.patch::<ConfigMap>(Some(namespace), name, patch)
    }

    fn patch_node(&self, name: &str, patch: &Patch) -> Result<(), KubeError> {
        self.patch::<Node>(None, name, patch)
    }

    /// Patches a Node's labels and annotations. If that fails, uses the status subresource, which kubelets depend on and
    /// which admission webhooks therefore rarely cover. Returns the first error if both requests fail.
    fn patch_node_metadata(&self, name: &str, patch: &Patch) -> Result<(), KubeError> {
        self.patch_node(name, patch).or_else(|error| {
            send(self, Method::Patch, &paths::node_status(name), Some(&patch.body())).map_err(|_| error)
        })
    }

    fn cordon(&self, node: &str) -> Result<(), KubeError> {
        self.patch_node(node, &Patch::default().with_unschedulable(Some(true)))
    }

    /// Deletes a Node. Succeeds if the Node does not exist.
    fn delete_node(&self, name: &str) -> Result<(), KubeError> {
        match send(self, Method::Delete, &paths::object::<Node>(None, name), None) {
            Err(error) if error.is_not_found() => Ok(()),
            deleted => deleted,
        }
    }

    /// Evicts the pod with this UID.
    ///
    /// Fails with a conflict if a new pod has the same name, and with HTTP 429 if a PodDisruptionBudget currently
    /// forbids the eviction.
    fn evict(&self, namespace: &str, pod: &str, uid: &str) -> Result<(), KubeError> {
        let eviction = Eviction {
            metadata: Metadata::new(Some(namespace), pod),
            delete_options: DeleteOptions { preconditions: Preconditions { uid: uid.to_owned() } },
        };
        send(self, Method::Post, &paths::eviction(namespace, pod), Some(&eviction.body()))
    }

    /// Deletes the pod with this UID, with its usual grace period. PodDisruptionBudgets do not apply.
    ///
    /// Fails with a conflict if a new pod has the same name.
    fn delete_pod(&self, namespace: &str, pod: &str, uid: &str) -> Result<(), KubeError> {
        let options = json!(DeleteOptions { preconditions: Preconditions { uid: uid.to_owned() } });
        send(self, Method::Delete, &paths::object::<Pod>(Some(namespace), pod), Some(&options))
    }

    /// Deletes the pods of `namespace` on `node` without waiting for the node's kubelet.
    fn force_delete_pods(&self, namespace: &str, node: &str) -> Result<(), KubeError> {
        send(self, Method::Delete, &paths::pods_to_force_delete(namespace, node), None)
    }
}

/// Sends a request whose response is not needed.
pub fn send(
    api: &(impl Writer + ?Sized),
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> Result<(), KubeError> {
    api.request(&Request { method, path, body }).map(drop)
}

impl Writer for Kube {
    fn request(&self, request: &Request<'_>) -> Result<String, KubeError> {
        self.send(request)
    }
}

impl Writer for AdminClient<'_> {
    fn request(&self, request: &Request<'_>) -> Result<String, KubeError> {
        self.send(request)
    }
}

impl Writer for OneServer<'_> {
    fn request(&self, request: &Request<'_>) -> Result<String, KubeError> {
        self.host.request(&self.server, &self.credentials, request, self.timeout)
    }
}
