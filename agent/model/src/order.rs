//! Signs and verifies orders: upgrade plans, task assignments, snapshot requests and revocations.
//!
//! Orders reach the nodes in ConfigMaps and Node annotations, which clients other than administrators may be able to
//! write. Each node therefore verifies an order before it acts. An order is valid if the key of an administrator's client
//! certificate signed it, and the cluster CA issued that certificate.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{KeyPair, SigningKey};
use rustls_pki_types::{CertificateDer, UnixTime};
use serde::{Deserialize, Serialize};
use webpki::{ALL_VERIFICATION_ALGS, EndEntityCert, KeyUsage, anchor_from_trusted_cert};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::role::types::Secret;

/// The groups that have full access to a kubeadm cluster. A certificate lists its groups as organizations.
const ADMINISTRATOR_GROUPS: [&str; 2] = ["system:masters", "kubeadm:cluster-admins"];
/// How long a node accepts a task assignment or a snapshot request. This limits the replay of a recorded order.
///
/// The value is the timeout of an upgrade task plus an hour for clock skew.
pub const MAX_AGE_SECS: u64 = 3 * 3600;

/// The kind of an order. A signature for one kind is invalid for every other kind.
#[derive(Debug, Clone, Copy)]
pub enum Kind {
    Plan,
    Assignment,
    SnapshotRequest,
    Revocations,
}

impl Kind {
    /// Returns the bytes to sign. The prefix also keeps them distinct from what the same key signs in a TLS handshake.
    fn message(self, text: &str) -> String {
        let kind = match self {
            Self::Plan => "plan",
            Self::Assignment => "assignment",
            Self::SnapshotRequest => "snapshot-request",
            Self::Revocations => "revocations",
        };
        format!("kindling order 1\n{kind}\n{text}")
    }
}

/// Why an order is rejected. Each message completes a sentence whose subject is the order.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    #[error("is not signed")]
    Unsigned,
    #[error("does not match its signature")]
    Mismatch,
    #[error("is signed with a certificate that the cluster CA did not issue for a client")]
    Untrusted,
    #[error("is signed with a certificate outside the groups system:masters and kubeadm:cluster-admins")]
    NotAdministrator,
    #[error("is signed with a certificate that has expired")]
    Expired,
    #[error("is dated more than {} hours from this node's clock", MAX_AGE_SECS / 3600)]
    Outdated,
}

#[derive(Debug, thiserror::Error)]
#[error("cannot sign with the client key: it is not an RSA, ECDSA or Ed25519 key in PEM format")]
pub struct UnusableKey;

/// A client certificate and its private key, both in PEM format.
#[derive(Debug, Clone)]
pub struct Signer {
    pub certificate: String,
    pub key: Secret,
}

impl Signer {
    pub fn sign(&self, kind: Kind, text: &str) -> Result<Signature, UnusableKey> {
        let key = KeyPair::from_pem(self.key.expose()).map_err(|_| UnusableKey)?;
        let value = key.sign(kind.message(text).as_bytes()).map_err(|_| UnusableKey)?;
        // Copy only the certificates: the PEM text in a kubeconfig may also contain the private key.
        let certificates =
            parse_certificates(&self.certificate).iter().map(|it| STANDARD.encode(it)).collect();
        Ok(Signature { certificates, value: STANDARD.encode(value) })
    }
}

impl From<crate::pki::Pair> for Signer {
    fn from(pair: crate::pki::Pair) -> Self {
        Self { certificate: pair.certificate.to_string(), key: Secret::new(pair.key.expose()) }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signature {
    /// The signer's certificate, followed by any intermediate certificates. Each is base64-encoded DER.
    certificates: Vec<String>,
    /// The signature in base64.
    value: String,
}

/// Verifies orders against the cluster CA.
#[derive(Debug, Clone, Copy)]
pub struct Verifier<'a> {
    /// The cluster CA's certificate in PEM format.
    pub ca: &'a str,
    /// The current time in seconds since the epoch. With `None`, expired certificates and old orders are accepted.
    pub now: Option<u64>,
}

impl Verifier<'_> {
    /// Checks that an administrator signed `text`.
    pub fn verify(&self, kind: Kind, text: &str, signature: Option<&Signature>) -> Result<(), Invalid> {
        let signature = signature.ok_or(Invalid::Unsigned)?;
        let decoded = signature.certificates.iter().map(|it| STANDARD.decode(it).map(CertificateDer::from));
        let chain = decoded.collect::<Result<Vec<_>, _>>().map_err(|_| Invalid::Untrusted)?;
        let (leaf, intermediates) = chain.split_first().ok_or(Invalid::Untrusted)?;
        let signer = EndEntityCert::try_from(leaf).map_err(|_| Invalid::Untrusted)?;
        let (_, fields) = X509Certificate::from_der(leaf).map_err(|_| Invalid::Untrusted)?;

        // Check the dates last, so that a date error is never reported for a forged order.
        let validity = fields.validity();
        let [from, until] =
            [validity.not_before, validity.not_after].map(|it| u64::try_from(it.timestamp()).unwrap_or(0));
        let valid_time = self.now.unwrap_or(from).min(until).max(from);
        let authorities = parse_certificates(self.ca);
        let anchors: Vec<_> = authorities.iter().filter_map(|it| anchor_from_trusted_cert(it).ok()).collect();
        let (time, usage) =
            (UnixTime::since_unix_epoch(Duration::from_secs(valid_time)), KeyUsage::client_auth());
        signer
            .verify_for_usage(ALL_VERIFICATION_ALGS, &anchors, intermediates, time, usage, None, None)
            .map_err(|_| Invalid::Untrusted)?;

        let mut groups = fields.subject().iter_organization().filter_map(|group| group.as_str().ok());
        if !groups.any(|group| ADMINISTRATOR_GROUPS.contains(&group)) {
            return Err(Invalid::NotAdministrator);
        }
        let (message, value) =
            (kind.message(text), STANDARD.decode(&signature.value).map_err(|_| Invalid::Mismatch)?);
        if !ALL_VERIFICATION_ALGS
            .iter()
            .any(|it| signer.verify_signature(*it, message.as_bytes(), &value).is_ok())
        {
            return Err(Invalid::Mismatch);
        }
        // A certificate that is not valid yet shows only that this node's clock is behind.
        if self.now.is_some_and(|now| now > until) { Err(Invalid::Expired) } else { Ok(()) }
    }

    /// Checks that an order that was issued at `issued`, in seconds since the epoch, is recent.
    pub fn check_age(&self, issued: u64) -> Result<(), Invalid> {
        if self.now.is_some_and(|now| now.abs_diff(issued) > MAX_AGE_SECS) {
            Err(Invalid::Outdated)
        } else {
            Ok(())
        }
    }
}

fn parse_certificates(text: &str) -> Vec<CertificateDer<'static>> {
    crate::pki::chain::decode_all(text).into_iter().map(Into::into).collect()
}

/// An administrator's request for an etcd snapshot. Stored as JSON in the Node annotation
/// [`crate::role::shared::SNAPSHOT_WANTED`].
#[derive(Debug, Serialize, Deserialize)]
pub struct SnapshotRequest {
    /// The time of the request, in seconds since the epoch.
    requested: u64,
    signature: Signature,
}

impl SnapshotRequest {
    /// Returns the annotation value that requests a snapshot from `node`.
    pub fn annotation(signer: &Signer, node: &str, now: u64) -> Result<String, UnusableKey> {
        let signature = signer.sign(Kind::SnapshotRequest, &format!("{node}\n{now}"))?;
        Ok(serde_json::json!(Self { requested: now, signature }).to_string())
    }

    pub fn verify(verifier: Verifier<'_>, node: &str, annotation: &str) -> Result<(), Invalid> {
        let Self { requested, signature } =
            serde_json::from_str(annotation).map_err(|_| Invalid::Unsigned)?;
        verifier.verify(Kind::SnapshotRequest, &format!("{node}\n{requested}"), Some(&signature))?;
        verifier.check_age(requested)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pki::{self, Leaf, Pair};
    use time::OffsetDateTime;

    const NOW: u64 = 1_900_000_000;

    fn date() -> OffsetDateTime {
        OffsetDateTime::from_unix_timestamp(NOW as i64).unwrap()
    }

    fn client(ca: &Pair, organization: Option<&str>) -> Signer {
        let life = time::Duration::days(1);
        let leaf = Leaf { common_name: "client", organization, names: &[], server: false, life };
        pki::issue(ca, &leaf, date()).unwrap().into()
    }

    #[test]
    fn only_an_administrator_of_this_cluster_can_sign_an_order() {
        let [ca, other] = ["a", "a"].map(|name| pki::authority(name, date()).unwrap());
        let verifier = Verifier { ca: &ca.certificate, now: Some(NOW) };
        let verify =
            |signer: Signer| verifier.verify(Kind::Plan, "x", signer.sign(Kind::Plan, "x").ok().as_ref());
        for group in ADMINISTRATOR_GROUPS {
            assert_eq!(verify(client(&ca, Some(group))), Ok(()));
        }
        assert_eq!(verify(client(&ca, Some("system:nodes"))), Err(Invalid::NotAdministrator));
        assert_eq!(verify(client(&ca, None)), Err(Invalid::NotAdministrator));
        assert_eq!(verify(client(&other, Some("system:masters"))), Err(Invalid::Untrusted));
        let borrowed = Signer { key: client(&ca, None).key, ..client(&ca, Some("system:masters")) };
        assert_eq!(verify(borrowed), Err(Invalid::Mismatch));
        assert_eq!(verifier.verify(Kind::Plan, "x", None), Err(Invalid::Unsigned));
    }

    #[test]
    fn signature_is_bound_to_its_text_kind_and_certificate_dates() {
        let ca = pki::authority("a", date()).unwrap();
        let signature = client(&ca, Some("system:masters")).sign(Kind::Plan, "x").unwrap();
        let verify =
            |kind, text, now| Verifier { ca: &ca.certificate, now }.verify(kind, text, Some(&signature));
        assert_eq!(verify(Kind::Plan, "y", Some(NOW)), Err(Invalid::Mismatch));
        assert_eq!(verify(Kind::Assignment, "x", Some(NOW)), Err(Invalid::Mismatch));
        assert_eq!(verify(Kind::Plan, "x", Some(NOW + 90_000)), Err(Invalid::Expired));
        assert_eq!(verify(Kind::Plan, "y", Some(NOW + 90_000)), Err(Invalid::Mismatch));
        assert_eq!(verify(Kind::Plan, "x", None), Ok(()));
        assert_eq!(verify(Kind::Plan, "x", Some(NOW - 90_000)), Ok(()));
    }

    /// kubeadm's default key type is RSA, and a kubeconfig may hold the key in the same text as the certificate.
    #[test]
    fn rsa_key_signs_and_never_appears_in_the_signature() {
        let ca = pki::authority("a", date()).unwrap();
        let key = KeyPair::generate_rsa_for(&rcgen::PKCS_RSA_SHA256, rcgen::RsaKeySize::_2048).unwrap();
        let mut params = rcgen::CertificateParams::default();
        params.distinguished_name.push(rcgen::DnType::OrganizationName, "kubeadm:cluster-admins");
        let ca_key = KeyPair::from_pem(ca.key.expose()).unwrap();
        let issuer = rcgen::Issuer::from_ca_cert_pem(&ca.certificate, ca_key).unwrap();
        let certificate = params.signed_by(&key, &issuer).unwrap().pem() + &key.serialize_pem();
        let signature =
            Signer { certificate, key: Secret::new(key.serialize_pem()) }.sign(Kind::Plan, "x").unwrap();
        assert_eq!(signature.certificates.len(), 1);
        let verifier = Verifier { ca: &ca.certificate, now: Some(NOW) };
        assert_eq!(verifier.verify(Kind::Plan, "x", Some(&signature)), Ok(()));
    }

    #[test]
    fn snapshot_request_is_valid_for_one_node_and_a_few_hours() {
        let ca = pki::authority("a", date()).unwrap();
        let request = SnapshotRequest::annotation(&client(&ca, Some("system:masters")), "cp1", NOW).unwrap();
        let verify = |node, text, now| {
            SnapshotRequest::verify(Verifier { ca: &ca.certificate, now: Some(now) }, node, text)
        };
        assert_eq!(verify("cp1", &request, NOW + 60), Ok(()));
        assert_eq!(verify("cp2", &request, NOW), Err(Invalid::Mismatch));
        assert_eq!(verify("cp1", &request, NOW + MAX_AGE_SECS + 1), Err(Invalid::Outdated));
        assert_eq!(verify("cp1", "yes", NOW), Err(Invalid::Unsigned));
    }
}
