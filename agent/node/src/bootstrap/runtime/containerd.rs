//! containerd: /etc/containerd/config.toml and the registries' /etc/containerd/certs.d
//! (<https://github.com/containerd/containerd/blob/main/docs/cri/config.md>, docs/hosts.md).

use std::fmt::Write;
use std::path::{Path, PathBuf};

use super::registries::{is_docker_hub, of_mirror};
use crate::bootstrap::steps::{Service, Step, step};
use crate::system::facts::Facts;
use crate::system::leftovers::Leftover;
use model::file_spec::FileSpec;
use model::paths::{
    CNI, CONTAINERD_CONFIG, CONTAINERD_REGISTRIES, KUBELET_FLAGS, REGISTRY_LOGINS, RUNTIME_PROXY, unit,
};
use model::render::WRITTEN_BY;
use model::role::shared::{path_of, quoted};
use model::role::{Kubernetes, Registry};

pub fn steps(kubernetes: &Kubernetes, facts: &Facts, pause: &str, proxy: Option<FileSpec>) -> Vec<Step> {
    let (major, minor) = facts.containerd.unwrap_or((1, 7));
    let version = ContainerdVersion { major, minor };
    let text = config(kubernetes, version, pause, facts.container.is_some());
    let has_logins = kubernetes.registries.iter().any(|registry| registry.login().is_some());
    let config = if has_logins { FileSpec::secret } else { FileSpec::public };
    let mut files = vec![config(CONTAINERD_CONFIG, text)];
    for registry in &kubernetes.registries {
        let hosts = registry_hosts(registry, &kubernetes.registries);
        files.extend(hosts.into_iter().map(|(path, text)| FileSpec::public(path, text)));
    }
    files.extend(proxy);
    // containerd goes on without its CRI plugin when that fails to load, for lack of inotify instances for example.
    let service = Service::new(unit::CONTAINERD, files)
        .answering("ctr", &["plugins", "ls"])
        .with_part("cri")
        .instead_of(unit::ALL_OF_DOCKER)
        .instead_of(&[unit::CRIO])
        .without(Leftover::Registries(CERTS_D.0))
        .without(Leftover::File(REGISTRY_LOGINS))
        .without(Leftover::File(RUNTIME_PROXY))
        .without(Leftover::File(KUBELET_FLAGS));
    let title = "containerd with systemd cgroups and the given registries";
    vec![step("containerd", title, service)]
}

pub fn lacking(kubernetes: &Kubernetes, facts: &Facts) -> Option<(&'static str, &'static str)> {
    let Some((major, minor)) = facts.containerd else {
        return Some(("this image has no containerd that runs", "bake the image again"));
    };
    let takes_logins = ContainerdVersion { major, minor } < WITHOUT_LOGINS;
    (!takes_logins && kubernetes.registries.iter().any(|registry| registry.login().is_some())).then_some((
        "this image's containerd takes no logins to registries from its configuration: 2.6 is the last that does",
        "bake the image with containerd 2.6 or older; or take `username` out of [[registries]] and give the pods `imagePullSecrets`",
    ))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContainerdVersion {
    pub major: u32,
    pub minor: u32,
}

/// The first version that is announced to know no `registry.configs` any more (containerd 2.4's
/// pkg/deprecation/deprecation.go). Up to 2.4 it was put off with each release.
const WITHOUT_LOGINS: ContainerdVersion = ContainerdVersion { major: 2, minor: 7 };

/// Brings a pulled layer on stable storage before containerd takes it for whole: else a power cut leaves an image with
/// empty files. containerd knows the key from 1.7.14 on, and passes over it before; with it 2.1 and newer pull as 2.0 does,
/// not by their transfer service.
const SYNC: &str = "image_pull_with_sync_fs = true";

const CERTS_D: Folder = Folder(CONTAINERD_REGISTRIES);

fn server_of(host: &str) -> &str {
    if is_docker_hub(host) { "registry-1.docker.io" } else { host }
}

/// containerd's configuration: version 2 of its format for containerd 1.x, version 3 for 2.x. It holds the registries'
/// passwords, each for its own host alone: the kubelet brings no login to containerd, and kubeadm's pulls bring none.
///
/// `restrict_oom_score_adj` is for system containers that may not lower a process's OOM score.
pub fn config(
    kubernetes: &Kubernetes,
    version: ContainerdVersion,
    sandbox_image: &str,
    restrict_oom_score_adj: bool,
) -> String {
    let (format, runtime, images) = if version.major < 2 {
        (2, "io.containerd.grpc.v1.cri", "io.containerd.grpc.v1.cri")
    } else {
        (3, "io.containerd.cri.v1.runtime", "io.containerd.cri.v1.images")
    };
    let sandbox = quoted(sandbox_image);
    let at_least = |major, minor| version >= ContainerdVersion { major, minor };
    // `bin_dir` went away in 2.3, and `bin_dirs` came with 2.1.
    let plugins = if at_least(2, 1) { "bin_dirs = [\"/opt/cni/bin\"]" } else { "bin_dir = \"/opt/cni/bin\"" };
    let mut text = format!("{WRITTEN_BY}version = {format}\n");
    if version.major < 2 {
        let _ = write!(
            text,
            "
[plugins.\"{runtime}\"]
  # kubeadm's: with another one the kubelet's garbage collection would take it for unused.
  sandbox_image = {sandbox}
  {SYNC}
  restrict_oom_score_adj = {restrict_oom_score_adj}
"
        );
    } else {
        let _ = write!(
            text,
            "
[plugins.\"{images}\"]
  {SYNC}

[plugins.\"{images}\".pinned_images]
  # kubeadm's: with another one the kubelet's garbage collection would take it for unused.
  sandbox = {sandbox}

[plugins.\"{runtime}\"]
  restrict_oom_score_adj = {restrict_oom_score_adj}
"
        );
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

/// hosts.toml of one registry, and its CA. Neither is secret. `all` are those of the cluster file, by which its mirrors
/// are trusted.
pub fn registry_hosts(registry: &Registry, all: &[Registry]) -> Vec<(PathBuf, String)> {
    let mut files = vec![CERTS_D.hosts(registry, all)];
    files.extend(registry.ca.as_ref().map(|ca| (CERTS_D.authority(registry), ca.to_string())));
    files
}

/// The folder with a folder for each registry (<https://github.com/containerd/containerd/blob/main/docs/hosts.md>).
#[derive(Clone, Copy)]
pub struct Folder(pub &'static str);

impl Folder {
    /// hosts.toml and its path.
    pub fn hosts(self, registry: &Registry, all: &[Registry]) -> (PathBuf, String) {
        let mut text = String::from(WRITTEN_BY);
        let scheme = if registry.plain_http { "http" } else { "https" };
        let own = quoted(&format!("{scheme}://{}", server_of(&registry.host)));
        let _ = writeln!(text, "server = {own}");
        text.push_str(&self.trust(registry));
        // Without any host containerd 1.7 calls the file invalid, and verifies as if it were not there.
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
            // Next to an http:// URL a setting of TLS makes containerd 1.7 ask by https.
            if mirror.starts_with("https://") {
                text.push_str(&of_mirror(mirror, all).map(|own| self.trust(own)).unwrap_or_default());
            }
        }
        (self.of(registry).join("hosts.toml"), text)
    }

    fn of(self, registry: &Registry) -> PathBuf {
        Path::new(self.0).join(&registry.host)
    }

    pub fn authority(self, registry: &Registry) -> PathBuf {
        self.of(registry).join("ca.crt")
    }

    /// The settings by which a host with its own `[[registries]]` is verified.
    fn trust(self, registry: &Registry) -> String {
        let mut text = String::new();
        if registry.ca.is_some() {
            let _ = writeln!(text, "ca = {}", quoted(&self.authority(registry).display().to_string()));
        }
        if registry.insecure {
            text.push_str("skip_verify = true\n");
        }
        text
    }
}

/// Whether the mirror's URL has the path of its API, as a Harbor proxy project's `https://HOST/v2/PROJECT` has:
/// containerd would append a second `/v2`.
fn has_api_path(mirror: &str) -> bool {
    path_of(mirror).strip_prefix("v2/").is_some_and(|project| !project.is_empty())
}
