//! Checks of registries that depend on each other or on the runtime, so that every key has an effect on the machines.

use std::collections::BTreeSet;

use super::registry::{Registry, host_of, path_of};
use crate::role::types::RuntimeName;
use crate::text::input::Findings;

/// Other hosts of Docker Hub, whose images have names under docker.io.
const HUBS: [&str; 3] = ["index.docker.io", "registry-1.docker.io", "registry.hub.docker.com"];

/// Checks all registries together; `repository` is that of Kubernetes' own images.
pub fn check(all: &[Registry], runtime: Option<RuntimeName>, repository: Option<&str>, findings: &Findings) {
    let mut hosts = BTreeSet::new();
    for (key, registry) in entries(all) {
        let host = &registry.host;
        if HUBS.contains(&host.as_str()) {
            findings.error(
                &key,
                format!("{host} is not used in image names, so this entry would have no effect"),
                "set host = \"docker.io\", the host in Docker Hub image names",
            );
        }
        if !hosts.insert(host) {
            findings.error(
                &key,
                format!("duplicate entry for registry {host}"),
                "merge the settings for this registry into one [[registries]] entry",
            );
        }
        let mut mirrors = BTreeSet::new();
        // URLs with an @ are refused already, and never quoted: they may have a password.
        let told = registry.mirrors.iter().filter(|mirror| !mirror.contains('@'));
        for mirror in told.map(|mirror| mirror.trim_end_matches('/')) {
            if !mirrors.insert(mirror) {
                findings.error(
                    &key,
                    format!(
                        "duplicate mirror {mirror}: the container runtime would ignore all mirrors of this registry"
                    ),
                    "list each mirror once; https://HOST:443 is the same as https://HOST",
                );
            }
        }
        trust_of_mirrors(&key, registry, all, findings);
        for mirror in registry.mirrors.iter().filter(|mirror| mirror.starts_with("https://")) {
            if let Some((own, _)) = entry_of(host_of(mirror), all).filter(|(_, own)| own.plain_http) {
                findings.error(
                    &own,
                    format!("this registry has `plain_http` set, but is listed as the HTTPS mirror {mirror}"),
                    "use http:// in the mirror URL, or remove `plain_http`",
                );
            }
        }
        if registry.plain_http && registry.username.is_some() {
            findings.warning(
                &key,
                format!("the password for {host} is sent over the network unencrypted"),
                "enable TLS on the registry, and set `ca` to its CA certificate",
            );
        }
    }
    if runtime == Some(RuntimeName::Docker) {
        entries(all).for_each(|(key, registry)| mirrors_of_docker(&key, registry, all, findings));
        repository.into_iter().for_each(|repository| pulls_of_kubeadm(repository, all, findings));
    }
}

/// Each registry with the key that its problems are reported at.
fn entries(all: &[Registry]) -> impl Iterator<Item = (String, &Registry)> {
    all.iter().enumerate().map(|(n, registry)| (format!("registries[{n}].host"), registry))
}

fn entry_of<'a>(host: &str, all: &'a [Registry]) -> Option<(String, &'a Registry)> {
    entries(all).find(|(_, registry)| registry.host == host)
}

/// Warns if a registry has `ca` or `insecure` and a mirror has no entry of its own: neither key applies to mirrors.
fn trust_of_mirrors(place: &str, registry: &Registry, all: &[Registry], findings: &Findings) {
    let Registry { host, ca, insecure, .. } = registry;
    let key = match (ca, insecure) {
        (Some(_), _) => "ca",
        (None, true) => "insecure",
        (None, false) => return,
    };
    let verified = registry.mirrors.iter().filter(|mirror| mirror.starts_with("https://"));
    for mirror in verified.map(|mirror| host_of(mirror)).filter(|mirror| entry_of(mirror, all).is_none()) {
        findings.warning(
            place,
            format!(
                "`{key}` applies only to {host}: its mirror {mirror} is verified against the CAs that the image trusts"
            ),
            format!("if the mirror also needs this setting, add [[registries]] host = \"{mirror}\" with its own `{key}`"),
        );
    }
}

/// Refuses settings of mirrors that Docker does not support: it has one list of mirrors, for docker.io.
fn mirrors_of_docker(key: &str, registry: &Registry, all: &[Registry], findings: &Findings) {
    const REMEDY: &str = "or set runtime = \"containerd\"";
    let host = &registry.host;
    if host == "docker.io" && registry.is_unverified() {
        findings.error(
            key,
            "Docker always verifies the TLS certificate of docker.io",
            format!("remove `insecure` and `plain_http` (a mirror can set them in its own [[registries]] entry), {REMEDY}"),
        );
    }
    if host != "docker.io" && !registry.mirrors.is_empty() {
        return findings.error(
            key,
            format!("Docker supports mirrors only for docker.io, not for {host}"),
            format!("remove `mirrors` from this registry, {REMEDY}"),
        );
    }
    for mirror in &registry.mirrors {
        if !path_of(mirror).is_empty() {
            findings.error(
                key,
                format!("Docker does not support mirror URLs with a path: {mirror}"),
                format!("use a mirror URL without a path, {REMEDY}"),
            );
        }
        if let Some((own, _)) = entry_of(host_of(mirror), all).filter(|(_, own)| own.username.is_some()) {
            findings.error(
                &own,
                format!("Docker does not send credentials to {mirror}, a mirror of docker.io"),
                format!(
                    "remove `username` from this entry, remove the mirror from the docker.io entry, {REMEDY}"
                ),
            );
        }
    }
}

/// Warns if Kubernetes' own images need a login with Docker: kubeadm pulls without one. Images that are baked in are
/// not pulled.
fn pulls_of_kubeadm(repository: &str, all: &[Registry], findings: &Findings) {
    if let Some((own, _)) = entry_of(host_of(repository), all).filter(|(_, own)| own.username.is_some()) {
        findings.warning(
            &own,
            format!("with Docker, kubeadm pulls the images of image_repository = \"{repository}\" without these credentials"),
            "bake those images into the node image under the same names, or set runtime = \"containerd\"",
        );
    }
}
