//! Provides the registry and mirror settings that all runtimes share: credentials, CAs and Docker Hub's host name.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use model::file_spec::FileSpec;
use model::paths::REGISTRY_LOGINS;
use model::render::{WRITTEN_BY, WRITTEN_BY_KEY};
use model::role::shared::{basic, host_of};
use model::role::{Kubernetes, Registry};

/// Renders the content of [`REGISTRY_LOGINS`]: the registry credentials, in the format of Docker's config.json
/// (containers-auth.json(5)). The result contains passwords. Returns `None` if no registry has credentials.
pub fn registry_credentials(kubernetes: &Kubernetes) -> Option<String> {
    let mut logins = serde_json::Map::new();
    for registry in &kubernetes.registries {
        if let Some((username, password)) = registry.login() {
            // Docker Hub's credentials are stored under its legacy URL.
            let host =
                if is_docker_hub(&registry.host) { "https://index.docker.io/v1/" } else { &registry.host };
            logins.insert(host.to_owned(), json!({ "auth": basic(username, password) }));
        }
    }
    (!logins.is_empty()).then(|| pretty(&json!({ "auths": logins, WRITTEN_BY_KEY.0: WRITTEN_BY_KEY.1 })))
}

/// Returns the registry credentials file for the kubelet. The kubelet passes credentials from this file to the
/// container runtime with each image pull.
///
/// Do not use this file with containerd. containerd sends the credentials from the kubelet to every host that it tries,
/// including mirrors. A mirror would therefore receive the registry's password instead of the mirror's own credentials.
pub fn logins_file(kubernetes: &Kubernetes) -> Option<FileSpec> {
    registry_credentials(kubernetes).map(|text| FileSpec::secret(REGISTRY_LOGINS, text))
}

/// Returns the path and content of the CA file for a registry or mirror, or `None` if it has no CA. The file is
/// `HOST/ca.crt` in `certs_dir`, where the runtime looks for the CAs of each host.
///
/// The file starts with a comment that marks it as written by Kindling; PEM parsers ignore that line. The marker lets
/// the agent remove the file once the CA is no longer in the node's configuration.
pub fn marked_ca(certs_dir: &str, registry: &Registry) -> Option<(PathBuf, String)> {
    let ca = registry.ca.as_ref()?;
    Some((Path::new(certs_dir).join(&registry.host).join("ca.crt"), format!("{WRITTEN_BY}{ca}")))
}

/// Finds the `[[registries]]` entry in cluster.toml for the host in the URL `mirror`.
///
/// Only that entry applies to the mirror. A mirror never inherits the CA, the credentials or the TLS verification
/// setting of the registry that it mirrors.
pub fn of_mirror<'a>(mirror: &str, registries: &'a [Registry]) -> Option<&'a Registry> {
    registries.iter().find(|registry| registry.host == host_of(mirror))
}

/// Whether `host` is Docker Hub, which is named docker.io but served from a different address.
pub fn is_docker_hub(host: &str) -> bool {
    host == "docker.io"
}

pub fn pretty(value: &Value) -> String {
    format!("{value:#}\n")
}
