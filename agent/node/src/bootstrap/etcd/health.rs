//! Checks the health of an external etcd cluster, from an etcd node or a control plane node.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use host::api::etcd::Etcd;
use host::error::StepError;
use host::kube::{Credentials, KubeError};
use host::retry::{Attempt, Reason};
use host::{Host, read_text};
use model::role::etcd_version::EtcdVersion;
use model::role::types::{Certificate, DnsName, Secret};

/// The timeout of one etcd request.
pub const ASK: Duration = Duration::from_secs(5);

/// Reads an etcd client's certificate and key from `path` with the extensions .crt and .key, as one PEM string.
pub fn identity(host: &dyn Host, path: &str) -> Result<Credentials, Reason> {
    let read = |kind: &str| {
        let missing = || {
            Reason::new(
                format!("{path}.{kind} is missing"),
                "reboot the node to rerun the earlier step that writes this file",
            )
        };
        let text = read_text(host, format!("{path}.{kind}"));
        text.map_err(|error| Reason::new(error.cause, error.remedy))?.ok_or_else(missing)
    };
    Ok(Credentials::Certificate(Secret::new(read("crt")? + &read("key")?)))
}

/// Describes a failed request as a phrase that follows the member's name, such as "is not responding".
fn request_failure(error: KubeError) -> Reason {
    let text = match &error {
        KubeError::Unreachable { .. } => "is not responding".to_owned(),
        KubeError::Untrusted { .. } => "has a certificate signed by a different CA".to_owned(),
        error => error.to_string(),
    };
    Reason::from(error).reworded(|_| text)
}

/// Returns why the member at `ip` is not part of a quorum, or `None` if it is healthy.
fn fault(etcd: &Etcd<'_>, ip: Ipv4Addr) -> Option<Reason> {
    match etcd.is_healthy(ip) {
        Ok(true) => None,
        Ok(false) => Some("has no quorum".into()),
        Err(error) => Some(request_failure(error)),
    }
}

/// A health check that passes if a majority of the external etcd members is healthy. On an etcd node, the local member
/// must be healthy too.
#[derive(Debug, Clone, PartialEq)]
pub struct Healthy {
    pub members: BTreeMap<DnsName, Ipv4Addr>,
    pub own: Option<Ipv4Addr>,
    /// The oldest etcd version that kubeadm accepts.
    pub oldest: EtcdVersion,
    pub ca: Certificate,
    /// The path of the client's certificate and key, without their extensions.
    pub identity: String,
}

impl Healthy {
    /// Runs the check once. Fails permanently if a member's version is too old for kubeadm.
    ///
    /// kubeadm's own version check is reduced to a warning, because it requires every member to respond and a quorum
    /// must be enough.
    pub fn state(&self, host: &dyn Host) -> Attempt<Option<String>> {
        let credentials = match identity(host, &self.identity) {
            Ok(credentials) => credentials,
            Err(reason) => return Attempt::NotYet(reason),
        };
        let etcd = Etcd::with(host, &self.ca, credentials, ASK);
        let mut ill: Vec<(Ipv4Addr, Reason)> = Vec::new();
        for (name, ip) in &self.members {
            let fault = match fault(&etcd, *ip) {
                Some(fault) => fault,
                None => match etcd.version(*ip) {
                    Ok(version) if version < self.oldest => {
                        return Attempt::Never(StepError::permanent(
                            format!(
                                "{name} ({ip}) runs etcd {version}, but kubeadm requires external etcd {} or later",
                                self.oldest
                            ),
                            "bake an image with the etcd version that kubeadm specifies, and boot the etcd hosts from that image",
                        ));
                    }
                    Ok(_) => continue,
                    Err(_) => "does not report its version".into(),
                },
            };
            ill.push((*ip, fault.reworded(|fault| format!("{name} ({ip}) {fault}"))));
        }
        let (all, well) = (self.members.len(), self.members.len() - ill.len());
        let own_is_ill = ill.iter().any(|(ip, _)| Some(*ip) == self.own);
        let faults: Vec<Reason> = ill.into_iter().map(|(_, fault)| fault).collect();
        let faults = Reason::all(&faults);
        // One healthy response already implies quorum. A healthy majority also shows that the cluster does not depend
        // on a failing member.
        if well > all / 2 && !own_is_ill {
            return Attempt::Ready((well < all).then(|| format!("warning: {}", faults.text)));
        }
        let consoles = match self.own {
            Some(_) => {
                "check the consoles of the listed etcd members; with a shell on this host: `journalctl -b -u etcd`"
            }
            None => {
                "check the consoles of the listed etcd hosts, and check that this node can reach them on port 2379"
            }
        };
        let needed = all / 2 + 1;
        let healthy = |faults: &str| {
            format!("etcd: {well} of {all} members are healthy, quorum requires {needed}: {faults}")
        };
        Attempt::NotYet(faults.reworded(healthy).or_remedy(consoles))
    }
}
