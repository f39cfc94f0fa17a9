//! The files that kubeadm and the kubelet write. Neither syncs them: a power cut within half a minute may leave each of them
//! empty, cut short or missing, and both take a file that exists for a whole one.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::de::IgnoredAny;
use time::OffsetDateTime;

use super::{files, manifest};
use host::api::kubeconfig;
use host::api::kubeconfig::User;
use host::error::StepError;
use host::{Host, date, exists, read_text};
use model::paths::{
    BOOTSTRAP_CONF, KUBEADM_FLAGS, KUBELET_CERTIFICATE, KUBELET_CONF, KUBELET_CONFIG,
    KUBELET_INSTANCE_CONFIG, KUBELET_PKI, KUBERNETES, MANIFESTS, PKI,
};
use model::pki::validity;
use model::role::ControlPlaneRole;
use model::role::components::Component;
use model::role::types::KubernetesVersion;
use model::text::yaml;

/// CAs below [`PKI`], each a pair of .crt and .key.
pub const AUTHORITIES: [&str; 3] = ["ca", "front-proxy-ca", "etcd/ca"];
/// Certificates that kubeadm issues below [`PKI`], each a pair, too.
pub const LEAVES: &[&str] = &[
    "apiserver",
    "apiserver-kubelet-client",
    "apiserver-etcd-client",
    "front-proxy-client",
    "etcd/server",
    "etcd/peer",
    "etcd/healthcheck-client",
];

/// Kubeconfigs below [`KUBERNETES`] in which kubeadm puts a certificate. The kubelet's own refer to files.
pub const CONFS: [&str; 4] = ["admin", "super-admin", "controller-manager", "scheduler"];

/// The path of one of [`CONFS`].
pub fn conf(name: &str) -> String {
    format!("{KUBERNETES}/{name}.conf")
}

/// The static pods of a control plane. Each needs the ones before it.
pub const COMPONENTS: [&str; 4] = [
    Component::Etcd.name(),
    Component::ApiServer.name(),
    Component::ControllerManager.name(),
    Component::Scheduler.name(),
];

/// The first kubeadm that writes [`KUBELET_INSTANCE_CONFIG`] without being asked to (its gate NodeLocalCRISocket).
const INSTANCE_CONFIG_SINCE: u32 = 34;

/// The times at which the certificate in a PEM file or in a kubeconfig begins and ends.
pub fn life(text: &str) -> Option<(OffsetDateTime, OffsetDateTime)> {
    match kubeconfig::user(text).and_then(|user| user.client_certificate_data) {
        Some(data) => validity(&String::from_utf8(STANDARD.decode(data).ok()?).ok()?),
        // The kubelet's files hold the key as well, in either order.
        None => validity(&text[text.find("-----BEGIN CERTIFICATE-----")?..]),
    }
}

/// The time at which the kubelet's certificate ended, if it has: a kubelet that is started then ends at once.
pub fn end_of_kubelet(host: &dyn Host) -> Result<Option<OffsetDateTime>, StepError> {
    let life = read_text(host, KUBELET_CERTIFICATE)?.and_then(|text| life(&text));
    Ok(life.map(|(_, end)| end).filter(|end| *end <= date(host)))
}

/// Whether a PEM text has the end of its last block.
fn is_pem(text: &str) -> bool {
    text.lines().next_back().is_some_and(|line| line.starts_with("-----END ") && line.ends_with("-----"))
}

/// Whether a file has a certificate and its key.
fn is_identity(text: &str) -> bool {
    is_pem(text) && ["CERTIFICATE-----", "KEY-----"].iter().all(|end| text.contains(end))
}

fn is_document(text: &str) -> bool {
    text.ends_with('\n') && yaml::read::<BTreeMap<String, IgnoredAny>>(text).is_ok()
}

/// Whether a file sets a variable in quotes, as kubeadm writes it.
fn is_environment(text: &str) -> bool {
    text.ends_with("\"\n")
}

/// The user of a kubeconfig that is whole. The credentials come last in one that kubeadm or the kubelet writes, and cut
/// short they may be YAML all the same: only the end of the line shows that they are whole.
fn whole_user(kubeconfig: &str) -> Option<User> {
    kubeconfig::user(kubeconfig).filter(|user| kubeconfig.ends_with('\n') && user.has_credentials())
}

/// Whether a kubelet that is started now has its certificate, or can come to it.
pub fn kubelet_can_start(host: &dyn Host) -> Result<bool, StepError> {
    let is_kubeconfig = |text: &str| whole_user(text).is_some();
    let has_certificate =
        has_whole(host, KUBELET_CERTIFICATE, &is_identity)? && end_of_kubelet(host)?.is_none();
    if has_certificate && has_whole(host, KUBELET_CONF, &is_kubeconfig)? {
        return Ok(true);
    }
    // The kubelet does not ask for another certificate where it finds one that it cannot read.
    Ok(has_whole(host, BOOTSTRAP_CONF, &is_kubeconfig)?
        && (has_certificate || !exists(host, KUBELET_CERTIFICATE)?))
}

/// Whether the file is there, and is text that this test takes for whole.
fn has_whole(
    host: &dyn Host,
    path: impl AsRef<Path>,
    is_whole: &dyn Fn(&str) -> bool,
) -> Result<bool, StepError> {
    let path = path.as_ref();
    let bytes = host.read(path).map_err(|error| StepError::file("read", path, &error))?;
    Ok(bytes.is_some_and(|bytes| std::str::from_utf8(&bytes).is_ok_and(is_whole)))
}

/// Whether the file is there and its last line is complete. No more can be known, as an operator may have changed the
/// file.
pub fn is_there(host: &dyn Host, path: &str) -> Result<bool, StepError> {
    has_whole(host, path, &|text| text.ends_with('\n'))
}

/// Whether one of these files is there, and not all of them are there and whole.
fn are_torn(
    host: &dyn Host,
    paths: &[impl AsRef<Path>],
    is_whole: &dyn Fn(&str) -> bool,
) -> Result<bool, StepError> {
    let (mut there, mut whole) = (0, 0);
    for path in paths {
        there += usize::from(exists(host, path)?);
        whole += usize::from(has_whole(host, path, is_whole)?);
    }
    Ok(there > 0 && whole < paths.len())
}

/// A certificate and its key. Without one of the two kubeadm and the kubelet refuse the other.
fn pair(name: &str) -> [String; 2] {
    ["crt", "key"].map(|kind| format!("{name}.{kind}"))
}

/// Removes what a power cut left half written, and certificates that have ended since: kubeadm and the kubelet refuse them, or
/// use them all the same. Returns the paths.
pub fn mend(host: &dyn Host) -> Result<Vec<String>, StepError> {
    let now = date(host);
    let has_ended = |text: &str| life(text).is_some_and(|(_, end)| end <= now);
    let mut removed = Vec::new();
    let mut keep = |paths: &[PathBuf], is_whole: &dyn Fn(&str) -> bool| -> Result<(), StepError> {
        if !are_torn(host, paths, is_whole)? {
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
        keep(&pair(&name).map(PathBuf::from), &|text: &str| is_pem(text) && !has_ended(text))?;
    }
    for component in COMPONENTS {
        keep(&[format!("{MANIFESTS}/{component}.yaml").into()], &manifest::is_whole)?;
    }
    keep(&[format!("{PKI}/ca.crt").into()], &is_pem)?;
    keep(&[KUBELET_CERTIFICATE.into()], &|text: &str| is_identity(text) && !has_ended(text))?;
    keep(&[KUBELET_CONFIG.into()], &is_document)?;
    keep(&[KUBELET_INSTANCE_CONFIG.into()], &is_document)?;
    keep(&[KUBEADM_FLAGS.into()], &is_environment)?;
    // The kubelet writes its kubeconfig before it has the certificate that stands in it; kubeadm, when it has waited for
    // that in vain, takes the token away from it, and neither ends by itself.
    let has_certificate = exists(host, KUBELET_CERTIFICATE)?;
    let is_usable = |text: &str| {
        let user = whole_user(text).filter(|_| !has_ended(text));
        user.is_some_and(|u| has_certificate || u.client_certificate.as_deref() != Some(KUBELET_CERTIFICATE))
    };
    for path in CONFS.map(conf).into_iter().chain([KUBELET_CONF, BOOTSTRAP_CONF].map(str::to_owned)) {
        keep(&[path.into()], &is_usable)?;
    }
    Ok(removed)
}

/// The files on a machine that has joined that kubeadm or the kubelet wrote, and that cannot be used. What an operator may
/// have left so counts as whole.
pub fn torn(host: &dyn Host) -> Result<Vec<String>, StepError> {
    let mut torn = Vec::new();
    // It is a link, and what it leads to may be gone.
    if !exists(host, KUBELET_CERTIFICATE)? {
        torn.push(KUBELET_CERTIFICATE.to_owned());
    }
    let mut judge = |paths: &[String], is_whole: &dyn Fn(&str) -> bool| -> Result<(), StepError> {
        if are_torn(host, paths, is_whole)? {
            torn.extend_from_slice(paths);
        }
        Ok(())
    };
    let is_pem = |text: &str| is_pem(text.trim_end());
    let is_map = |text: &str| {
        yaml::read::<BTreeMap<String, IgnoredAny>>(text).is_ok_and(|document| !document.is_empty())
    };
    judge(&[format!("{PKI}/ca.crt")], &is_pem)?;
    for leaf in LEAVES {
        judge(&pair(&format!("{PKI}/{leaf}")), &is_pem)?;
    }
    judge(&[KUBELET_CERTIFICATE.to_owned()], &|text| is_identity(text.trim_end()))?;
    for path in CONFS.map(conf).into_iter().chain([KUBELET_CONF.to_owned()]) {
        judge(&[path], &|text| whole_user(text).is_some())?;
    }
    for component in COMPONENTS {
        judge(&[format!("{MANIFESTS}/{component}.yaml")], &manifest::is_whole)?;
    }
    for path in [KUBELET_CONFIG, KUBELET_INSTANCE_CONFIG] {
        judge(&[path.to_owned()], &is_map)?;
    }
    judge(&[KUBEADM_FLAGS.to_owned()], &|text| !text.trim().is_empty())?;
    Ok(torn)
}

/// The files that `kubeadm join` writes and that are not there, but for etcd's manifest. [`mend`] comes first, as a file that
/// exists counts as whole.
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
        // etcd's manifest comes later.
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

    /// Each as its writer leaves it, with what else must be there.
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
    fn a_file_that_was_cut_short_anywhere_is_removed() {
        for (path, text) in FILES {
            // What is cut off at the end of a line of a plain list cannot be known.
            let lines = text.match_indices('\n').map(|(at, _)| at + 1);
            let unknown: Vec<usize> =
                if *path == KUBELET_CONFIG { lines.collect() } else { vec![text.len()] };
            for length in (0..text.len() - 1).filter(|length| !unknown.contains(length)) {
                let host = Fake::new();
                host.put(path, &text[..length]);
                assert_eq!(mend(&host).as_deref(), Ok(&[(*path).to_owned()][..]), "{}", &text[..length]);
                assert_eq!(host.text(path), None);
            }
            let host = Fake::new();
            host.put(path, text);
            assert_eq!(mend(&host), Ok(Vec::new()), "{path}");
        }
    }

    #[test]
    fn half_of_a_pair_is_removed() {
        let host = Fake::new();
        host.put("/var/lib/kubelet/pki/kubelet.crt", FILES[0].1);
        assert_eq!(mend(&host).map(|removed| removed.len()), Ok(2));
        assert_eq!(host.text("/var/lib/kubelet/pki/kubelet.crt"), None);
    }
}
