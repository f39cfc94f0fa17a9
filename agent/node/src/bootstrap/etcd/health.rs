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
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Reads an etcd client certificate from `<path>.crt` and its key from `<path>.key`. Returns credentials that hold the
/// certificate and the key in one PEM string.
pub fn identity(host: &dyn Host, path: &str) -> Result<Credentials, Reason> {
    let read = |kind: &str| {
        let missing = || {
            Reason::new(
                format!("{path}.{kind} is missing"),
                "reboot the node, so that the agent writes the missing file again",
            )
        };
        let text = read_text(host, format!("{path}.{kind}"));
        text.map_err(|error| Reason::new(error.cause, error.remedy))?.ok_or_else(missing)
    };
    Ok(Credentials::Certificate(Secret::new(read("crt")? + &read("key")?)))
}

/// Describes a failed etcd request as a phrase, such as "is not responding". The caller puts the etcd member's name in
/// front of the phrase.
fn request_failure(error: KubeError) -> Reason {
    let text = match &error {
        KubeError::Unreachable { .. } => "is not responding".to_owned(),
        KubeError::Untrusted { .. } => {
            "has a certificate that this cluster's etcd CA did not sign".to_owned()
        }
        error => error.to_string(),
    };
    Reason::from(error).reworded(|_| text)
}

/// Returns why the etcd member at `ip` is unhealthy, or `None` if the member is healthy.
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
    /// The path of the etcd client certificate and key, without the extensions `.crt` and `.key`.
    pub identity: String,
}

impl Healthy {
    /// Checks the health and version of each etcd member once. Fails permanently if a member is too old for kubeadm.
    ///
    /// This check replaces kubeadm's `ExternalEtcdVersion` preflight check, which Kindling tells kubeadm to ignore.
    /// kubeadm's check fails unless every etcd member responds, but a node must be able to bootstrap as long as etcd
    /// has quorum.
    pub fn state(&self, host: &dyn Host) -> Attempt<Option<String>> {
        let credentials = match identity(host, &self.identity) {
            Ok(credentials) => credentials,
            Err(reason) => return Attempt::NotYet(reason),
        };
        let etcd = Etcd::with(host, &self.ca, credentials, REQUEST_TIMEOUT);
        let mut unhealthy: Vec<(Ipv4Addr, Reason)> = Vec::new();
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
                            "bake a node image with the etcd version that kubeadm requires, then boot the external etcd nodes from that image",
                        ));
                    }
                    Ok(_) => continue,
                    Err(_) => "does not report its version".into(),
                },
            };
            unhealthy.push((*ip, fault.reworded(|fault| format!("{name} ({ip}) {fault}"))));
        }
        let (all, passed) = (self.members.len(), self.members.len() - unhealthy.len());
        let own_is_unhealthy = unhealthy.iter().any(|(ip, _)| Some(*ip) == self.own);
        let faults: Vec<Reason> = unhealthy.into_iter().map(|(_, fault)| fault).collect();
        let faults = Reason::all(&faults);
        // One healthy response already implies quorum. A healthy majority also shows that the cluster does not depend
        // on a failing member.
        if passed > all / 2 && !own_is_unhealthy {
            return Attempt::Ready((passed < all).then(|| format!("warning: {}", faults.text)));
        }
        let consoles = match self.own {
            Some(_) => {
                "check the consoles of the unhealthy etcd nodes. To read this node's etcd log, run `kindling node logs NODE --unit etcd`"
            }
            None => {
                "check the consoles of the unhealthy etcd nodes, and check that this node can reach them on port 2379"
            }
        };
        let needed = all / 2 + 1;
        let summary = |faults: &str| {
            format!("etcd: {passed} of {all} members are healthy, quorum requires {needed}: {faults}")
        };
        Attempt::NotYet(faults.reworded(summary).or_remedy(consoles))
    }
}
