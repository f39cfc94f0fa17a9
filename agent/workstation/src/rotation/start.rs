//! Generates, imports or renews the keys with which a rotation starts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use clap::ValueEnum;
use time::OffsetDateTime;

use crate::project::files;
use crate::project::secrets::Secrets;
use crate::project::secrets::node_api::NodeApiSecrets;
use crate::project::secrets::rotation::{Phase, Rotation, node_api_fingerprint};
use model::error::{CliError, Exit};
use model::identity::{Part, fingerprint};
use model::node_api::authority::secrets_of;
use model::pki::chain::{self, CHAIN_REMEDY};
use model::pki::renew::{self, CA_REMEDY};
use model::pki::{self, KeyType, Pair, PkiError};
use model::role::types::{Certificate, Certificates, InvalidValue};

/// A part of the cluster's identity, as the command line names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Key {
    Ca,
    FrontProxyCa,
    EtcdCa,
    ServiceAccount,
    NodeApi,
}

const CAS: [(Key, Part, &str); 3] = [
    (Key::Ca, Part::Ca, "kubernetes"),
    (Key::FrontProxyCa, Part::FrontProxyCa, "front-proxy-ca"),
    (Key::EtcdCa, Part::EtcdCa, "etcd-ca"),
];

pub struct Request<'a> {
    /// Empty for all keys.
    pub keys: &'a [Key],
    pub same_key: bool,
    pub key_type: Option<KeyType>,
    pub certificate: Option<&'a Path>,
    pub key: Option<&'a Path>,
}

/// The new keys or certificates.
#[derive(Clone)]
pub struct Start {
    rotation: Rotation,
    issuers: Vec<Certificate>,
}

pub fn keys_of(rotation: &Rotation) -> BTreeSet<Key> {
    let cas = CAS.into_iter().filter(|(_, part, _)| rotation.cas.contains_key(part)).map(|(key, ..)| key);
    let others = [
        rotation.service_account.as_ref().map(|_| Key::ServiceAccount),
        rotation.node_api.as_ref().map(|_| Key::NodeApi),
    ];
    cas.chain(others.into_iter().flatten()).collect()
}

fn usage(cause: &str, remedy: &str) -> CliError {
    CliError::new(Exit::Usage, cause, remedy)
}

impl Request<'_> {
    pub fn selected(&self) -> BTreeSet<Key> {
        let all = if self.same_key { &Key::value_variants()[..CAS.len()] } else { Key::value_variants() };
        let mut keys =
            BTreeSet::from_iter(if self.keys.is_empty() { all } else { self.keys }.iter().copied());
        // The node API's secret is derived from the key of the cluster CA.
        keys.extend((keys.contains(&Key::Ca) && !self.same_key).then_some(Key::NodeApi));
        keys
    }

    pub fn check_usage(&self) -> Result<(), CliError> {
        let is_ca = |key: &Key| *key <= Key::EtcdCa;
        if self.same_key && !self.keys.iter().all(is_ca) {
            return Err(usage(
                "only a CA has a certificate to renew",
                "pass ca, front-proxy-ca or etcd-ca, or no name",
            ));
        }
        if self.certificate.is_some() && !matches!(self.keys, [key] if is_ca(key)) {
            return Err(usage(
                "--certificate needs the name of one CA",
                "pass ca, front-proxy-ca or etcd-ca",
            ));
        }
        if self.certificate.is_some() && self.key.is_none() && !self.same_key {
            return Err(usage(
                "--certificate needs its private key",
                "add --key FILE, or --same-key if the key stays",
            ));
        }
        Ok(())
    }

    pub fn prepare(&self, secrets: &Secrets, now: OffsetDateTime) -> Result<Start, CliError> {
        let (selected, mut cas, mut issuers) = (self.selected(), BTreeMap::new(), Vec::new());
        for (key, part, name) in CAS {
            let current = secrets.authority(part);
            if !self.same_key && !pki::check_authority(current, now).is_empty() {
                let cause =
                    format!("the {part} is not valid at this date, so the cluster cannot run a rollout");
                return Err(CliError::new(Exit::Config, cause, format!("first {CA_REMEDY}")));
            }
            let new = match self.certificate {
                _ if !selected.contains(&key) => continue,
                Some(path) => self.import(path, secrets, part, &mut issuers, now)?,
                None if self.same_key => renewed(current, part, now)?,
                // A distinct subject lets every TLS library tell the two CAs apart.
                None => {
                    let key_type = self.key_type.unwrap_or(KeyType::of(&current.key));
                    pki::authority_with(key_type, &format!("{name}-{}", now.unix_timestamp()), now)?
                }
            };
            cas.insert(part, new);
        }
        let key_type = self.key_type.unwrap_or(KeyType::of(&secrets.service_account.key));
        let service_account =
            selected.contains(&Key::ServiceAccount).then(|| pki::key_pair(key_type)).transpose()?;
        let is_unused = |key: &_| {
            let is_retired =
                node_api_fingerprint(key).is_some_and(|it| secrets.retired.fingerprints.contains(&it));
            !is_retired
        };
        let ca_key = &cas.get(&Part::Ca).unwrap_or(&secrets.ca).key;
        // A recovered file may not know that the secrets before the current one have been dropped.
        let next_secret = |api: &NodeApiSecrets| {
            let used = secrets_of(ca_key).position(|it| it == api.key).map_or(0, |current| current + 1);
            secrets_of(ca_key).skip(used).find(is_unused)
        };
        let node_api =
            secrets.node_api.as_ref().filter(|_| selected.contains(&Key::NodeApi)).and_then(next_secret);
        Ok(Start {
            rotation: Rotation { phase: Phase::Trust, is_reverted: false, cas, service_account, node_api },
            issuers,
        })
    }

    fn import(
        &self,
        path: &Path,
        secrets: &Secrets,
        part: Part,
        issuers: &mut Vec<Certificate>,
        now: OffsetDateTime,
    ) -> Result<Pair, CliError> {
        const PEM_REMEDY: &str = "pass a file in PEM format, without a password";
        let current = secrets.authority(part);
        let refuse =
            |path: &Path, cause: &str, remedy: &str| CliError::from(files::problem(path, cause, remedy));
        let invalid = |path, error: InvalidValue| refuse(path, &format!("the file {error}"), PEM_REMEDY);
        let listed: Certificates =
            files::read(path, PEM_REMEDY)?.text.parse().map_err(|error| invalid(path, error))?;
        let (certificate, chain) = chain::split(&listed)
            .map_err(|error| refuse(path, &format!("the file {error}"), CHAIN_REMEDY))?;
        let key = match self.key {
            Some(path) => {
                files::read_private(path, PEM_REMEDY)?.text.parse().map_err(|error| invalid(path, error))?
            }
            None => current.key.clone(),
        };
        let pair = Pair { certificate, key };
        if let Some(flaw) = pki::check_authority(&pair, now).first() {
            let (path, subject) = if flaw.is_of_key() {
                (self.key.unwrap_or(path), "the key")
            } else {
                (path, "the certificate")
            };
            return Err(refuse(
                path,
                &format!("{subject} {}", flaw.message()),
                "pass a valid CA certificate and its key",
            ));
        }
        let (new, own) = (fingerprint(&pair.certificate), secrets.identity());
        let problem = if !pki::is_rsa_or_ecdsa(&pair.key) {
            Some(("kubeadm accepts only RSA and ECDSA keys", "request a certificate for such a key"))
        } else if self.same_key {
            let is_longer = pki::end_of(&pair.certificate) > pki::end_of(&current.certificate);
            let has_same_subject =
                chain::is_signed_by(&pki::admin(current, now)?.certificate, &pair.certificate);
            (!is_longer || !has_same_subject).then_some((
                "the certificate must have the subject of the current one, and must expire later",
                "request the certificate again, or rotate to a new key without --same-key",
            ))
        } else if Part::CAS.iter().any(|part| own.get(*part) == new.as_deref()) {
            Some((
                "the cluster already uses this key",
                "to renew its certificate, pass --same-key instead of --key. Each CA needs its own key",
            ))
        } else if new.is_some_and(|it| secrets.retired.fingerprints.contains(&it)) {
            Some(("an earlier rotation has dropped this key", "request a certificate for a new key"))
        } else {
            chain.iter().any(|it| fingerprint(it).as_deref() == own.get(part)).then_some((
                "the current CA is an issuer of this certificate, so clients would keep trusting it",
                "use a CA with another issuer",
            ))
        };
        problem.map_or(Ok(()), |(cause, remedy)| Err(refuse(path, cause, remedy)))?;
        pki::admin(&pair, now)?;
        issuers.extend(chain);
        Ok(pair)
    }
}

fn renewed(current: &Pair, part: Part, now: OffsetDateTime) -> Result<Pair, CliError> {
    if !chain::is_self_signed(&current.certificate) {
        return Err(CliError::new(
            Exit::Config,
            format!("the {part} is an intermediate CA, which only its issuer can renew"),
            "name that CA, and pass its new certificate with --certificate. To renew the other CAs, name only those",
        ));
    }
    Ok(Pair { certificate: renew::authority(current, now)?, key: current.key.clone() })
}

impl Start {
    /// Returns the secrets in the first phase.
    pub fn add_to(self, mut secrets: Secrets, now: OffsetDateTime) -> Result<Secrets, PkiError> {
        secrets.issuers.extend(self.issuers);
        secrets.rotation = Some(self.rotation);
        if secrets.is_renewal() {
            secrets.swap_keys();
        }
        Ok(Secrets { admin: pki::admin(secrets.client_ca(), now)?, ..secrets })
    }
}
