//! Registries and their mirrors for all runtimes: logins, CAs, and the names of Docker Hub.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use model::file_spec::FileSpec;
use model::paths::REGISTRY_LOGINS;
use model::render::{WRITTEN_BY, WRITTEN_BY_KEY};
use model::role::shared::{basic, host_of};
use model::role::{Kubernetes, Registry};

/// The logins to registries as docker writes them ([`REGISTRY_LOGINS`], containers-auth.json(5)). Holds passwords. `None`
/// where no registry needs a login.
pub fn registry_logins(kubernetes: &Kubernetes) -> Option<String> {
    let mut logins = serde_json::Map::new();
    for registry in &kubernetes.registries {
        if let Some((username, password)) = registry.login() {
            // Docker Hub's login goes by its old address.
            let host =
                if is_docker_hub(&registry.host) { "https://index.docker.io/v1/" } else { &registry.host };
            logins.insert(host.to_owned(), json!({ "auth": basic(username, password) }));
        }
    }
    (!logins.is_empty()).then(|| pretty(&json!({ "auths": logins, WRITTEN_BY_KEY.0: WRITTEN_BY_KEY.1 })))
}

/// The file from which the kubelet brings logins to the runtime.
///
/// Not for containerd: containerd sends what the kubelet brings to each host that it asks for the image, mirrors too, so
/// that a registry's password would reach its mirrors and a mirror's own login would not be used.
pub fn logins_file(kubernetes: &Kubernetes) -> Option<FileSpec> {
    registry_logins(kubernetes).map(|text| FileSpec::secret(REGISTRY_LOGINS, text))
}

/// The CA of a registry or a mirror for a runtime that trusts whatever lies in the host's folder below `folder`. Readers
/// pass over the first line, by which a CA that the role file names no more is known as ours.
pub fn marked_ca(folder: &str, registry: &Registry) -> Option<(PathBuf, String)> {
    let ca = registry.ca.as_ref()?;
    Some((Path::new(folder).join(&registry.host).join("ca.crt"), format!("{WRITTEN_BY}{ca}")))
}

/// The mirror's own entry in the cluster file: its CA, its login, and whether it is verified, are never those of the
/// registry that it mirrors.
pub fn of_mirror<'a>(mirror: &str, registries: &'a [Registry]) -> Option<&'a Registry> {
    registries.iter().find(|registry| registry.host == host_of(mirror))
}

/// Whether this is Docker Hub, which is called docker.io and answers at another address.
pub fn is_docker_hub(host: &str) -> bool {
    host == "docker.io"
}

pub fn pretty(value: &Value) -> String {
    format!("{value:#}\n")
}
