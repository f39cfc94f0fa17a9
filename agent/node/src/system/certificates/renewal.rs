//! Replaces the certificate files during a renewal in a way that survives a power failure.
//!
//! kubeadm's writes are neither atomic nor durable, so the files that it overwrites are backed up first. A marker file
//! records the progress of the renewal. Callers must hold the node lock ([`crate::system::lock`]).

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::issue::Certificates;
use super::list::{Renewer, entries};
use crate::system::kubeadm_files::{CONFS, LEAVES, conf};
use crate::system::kubeconfig;
use host::api::kubeconfig::with_certificates;
use host::error::StepError;
use host::{Command, Host, read_text, readable_text};
use model::paths::{CERTS_BEFORE, CERTS_RENEWAL, PKI};
use model::role::NodeSpec;

const RENEWING: &str = "renewing\n";
const RESTARTING: &str = "restarting\n";

/// Whether the control plane components may still need a restart to load renewed certificates. This is true from
/// the time [`renew`] succeeds until [`finish`] is called.
pub fn is_restart_pending(host: &dyn Host) -> Result<bool, StepError> {
    Ok(read_text(host, CERTS_RENEWAL)?.as_deref() == Some(RESTARTING))
}

pub fn is_renewing(host: &dyn Host) -> Result<bool, StepError> {
    Ok(read_text(host, CERTS_RENEWAL)?.as_deref() == Some(RENEWING))
}

/// Returns the kubeadm command that renews all certificates of a control plane node.
///
/// `configuration` is the path of a kubeadm configuration file. If it is `None`, kubeadm reads its configuration from
/// the Kubernetes API.
pub fn command(configuration: Option<&Path>) -> Command {
    let mut args = ["certs", "renew", "all"].map(str::to_owned).to_vec();
    args.extend(configuration.map(|path| format!("--config={}", path.display())));
    Command::new("kubeadm", args).timeout(Duration::from_secs(300))
}

/// Backs up the certificate files, then renews the certificates. The `kubeadm` callback must run `kubeadm certs renew`,
/// as built by [`command`].
///
/// If the renewal fails, the backup is restored. A control plane component that starts before the next attempt then
/// still finds usable files.
pub fn renew(
    host: &dyn Host,
    spec: &NodeSpec,
    kubeadm: impl FnOnce() -> Result<(), StepError>,
) -> Result<(), StepError> {
    if !is_renewing(host)? {
        for path in overwritten() {
            if let Some(text) = read_text(host, &path)? {
                write(host, &backup_path(&path), &text, 0o600)?;
            }
        }
        write(host, CERTS_RENEWAL.as_ref(), RENEWING, 0o600)?;
    }
    let renewed = kubeadm().and_then(|()| complete(host, spec));
    if renewed.is_err() {
        let _ = restore_certs(host);
    }
    renewed
}

/// Performs the steps of a renewal that follow `kubeadm certs renew`:
///
/// 1. Updates the files that kubeadm does not manage: root's kubeconfig, and the API server's client certificate for an
///    external etcd.
/// 2. Checks that each file that kubeadm renewed contains a certificate.
/// 3. Records that the control plane components need a restart.
fn complete(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    if let Some(certificates) = Certificates::of_etcd_client(spec) {
        certificates.ensure(host)?;
    }
    // kubeadm writes only the first CA of a bundle into a kubeconfig.
    for path in CONFS.map(conf).iter().filter(|_| spec.ca != spec.ca.first()) {
        if let Some(Ok(text)) = read_text(host, path)?.map(|text| with_certificates(&text, &spec.ca, None)) {
            write(host, path.as_ref(), &text, 0o600)?;
        }
    }
    kubeconfig::copy(host)?;
    host.sync();
    let list = entries(host);
    let bad = list.iter().find(|e| e.renewed_by == Renewer::Kubeadm && e.ends.is_none());
    if let Some(bad) = bad {
        return Err(StepError::transient(
            format!("{} contains no valid certificate after `kubeadm certs renew`", bad.path),
            format!(
                "wait for Kindling to retry the renewal; the previous files are restored automatically from {CERTS_BEFORE}"
            ),
        ));
    }
    write(host, CERTS_RENEWAL.as_ref(), RESTARTING, 0o600)
}

/// Ends a renewal by removing the backup of the old certificates and the renewal's progress file. Call this function
/// after all control plane components have loaded the new certificates.
pub fn finish(host: &dyn Host) -> Result<(), StepError> {
    // Remove the old keys first. If the marker file survives a crash, the next run repeats the restarts and
    // this cleanup.
    [CERTS_BEFORE, CERTS_RENEWAL].into_iter().try_for_each(|path| {
        host.remove(path.as_ref()).map_err(|error| StepError::file("remove", path.as_ref(), &error))
    })
}

/// Restores the previous certificate files if a renewal was interrupted, for example by a power failure. Returns
/// `true` if it found an interrupted renewal.
///
/// The files must be restored before the renewal is retried. The retry needs etcd and the API server, which may not
/// start with partly written files.
pub fn restore_certs(host: &dyn Host) -> Result<bool, StepError> {
    if !is_renewing(host)? {
        return Ok(false);
    }
    for path in overwritten() {
        // A file that is not readable as text was being written by kubeadm, so it is restored too.
        let now = readable_text(host, &path);
        if let Some(old) = read_text(host, backup_path(&path))?.filter(|old| now.as_ref() != Some(old)) {
            write(host, &path, &old, mode(&path))?;
        }
    }
    Ok(true)
}

fn write(host: &dyn Host, path: &Path, content: &str, mode: u32) -> Result<(), StepError> {
    host.write(path, content.as_bytes(), mode).map_err(|e| StepError::file("write", path, &e))
}

/// Returns the path at which a certificate, key or kubeconfig is backed up during a renewal.
fn backup_path(path: &Path) -> PathBuf {
    PathBuf::from(format!("{CERTS_BEFORE}{}", path.display()))
}

/// Returns the files that `kubeadm certs renew` overwrites: each certificate, its key, and each kubeconfig.
fn overwritten() -> Vec<PathBuf> {
    let pki = LEAVES.iter().flat_map(|leaf| ["crt", "key"].map(|k| format!("{PKI}/{leaf}.{k}")));
    pki.chain(CONFS.map(conf)).map(PathBuf::from).collect()
}

fn mode(path: &Path) -> u32 {
    if path.extension().is_some_and(|e| e == "crt") { 0o644 } else { 0o600 }
}
