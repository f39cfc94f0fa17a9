//! What a control plane that has joined cannot start with: certificates that ended while it was off, and files that a power
//! cut left empty since.
//!
//! The API may not answer without them, and a kubelet without its own does not start. So they are made again without the
//! cluster and without a turn among the control planes: the CAs' keys are on this machine.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use super::certificates::before_kubeadm;
use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::certificates::list::{Entry, Renewer, ended};
use crate::system::certificates::renewal;
use crate::system::kubeadm_files::kubelet_can_start;
use crate::system::systemd::{self, Action};
use crate::system::{files, kubeadm, kubeadm_files, split_brain, static_pods};
use host::error::StepError;
use host::{Command, Host, date, exists};
use model::file_spec::FileSpec;
use model::paths::{
    ETCD_MANIFEST, ETCD_MEMBER, KUBEADM_LOG, KUBELET_CERTIFICATE, KUBELET_CONF, KUBELET_PKI, KUBERNETES,
    MANIFESTS, PKI, unit,
};
use model::pki::{Leaf, issue};
use model::role::types::KubernetesVersion;

/// The life of the kubelet's certificate, the same as the controller manager's (`--cluster-signing-duration`).
const LIFE: time::Duration = time::Duration::days(365);

#[derive(Debug, Clone, PartialEq)]
pub struct Repair {
    /// kubeadm's configuration. Without it kubeadm asks the API, and takes an external etcd for one of its own where that
    /// is silent.
    pub config: FileSpec,
    /// The kubelet's kubeconfig.
    pub kubelet: FileSpec,
    /// The version of the image's kubeadm.
    pub kubeadm: KubernetesVersion,
}

/// The certificates that have ended and are renewed here. Other steps issue those for an external etcd.
fn ended_here(host: &dyn Host) -> Vec<Entry> {
    let mut list = ended(host);
    list.retain(|entry| entry.renewed_by == Renewer::Kubeadm || entry.path == KUBELET_CERTIFICATE);
    list
}

/// The phase of `kubeadm init` that writes a file; `None` for the kubelet's own files.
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

    /// Runs kubeadm with its configuration there, which has the bootstrap token.
    fn with_config(
        &self,
        host: &dyn Host,
        run: impl FnOnce() -> Result<(), StepError>,
    ) -> Result<(), StepError> {
        files::write(host, &self.config)?;
        run().and(files::remove(host, &self.config.path))
    }

    /// The files that must be written again: those that cannot be used, and those that an interrupted run has removed.
    fn lost(&self, cx: &Context<'_>) -> Result<Vec<String>, StepError> {
        let mut lost = kubeadm_files::torn(cx.host)?;
        if cx.interrupted {
            let role = cx.spec.control_plane();
            lost.extend(kubeadm_files::missing(cx.host, role, self.kubeadm)?);
            let has_etcd = role.is_some_and(|role| role.etcd.is_none());
            lost.extend((has_etcd && !exists(cx.host, ETCD_MANIFEST)?).then(|| ETCD_MANIFEST.to_owned()));
        }
        Ok(lost)
    }

    /// Removes these files: kubeadm refuses what it cannot read, and passes over what is missing.
    fn remove(&self, cx: &mut Context<'_>, lost: &[String]) -> Result<(), StepError> {
        let host = cx.host;
        (cx.working)(&format!("writing again what was cut short: {}", lost.join(", ")));
        // With its data etcd goes by that. Without it kubeadm's manifest would make a second cluster.
        if lost.iter().any(|path| path == ETCD_MANIFEST) && !exists(host, ETCD_MEMBER)? {
            return Err(StepError::permanent(
                format!("{ETCD_MANIFEST} was cut short, and the data of this etcd member is gone"),
                "give the machine a fresh disk and boot it with its seed: it joins again",
            ));
        }
        lost.iter().try_for_each(|path| files::remove(host, path))
    }

    /// Makes these files again. kubeadm refuses to do so beside a certificate that has ended.
    fn write(&self, cx: &mut Context<'_>, lost: &[String]) -> Result<(), StepError> {
        let (host, spec) = (cx.host, cx.spec);
        if lost.iter().any(|path| path == KUBELET_CONF) {
            files::write(host, &self.kubelet)?;
        }
        before_kubeadm(cx)?;
        let phases: BTreeSet<_> = lost.iter().filter_map(|path| phase(path.as_ref())).collect();
        self.with_config(host, || {
            phases.iter().try_for_each(|phase| {
                let words = ["init", "phase"].iter().chain(phase).filter(|word| !word.is_empty());
                let config = format!("--config={}", self.config.path.display());
                let command = Command::new("kubeadm", words.copied().chain([config.as_str()]));
                kubeadm::ended(host, spec, "init phase", &command, host.run(&command))
            })
        })
    }

    fn renew(&self, cx: &mut Context<'_>) -> Result<(), StepError> {
        let (host, spec, command) = (cx.host, cx.spec, self.renewal());
        renewal::renew(host, spec, || {
            self.with_config(host, || kubeadm::ended(host, spec, "certs renew", &command, host.run(&command)))
        })?;
        match ended_here(host).into_iter().find(|entry| entry.renewed_by == Renewer::Kubeadm) {
            Some(entry) => Err(StepError::permanent(
                format!("kubeadm did not renew a certificate: {entry}"),
                format!("{KUBEADM_LOG} has kubeadm's output, with the reason"),
            )),
            None => Ok(()),
        }
    }
}

/// Issues the kubelet's client certificate with the names that the controller manager signs for it
/// (<https://kubernetes.io/docs/reference/access-authn-authz/node/>).
fn issue_kubelets(cx: &Context<'_>) -> Result<(), StepError> {
    let (host, spec) = (cx.host, cx.spec);
    let role = spec.control_plane().expect("only control planes have the CA's key");
    let common_name = format!("system:node:{}", spec.name);
    let leaf = Leaf {
        common_name: &common_name,
        organization: Some("system:nodes"),
        names: &[],
        server: false,
        life: LIFE,
    };
    let pair = issue(&spec.authority(role), &leaf, date(host)).map_err(|error| {
        StepError::permanent(
            format!("cannot issue the kubelet's certificate: {error}"),
            "the CA of this role file cannot be used: render the seed again with the cluster's secrets",
        )
    })?;
    let path = format!("{KUBELET_PKI}/kubelet-client-kindling.pem");
    files::write(host, &FileSpec::secret(&path, pair.in_one().expose()))?;
    // The kubelet's next rotation replaces a link, and refuses a file (client-go's certificate_store.go).
    host.run(&Command::new("ln", ["-sfn", &path, KUBELET_CERTIFICATE]))?;
    Ok(())
}

impl Reconcile for Repair {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        // Its unit may refuse to start it.
        if !systemd::is_active(cx.host, unit::KUBELET) {
            split_brain::check(cx.host, cx.spec)?;
        }
        // The new files may be there, and what uses them may still run with the old ones.
        if cx.interrupted {
            return Ok(CheckResult::Differs("an earlier run was interrupted here".into()));
        }
        let torn =
            kubeadm_files::torn(cx.host)?.into_iter().map(|path| format!("{path} is gone or was cut short"));
        let ended = ended_here(cx.host).into_iter().map(|entry| entry.to_string());
        Ok(CheckResult::differing(&torn.chain(ended).collect::<Vec<_>>()))
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let host = cx.host;
        renewal::restore_certs(host)?;
        let lost = self.lost(cx)?;
        if !lost.is_empty() {
            self.remove(cx, &lost)?;
        }
        let ended = ended_here(host);
        if let Some(first) = ended.first() {
            (cx.working)(&format!("{first}: renewing what has ended, without the cluster"));
        }
        if ended.iter().any(|entry| entry.renewed_by == Renewer::Kubeadm) {
            self.renew(cx)?;
        }
        if !lost.is_empty() {
            self.write(cx, &lost)?;
        }
        if !kubelet_can_start(host)? {
            issue_kubelets(cx)?;
        }
        host.sync();
        // What runs was started with the old ones. The kubelet starts it again.
        static_pods::stop_control_plane(host)?;
        host.run(&systemd::command(Action::Restart, unit::KUBELET).timeout(Duration::from_secs(120)))?;
        renewal::forget(host)?;
        Ok(Some("made again without the cluster".into()))
    }

    fn files(&self) -> Vec<&FileSpec> {
        vec![&self.config, &self.kubelet]
    }

    fn commands(&self) -> Vec<String> {
        vec![self.renewal().to_string()]
    }
}
