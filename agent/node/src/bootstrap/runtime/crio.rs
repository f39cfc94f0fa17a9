//! Configures CRI-O and its registries (crio.conf.d(5), containers-registries.conf(5)).

use std::fmt::Write;

use super::registries::{logins_file, marked_ca, of_mirror};
use crate::bootstrap::steps::{Service, Step, step};
use crate::system::facts::Facts;
use crate::system::leftovers::Leftover;
use model::file_spec::FileSpec;
use model::paths::TRUSTED_CAS;
use model::paths::{
    CNI, CRIO_CONFIG, CRIO_MIRRORS, CRIO_REGISTRIES, KUBELET_FLAGS, REGISTRY_LOGINS, RUNC_IN_CONTAINER,
    RUNTIME_PROXY, unit,
};
use model::render::WRITTEN_BY;
use model::role::shared::{host_of, path_of, quoted};
use model::role::{Kubernetes, Registry};

pub fn steps(kubernetes: &Kubernetes, facts: &Facts, pause: &str, shared: Vec<FileSpec>) -> Vec<Step> {
    let mut files = vec![
        FileSpec::public(CRIO_CONFIG, config(kubernetes, pause, facts.keeps_oom_scores())),
        FileSpec::public(CRIO_MIRRORS, registries(kubernetes)),
    ];
    for registry in &kubernetes.registries {
        files.extend(marked_ca(CRIO_REGISTRIES, registry).map(|(path, text)| FileSpec::public(path, text)));
    }
    files.extend(logins_file(kubernetes));
    files.extend(shared);
    let service = Service::new(unit::CRIO, files)
        .instead_of(unit::ALL_OF_DOCKER)
        .instead_of(&[unit::CONTAINERD])
        .without(Leftover::Registries(CRIO_REGISTRIES))
        .without(Leftover::File(REGISTRY_LOGINS))
        .without(Leftover::File(RUNTIME_PROXY))
        .without(Leftover::File(TRUSTED_CAS))
        .without(Leftover::File(KUBELET_FLAGS));
    vec![step("crio", "configure CRI-O with systemd cgroups and registries", service)]
}

pub fn unmet_requirement(facts: &Facts) -> Option<(&'static str, &'static str)> {
    (!facts.crio).then_some((
        "CRI-O is missing from the node image",
        "run `kindling image build --packages PACKAGE` with the CRI-O package name or .deb file. If you bake from a Kubernetes directory, you can instead put the .deb file in its debs/. If you do not need CRI-O, set `runtime = \"containerd\"` in cluster.toml",
    ))
}

/// Renders CRI-O's configuration: the systemd cgroup driver, kubeadm's sandbox image and the standard CNI directories.
///
/// If a registry has credentials, the configuration also points CRI-O at the kubelet's registry credentials file
/// ([`REGISTRY_LOGINS`]). CRI-O must read that file itself in two cases:
/// - The image is pulled from a mirror. The kubelet passes only the credentials of the registry in the image name, not
///   those of the mirror.
/// - kubeadm requests the pull. kubeadm passes no credentials.
///
/// Set `keeps_oom_scores` if the node is a system container that is not allowed to lower a process's OOM score.
pub fn config(kubernetes: &Kubernetes, pause: &str, keeps_oom_scores: bool) -> String {
    let runtime = if keeps_oom_scores {
        format!(
            "default_runtime = \"kindling\"

[crio.runtime.runtimes.kindling]
runtime_path = {}
runtime_root = \"/run/runc\"
",
            quoted(RUNC_IN_CONTAINER)
        )
    } else {
        String::new()
    };
    let logins = logins_file(kubernetes).map(|_| format!("global_auth_file = {}\n", quoted(REGISTRY_LOGINS)));
    format!(
        "{WRITTEN_BY}
[crio.runtime]
cgroup_manager = \"systemd\"
conmon_cgroup = \"pod\"
{runtime}
[crio.image]
# kubeadm's: with another one the kubelet's garbage collection would take it for unused.
pause_image = {}
{}
[crio.network]
network_dir = \"{CNI}/\"
plugin_dirs = [\"/opt/cni/bin/\"]
",
        quoted(pause),
        logins.unwrap_or_default()
    )
}

/// Renders registries.conf. CRI-O tries the mirrors in the listed order, and the registry itself last.
pub fn registries(kubernetes: &Kubernetes) -> String {
    let mut text = String::from(WRITTEN_BY);
    for registry in &kubernetes.registries {
        let _ = write!(
            text,
            "\n[[registry]]\nprefix = {0}\nlocation = {0}\ninsecure = {1}\n",
            quoted(&registry.host),
            // In registries.conf, `insecure` also covers plain HTTP.
            registry.is_unverified()
        );
        for mirror in &registry.mirrors {
            let (host, path) = (host_of(mirror), path_of(mirror).trim_end_matches('/'));
            // The URL of a Harbor proxy project includes the API path /v2, which a `location` must omit.
            let path = if path == "v2" { "" } else { path.strip_prefix("v2/").unwrap_or(path) };
            let location = if path.is_empty() { host.to_owned() } else { format!("{host}/{path}") };
            let unverified = of_mirror(mirror, &kubernetes.registries).is_some_and(Registry::is_unverified);
            // A `location` has no scheme, so an http:// mirror must be marked insecure.
            let insecure = mirror.starts_with("http://") || unverified;
            let _ = write!(
                text,
                "\n[[registry.mirror]]\nlocation = {}\ninsecure = {insecure}\n",
                quoted(&location)
            );
        }
    }
    text
}
