//! Configures containerd: /etc/containerd/config.toml and the registry settings in /etc/containerd/certs.d
//! (<https://github.com/containerd/containerd/blob/main/docs/cri/config.md>, docs/hosts.md).

use std::fmt::Write;
use std::path::{Path, PathBuf};

use super::containerd_fragments;
use super::registries::{is_docker_hub, of_mirror};
use crate::bootstrap::steps::{Service, Step, step};
use crate::system::facts::Facts;
use crate::system::leftovers::Leftover;
use model::file_spec::FileSpec;
use model::paths::TRUSTED_CAS;
use model::paths::{
    CNI, CONTAINERD_CONFIG, CONTAINERD_REGISTRIES, KUBELET_FLAGS, REGISTRY_LOGINS, RUNTIME_PROXY, unit,
};
use model::render::WRITTEN_BY;
use model::role::shared::{path_of, quoted};
use model::role::{Kubernetes, Registry};

pub fn steps(kubernetes: &Kubernetes, facts: &Facts, pause: &str, shared: Vec<FileSpec>) -> Vec<Step> {
    let (major, minor) = facts.containerd.unwrap_or((1, 7));
    let version = ContainerdVersion { major, minor };
    let machine = Machine { is_container: facts.container.is_some(), is_emulated: facts.emulated };
    let text = config(kubernetes, version, pause, machine);
    let text = containerd_fragments::merged(text, &kubernetes.host.containerd, major);
    let has_credentials = kubernetes.registries.iter().any(|registry| registry.login().is_some());
    let config = if has_credentials { FileSpec::secret } else { FileSpec::public };
    let mut files = vec![config(CONTAINERD_CONFIG, text)];
    for registry in &kubernetes.registries {
        let hosts = registry_hosts(registry, &kubernetes.registries);
        files.extend(hosts.into_iter().map(|(path, text)| FileSpec::public(path, text)));
    }
    files.extend(shared);
    // containerd keeps running if its CRI plugin fails to load, for example if inotify instances are exhausted.
    let service = Service::new(unit::CONTAINERD, files)
        .probed_by("ctr", &["plugins", "ls"])
        .requiring_plugin("cri")
        .instead_of(unit::ALL_OF_DOCKER)
        .instead_of(&[unit::CRIO])
        .without(Leftover::Registries(CERTS_D.0))
        .without(Leftover::File(REGISTRY_LOGINS))
        .without(Leftover::File(RUNTIME_PROXY))
        .without(Leftover::File(TRUSTED_CAS))
        .without(Leftover::File(KUBELET_FLAGS));
    let title = "configure containerd with systemd cgroups and registries";
    vec![step("containerd", title, service)]
}

pub fn unmet_requirement(kubernetes: &Kubernetes, facts: &Facts) -> Option<(&'static str, &'static str)> {
    let Some((major, minor)) = facts.containerd else {
        return Some((
            "containerd is missing from the node image or cannot be run",
            "bake the node image again with `kindling image build`",
        ));
    };
    if containerd_fragments::are_for_another_version(&kubernetes.host.containerd, major) {
        return Some((
            "the fragments in [[containerd]] are for another major version of containerd than the image's",
            "use the plugin io.containerd.grpc.v1.cri with containerd 1, and io.containerd.cri.v1.runtime or io.containerd.cri.v1.images with containerd 2",
        ));
    }
    let supports_credentials = ContainerdVersion { major, minor } < REGISTRY_AUTH_REMOVED_IN;
    (!supports_credentials && kubernetes.registries.iter().any(|registry| registry.login().is_some())).then_some((
        "the containerd version in the node image does not support registry credentials in its configuration file; only containerd 2.6 and older support them",
        "if you can downgrade containerd, bake the node image with containerd 2.6 or older. Otherwise, remove `username` from [[registries]] in cluster.toml and give the pods `imagePullSecrets`",
    ))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContainerdVersion {
    pub major: u32,
    pub minor: u32,
}

/// The properties of a node that affect config.toml.
#[derive(Debug, Clone, Copy, Default)]
pub struct Machine {
    /// A system container is not allowed to lower a process's OOM score.
    pub is_container: bool,
    pub is_emulated: bool,
}

/// By default, containerd 2.3 and later request the metrics of every container each second
/// (internal/cri/server/stats_collector.go). With that, containerd and its shims take about a quarter of the CPU time of
/// an emulated control plane node.
const EMULATED_STATS_PERIOD: &str = "stats_collect_period = \"30s\"";

/// The first containerd version that is expected to drop support for registry credentials (`registry.configs`) in
/// config.toml.
///
/// The version number comes from the deprecation notice in containerd 2.4 (pkg/deprecation/deprecation.go). So far,
/// each containerd release has postponed the removal.
const REGISTRY_AUTH_REMOVED_IN: ContainerdVersion = ContainerdVersion { major: 2, minor: 7 };

/// The config.toml setting that makes containerd sync a pulled layer to disk before it marks the layer complete.
/// Without it, a power loss can leave an image with empty files.
///
/// containerd supports the setting from 1.7.14, and older versions ignore it. In containerd 2.1 and later, the setting
/// has a side effect: the CRI plugin pulls images itself, as in 2.0, instead of using containerd's transfer service.
const SYNC_ON_PULL: &str = "image_pull_with_sync_fs = true";

const CERTS_D: CertsDir = CertsDir(CONTAINERD_REGISTRIES);

fn server_of(host: &str) -> &str {
    if is_docker_hub(host) { "registry-1.docker.io" } else { host }
}

/// Renders containerd's config.toml, in format version 2 for containerd 1.x and version 3 for 2.x.
///
/// The file contains the registry passwords, each scoped to one registry host. containerd has no other source for the
/// passwords, because neither the kubelet nor kubeadm passes them to containerd.
pub fn config(
    kubernetes: &Kubernetes,
    version: ContainerdVersion,
    sandbox_image: &str,
    machine: Machine,
) -> String {
    let restrict_oom_score_adj = machine.is_container;
    let (format, runtime, images) = if version.major < 2 {
        (2, "io.containerd.grpc.v1.cri", "io.containerd.grpc.v1.cri")
    } else {
        (3, "io.containerd.cri.v1.runtime", "io.containerd.cri.v1.images")
    };
    let sandbox = quoted(sandbox_image);
    let at_least = |major, minor| version >= ContainerdVersion { major, minor };
    // `bin_dirs` was added in 2.1, and `bin_dir` was removed in 2.3.
    let plugins = if at_least(2, 1) { "bin_dirs = [\"/opt/cni/bin\"]" } else { "bin_dir = \"/opt/cni/bin\"" };
    let mut text = format!("{WRITTEN_BY}version = {format}\n");
    if version.major < 2 {
        let _ = write!(
            text,
            "
[plugins.\"{runtime}\"]
  # kubeadm's: with another one the kubelet's garbage collection would take it for unused.
  sandbox_image = {sandbox}
  {SYNC_ON_PULL}
  restrict_oom_score_adj = {restrict_oom_score_adj}
"
        );
    } else {
        let _ = write!(
            text,
            "
[plugins.\"{images}\"]
  {SYNC_ON_PULL}

[plugins.\"{images}\".pinned_images]
  # kubeadm's: with another one the kubelet's garbage collection would take it for unused.
  sandbox = {sandbox}

[plugins.\"{runtime}\"]
  restrict_oom_score_adj = {restrict_oom_score_adj}
"
        );
    }
    if machine.is_emulated && at_least(2, 3) {
        let _ = writeln!(text, "  {EMULATED_STATS_PERIOD}");
    }
    let _ = write!(
        text,
        "
[plugins.\"{runtime}\".containerd.runtimes.runc]
  runtime_type = \"io.containerd.runc.v2\"
  [plugins.\"{runtime}\".containerd.runtimes.runc.options]
    # The kubelet's cgroup driver, too: two masters of one tree make nodes unstable.
    SystemdCgroup = true

[plugins.\"{runtime}\".cni]
  {plugins}
  conf_dir = \"{CNI}\"

[plugins.\"{images}\".registry]
  config_path = \"{}\"
",
        CERTS_D.0
    );
    for registry in &kubernetes.registries {
        if let Some((username, password)) = registry.login() {
            let _ = write!(
                text,
                "
[plugins.\"{images}\".registry.configs.{}.auth]
  username = {}
  password = {}
",
                quoted(server_of(&registry.host)),
                quoted(username),
                quoted(password.expose())
            );
        }
    }
    text
}

/// Returns a registry's files as (path, content) pairs: hosts.toml, and the CA file if the registry has a CA. Neither
/// file is secret.
///
/// `all` is the whole `[[registries]]` list of cluster.toml. The function looks up the TLS settings of each mirror in
/// that list.
pub fn registry_hosts(registry: &Registry, all: &[Registry]) -> Vec<(PathBuf, String)> {
    let mut files = vec![CERTS_D.hosts(registry, all)];
    files.extend(registry.ca.as_ref().map(|ca| (CERTS_D.ca_path(registry), ca.to_string())));
    files
}

/// A certs.d directory, which has one subdirectory for each registry
/// (<https://github.com/containerd/containerd/blob/main/docs/hosts.md>).
#[derive(Clone, Copy)]
pub struct CertsDir(pub &'static str);

impl CertsDir {
    /// Returns the path and the content of a registry's hosts.toml.
    pub fn hosts(self, registry: &Registry, all: &[Registry]) -> (PathBuf, String) {
        let mut text = String::from(WRITTEN_BY);
        let scheme = if registry.plain_http { "http" } else { "https" };
        let own = quoted(&format!("{scheme}://{}", server_of(&registry.host)));
        let _ = writeln!(text, "server = {own}");
        text.push_str(&self.trust(registry));
        // containerd 1.7 treats a file without a host entry as invalid, and ignores its TLS settings.
        if registry.mirrors.is_empty() {
            let _ = write!(text, "\n[host.{own}]\n");
            text.push_str("capabilities = [\"pull\", \"resolve\", \"push\"]\n");
            text.push_str(&self.trust(registry));
        }
        for mirror in &registry.mirrors {
            let _ = write!(text, "\n[host.{}]\n", quoted(mirror));
            text.push_str("capabilities = [\"pull\", \"resolve\"]\n");
            if has_api_path(mirror) {
                text.push_str("override_path = true\n");
            }
            // A TLS setting on an http:// URL would make containerd 1.7 use HTTPS.
            if mirror.starts_with("https://") {
                text.push_str(&of_mirror(mirror, all).map(|own| self.trust(own)).unwrap_or_default());
            }
        }
        (self.registry_dir(registry).join("hosts.toml"), text)
    }

    fn registry_dir(self, registry: &Registry) -> PathBuf {
        Path::new(self.0).join(&registry.host)
    }

    pub fn ca_path(self, registry: &Registry) -> PathBuf {
        self.registry_dir(registry).join("ca.crt")
    }

    /// Renders the hosts.toml lines that control TLS verification of `registry`: `ca` and `skip_verify`.
    fn trust(self, registry: &Registry) -> String {
        let mut text = String::new();
        if registry.ca.is_some() {
            let _ = writeln!(text, "ca = {}", quoted(&self.ca_path(registry).display().to_string()));
        }
        if registry.insecure {
            text.push_str("skip_verify = true\n");
        }
        text
    }
}

/// Whether a mirror URL already includes the registry API path `/v2`, as in `https://HOST/v2/PROJECT` for a Harbor
/// proxy project. Such a mirror needs `override_path` in hosts.toml, or containerd would append a second `/v2`.
fn has_api_path(mirror: &str) -> bool {
    path_of(mirror).strip_prefix("v2/").is_some_and(|project| !project.is_empty())
}
