//! Issues the replacement of an existing certificate.

use rcgen::{ExtendedKeyUsagePurpose, KeyPair};
use time::{Duration, OffsetDateTime};
use x509_parser::prelude::AttributeTypeAndValue;

use super::{CA_LIFE, Leaf, Pair, PkiError, decode, der, named, names_of, sign, with};
use crate::role::types::Certificate;

/// The remedy for a CA certificate that expires soon or has expired.
pub const CA_REMEDY: &str = "run `kindling secrets rotate-identity --same-key` to renew the CA certificates";

/// Extends a self-signed CA certificate. Its key, subject and extensions stay, so the certificates that it has signed
/// stay valid.
pub fn authority(ca: &Pair, now: OffsetDateTime) -> Result<Certificate, PkiError> {
    let key = KeyPair::from_pem(ca.key.expose())?;
    let template = named("", now, CA_LIFE).self_signed(&key)?;
    let current = decode(&ca.certificate).ok_or(PkiError::Parse)?;
    der::with_validity_of(&current, template.der(), &key)
        .and_then(|it| it.parse().ok())
        .ok_or(PkiError::Parse)
}

/// Issues a certificate for a new key, with the subject, the names and the usages of `current`.
pub fn leaf(ca: &Pair, current: &Certificate, now: OffsetDateTime) -> Result<Pair, PkiError> {
    fn first<'a>(mut values: impl Iterator<Item = &'a AttributeTypeAndValue<'a>>) -> Option<&'a str> {
        values.next()?.as_str().ok()
    }
    with(current, |current| {
        let usage = current.extended_key_usage().ok().flatten().ok_or(PkiError::Parse)?.value;
        let leaf = Leaf {
            common_name: first(current.subject().iter_common_name()).ok_or(PkiError::Parse)?,
            organization: first(current.subject().iter_organization()),
            names: &Vec::from_iter(names_of(current)),
            server: usage.server_auth,
            life: Duration::days(365),
        };
        let usages = [
            usage.server_auth.then_some(ExtendedKeyUsagePurpose::ServerAuth),
            usage.client_auth.then_some(ExtendedKeyUsagePurpose::ClientAuth),
        ];
        sign(ca, &leaf, &KeyPair::generate()?, usages.into_iter().flatten().collect(), now)
    })
}
