//! Detects and removes incomplete files that kubeadm or the kubelet wrote.
//!
//! Neither program syncs its files to disk, so a power failure within 30 seconds of a write can leave a file empty,
//! truncated or missing. Both programs assume that any existing file is complete.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::de::IgnoredAny;
use time::OffsetDateTime;

use super::{files, manifest};
use crate::system::clock;
use host::api::kubeconfig;
use host::api::kubeconfig::User;
use host::error::StepError;
use host::{Host, date, exists, read_text};
use model::paths::{
    BOOTSTRAP_CONF, KUBEADM_FLAGS, KUBELET_CERTIFICATE, KUBELET_CONF, KUBELET_CONFIG,
    KUBELET_INSTANCE_CONFIG, KUBELET_PKI, KUBERNETES, MANIFESTS, PKI,
};
use model::pki::validity;
use model::role::components::Component;
use model::role::types::KubernetesVersion;
use model::role::{ControlPlaneRole, NodeSpec};
use model::text::yaml;

/// The base names of the CA files in the [`PKI`] directory. Each CA has a .crt and a .key file.
pub const AUTHORITIES: [&str; 3] = ["ca", "front-proxy-ca", "etcd/ca"];
/// The base names of the leaf certificates that kubeadm issues in the [`PKI`] directory. Each has a .crt and a .key
/// file.
pub const LEAVES: &[&str] = &[
    "apiserver",
    "apiserver-kubelet-client",
    "apiserver-etcd-client",
    "front-proxy-client",
    "etcd/server",
    "etcd/peer",
    "etcd/healthcheck-client",
];

/// The base names of the kubeconfigs in which kubeadm embeds a client certificate. The kubelet's kubeconfigs are not
/// listed, because they have no embedded client certificate.
pub const CONFS: [&str; 4] = ["admin", "super-admin", "controller-manager", "scheduler"];

/// Returns the path of the kubeconfig with the base name `name`, such as /etc/kubernetes/admin.conf for `admin`.
pub fn conf(name: &str) -> String {
    format!("{KUBERNETES}/{name}.conf")
}

/// The names of the control plane's static pods, in dependency order: a pod depends only on pods earlier in the list.
pub const COMPONENTS: [&str; 4] = [
    Component::Etcd.name(),
    Component::ApiServer.name(),
    Component::ControllerManager.name(),
    Component::Scheduler.name(),
];

/// Returns the [`COMPONENTS`] that run on this node.
pub fn components_of(spec: &NodeSpec) -> impl Iterator<Item = &'static str> {
    let runs =
        |name: &&str| spec.control_plane().is_some() && (spec.has_etcd() || *name != Component::Etcd.name());
    COMPONENTS.into_iter().filter(runs)
}

/// The first minor version of kubeadm that writes [`KUBELET_INSTANCE_CONFIG`] by default (feature gate
/// NodeLocalCRISocket).
const INSTANCE_CONFIG_SINCE: u32 = 34;

/// Returns the start and end of the validity period of the certificate in a PEM file or a kubeconfig.
pub fn validity_period(text: &str) -> Option<(OffsetDateTime, OffsetDateTime)> {
    match kubeconfig::user(text).and_then(|user| user.client_certificate_data) {
        Some(data) => validity(&String::from_utf8(STANDARD.decode(data).ok()?).ok()?),
        // The kubelet's PEM files also contain the key, before or after the certificate.
        None => validity(&text[text.find("-----BEGIN CERTIFICATE-----")?..]),
    }
}

/// Describes why the kubelet's client certificate is not valid now. `None` if it is valid or missing.
pub fn kubelet_certificate_fault(host: &dyn Host) -> Result<Option<String>, StepError> {
    let validity = read_text(host, KUBELET_CERTIFICATE)?.and_then(|text| validity_period(&text));
    Ok(validity.filter(|it| clock::is_invalid(host, *it)).map(|it| clock::describe(it, date(host))))
}

/// Whether the text ends with a complete PEM `-----END` line.
fn is_pem(text: &str) -> bool {
    text.lines().next_back().is_some_and(|line| line.starts_with("-----END ") && line.ends_with("-----"))
}

/// Whether the text is complete PEM with both a certificate and a key.
fn is_identity(text: &str) -> bool {
    is_pem(text) && ["CERTIFICATE-----", "KEY-----"].iter().all(|end| text.contains(end))
}

fn is_document(text: &str) -> bool {
    text.ends_with('\n') && yaml::read::<BTreeMap<String, IgnoredAny>>(text).is_ok()
}

/// Whether the text of the kubelet's environment file (kubeadm-flags.env) is complete. kubeadm ends that file with a
/// closing quote and a newline.
fn is_environment(text: &str) -> bool {
    text.ends_with("\"\n")
}

/// Returns the user entry (the credentials) of a kubeconfig, or `None` if the file is incomplete.
///
/// kubeadm and the kubelet write the credentials at the end of the file. A file that is truncated within the
/// credentials can still be valid YAML, so the file counts as complete only if it ends with a newline.
fn whole_user(kubeconfig: &str) -> Option<User> {
    kubeconfig::user(kubeconfig).filter(|user| kubeconfig.ends_with('\n') && user.has_credentials())
}

/// Whether the kubelet has a valid certificate and kubeconfig, or can obtain them through TLS bootstrapping.
pub fn kubelet_can_start(host: &dyn Host) -> Result<bool, StepError> {
    let is_kubeconfig = |text: &str| whole_user(text).is_some();
    let has_certificate =
        has_whole(host, KUBELET_CERTIFICATE, &is_identity)? && kubelet_certificate_fault(host)?.is_none();
    if has_certificate && has_whole(host, KUBELET_CONF, &is_kubeconfig)? {
        return Ok(true);
    }
    // The kubelet does not request a new certificate if it finds an unreadable one.
    Ok(has_whole(host, BOOTSTRAP_CONF, &is_kubeconfig)?
        && (has_certificate || !exists(host, KUBELET_CERTIFICATE)?))
}

/// Whether the file exists, is valid UTF-8, and passes the `is_whole` check.
fn has_whole(
    host: &dyn Host,
    path: impl AsRef<Path>,
    is_whole: &dyn Fn(&str) -> bool,
) -> Result<bool, StepError> {
    let path = path.as_ref();
    let bytes = host.read(path).map_err(|error| StepError::file("read", path, &error))?;
    Ok(bytes.is_some_and(|bytes| std::str::from_utf8(&bytes).is_ok_and(is_whole)))
}

/// Whether the file exists and ends with a newline, which suggests that it was written completely. The content is not
/// checked more strictly, because an operator may have edited the file.
pub fn is_written(host: &dyn Host, path: &str) -> Result<bool, StepError> {
    has_whole(host, path, &|text| text.ends_with('\n'))
}

/// Whether a group of files is partly written: at least one file exists, and at least one is missing or incomplete.
fn is_partial(
    host: &dyn Host,
    paths: &[impl AsRef<Path>],
    is_whole: &dyn Fn(&str) -> bool,
) -> Result<bool, StepError> {
    let (mut existing, mut whole) = (0, 0);
    for path in paths {
        existing += usize::from(exists(host, path)?);
        whole += usize::from(has_whole(host, path, is_whole)?);
    }
    Ok(existing > 0 && whole < paths.len())
}

/// Returns the paths of a certificate and its key. kubeadm and the kubelet reject either file if the other is missing.
fn pair(name: &str) -> [String; 2] {
    ["crt", "key"].map(|kind| format!("{name}.{kind}"))
}

/// Removes expired certificates and the files that a power failure left incomplete. Returns the removed paths.
///
/// kubeadm and the kubelet recreate a file only if it is missing. If an expired or incomplete file exists, they either
/// reject it or use it as is.
pub fn remove_unusable(host: &dyn Host) -> Result<Vec<String>, StepError> {
    let is_invalid = |text: &str| validity_period(text).is_some_and(|it| clock::is_invalid(host, it));
    let mut removed = Vec::new();
    let mut keep = |paths: &[PathBuf], is_whole: &dyn Fn(&str) -> bool| -> Result<(), StepError> {
        if !is_partial(host, paths, is_whole)? {
            return Ok(());
        }
        for path in paths {
            files::remove(host, path)?;
            removed.push(path.display().to_string());
        }
        Ok(())
    };
    let leaves = LEAVES.iter().map(|leaf| format!("{PKI}/{leaf}"));
    for name in leaves.chain([format!("{KUBELET_PKI}/kubelet")]) {
        keep(&pair(&name).map(PathBuf::from), &|text: &str| is_pem(text) && !is_invalid(text))?;
    }
    for component in COMPONENTS {
        keep(&[format!("{MANIFESTS}/{component}.yaml").into()], &manifest::is_complete)?;
    }
    keep(&[format!("{PKI}/ca.crt").into()], &is_pem)?;
    keep(&[KUBELET_CERTIFICATE.into()], &|text: &str| is_identity(text) && !is_invalid(text))?;
    keep(&[KUBELET_CONFIG.into()], &is_document)?;
    keep(&[KUBELET_INSTANCE_CONFIG.into()], &is_document)?;
    keep(&[KUBEADM_FLAGS.into()], &is_environment)?;
    // The kubelet writes its kubeconfig before it has the certificate that the kubeconfig refers to. If
    // kubeadm times out waiting for that certificate, it removes the kubelet's bootstrap token. Neither
    // program recovers from this state, so a kubeconfig that refers to a missing certificate is removed too.
    let has_certificate = exists(host, KUBELET_CERTIFICATE)?;
    let is_usable = |text: &str| {
        let user = whole_user(text).filter(|_| !is_invalid(text));
        user.is_some_and(|u| has_certificate || u.client_certificate.as_deref() != Some(KUBELET_CERTIFICATE))
    };
    for path in CONFS.map(conf).into_iter().chain([KUBELET_CONF, BOOTSTRAP_CONF].map(str::to_owned)) {
        keep(&[path.into()], &is_usable)?;
    }
    Ok(removed)
}

/// Returns the paths of kubeadm and kubelet files that are incomplete or otherwise unusable. This function is for a
/// node that has already joined the cluster.
///
/// An operator may have edited the files since the join, so the checks are more lenient than in [`remove_unusable`].
pub fn unusable(host: &dyn Host) -> Result<Vec<String>, StepError> {
    let mut torn = Vec::new();
    // The path is a symlink, and its target may be missing.
    if !exists(host, KUBELET_CERTIFICATE)? {
        torn.push(KUBELET_CERTIFICATE.to_owned());
    }
    let mut check = |paths: &[String], is_whole: &dyn Fn(&str) -> bool| -> Result<(), StepError> {
        if is_partial(host, paths, is_whole)? {
            torn.extend_from_slice(paths);
        }
        Ok(())
    };
    let is_pem = |text: &str| is_pem(text.trim_end());
    let is_map = |text: &str| {
        yaml::read::<BTreeMap<String, IgnoredAny>>(text).is_ok_and(|document| !document.is_empty())
    };
    check(&[format!("{PKI}/ca.crt")], &is_pem)?;
    for leaf in LEAVES {
        check(&pair(&format!("{PKI}/{leaf}")), &is_pem)?;
    }
    check(&[KUBELET_CERTIFICATE.to_owned()], &|text| is_identity(text.trim_end()))?;
    for path in CONFS.map(conf).into_iter().chain([KUBELET_CONF.to_owned()]) {
        check(&[path], &|text| whole_user(text).is_some())?;
    }
    for component in COMPONENTS {
        check(&[format!("{MANIFESTS}/{component}.yaml")], &manifest::is_complete)?;
    }
    for path in [KUBELET_CONFIG, KUBELET_INSTANCE_CONFIG] {
        check(&[path.to_owned()], &is_map)?;
    }
    check(&[KUBEADM_FLAGS.to_owned()], &|text| !text.trim().is_empty())?;
    Ok(torn)
}

/// Returns the paths of the files that `kubeadm join` should have written but that do not exist. etcd's manifest is
/// not checked.
///
/// This function treats any existing file as complete, so first call [`remove_unusable`] to remove incomplete files.
pub fn missing(
    host: &dyn Host,
    control_plane: Option<&ControlPlaneRole>,
    kubeadm: KubernetesVersion,
) -> Result<Vec<String>, StepError> {
    let mut wanted = [KUBELET_CONF, KUBELET_CONFIG, KUBEADM_FLAGS].map(str::to_owned).to_vec();
    wanted.push(format!("{PKI}/ca.crt"));
    if kubeadm.minor >= INSTANCE_CONFIG_SINCE {
        wanted.push(KUBELET_INSTANCE_CONFIG.to_owned());
    }
    if let Some(role) = control_plane {
        let has_etcd = role.etcd.is_none();
        let leaves = LEAVES.iter().filter(|leaf| has_etcd || !leaf.starts_with("etcd/"));
        wanted.extend(leaves.map(|leaf| format!("{PKI}/{leaf}.crt")));
        wanted.extend(["admin", "controller-manager", "scheduler"].map(conf));
        // etcd's manifest is written later.
        wanted.extend(COMPONENTS[1..].iter().map(|component| format!("{MANIFESTS}/{component}.yaml")));
    }
    let mut missing = Vec::new();
    for path in wanted {
        if !exists(host, &path)? {
            missing.push(path);
        }
    }
    Ok(missing)
}

#[cfg(test)]
mod tests {
    use super::*;
    use host::fake::Fake;

    /// The path and the complete content of each test file.
    const FILES: &[(&str, &str)] = &[
        ("/etc/kubernetes/pki/ca.crt", "-----BEGIN CERTIFICATE-----\nMII=\n-----END CERTIFICATE-----\n"),
        (
            KUBELET_CERTIFICATE,
            "-----BEGIN CERTIFICATE-----\nMII=\n-----END CERTIFICATE-----\n\
             -----BEGIN EC PRIVATE KEY-----\nMHc=\n-----END EC PRIVATE KEY-----\n",
        ),
        (KUBELET_CONFIG, "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"),
        (KUBELET_INSTANCE_CONFIG, "containerRuntimeEndpoint: \"unix:///run/containerd/containerd.sock\"\n"),
        (KUBEADM_FLAGS, "KUBELET_KUBEADM_ARGS=\"--register-with-taints=a=b:NoSchedule\"\n"),
        ("/etc/kubernetes/admin.conf", "users:\n- user:\n    client-key-data: LS0=\n"),
    ];

    #[test]
    fn file_truncated_at_any_offset_is_removed() {
        for (path, text) in FILES {
            // A plain YAML mapping that is truncated at the end of a line looks complete.
            let lines = text.match_indices('\n').map(|(at, _)| at + 1);
            let unknown: Vec<usize> =
                if *path == KUBELET_CONFIG { lines.collect() } else { vec![text.len()] };
            for length in (0..text.len() - 1).filter(|length| !unknown.contains(length)) {
                let host = Fake::new();
                host.put(path, &text[..length]);
                assert_eq!(
                    remove_unusable(&host).as_deref(),
                    Ok(&[(*path).to_owned()][..]),
                    "{}",
                    &text[..length]
                );
                assert_eq!(host.text(path), None);
            }
            let host = Fake::new();
            host.put(path, text);
            assert_eq!(remove_unusable(&host), Ok(Vec::new()), "{path}");
        }
    }

    #[test]
    fn certificate_without_its_key_is_removed() {
        let host = Fake::new();
        host.put("/var/lib/kubelet/pki/kubelet.crt", FILES[0].1);
        assert_eq!(remove_unusable(&host).map(|removed| removed.len()), Ok(2));
        assert_eq!(host.text("/var/lib/kubelet/pki/kubelet.crt"), None);
    }
}
