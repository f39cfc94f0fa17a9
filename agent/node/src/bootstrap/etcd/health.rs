//! Whether an external etcd is healthy, as its members and its clients ask.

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

/// The deadline of one request.
pub const ASK: Duration = Duration::from_secs(5);

/// Certificate and key of a client of etcd, in one PEM text.
pub fn identity(host: &dyn Host, path: &str) -> Result<Credentials, Reason> {
    let read = |kind: &str| {
        let missing = || Reason::new(format!("{path}.{kind} is not there"), "the step before writes it");
        let text = read_text(host, format!("{path}.{kind}"));
        text.map_err(|error| Reason::new(error.cause, error.remedy))?.ok_or_else(missing)
    };
    Ok(Credentials::Certificate(Secret::new(read("crt")? + &read("key")?)))
}

/// Why a member gave no answer that counts, as the end of a sentence about it.
fn unanswered(error: KubeError) -> Reason {
    let text = match &error {
        KubeError::Unreachable { .. } => "does not answer".to_owned(),
        KubeError::Untrusted { .. } => "has a certificate of another CA".to_owned(),
        error => error.to_string(),
    };
    Reason::from(error).reworded(|_| text)
}

/// Why the member at this address takes no part in a majority.
fn fault(etcd: &Etcd<'_>, ip: Ipv4Addr) -> Option<Reason> {
    match etcd.is_healthy(ip) {
        Ok(true) => None,
        Ok(false) => Some("finds no majority".into()),
        Err(error) => Some(unanswered(error)),
    }
}

/// A majority of an external etcd cluster answers, and this machine among it where it is a member.
#[derive(Debug, Clone, PartialEq)]
pub struct Healthy {
    pub members: BTreeMap<DnsName, Ipv4Addr>,
    pub own: Option<Ipv4Addr>,
    /// The oldest etcd that kubeadm takes.
    pub oldest: EtcdVersion,
    pub ca: Certificate,
    /// The path of the client's certificate and key, without their extensions.
    pub identity: String,
}

impl Healthy {
    /// A member that is too old for kubeadm is never ready. kubeadm's own check of that asks all members, where a majority
    /// must be enough, and so only warns.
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
                                "{name} ({ip}) runs etcd {version}: kubeadm takes an external etcd from {} on",
                                self.oldest
                            ),
                            "bake the image of the etcd machines with the etcd that kubeadm names, and boot them with it",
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
        // Each answer alone is by a majority; that most give it shows that one that fails is not missed.
        if well > all / 2 && !own_is_ill {
            return Attempt::Ready((well < all).then(|| format!("warning: {}", faults.text)));
        }
        let consoles = match self.own {
            Some(_) => {
                "see the consoles of the members that are named; `journalctl -b -u etcd` says what this one waits for"
            }
            None => {
                "see the consoles of the etcd machines that are named, and check whether this machine reaches their port 2379"
            }
        };
        let needed = all / 2 + 1;
        let healthy = |faults: &str| {
            format!("etcd: {well} of {all} members are healthy, {needed} are needed: {faults}")
        };
        Attempt::NotYet(faults.reworded(healthy).or_remedy(consoles))
    }
}
