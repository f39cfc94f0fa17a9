//! Configures the Docker runtime: dockerd, the containerd that dockerd runs on, and cri-dockerd, which connects the
//! kubelet to dockerd.
//!
//! Docker keeps its images in containerd's image store (<https://docs.docker.com/engine/storage/containerd/>), in the
//! same containerd namespace that containerd's CRI plugin uses. The container images that are preloaded in the node
//! image are therefore stored once, and both Docker and containerd can use them.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;

use serde_json::json;

use super::containerd;
use super::registries::{is_docker_hub, logins_file, marked_ca, pretty};
use crate::bootstrap::steps::{Service, Step, UnitFiles, step};
use crate::system::facts::Facts;
use crate::system::leftovers::Leftover;
use model::file_spec::FileSpec;
use model::paths::TRUSTED_CAS;
use model::paths::{
    CONTAINERD_CONFIG, CRI_DOCKERD_FILE, DOCKER_CONFIG, DOCKER_REGISTRIES, KUBELET_FLAGS, REGISTRY_LOGINS,
    RUNC_IN_CONTAINER, RUNTIME_PROXY, unit,
};
use model::render::WRITTEN_BY;
use model::role::shared::host_of;
use model::role::types::KubernetesVersion;
use model::role::{Kubernetes, NodeSpec, Registry};

const CERTS_D: containerd::CertsDir = containerd::CertsDir(DOCKER_REGISTRIES);
/// These Docker versions return no configuration for an image without packed layers (moby's daemon/containerd/image_list.go).
const MISREADS_PRELOADED_IMAGES: Range<(u32, u32, u32)> = (28, 0, 0)..(29, 1, 2);

pub fn steps(kubernetes: &Kubernetes, facts: &Facts, pause: &str, shared: Vec<FileSpec>) -> Vec<Step> {
    let containerd_service =
        Service::new(unit::CONTAINERD, vec![FileSpec::public(CONTAINERD_CONFIG, containerd_no_cri())])
            .probed_by("ctr", &["version"])
            .instead_of(&[unit::CRIO]);
    let mut files = vec![FileSpec::public(DOCKER_CONFIG, config(kubernetes, facts.keeps_oom_scores()))];
    files.extend(trust(kubernetes).into_iter().map(|(path, text)| FileSpec::public(path, text)));
    // dockerd stores no credentials. With each pull, the kubelet passes the credentials of the image's registry.
    files.extend(logins_file(kubernetes));
    files.extend(shared);
    let docker = Service::new(unit::DOCKER, files)
        .probed_by("docker", &["version"])
        .without(Leftover::Registries(CERTS_D.0))
        .without(Leftover::File(REGISTRY_LOGINS))
        .without(Leftover::File(RUNTIME_PROXY))
        .without(Leftover::File(TRUSTED_CAS));
    let file = FileSpec::public(CRI_DOCKERD_FILE, environment(pause));
    let shim = Service::new(unit::CRI_DOCKERD, vec![file]);
    vec![
        step("containerd", "configure containerd as Docker's backend, without CRI", containerd_service),
        step("docker", "configure Docker with systemd cgroups and registries", docker),
        step("cri-dockerd", "configure cri-dockerd to connect the kubelet to Docker", shim),
        kubelet(facts.kubeadm.unwrap_or(kubernetes.version)),
    ]
}

/// Returns the step that sets the kubelet flags for cri-dockerd on this node.
///
/// The flags depend on the kubelet version, so they cannot go in the cluster-wide KubeletConfiguration, which kubelets
/// of different versions may read. For example, a joining node may have a different kubelet version, and this node's
/// version may change with an image update or a rollback.
fn kubelet(version: KubernetesVersion) -> Step {
    let text = format!("{WRITTEN_BY}KUBELET_EXTRA_ARGS={}\n", kubelet_flags(version));
    let action = UnitFiles { files: vec![FileSpec::public(KUBELET_FLAGS, text)], unit: unit::KUBELET };
    step("kubelet-flags", "set kubelet flags for exec and attach with cri-dockerd", action)
}

/// Returns the kubelet flag that disables the `ExtendWebSocketsToKubelet` feature gate, or an empty string before
/// Kubernetes 1.36.
///
/// cri-dockerd returns exec and attach URLs without a scheme. If the feature gate is enabled, the kubelet wrongly
/// treats those URLs as HTTPS (Mirantis/cri-dockerd#569). A kubelet older than 1.36 does not recognize the feature gate
/// and would fail to start with the flag.
fn kubelet_flags(version: KubernetesVersion) -> &'static str {
    if version.minor >= 36 { "--feature-gates=ExtendWebSocketsToKubelet=false" } else { "" }
}

pub fn unmet_requirement(facts: &Facts) -> Option<(&'static str, &'static str)> {
    if !facts.docker {
        return Some((
            "Docker is missing from the node image",
            "if you do not need Docker, set `runtime = \"containerd\"` in cluster.toml. Otherwise, bake Docker into the node image",
        ));
    }
    if facts.docker_version.is_some_and(|version| MISREADS_PRELOADED_IMAGES.contains(&version)) {
        return Some((
            "the node image has a Docker version from 28.0 to 29.1.1, which misreads preloaded container images: their pods would fail, or run as root",
            "if you do not need Docker, set `runtime = \"containerd\"` in cluster.toml. Otherwise, run `kindling image build` with a package repository that has Docker 29.1.2 or later",
        ));
    }
    (!facts.cri_dockerd).then_some((
        "cri-dockerd is missing from the node image; the kubelet cannot use Docker without cri-dockerd",
        "if you do not need Docker, set `runtime = \"containerd\"` in cluster.toml. Otherwise, run `kindling image build --cri-dockerd FILE` with the cri-dockerd binary, .deb file or release archive (https://github.com/Mirantis/cri-dockerd)",
    ))
}

/// Returns a message and a remedy if kubeadm's container images or the sandbox image are not preloaded, and their
/// registry requires credentials.
///
/// With Docker, such images cannot be pulled: kubeadm pulls its images without credentials, and cri-dockerd pulls the
/// sandbox image without credentials. Other images need no preloading, because the kubelet pulls them with credentials.
pub fn missing_images(spec: &NodeSpec, kubernetes: &Kubernetes, facts: &Facts) -> Option<(String, String)> {
    let host = host_of(kubernetes.images.image_repository.as_deref()?);
    let needs_credentials = |registry: &Registry| registry.host == host && registry.login().is_some();
    if !kubernetes.registries.iter().any(needs_credentials) || facts.joined || facts.has_archives {
        return None;
    }
    let is_needed = |image: &&String| match spec.control_plane() {
        Some(role) => role.etcd.is_none() || !image.contains("/etcd:"),
        None => facts.pause_image.as_ref() == Some(*image),
    };
    let needed = facts.kubeadm_images.iter().filter(is_needed);
    let missing: Vec<&str> =
        needed.filter(|image| !facts.baked_images.contains(image)).map(String::as_str).collect();
    (!missing.is_empty()).then(|| {
        (
            format!(
                "registry {host} requires credentials, but Docker cannot use them until the kubelet is running. The node needs these container images before the kubelet starts, but they are not preloaded: {}",
                missing.join(", ")
            ),
            "if you do not need Docker, set `runtime = \"containerd\"` in cluster.toml. Otherwise, bake the listed container images into the node image, under exactly the listed names".into(),
        )
    })
}

/// Renders containerd's configuration with the CRI plugin disabled, as in Docker's own package.
fn containerd_no_cri() -> String {
    format!("{WRITTEN_BY}version = 2\ndisabled_plugins = [\"io.containerd.grpc.v1.cri\"]\n")
}

/// Renders the environment file of the cri-dockerd unit.
fn environment(pause: &str) -> String {
    format!("{WRITTEN_BY}PAUSE_IMAGE={pause}\n")
}

/// Renders /etc/docker/daemon.json (dockerd(8), "daemon configuration file").
///
/// Docker's mirror support has three limits, which the validation of cluster.toml enforces:
/// - Only Docker Hub can have mirrors.
/// - A mirror URL cannot have a path, or Docker fails to start.
/// - Docker sends no credentials to mirrors.
///
/// The configuration disables Docker's bridge and firewall rules. The bridge is not needed, because pods get their
/// network from CNI. The firewall rules drop forwarded packets, which would block traffic between pods on different
/// nodes.
///
/// Set `keeps_oom_scores` if the node is a system container that is not allowed to lower a process's OOM score.
pub fn config(kubernetes: &Kubernetes, keeps_oom_scores: bool) -> String {
    let mirrors: Vec<String> =
        hub(kubernetes).flat_map(|hub| &hub.mirrors).map(|url| with_port(url)).collect();
    let unverified = kubernetes.registries.iter().filter(|registry| registry.is_unverified());
    let insecure: BTreeSet<String> = unverified
        .map(|registry| registry.host.clone())
        .chain(mirrors.iter().filter(|url| url.starts_with("http://")).map(|url| host_of(url).to_owned()))
        .collect();
    let mut options = json!({
        "exec-opts": ["native.cgroupdriver=systemd"],
        "features": { "containerd-snapshotter": true },
        "containerd-namespace": "k8s.io",
        "log-driver": "json-file",
        "log-opts": { "max-size": "10m", "max-file": "5" },
        "bridge": "none",
        "iptables": false,
        "ip-masq": false,
    });
    if keeps_oom_scores {
        options["runtimes"] = json!({ "kindling": { "path": RUNC_IN_CONTAINER } });
        options["default-runtime"] = json!("kindling");
    }
    if !mirrors.is_empty() {
        options["registry-mirrors"] = json!(mirrors);
    }
    if !insecure.is_empty() {
        options["insecure-registries"] = json!(insecure);
    }
    pretty(&options)
}

fn hub(kubernetes: &Kubernetes) -> impl Iterator<Item = &Registry> {
    kubernetes.registries.iter().filter(|registry| is_docker_hub(&registry.host))
}

/// Adds port 80 to an http:// mirror URL that has no port. Docker tries HTTPS first even for an http:// URL. It falls
/// back to plain HTTP only if the URL has an explicit port and the host is listed in `insecure-registries` (buildkit's
/// util/resolver/resolver.go).
fn with_port(mirror: &str) -> String {
    match mirror.strip_prefix("http://") {
        Some(host) if !host.contains(':') => format!("{mirror}:80"),
        _ => mirror.to_owned(),
    }
}

/// Returns the CA files and the hosts.toml that Docker needs to trust registries and mirrors.
///
/// Docker normally verifies each host with the CA file for that host. Docker 28 and later instead verify a mirror with
/// the CA file for docker.io, unless hosts.toml specifies the mirror's CA (moby's daemon/hosts.go). Older Docker
/// versions ignore hosts.toml.
pub fn trust(kubernetes: &Kubernetes) -> Vec<(PathBuf, String)> {
    let all = &kubernetes.registries;
    let with_mirrors = hub(kubernetes).filter(|hub| !hub.mirrors.is_empty());
    let hosts = with_mirrors.map(|hub| CERTS_D.hosts(hub, all));
    all.iter().filter_map(|registry| marked_ca(CERTS_D.0, registry)).chain(hosts).collect()
}
