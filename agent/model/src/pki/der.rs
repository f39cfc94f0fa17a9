//! Replaces fields of a certificate in its DER encoding, and signs it again (RFC 5280, section 4.1).
//!
//! rcgen cannot reproduce every subject and extension of a certificate that another program has issued. Each function
//! returns `None` for a malformed certificate.

use rcgen::{KeyPair, SigningKey};
use x509_parser::der_parser::asn1_rs::{Any, BitString, FromDer, Sequence, ToDer};

/// The positions of the fields in a TBSCertificate of version 3.
const ALGORITHM: usize = 2;
const ISSUER: usize = 3;
const VALIDITY: usize = 4;

/// Returns the encoded elements of a SEQUENCE.
fn elements(der: &[u8]) -> Option<Vec<&[u8]>> {
    let parse = |bytes| Any::from_der(bytes).ok();
    let (mut rest, mut found) = (parse(der)?.1.data, Vec::new());
    while !rest.is_empty() {
        let (element, next) = rest.split_at(rest.len() - parse(rest)?.0.len());
        found.push(element);
        rest = next;
    }
    Some(found)
}

fn fields(certificate: &[u8]) -> Option<Vec<&[u8]>> {
    let found = elements(elements(certificate)?.first()?)?;
    (found.len() > VALIDITY).then_some(found)
}

fn encode(value: impl ToDer) -> Option<Vec<u8>> {
    value.to_der_vec().ok()
}

fn to_pem(der: &[u8]) -> String {
    pem::encode(&pem::Pem::new("CERTIFICATE", der))
}

fn sign(fields: &[&[u8]], key: &KeyPair) -> Option<String> {
    let body = encode(Sequence::new(fields.concat().into()))?;
    let signature = encode(BitString::new(0, &key.sign(&body).ok()?))?;
    Some(to_pem(&encode(Sequence::new([&body, fields[ALGORITHM], &signature].concat().into()))?))
}

/// Returns `certificate`, which `key` has signed, in PEM format with exactly this issuer.
pub(super) fn with_issuer(certificate: &[u8], issuer: &[u8], key: &KeyPair) -> Option<String> {
    let mut fields = fields(certificate)?;
    if std::mem::replace(&mut fields[ISSUER], issuer) == issuer {
        return Some(to_pem(certificate));
    }
    sign(&fields, key)
}

/// Returns `certificate` in PEM format with the validity period of `template`, which `key` has signed.
pub(super) fn with_validity_of(certificate: &[u8], template: &[u8], key: &KeyPair) -> Option<String> {
    let (mut own, template) = (fields(certificate)?, fields(template)?);
    (own[ALGORITHM], own[VALIDITY]) = (template[ALGORITHM], template[VALIDITY]);
    sign(&own, key)
}
