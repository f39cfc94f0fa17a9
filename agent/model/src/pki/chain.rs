//! Relates certificates to their issuers.

use std::collections::BTreeSet;

use x509_parser::prelude::{FromDer, X509Certificate};

use crate::role::types::{Certificate, Certificates};

/// Returns the DER of each certificate in a PEM text. Other blocks, such as a key, are skipped.
pub fn decode_all(text: &str) -> Vec<Vec<u8>> {
    let blocks = pem::parse_many(text).unwrap_or_default().into_iter();
    blocks.filter(|block| block.tag() == "CERTIFICATE").map(pem::Pem::into_contents).collect()
}

/// Whether a CA in `bundle` has signed the first certificate in `certificate`. The dates are not checked.
pub fn is_signed_by(certificate: &str, bundle: &str) -> bool {
    decode_all(certificate).first().is_some_and(|der| is_der_signed_by(der, bundle))
}

/// Like [`is_signed_by`], for a certificate in DER.
pub fn is_der_signed_by(certificate: &[u8], bundle: &str) -> bool {
    let Ok((_, certificate)) = X509Certificate::from_der(certificate) else { return false };
    decode_all(bundle).iter().any(|ca| {
        X509Certificate::from_der(ca).is_ok_and(|(_, ca)| {
            certificate.issuer() == ca.subject()
                && certificate.verify_signature(Some(ca.public_key())).is_ok()
        })
    })
}

pub fn is_self_signed(certificate: &Certificate) -> bool {
    let is_own_issuer = |der| X509Certificate::from_der(der).is_ok_and(|(_, it)| it.issuer() == it.subject());
    decode_all(certificate).first().is_some_and(|der| is_own_issuer(der))
}

/// Whether two PEM texts have the same blocks, in any order.
pub fn has_same_blocks(one: &str, other: &str) -> bool {
    let blocks = |text| {
        BTreeSet::from_iter(
            pem::parse_many(text).unwrap_or_default().into_iter().map(pem::Pem::into_contents),
        )
    };
    blocks(one) == blocks(other)
}

/// Returns the certificates in `pool` that lead from `certificate` to its root, in that order.
pub fn issuers_of<'p>(certificate: &Certificate, pool: &'p [Certificate]) -> Vec<&'p Certificate> {
    let mut chain: Vec<&Certificate> = Vec::new();
    loop {
        let last = chain.last().copied().unwrap_or(certificate);
        // Of two certificates for one key, the pool lists the newer one last.
        match pool.iter().rfind(|it| !is_self_signed(last) && !chain.contains(it) && is_signed_by(last, it)) {
            Some(issuer) => chain.push(issuer),
            None => return chain,
        }
    }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("has certificates that are not issuers of the first one")]
pub struct NotAChain;

/// The remedy for [`NotAChain`].
pub const CHAIN_REMEDY: &str =
    "list the CA's own certificate first, followed only by the certificates of its issuers";

/// Separates a CA certificate from the certificates of its issuers, which follow it.
pub fn split(text: &Certificates) -> Result<(Certificate, Vec<Certificate>), NotAChain> {
    let mut issuers = text.split();
    let first = issuers.remove(0);
    if issuers_of(&first, &issuers).len() == issuers.len() { Ok((first, issuers)) } else { Err(NotAChain) }
}
