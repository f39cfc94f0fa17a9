//! Repairs the certificates and configuration files of a control plane node that has already joined the cluster.
//!
//! The step renews certificates that expired while the node was powered off, or that were issued while its clock was
//! ahead. It also regenerates files that a power loss truncated.
//!
//! Until these files are repaired, the Kubernetes API may be unavailable and the kubelet may not start. The step
//! therefore works offline, with the CA keys on this node. It does not coordinate with other control plane nodes.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use super::certificates::before_kubeadm;
use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::certificates::list::{Entry, Renewer, from_the_future, invalid};
use crate::system::certificates::renewal;
use crate::system::kubeadm_files::kubelet_can_start;
use crate::system::systemd::{self, Action};
use crate::system::{files, kubeadm, kubeadm_files, split_brain, static_pods};
use host::error::StepError;
use host::{Command, Host, date, exists};
use model::file_spec::FileSpec;
use model::paths::KUBELET_SERVING_CERTIFICATE;
use model::paths::{
    ETCD_MANIFEST, ETCD_MEMBER, KUBELET_CERTIFICATE, KUBELET_CONF, KUBELET_PKI, KUBERNETES, MANIFESTS, PKI,
    unit,
};
use model::pki;
use model::role::types::KubernetesVersion;

#[derive(Debug, Clone, PartialEq)]
pub struct Repair {
    /// The configuration file to pass to kubeadm.
    ///
    /// Without this file, kubeadm reads its configuration from the API. If the API is unreachable, kubeadm assumes
    /// stacked etcd, which is wrong for a cluster with external etcd.
    pub config: FileSpec,
    /// The kubelet's kubeconfig.
    pub kubelet: FileSpec,
    /// The version of the kubeadm binary in this node's image.
    pub kubeadm: KubernetesVersion,
}

/// Returns the invalid certificates that the repair step renews. The step covers the certificates that kubeadm manages
/// and the kubelet's client certificate.
///
/// Certificates for external etcd are left out, because other steps issue them.
fn invalid_certs(host: &dyn Host) -> Vec<Entry> {
    let mut list = invalid(host);
    list.retain(|entry| entry.renewed_by == Renewer::Kubeadm || entry.path == KUBELET_CERTIFICATE);
    list
}

/// Returns the `kubeadm init` phase that writes `path`, or `None` for the kubelet's kubeconfig and certificates.
fn phase(path: &Path) -> Option<[&str; 2]> {
    let name = path.file_stem()?.to_str()?;
    match path {
        path if path == Path::new(KUBELET_CONF) => None,
        path if path.starts_with(PKI) => Some(["certs", "all"]),
        path if path == Path::new(ETCD_MANIFEST) => Some(["etcd", "local"]),
        path if path.starts_with(MANIFESTS) => Some(["control-plane", name.trim_start_matches("kube-")]),
        path if path.starts_with(KUBERNETES) => Some(["kubeconfig", name]),
        path if path.starts_with(KUBELET_PKI) => None,
        _ => Some(["kubelet-start", ""]),
    }
}

impl Repair {
    fn renewal(&self) -> Command {
        renewal::command(Some(&self.config.path))
    }

    /// Writes the kubeadm configuration file, calls `run`, then removes the file. The file must not stay on disk,
    /// because it contains the bootstrap token.
    fn with_config(
        &self,
        host: &dyn Host,
        run: impl FnOnce() -> Result<(), StepError>,
    ) -> Result<(), StepError> {
        files::write(host, &self.config)?;
        run().and(files::remove(host, &self.config.path))
    }

    /// Returns the kubeadm files to regenerate. These are the damaged files and, if the previous run of this step was
    /// interrupted, the files that it removed but did not regenerate.
    fn files_to_regenerate(&self, cx: &Context<'_>) -> Result<Vec<String>, StepError> {
        let mut damaged = kubeadm_files::unusable(cx.host)?;
        if cx.interrupted {
            let role = cx.spec.control_plane();
            damaged.extend(kubeadm_files::missing(cx.host, role, self.kubeadm)?);
            let has_etcd = role.is_some_and(|role| role.etcd.is_none());
            damaged.extend((has_etcd && !exists(cx.host, ETCD_MANIFEST)?).then(|| ETCD_MANIFEST.to_owned()));
        }
        Ok(damaged)
    }

    /// Removes the `damaged` files so that kubeadm can regenerate them. kubeadm recreates a missing file, but fails if
    /// an existing file cannot be parsed.
    fn remove(&self, cx: &mut Context<'_>, damaged: &[String]) -> Result<(), StepError> {
        let host = cx.host;
        (cx.working)(&format!("regenerating missing or truncated files: {}", damaged.join(", ")));
        // The regenerated manifest is safe only if etcd has data, because etcd then reads its member list from the
        // data. Without data, etcd would start a second cluster.
        if damaged.iter().any(|path| path == ETCD_MANIFEST) && !exists(host, ETCD_MEMBER)? {
            return Err(StepError::permanent(
                format!("{ETCD_MANIFEST} is truncated, and this etcd member's data is missing"),
                "replace the node's disk with a fresh copy of the image, and boot the node with a seed from `kindling render --node NODE`. The node then rejoins the cluster",
            ));
        }
        damaged.iter().try_for_each(|path| files::remove(host, path))
    }

    /// Regenerates the given files. The caller must renew expired certificates first, because kubeadm fails on an
    /// expired certificate.
    fn write(&self, cx: &mut Context<'_>, damaged: &[String]) -> Result<(), StepError> {
        let (host, spec) = (cx.host, cx.spec);
        if damaged.iter().any(|path| path == KUBELET_CONF) {
            files::write(host, &self.kubelet)?;
        }
        before_kubeadm(cx)?;
        let phases: BTreeSet<_> = damaged.iter().filter_map(|path| phase(path.as_ref())).collect();
        self.with_config(host, || {
            phases.iter().try_for_each(|phase| {
                let words = ["init", "phase"].iter().chain(phase).filter(|word| !word.is_empty());
                let config = format!("--config={}", self.config.path.display());
                let command = Command::new("kubeadm", words.copied().chain([config.as_str()]));
                kubeadm::log_result(host, spec, "init phase", &command, host.run(&command))
            })
        })
    }

    fn renew(&self, cx: &mut Context<'_>) -> Result<(), StepError> {
        let (host, spec, command) = (cx.host, cx.spec, self.renewal());
        renewal::renew(host, spec, || {
            self.with_config(host, || {
                kubeadm::log_result(host, spec, "certs renew", &command, host.run(&command))
            })
        })?;
        match invalid_certs(host).into_iter().find(|entry| entry.renewed_by == Renewer::Kubeadm) {
            Some(entry) => Err(StepError::permanent(
                format!("kubeadm did not renew a certificate: {}", entry.describe(date(host))),
                format!("run `kindling node logs {} --kubeadm` to read kubeadm's output", spec.name),
            )),
            None => Ok(()),
        }
    }
}

/// Issues a client certificate for the kubelet, signed with the cluster CA. The subject is the same as in a kubelet
/// certificate that the controller manager signs (<https://kubernetes.io/docs/reference/access-authn-authz/node/>).
fn issue_kubelet_certificate(cx: &Context<'_>) -> Result<(), StepError> {
    let (host, spec) = (cx.host, cx.spec);
    let role = spec.control_plane().expect("the repair step should run only on a control plane node");
    let pair = pki::kubelet(&spec.authority(role), spec.name.as_str(), None, date(host)).map_err(|error| {
        StepError::permanent(
            format!("cannot issue the kubelet's certificate: {error}"),
            "run `kindling render` with the cluster's secrets.toml, then boot the node with the new seed. The CA in the node's current role file is unusable",
        )
    })?;
    let path = format!("{KUBELET_PKI}/kubelet-client-kindling.pem");
    files::write(host, &FileSpec::secret(&path, pair.in_one().expose()))?;
    // Use a symlink, because the kubelet's certificate rotation refuses to replace a regular file (client-go's
    // certificate_store.go).
    host.run(&Command::new("ln", ["-sfn", &path, KUBELET_CERTIFICATE]))?;
    Ok(())
}

impl Reconcile for Repair {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        // The split-brain check in kubelet.service may have blocked the kubelet's start. Repeat the check to report
        // its error.
        if !systemd::is_active(cx.host, unit::KUBELET) {
            split_brain::check(cx.host, cx.spec)?;
        }
        // An interrupted run may have written the new files without restarting the components that use them.
        if cx.interrupted {
            return Ok(CheckResult::Differs("a previous run was interrupted during this step".into()));
        }
        let torn = kubeadm_files::unusable(cx.host)?
            .into_iter()
            .map(|path| format!("{path} is missing or truncated"));
        let (now, invalid) = (date(cx.host), invalid_certs(cx.host));
        let mut future = from_the_future(cx.host).into_iter().filter(|it| it.renewed_by == Renewer::Kubeadm);
        if let Some(entry) = future.find(|entry| !invalid.contains(entry)) {
            return Err(StepError::transient(
                format!(
                    "{}, and no NTP server has confirmed this node's date, {}",
                    entry.describe(now),
                    now.date()
                ),
                format!(
                    "correct the clock. If it is right, run `kindling node renew-certs {}`",
                    cx.spec.name
                ),
            ));
        }
        Ok(CheckResult::differing(&Vec::from_iter(
            torn.chain(invalid.iter().map(|entry| entry.describe(now))),
        )))
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let host = cx.host;
        renewal::restore_certs(host)?;
        let damaged = self.files_to_regenerate(cx)?;
        if !damaged.is_empty() {
            self.remove(cx, &damaged)?;
        }
        let expired = invalid_certs(host);
        if let Some(first) = expired.first() {
            (cx.working)(&format!("{}: renewing the certificates locally", first.describe(date(host))));
        }
        if expired.iter().any(|entry| entry.renewed_by == Renewer::Kubeadm) {
            self.renew(cx)?;
        }
        if !damaged.is_empty() {
            self.write(cx, &damaged)?;
        }
        if !kubelet_can_start(host)? {
            issue_kubelet_certificate(cx)?;
        }
        // The kubelet would keep a serving certificate from the future until it is due for rotation.
        if invalid(host).iter().any(|entry| entry.path == KUBELET_SERVING_CERTIFICATE) {
            files::remove(host, KUBELET_SERVING_CERTIFICATE)?;
        }
        host.sync();
        // The running static pods still use the old files. Stop them, and the kubelet restarts them.
        static_pods::stop_control_plane(host)?;
        host.run(&systemd::command(Action::Restart, unit::KUBELET).timeout(Duration::from_secs(120)))?;
        renewal::finish(host)?;
        Ok(Some("repaired the control plane files and certificates".into()))
    }

    fn files(&self) -> Vec<&FileSpec> {
        vec![&self.config, &self.kubelet]
    }

    fn commands(&self) -> Vec<String> {
        vec![self.renewal().to_string()]
    }
}
