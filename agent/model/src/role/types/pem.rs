//! Certificates and keys in PEM (RFC 7468).
//!
//! What an operator pastes may have more in it than it should: a key beside the certificate, what openssl writes in front, line
//! ends of Windows. So these types are made by reading alone, and keep only what was found, written anew.

use std::fmt;
use std::ops::Deref;
use std::str::FromStr;

use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, EcdsaKeyPair};
use pem::{EncodeConfig, LineEnding, Pem};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use x509_parser::der_parser::parse_der;
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::x509::SubjectPublicKeyInfo;

#[cfg(feature = "schema")]
use super::text;
use super::{InvalidValue, Secret, string_type};
use crate::text::input::Unquoted;

const CERTIFICATE: &str = "CERTIFICATE";
const END_CERTIFICATE: &str = "-----END CERTIFICATE-----\n";
const PUBLIC_KEY: &str = "PUBLIC KEY";
const PRIVATE_KEYS: [&str; 3] = ["PRIVATE KEY", "RSA PRIVATE KEY", EC_PRIVATE_KEY];
const EC_PRIVATE_KEY: &str = "EC PRIVATE KEY";
const NO_CERTIFICATE: &str = "is not a PEM certificate";
const NO_PUBLIC_KEY: &str = "is not a PEM public key";
const NO_PRIVATE_KEY: &str = "is not a PEM private key (PKCS#8, PKCS#1 for RSA, or SEC 1 for ECDSA)";

/// The blocks of a text; `otherwise` is the error if there are none, or one that is cut short. Nothing is quoted.
fn blocks(text: &str, otherwise: &str) -> Result<Vec<Pem>, InvalidValue> {
    let blocks = pem::parse_many(text).unwrap_or_default();
    // The parser passes over a block without an end.
    let is_whole = text.matches("-----BEGIN ").count() == blocks.len();
    if blocks.is_empty() || !is_whole { Err(InvalidValue::new(otherwise)) } else { Ok(blocks) }
}

/// The only block, of one of these labels.
fn block(text: &str, labels: &[&str], otherwise: &str) -> Result<Pem, InvalidValue> {
    let mut blocks = blocks(text, otherwise)?;
    // `openssl ecparam -genkey` writes this block before the key, which names the curve too.
    blocks.retain(|block| block.tag() != "EC PARAMETERS");
    if blocks.len() > 1 {
        return Err(InvalidValue::new(format!("contains {} PEM blocks, expected exactly one", blocks.len())));
    }
    blocks.pop().filter(|block| labels.contains(&block.tag())).ok_or_else(|| InvalidValue::new(otherwise))
}

/// The block without its headers, which nothing reads.
fn written(block: Pem) -> String {
    let bare = Pem::new(block.tag().to_owned(), block.into_contents());
    pem::encode_config(&bare, EncodeConfig::new().set_line_ending(LineEnding::LF))
}

fn certificate(block: Pem) -> Result<String, InvalidValue> {
    match X509Certificate::from_der(block.contents()) {
        Ok(([], _)) if block.tag() == CERTIFICATE => Ok(written(block)),
        _ => Err(InvalidValue::new(NO_CERTIFICATE)),
    }
}

/// One X.509 certificate. During a rotation, [`Certificate::with`] appends another CA that is trusted too.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate(String);

impl FromStr for Certificate {
    type Err = InvalidValue;
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        certificate(block(text, &[CERTIFICATE], NO_CERTIFICATE)?).map(Self)
    }
}

/// One or more certificates, and nothing else: whom a server may be signed by.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificates(String);

impl FromStr for Certificates {
    type Err = InvalidValue;
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let blocks = blocks(text, NO_CERTIFICATE)?;
        if blocks.iter().any(|block| block.tag() != CERTIFICATE) {
            return Err(InvalidValue::new("contains a PEM block that is not a certificate"));
        }
        blocks.into_iter().map(certificate).collect::<Result<_, _>>().map(Self)
    }
}

impl Certificates {
    /// `None` if the list is empty.
    pub fn join<'c>(list: impl IntoIterator<Item = &'c Certificate>) -> Option<Self> {
        Some(list.into_iter().map(|it| it.0.as_str()).collect::<String>())
            .filter(|it| !it.is_empty())
            .map(Self)
    }

    /// Returns at least one certificate.
    pub fn split(&self) -> Vec<Certificate> {
        self.0.split_inclusive(END_CERTIFICATE).map(|text| Certificate(text.to_owned())).collect()
    }
}

impl Certificate {
    /// Returns a bundle in which this certificate signs, and both are trusted.
    pub fn with(&self, other: Option<&Self>) -> Self {
        Self(format!("{self}{}", other.map_or("", |it| it)))
    }

    /// Returns the certificate of a bundle that signs.
    pub fn first(&self) -> Self {
        Self(self.0.split_inclusive(END_CERTIFICATE).take(1).collect())
    }

    /// Returns the first certificate in a PEM text that may also have other blocks, such as its key.
    pub fn first_in(text: &str) -> Option<Self> {
        let blocks = pem::parse_many(text).ok()?;
        certificate(blocks.into_iter().find(|block| block.tag() == CERTIFICATE)?).ok().map(Self)
    }
}

impl PublicKey {
    /// Returns the key of a bundle that signs.
    pub fn first_in(text: &str) -> Option<Self> {
        written(pem::parse_many(text).ok()?.into_iter().find(|block| block.tag() == PUBLIC_KEY)?).parse().ok()
    }

    /// Returns a bundle of both keys.
    pub fn with(&self, other: Option<&Self>) -> Self {
        Self(format!("{self}{}", other.map_or("", |it| it)))
    }
}

/// A public key, PKIX.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicKey(String);

impl FromStr for PublicKey {
    type Err = InvalidValue;
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let block = block(text, &[PUBLIC_KEY], NO_PUBLIC_KEY)?;
        match SubjectPublicKeyInfo::from_der(block.contents()) {
            Ok(([], _)) => Ok(Self(written(block))),
            _ => Err(InvalidValue::new(NO_PUBLIC_KEY)),
        }
    }
}

macro_rules! public_pem {
    ($name:ident, $title:literal, $pattern:literal) => {
        impl Deref for $name {
            type Target = str;
            fn deref(&self) -> &str {
                &self.0
            }
        }
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
        string_type!($name, $title, $pattern);
    };
}
public_pem!(Certificate, "PEM certificate", "-----BEGIN CERTIFICATE-----");
public_pem!(Certificates, "PEM certificates", "-----BEGIN CERTIFICATE-----");
public_pem!(PublicKey, "PEM public key", "-----BEGIN PUBLIC KEY-----");

/// A private key without a password, PKCS#8, PKCS#1 or SEC 1. As a [`Secret`] it has no `Display`, and a `Debug` that hides it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrivateKey(Secret);

impl PrivateKey {
    /// In the spec of a machine that has joined: its keys are only in kubeadm's folder.
    pub fn elsewhere() -> Self {
        Self(Secret::new(""))
    }
    pub fn expose(&self) -> &str {
        self.0.expose()
    }
}

impl FromStr for PrivateKey {
    type Err = InvalidValue;
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let mut block = block(text, &PRIVATE_KEYS, NO_PRIVATE_KEY)?;
        if block.tag() == EC_PRIVATE_KEY {
            block = sec1_to_pkcs8(block.contents()).ok_or_else(|| InvalidValue::new(NO_PRIVATE_KEY))?;
        }
        match parse_der(block.contents()) {
            Ok(([], _)) => Ok(Self(Secret::new(written(block)))),
            _ => Err(InvalidValue::new(NO_PRIVATE_KEY)),
        }
    }
}

/// Earlier releases read ECDSA keys only as PKCS#8.
fn sec1_to_pkcs8(der: &[u8]) -> Option<Pem> {
    let curves = [&ECDSA_P256_SHA256_ASN1_SIGNING, &ECDSA_P384_SHA384_ASN1_SIGNING];
    let key = curves.into_iter().find_map(|curve| EcdsaKeyPair::from_private_key_der(curve, der).ok())?;
    Some(Pem::new("PRIVATE KEY", key.to_pkcs8v1().ok()?.as_ref()))
}

macro_rules! unquoted {
    ($($name:ident)*) => { $(impl Unquoted for $name { const IS_PEM: bool = true; })* };
}
unquoted!(Certificate Certificates PublicKey PrivateKey);

impl<'de> Deserialize<'de> for PrivateKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

impl Serialize for PrivateKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.expose())
    }
}

#[cfg(feature = "schema")]
super::schema_type!(PrivateKey, text("PEM private key", "-----BEGIN (RSA |EC )?PRIVATE KEY-----", None));

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pki;

    #[test]
    fn what_is_read_is_one_block_written_anew() {
        let pair = pki::authority("a", time::macros::datetime!(2026-01-31 12:00 UTC)).unwrap();
        let sa = pki::key_pair(crate::pki::KeyType::Rsa).unwrap();
        let (certificate, key, public) = (&*pair.certificate, pair.key.expose(), &*sa.public);
        let windows = |text: &str| text.replace('\n', "\r\n");
        for text in [
            certificate.to_owned(),
            windows(certificate),
            format!("subject=CN = gewürz, \u{2028}runcmd\n{certificate}  \n\n"),
        ] {
            assert_eq!(text.parse().as_ref(), Ok(&pair.certificate), "{text}");
            assert_eq!(text.parse::<Certificates>().as_deref(), Ok(certificate), "{text}");
        }
        assert_eq!(windows(key).parse().as_ref(), Ok(&pair.key));
        assert_eq!(windows(public).parse().as_ref(), Ok(&sa.public));
        assert_eq!(
            [certificate; 2].concat().parse::<Certificates>().unwrap().lines().count(),
            2 * certificate.lines().count()
        );
    }

    #[test]
    fn what_has_more_or_less_than_that_is_refused_and_not_quoted() {
        let pair = pki::authority("a", time::macros::datetime!(2026-01-31 12:00 UTC)).unwrap();
        let (certificate, key) = (&*pair.certificate, pair.key.expose());
        let longer = |pem: &str| {
            let block = pem::parse(pem).unwrap();
            written(Pem::new(block.tag(), [block.contents(), b"more"].concat()))
        };
        let torn = &key[..key.len() / 2];
        let both = [certificate, key].concat();
        for text in [
            "",
            "s3cret",
            key,
            &both,
            &[key, certificate].concat(),
            &[certificate, torn].concat(),
            &longer(certificate),
        ] {
            for error in [text.parse::<Certificate>().map(drop), text.parse::<Certificates>().map(drop)] {
                let error = error.expect_err(text).to_string();
                assert!(!error.contains("s3cret") && !error.contains("MII"), "{error}");
            }
        }
        for text in ["", "s3cret", certificate, &both, torn, &[key; 2].concat(), &longer(key)] {
            let error = text.parse::<PrivateKey>().expect_err(text).to_string();
            assert!(!error.contains("s3cret") && !error.contains("MII"), "{error}");
        }
        assert!([certificate; 2].concat().parse::<Certificate>().is_err());
        assert!(key.parse::<PublicKey>().is_err());
    }
}
