//! Makes keys, certificates and passwords, and checks them whenever they are read.

pub mod chain;
mod der;
pub mod renew;

use std::collections::BTreeSet;
use std::net::IpAddr;

use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_RSA_SHA256, PublicKeyData,
    RsaKeySize,
};
use time::{Duration, OffsetDateTime};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use crate::role::types::{Certificate, PrivateKey, PublicKey, Secret};

/// The lifetime of a CA, as kubeadm's own have it (`CACertificateValidity` in its constants).
const CA_LIFE: Duration = Duration::days(3650);
/// The lifetime of the administrator's certificate, as kubeadm's own have it; `kindling secrets renew` makes a new one.
const ADMIN_LIFE: Duration = Duration::days(365);
/// How much earlier than now certificates begin, for nodes whose clock is slow at first boot.
const BACKDATE: Duration = Duration::hours(1);

#[derive(Debug, thiserror::Error)]
pub enum PkiError {
    #[error("cannot generate a key or certificate: {0}")]
    Make(#[from] rcgen::Error),
    #[error("cannot parse a certificate")]
    Parse,
    #[error("the kernel's random number generator failed")]
    Random,
}

/// A certificate and its private key.
#[derive(Debug, Clone, PartialEq)]
pub struct Pair {
    pub certificate: Certificate,
    pub key: PrivateKey,
}

impl Pair {
    pub(crate) fn new(certificate: &str, key: &KeyPair) -> Self {
        Self { certificate: certificate.parse().expect(OWN), key: key.serialize_pem().parse().expect(OWN) }
    }

    /// Both in one text, as TLS clients and the kubelet have them.
    pub fn in_one(&self) -> Secret {
        Secret::new(format!("{}{}", self.certificate, self.key.expose()))
    }
}

const OWN: &str = "rcgen produces valid PEM";

/// A bare key pair.
#[derive(Debug, Clone)]
pub struct KeyPairPem {
    pub public: PublicKey,
    pub key: PrivateKey,
}

/// The type of a new CA key or service account key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyType {
    /// 2048 bits, which is kubeadm's default.
    Rsa,
    /// The curve P-256.
    Ecdsa,
}

impl KeyType {
    pub fn of(key: &PrivateKey) -> Self {
        let is_rsa = KeyPair::from_pem(key.expose()).is_ok_and(|key| key.is_compatible(&PKCS_RSA_SHA256));
        if is_rsa { Self::Rsa } else { Self::Ecdsa }
    }

    fn generate(self) -> Result<KeyPair, PkiError> {
        Ok(match self {
            Self::Rsa => KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, RsaKeySize::_2048)?,
            Self::Ecdsa => KeyPair::generate()?,
        })
    }
}

fn named(common_name: &str, now: OffsetDateTime, life: Duration) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = now - BACKDATE;
    params.not_after = now + life;
    params
}

/// Makes a CA as kubeadm does, with kubeadm's common name for it.
pub fn authority(common_name: &str, now: OffsetDateTime) -> Result<Pair, PkiError> {
    authority_with(KeyType::Rsa, common_name, now)
}

pub fn authority_with(key_type: KeyType, common_name: &str, now: OffsetDateTime) -> Result<Pair, PkiError> {
    let key = key_type.generate()?;
    let mut params = named(common_name, now, CA_LIFE);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![
        KeyUsagePurpose::DigitalSignature,
        KeyUsagePurpose::KeyEncipherment,
        KeyUsagePurpose::KeyCertSign,
    ];
    let certificate = params.self_signed(&key)?;
    Ok(Pair::new(&certificate.pem(), &key))
}

/// The description of a client's or server's certificate.
#[derive(Debug, Clone, Copy)]
pub struct Leaf<'a> {
    pub common_name: &'a str,
    /// The group of the user, for Kubernetes.
    pub organization: Option<&'a str>,
    /// DNS names and addresses, as text.
    pub names: &'a [String],
    /// Whether a server can use the certificate too; a client always can.
    pub server: bool,
    pub life: Duration,
}

/// Makes a key, P-256 for its small cost, and a certificate for it that `ca` signs.
pub fn issue(ca: &Pair, leaf: &Leaf<'_>, now: OffsetDateTime) -> Result<Pair, PkiError> {
    let usages = [
        Some(ExtendedKeyUsagePurpose::ClientAuth),
        leaf.server.then_some(ExtendedKeyUsagePurpose::ServerAuth),
    ];
    sign(ca, leaf, &KeyPair::generate()?, usages.into_iter().flatten().collect(), now)
}

/// Issues the API server's certificate for its existing `key`, with kubeadm's subject, usage and validity period.
pub fn api_server(
    ca: &Pair,
    key: &str,
    names: &[String],
    now: OffsetDateTime,
) -> Result<Certificate, PkiError> {
    let leaf = Leaf {
        common_name: "kube-apiserver",
        organization: None,
        names,
        server: true,
        life: Duration::days(365),
    };
    Ok(sign(ca, &leaf, &KeyPair::from_pem(key)?, vec![ExtendedKeyUsagePurpose::ServerAuth], now)?.certificate)
}

fn sign(
    ca: &Pair,
    leaf: &Leaf<'_>,
    key: &KeyPair,
    usages: Vec<ExtendedKeyUsagePurpose>,
    now: OffsetDateTime,
) -> Result<Pair, PkiError> {
    let issuer = Issuer::from_ca_cert_pem(&ca.certificate, KeyPair::from_pem(ca.key.expose())?)?;
    let mut params = CertificateParams::new(leaf.names)?;
    let named = named(leaf.common_name, now, leaf.life);
    params.distinguished_name = named.distinguished_name;
    (params.not_before, params.not_after) = (named.not_before, named.not_after);
    if let Some(organization) = leaf.organization {
        params.distinguished_name.push(DnType::OrganizationName, organization);
    }
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    params.extended_key_usages = usages;
    params.use_authority_key_identifier_extension = true;
    let certificate = params.signed_by(key, &issuer)?;
    // rcgen keeps one value of each attribute, but a company's CA may have a subject such as DC=corp, DC=example.
    let subject = with(&ca.certificate, |ca| ca.subject().as_raw().to_vec());
    Ok(Pair::new(&der::with_issuer(certificate.der(), &subject, issuer.key()).ok_or(PkiError::Parse)?, key))
}

/// Makes a client certificate with the rights of cluster-admin, as in kubeadm's super-admin.conf. Unlike
/// admin.conf's, it works before kubeadm has bound a group to the role.
pub fn admin(ca: &Pair, now: OffsetDateTime) -> Result<Pair, PkiError> {
    let leaf = Leaf {
        common_name: "kubernetes-admin",
        organization: Some("system:masters"),
        names: &[],
        server: false,
        life: ADMIN_LIFE,
    };
    issue(ca, &leaf, now)
}

pub fn key_pair(key_type: KeyType) -> Result<KeyPairPem, PkiError> {
    let key = key_type.generate()?;
    Ok(KeyPairPem {
        public: key.public_key_pem().parse().expect(OWN),
        key: key.serialize_pem().parse().expect(OWN),
    })
}

/// Issues a certificate for the kubelet of `node`, as the controller manager would. `addresses` selects a serving
/// certificate.
pub fn kubelet(
    ca: &Pair,
    node: &str,
    addresses: Option<&[IpAddr]>,
    now: OffsetDateTime,
) -> Result<Pair, PkiError> {
    let names = addresses.map(|list| list.iter().map(IpAddr::to_string).chain([node.to_owned()]));
    let leaf = Leaf {
        common_name: &format!("system:node:{node}"),
        organization: Some("system:nodes"),
        names: &Vec::from_iter(names.into_iter().flatten()),
        server: addresses.is_some(),
        life: Duration::days(365),
    };
    let usage =
        if leaf.server { ExtendedKeyUsagePurpose::ServerAuth } else { ExtendedKeyUsagePurpose::ClientAuth };
    sign(ca, &leaf, &KeyPair::generate()?, vec![usage], now)
}

/// Makes a password of `length` characters from a-z and 0-9, all equally likely.
pub fn password(length: usize) -> Result<String, PkiError> {
    const ALPHABET: &[u8; 36] = b"abcdefghijklmnopqrstuvwxyz0123456789";
    let random = SystemRandom::new();
    let mut text = String::with_capacity(length);
    while text.len() < length {
        let mut byte = [0];
        random.fill(&mut byte).map_err(|_| PkiError::Random)?;
        // Bytes from 252, the last multiple of 36, would make the first letters likelier.
        if byte[0] < 252 {
            text.push(char::from(ALPHABET[usize::from(byte[0] % 36)]));
        }
    }
    Ok(text)
}

/// A mistake in a certificate or its key. The message quotes neither.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flaw {
    NotAnAuthority,
    NotYet,
    Ended,
    NoKey,
    WrongKey,
    WrongIssuer,
}

impl Flaw {
    /// The problem as an operator reads it.
    pub fn message(self) -> &'static str {
        match self {
            Self::NotAnAuthority => "is not a CA certificate (basic constraints are missing or CA:FALSE)",
            Self::NotYet => "is not valid yet",
            Self::Ended => "has expired",
            Self::NoKey => "has an unsupported key type: use an RSA, ECDSA or Ed25519 key",
            Self::WrongKey => "does not match the certificate: their public keys differ",
            Self::WrongIssuer => "was not signed by `pki.ca`",
        }
    }

    pub fn is_of_date(self) -> bool {
        matches!(self, Self::NotYet | Self::Ended)
    }

    pub fn is_of_key(self) -> bool {
        matches!(self, Self::NoKey | Self::WrongKey)
    }
}

/// The DER of a certificate, of which a text that a program wrote has one block at its beginning.
fn decode(pem: &str) -> Option<Vec<u8>> {
    let pem = pem::parse(pem).ok()?;
    (pem.tag() == "CERTIFICATE").then(|| pem.into_contents())
}

/// Calls `look` with the parsed certificate.
fn with<T>(certificate: &Certificate, look: impl FnOnce(&X509Certificate<'_>) -> T) -> T {
    let bytes = decode(certificate).expect("the certificate was validated when it was parsed");
    look(&X509Certificate::from_der(&bytes).expect("the certificate was validated when it was parsed").1)
}

fn check_dates(certificate: &X509Certificate<'_>, now: OffsetDateTime) -> Option<Flaw> {
    let validity = certificate.validity();
    if validity.not_after.to_datetime() <= now {
        Some(Flaw::Ended)
    } else if validity.not_before.to_datetime() > now {
        Some(Flaw::NotYet)
    } else {
        None
    }
}

/// Every flaw of a pair that any certificate with its key may have.
fn flaws_of(pair: &Pair, certificate: &X509Certificate<'_>, now: OffsetDateTime) -> Vec<Flaw> {
    let wrong = match KeyPair::from_pem(pair.key.expose()) {
        Err(_) => Some(Flaw::NoKey),
        Ok(key) if key.subject_public_key_info() != certificate.public_key().raw => Some(Flaw::WrongKey),
        Ok(_) => None,
    };
    check_dates(certificate, now).into_iter().chain(wrong).collect()
}

/// Every flaw of a CA: its certificate, its life at `now`, and whether the key is its own.
pub fn check_authority(pair: &Pair, now: OffsetDateTime) -> Vec<Flaw> {
    with(&pair.certificate, |certificate| {
        let wrong = (!certificate.is_ca()).then_some(Flaw::NotAnAuthority);
        wrong.into_iter().chain(flaws_of(pair, certificate, now)).collect()
    })
}

/// Every flaw of a client certificate that `ca` should have signed.
pub fn check_client(pair: &Pair, ca: &Certificate, now: OffsetDateTime) -> Vec<Flaw> {
    with(&pair.certificate, |certificate| {
        let wrong = (!chain::is_signed_by(&pair.certificate, ca)).then_some(Flaw::WrongIssuer);
        flaws_of(pair, certificate, now).into_iter().chain(wrong).collect()
    })
}

/// The reason why a certificate must be replaced: it differs from `leaf`, or more than half of its lifetime is over
/// and the CA allows a longer one. `None` where it can stay.
pub fn outdated(pair: &Pair, ca: &Certificate, leaf: &Leaf<'_>, now: OffsetDateTime) -> Option<String> {
    let flaw = check_client(pair, &ca.first(), now).into_iter().next();
    if let Some(flaw) = flaw {
        return Some(match flaw {
            Flaw::WrongIssuer => "was signed by a different CA".into(),
            Flaw::Ended => format!("expired on {}", end_of(&pair.certificate)?.date()),
            other => other.message().into(),
        });
    }
    with(&pair.certificate, |certificate| {
        let common_name = certificate.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
        if common_name != Some(leaf.common_name)
            || names_of(certificate) != leaf.names.iter().cloned().collect()
        {
            return Some("has a different common name or different SANs".into());
        }
        let usage = certificate.extended_key_usage().ok().flatten();
        if usage.is_some_and(|usage| usage.value.server_auth) != leaf.server {
            return Some("has a different extended key usage".into());
        }
        let end = certificate.validity().not_after.to_datetime();
        let possible = end_of(ca).map_or(now, |ca| ca.min(now + leaf.life));
        (end - now < leaf.life / 2 && possible - end > Duration::days(1))
            .then(|| format!("expires in {} days", (end - now).whole_days()))
    })
}

/// Returns the subject alternative names of a PEM certificate, or `None` if it cannot be parsed.
pub fn alternative_names(certificate: &str) -> Option<BTreeSet<String>> {
    with(&certificate.parse().ok()?, |certificate| Some(names_of(certificate)))
}

/// The alternative names, as text.
fn names_of(certificate: &X509Certificate<'_>) -> BTreeSet<String> {
    let names = certificate.subject_alternative_name().ok().flatten();
    let names = names.iter().flat_map(|extension| &extension.value.general_names);
    names
        .filter_map(|name| match name {
            GeneralName::DNSName(name) => Some((*name).to_owned()),
            GeneralName::IPAddress(bytes) => match bytes.len() {
                4 => <[u8; 4]>::try_from(*bytes).ok().map(|b| IpAddr::from(b).to_string()),
                _ => <[u8; 16]>::try_from(*bytes).ok().map(|b| IpAddr::from(b).to_string()),
            },
            _ => None,
        })
        .collect()
}

/// The flaw of a service-account key pair, if it has one.
pub fn check_key_pair(pair: &KeyPairPem) -> Option<Flaw> {
    let Ok(key) = KeyPair::from_pem(pair.key.expose()) else { return Some(Flaw::NoKey) };
    (key.public_key_pem().parse().as_ref() != Ok(&pair.public)).then_some(Flaw::WrongKey)
}

/// Whether a private key is of a kind that kubeadm takes for service accounts (its pkiutil/pki_helpers.go).
pub fn is_rsa_or_ecdsa(key: &PrivateKey) -> bool {
    let kinds = [&PKCS_RSA_SHA256, &PKCS_ECDSA_P256_SHA256, &PKCS_ECDSA_P384_SHA384];
    KeyPair::from_pem(key.expose()).is_ok_and(|key| kinds.iter().any(|kind| key.is_compatible(kind)))
}

/// The time at which a certificate ends; `None` if the text is no certificate.
pub fn end_of(certificate: &str) -> Option<OffsetDateTime> {
    validity(certificate).map(|(_, end)| end)
}

/// The times at which a certificate begins and ends; `None` if the text is no certificate.
pub fn validity(certificate: &str) -> Option<(OffsetDateTime, OffsetDateTime)> {
    let bytes = decode(certificate)?;
    let (_, certificate) = X509Certificate::from_der(&bytes).ok()?;
    let validity = certificate.validity();
    Some((validity.not_before.to_datetime(), validity.not_after.to_datetime()))
}
