//! Reads API objects through any client.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

use super::admin_client::AdminClient;
use super::json::{entries, text};
use super::objects::{ConfigMap, Lease, List, Node, Pod, Version};
use super::paths::{self, Resource};
use crate::Host;
use crate::kube::{Credentials, Kube, KubeError, Server};

/// An API client that reads objects. The `find` methods return `None` if the object does not exist.
pub trait Reader {
    /// Sends a GET request and returns the response body.
    fn text(&self, path: &str) -> Result<String, KubeError>;

    fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T, KubeError> {
        parse(path, &self.text(path)?)
    }

    fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, KubeError> {
        match self.read(path) {
            Ok(object) => Ok(Some(object)),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads the items of the list at `path`, one page at a time.
    fn items<T: DeserializeOwned>(&self, path: &str) -> Result<Vec<T>, KubeError> {
        let mut items = Vec::new();
        self.for_each(path, |item| items.push(item)).map(|()| items)
    }

    /// Like [`Self::items`], but holds only one page in memory.
    fn for_each<T: DeserializeOwned>(&self, path: &str, consume: impl FnMut(T)) -> Result<(), KubeError> {
        self.for_each_paged(path, paths::PAGE_ITEMS, consume)
    }

    /// Like [`Self::for_each`], with pages of up to `items` objects. A page that is too large is requested in parts.
    fn for_each_paged<T: DeserializeOwned>(
        &self,
        path: &str,
        mut items: usize,
        mut consume: impl FnMut(T),
    ) -> Result<(), KubeError> {
        let (mut token, mut seen) = (String::new(), BTreeSet::new());
        loop {
            let page: List<T> = match self.read(&paths::page(path, items, &token)) {
                Err(error) if error.is_too_large() && items > 1 => {
                    items = items.div_ceil(10);
                    continue;
                }
                page => page?,
            };
            page.items.into_iter().for_each(&mut consume);
            token = page.metadata.next_page;
            if token.is_empty() {
                return Ok(());
            }
            if !seen.insert(token.clone()) {
                let reason = "the list never ends, because the server repeats a page".into();
                return Err(KubeError::Answer { path: path.to_owned(), reason });
            }
        }
    }

    /// Lists the objects in `namespace`. `None` selects all namespaces, or a cluster-scoped resource.
    fn list<K: Resource + DeserializeOwned>(&self, namespace: Option<&str>) -> Result<Vec<K>, KubeError> {
        self.items(&paths::collection::<K>(namespace))
    }

    /// Reads one object. `namespace` is `None` for a cluster-scoped resource.
    fn object<K: Resource + DeserializeOwned>(
        &self,
        namespace: Option<&str>,
        name: &str,
    ) -> Result<K, KubeError> {
        self.read(&paths::object::<K>(namespace, name))
    }

    fn find_object<K: Resource + DeserializeOwned>(
        &self,
        namespace: Option<&str>,
        name: &str,
    ) -> Result<Option<K>, KubeError> {
        self.find(&paths::object::<K>(namespace, name))
    }

    fn exists<K: Resource>(&self, namespace: Option<&str>, name: &str) -> Result<bool, KubeError> {
        Ok(self.find::<IgnoredAny>(&paths::object::<K>(namespace, name))?.is_some())
    }

    fn nodes(&self) -> Result<Vec<Node>, KubeError> {
        self.list(None)
    }

    fn node(&self, name: &str) -> Result<Node, KubeError> {
        self.object(None, name)
    }

    fn find_node(&self, name: &str) -> Result<Option<Node>, KubeError> {
        self.find_object(None, name)
    }

    fn pod(&self, namespace: &str, name: &str) -> Result<Pod, KubeError> {
        self.object(Some(namespace), name)
    }

    /// Lists the pods on `node`, in all namespaces.
    fn pods_on(&self, node: &str) -> Result<Vec<Pod>, KubeError> {
        self.items(&paths::pods_on(node))
    }

    fn config_map(&self, namespace: &str, name: &str) -> Result<ConfigMap, KubeError> {
        self.object(Some(namespace), name)
    }

    fn find_config_map(&self, namespace: &str, name: &str) -> Result<Option<ConfigMap>, KubeError> {
        self.find_object(Some(namespace), name)
    }

    /// Reads a Node's Lease, which its kubelet renews every ten seconds.
    fn node_lease(&self, node: &str) -> Result<Lease, KubeError> {
        self.object(Some(paths::KUBE_NODE_LEASE), node)
    }

    /// Returns the path of the most preferred version of `group` that has the resource `plural`. The core group has an
    /// empty name.
    fn group_path(&self, group: &str, plural: &str) -> Result<String, KubeError> {
        if group.is_empty() {
            return Ok(Node::GROUP_PATH.into());
        }
        let path = format!("/apis/{group}");
        // The versions are listed in the order of preference.
        for version in entries(&self.read::<Value>(&path)?["versions"]) {
            let path = format!("{path}/{}", text(&version["version"]));
            if entries(&self.read::<Value>(&path)?["resources"]).iter().any(|it| it["name"] == plural) {
                return Ok(path);
            }
        }
        Err(KubeError::Answer { path, reason: format!("the API group has no resource {plural}") })
    }

    /// Returns the API server's version, such as `v1.37.2`.
    fn version(&self) -> Result<String, KubeError> {
        Ok(self.read::<Version>(paths::VERSION)?.git_version)
    }

    /// Fails unless the API server is ready.
    fn check_ready(&self) -> Result<(), KubeError> {
        self.text(paths::READYZ).map(drop)
    }
}

/// Parses the response of the API, or of etcd, to a request for `path`.
pub fn parse<T: DeserializeOwned>(path: &str, text: &str) -> Result<T, KubeError> {
    serde_json::from_str(text)
        .map_err(|error| KubeError::Answer { path: path.to_owned(), reason: error.to_string() })
}

impl Reader for Kube {
    fn text(&self, path: &str) -> Result<String, KubeError> {
        self.get(path)
    }
}

impl Reader for AdminClient<'_> {
    fn text(&self, path: &str) -> Result<String, KubeError> {
        self.get(path)
    }
}

/// A client of one API server through a [`Host`].
pub struct OneServer<'a> {
    pub host: &'a dyn Host,
    pub server: Server,
    pub credentials: Credentials,
    pub timeout: Duration,
}

impl Reader for OneServer<'_> {
    fn text(&self, path: &str) -> Result<String, KubeError> {
        self.host.get(&self.server, &self.credentials, path, self.timeout)
    }
}
