//! The files of a renewal. kubeadm writes neither atomically nor durably, so what it will overwrite is kept first, and a mark
//! records how far the renewal is. All of this is done under the machine's lock ([`crate::agent::lock`]).

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::issue::Certificates;
use super::list::{Renewer, entries};
use crate::system::kubeadm_files::{CONFS, LEAVES, conf};
use crate::system::kubeconfig;
use host::error::StepError;
use host::{Command, Host, read_text, readable_text};
use model::paths::{CERTS_BEFORE, CERTS_RENEWAL, PKI};
use model::role::NodeSpec;

const RENEWING: &str = "renewing\n";
const RESTARTING: &str = "restarting\n";

/// Whether the new files are there, and what uses them may still run with the old ones.
pub fn are_new(host: &dyn Host) -> Result<bool, StepError> {
    Ok(read_text(host, CERTS_RENEWAL)?.as_deref() == Some(RESTARTING))
}

fn is_renewing(host: &dyn Host) -> Result<bool, StepError> {
    Ok(read_text(host, CERTS_RENEWAL)?.as_deref() == Some(RENEWING))
}

/// kubeadm's command for all certificates of a control plane. Without a configuration it asks the API for one.
pub fn command(configuration: Option<&Path>) -> Command {
    let mut args = ["certs", "renew", "all"].map(str::to_owned).to_vec();
    args.extend(configuration.map(|path| format!("--config={}", path.display())));
    Command::new("kubeadm", args).timeout(Duration::from_secs(300))
}

/// Makes the new files by `kubeadm`, which runs the [`command`]. Where that fails the old ones are put back, as
/// whatever starts until the next renewal needs them.
pub fn renew(
    host: &dyn Host,
    spec: &NodeSpec,
    kubeadm: impl FnOnce() -> Result<(), StepError>,
) -> Result<(), StepError> {
    if !is_renewing(host)? {
        for path in overwritten() {
            if let Some(text) = read_text(host, &path)? {
                write(host, &kept(&path), &text, 0o600)?;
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

/// Makes the files that kubeadm does not write, and checks those that it wrote.
fn complete(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    if let Some(certificates) = Certificates::of_etcd_client(spec) {
        certificates.ensure(host)?;
    }
    kubeconfig::copy(host)?;
    host.sync();
    let list = entries(host);
    let bad = list.iter().find(|e| e.renewed_by == Renewer::Kubeadm && e.ends.is_none());
    if let Some(bad) = bad {
        return Err(StepError::transient(
            format!("kubeadm left {} without a certificate in it", bad.path),
            format!("the old files are put back from {CERTS_BEFORE}; it is tried again at the next run"),
        ));
    }
    write(host, CERTS_RENEWAL.as_ref(), RESTARTING, 0o600)
}

/// Removes what was kept, once all that uses the new files runs with them.
pub fn forget(host: &dyn Host) -> Result<(), StepError> {
    // The old keys first: a mark that stays has the restarts done once more, and then this.
    [CERTS_BEFORE, CERTS_RENEWAL].into_iter().try_for_each(|path| {
        host.remove(path.as_ref()).map_err(|error| StepError::file("remove", path.as_ref(), &error))
    })
}

/// Puts back what a renewal was overwriting when the power was cut. With what kubeadm left of it neither etcd nor the API
/// server may start, and without these nothing can be renewed. Returns whether there was such a renewal.
pub fn restore_certs(host: &dyn Host) -> Result<bool, StepError> {
    if !is_renewing(host)? {
        return Ok(false);
    }
    for path in overwritten() {
        // What cannot be read as text is what kubeadm was writing.
        let now = readable_text(host, &path);
        if let Some(old) = read_text(host, kept(&path))?.filter(|old| now.as_ref() != Some(old)) {
            write(host, &path, &old, mode(&path))?;
        }
    }
    Ok(true)
}

fn write(host: &dyn Host, path: &Path, content: &str, mode: u32) -> Result<(), StepError> {
    host.write(path, content.as_bytes(), mode).map_err(|e| StepError::file("write", path, &e))
}

/// Where a file is kept while it is renewed.
fn kept(path: &Path) -> PathBuf {
    PathBuf::from(format!("{CERTS_BEFORE}{}", path.display()))
}

/// What kubeadm writes: each pair, and each kubeconfig.
fn overwritten() -> Vec<PathBuf> {
    let pki = LEAVES.iter().flat_map(|leaf| ["crt", "key"].map(|k| format!("{PKI}/{leaf}.{k}")));
    pki.chain(CONFS.map(conf)).map(PathBuf::from).collect()
}

fn mode(path: &Path) -> u32 {
    if path.extension().is_some_and(|e| e == "crt") { 0o644 } else { 0o600 }
}
