//! A cluster's identity: its three CAs and its service account key, compared by public key fingerprint.
//!
//! Only public keys count, so a CA certificate that was reissued for the same key keeps the identity.

use std::collections::BTreeSet;
use std::fmt;

use rcgen::{KeyPair, PublicKeyData};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::role::keys::{Pki, Trusted};
use crate::role::{NodeSpec, Role};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Ca,
    FrontProxyCa,
    EtcdCa,
    ServiceAccount,
}

impl Part {
    pub const ALL: [Self; 4] = [Self::Ca, Self::FrontProxyCa, Self::EtcdCa, Self::ServiceAccount];

    pub const CAS: [Self; 3] = [Self::Ca, Self::FrontProxyCa, Self::EtcdCa];

    /// The keys of the public and the private half under `[pki]` in role files and secrets files. The first is also
    /// the key in a node's status record.
    pub fn keys(self) -> [&'static str; 2] {
        match self {
            Self::Ca => ["ca", "ca_key"],
            Self::FrontProxyCa => ["front_proxy_ca", "front_proxy_ca_key"],
            Self::EtcdCa => ["etcd_ca", "etcd_ca_key"],
            Self::ServiceAccount => ["sa_public", "sa_key"],
        }
    }

    /// The files of the public and the private half in kubeadm's PKI directory.
    pub fn files(self) -> [&'static str; 2] {
        match self {
            Self::Ca => ["ca.crt", "ca.key"],
            Self::FrontProxyCa => ["front-proxy-ca.crt", "front-proxy-ca.key"],
            Self::EtcdCa => ["etcd/ca.crt", "etcd/ca.key"],
            Self::ServiceAccount => ["sa.pub", "sa.key"],
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ca => "cluster CA",
            Self::FrontProxyCa => "front proxy CA",
            Self::EtcdCa => "etcd CA",
            Self::ServiceAccount => "service account key",
        })
    }
}

/// The SHA-256 of the public key in a PEM certificate, public key or private key, in the format of kubeadm's
/// `--discovery-token-ca-cert-hash`. `None` if the text is none of these.
pub fn fingerprint(text: &str) -> Option<String> {
    let block = pem::parse(text).ok()?;
    let public_key = match block.tag() {
        "CERTIFICATE" => X509Certificate::from_der(block.contents()).ok()?.1.public_key().raw.to_vec(),
        "PUBLIC KEY" => block.into_contents(),
        _ => KeyPair::from_pem(text).ok()?.subject_public_key_info(),
    };
    Some(format!("sha256:{}", crate::digest::sha256(public_key)))
}

/// Returns the fingerprint of each block in a PEM bundle.
pub fn fingerprints(bundle: &str) -> BTreeSet<String> {
    pem::parse_many(bundle)
        .unwrap_or_default()
        .iter()
        .filter_map(|block| fingerprint(&pem::encode(block)))
        .collect()
}

impl Pki {
    /// Returns the fingerprints of the keys that sign.
    pub fn signers(&self) -> BTreeSet<String> {
        let Self { ca, front_proxy_ca, etcd_ca, sa_public, .. } = self;
        let keys = [Some(&**ca), front_proxy_ca.as_deref(), etcd_ca.as_deref(), sa_public.as_deref()];
        keys.into_iter().flatten().filter_map(fingerprint).collect()
    }

    /// Returns the fingerprints of all keys that are trusted.
    pub fn fingerprints(&self) -> BTreeSet<String> {
        let Trusted { ca, front_proxy_ca, etcd_ca, sa_public } = &self.trusted;
        let keys = [ca.as_deref(), front_proxy_ca.as_deref(), etcd_ca.as_deref(), sa_public.as_deref()];
        keys.into_iter().flatten().filter_map(fingerprint).chain(self.signers()).collect()
    }
}

/// The fingerprints that one source has. A part may be missing, as on a worker, or appear once for each half.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identity(Vec<(Part, String)>);

/// A part for which two identities have different keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mismatch {
    pub part: Part,
    /// Abbreviated fingerprints, for messages.
    pub ours: String,
    pub theirs: String,
}

impl Identity {
    /// The identity in a node's role file.
    pub fn of_spec(spec: &NodeSpec) -> Self {
        let mut identity = Self::default();
        identity.add(Part::Ca, &spec.ca);
        let halves: Vec<(Part, &str)> = match &spec.role {
            Role::ControlPlane(role) => vec![
                (Part::Ca, role.pki.ca_key.expose()),
                (Part::FrontProxyCa, &role.pki.front_proxy_ca),
                (Part::FrontProxyCa, role.pki.front_proxy_ca_key.expose()),
                (Part::EtcdCa, &role.pki.etcd_ca),
                (Part::EtcdCa, role.pki.etcd_ca_key.expose()),
                (Part::ServiceAccount, &role.pki.sa_public),
                (Part::ServiceAccount, role.pki.sa_key.expose()),
            ],
            Role::Etcd(role) => vec![(Part::EtcdCa, &role.ca), (Part::EtcdCa, role.ca_key.expose())],
            Role::Worker(_) | Role::LoadBalancer(_) => Vec::new(),
        };
        // A scrubbed key is empty.
        for (part, pem) in halves.into_iter().filter(|(_, pem)| !pem.is_empty()) {
            identity.add(part, pem);
        }
        identity
    }

    /// Adds a PEM certificate or key. Text without a usable key matches no real key.
    pub fn add(&mut self, part: Part, pem: &str) {
        self.add_fingerprint(part, fingerprint(pem).unwrap_or_else(|| "unusable".to_owned()));
    }

    pub fn add_fingerprint(&mut self, part: Part, fingerprint: String) {
        self.0.push((part, fingerprint));
    }

    /// The first fingerprint that was added for a part.
    pub fn get(&self, part: Part) -> Option<&str> {
        self.0.iter().find(|(known, _)| *known == part).map(|(_, fingerprint)| fingerprint.as_str())
    }

    /// Returns the identity without the keys that have one of these fingerprints.
    pub fn without(mut self, fingerprints: &BTreeSet<String>) -> Self {
        self.0.retain(|(_, fingerprint)| !fingerprints.contains(fingerprint));
        self
    }

    /// The first part that both identities have and that differs.
    pub fn mismatch(&self, other: &Self) -> Option<Mismatch> {
        let short = |fingerprint: &str| fingerprint.chars().take("sha256:".len() + 12).collect();
        self.0.iter().find_map(|(part, ours)| {
            let (_, theirs) = other.0.iter().find(|(known, theirs)| known == part && theirs != ours)?;
            Some(Mismatch { part: *part, ours: short(ours), theirs: short(theirs) })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pki;

    #[test]
    fn both_halves_of_a_key_have_one_fingerprint() {
        let ca = pki::authority("a", time::macros::datetime!(2026-01-31 12:00 UTC)).unwrap();
        let pair = pki::key_pair(crate::pki::KeyType::Ecdsa).unwrap();
        let of = |pem: &str| fingerprint(pem).unwrap();
        assert_eq!(of(&ca.certificate), of(ca.key.expose()));
        assert_eq!(of(&pair.public), of(pair.key.expose()));
        assert_ne!(of(&ca.certificate), of(&pair.public));
        assert_eq!(fingerprint(&ca.key.expose()[..200]), None);
    }
}
