//! The connection to the Kubernetes API for one observation, and the record of its failed queries.

use std::collections::BTreeMap;
use std::sync::Mutex;

use crate::client::kubernetes;
use crate::health::{ApiFailure, Gap, Part};
use crate::project::cluster_file::Cluster;
use host::api::kubeconfig::Kubeconfig;
use host::kube::{Kube, KubeError};

/// The queries of one observation.
pub struct Queries<'a> {
    pub(super) kube: Kube,
    pub(super) config: &'a Kubeconfig,
    pub(super) cluster: Option<&'a Cluster>,
    pub(super) is_forwarded: bool,
    pub(super) server: String,
    pub(super) endpoint_error: Option<String>,
    pub(super) gaps: Mutex<BTreeMap<Part, Gap>>,
}

impl<'a> Queries<'a> {
    pub fn connect(
        config: &'a Kubeconfig,
        cluster: Option<&'a Cluster>,
        is_forwarded: bool,
    ) -> Result<Self, ApiFailure> {
        let (kube, server, endpoint_error) =
            kubernetes::reach(config, cluster).map_err(|error| failure(config, &error))?;
        Ok(Self { kube, config, cluster, is_forwarded, server, endpoint_error, gaps: Mutex::default() })
    }

    /// Returns the result, or an empty value after recording the failure.
    pub(super) fn or_gap<T: Default>(&self, part: Part, result: Result<T, KubeError>) -> T {
        result.unwrap_or_else(|error| {
            let gap = Gap { cause: error.to_string(), is_forbidden: error.status() == Some(403) };
            self.gaps.lock().expect("no query panics").entry(part).or_insert(gap);
            T::default()
        })
    }

    /// The cluster file, if this workstation can use its addresses.
    pub(super) fn routed_cluster(&self) -> Option<&'a Cluster> {
        self.cluster.filter(|_| !self.is_forwarded)
    }
}

pub fn failure(config: &Kubeconfig, error: &KubeError) -> ApiFailure {
    let (cause, remedy) = match (kubernetes::check_not_expired(config), error) {
        (Err(expired), _) => (format!("{error}; {}", expired.cause), Some(expired.remedy)),
        (Ok(()), KubeError::Untrusted { .. }) => {
            let remedy =
                "pass this cluster's kubeconfig with --kubeconfig. After a key rotation, use the new one";
            (error.to_string(), Some(remedy.into()))
        }
        (Ok(()), _) => (error.to_string(), error.remedy().map(str::to_owned)),
    };
    ApiFailure { cause, status: error.status(), remedy }
}
