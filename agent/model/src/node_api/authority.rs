//! Derives the node API's CA and all of its certificates from one secret.
//!
//! Ed25519 signatures are deterministic, so the same secrets file always renders the same seeds. The certificates are
//! valid at any date, so a wrong clock cannot block access. Only an operator's credential can have an expiry.

use std::net::Ipv4Addr;

use aws_lc_rs::hmac;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, SanType,
};
use time::OffsetDateTime;

use super::Id;
use super::operator::{Access, NO_EXPIRY, Operator};
use crate::pki::{Pair, PkiError};
use crate::role::types::{Certificate, DnsName, PrivateKey, Secret};

/// What precedes the 32 bytes of an Ed25519 private key in PKCS#8 (RFC 8410, section 7).
const PKCS8_PREFIX: [u8; 16] = [48, 46, 2, 1, 0, 48, 5, 6, 3, 43, 101, 112, 4, 34, 4, 32];

/// The DNS name in a node's server certificate. Clients verify it, so a wrong address cannot select another node.
pub fn server_name(node: &DnsName) -> String {
    format!("{node}.node.invalid")
}

/// Derives the node API's first secret from the key of the Kubernetes CA, whose holder already controls every node.
pub fn secret_of(ca_key: &PrivateKey) -> Secret {
    derive_secret(ca_key, 0)
}

/// Returns the secrets that the node API can have with this key, in order. Each rotation takes the next one.
///
/// A control plane node and `kindling secrets recover` therefore need no stored copy of the secret.
pub fn secrets_of(ca_key: &PrivateKey) -> impl Iterator<Item = Secret> {
    const MAX_ROTATIONS: u32 = 1000;
    (0..MAX_ROTATIONS).map(|number| derive_secret(ca_key, number))
}

/// Returns the secret behind the node API's CA certificate `ca`, if it is derived from this key.
pub fn find_secret(ca_key: &PrivateKey, ca: &Certificate) -> Option<Secret> {
    secrets_of(ca_key).find(|secret| Authority::new(secret).is_ok_and(|it| it.certificate == *ca))
}

fn derive_secret(ca_key: &PrivateKey, number: u32) -> Secret {
    let label = if number == 0 { "kindling node API".into() } else { format!("kindling node API {number}") };
    let key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, ca_key.expose().as_bytes()), label.as_bytes());
    Secret::new(key.as_ref().iter().map(|byte| format!("{byte:02x}")).collect::<String>())
}

pub struct Authority {
    root: hmac::Key,
    issuer: Issuer<'static, KeyPair>,
    pub certificate: Certificate,
}

impl Authority {
    pub fn new(secret: &Secret) -> Result<Self, PkiError> {
        let root = hmac::Key::new(hmac::HMAC_SHA256, secret.expose().as_bytes());
        let key = derive_key(&root, "ca")?;
        let mut params = params("kindling-node-api-ca");
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let certificate = Pair::new(&params.self_signed(&key)?.pem(), &key).certificate;
        Ok(Self { root, issuer: Issuer::new(params, key), certificate })
    }

    /// Issues a node's certificate. It is not valid for a client, so a stolen seed gives no access to any node.
    /// `address` is 0.0.0.0 for a node that uses DHCP.
    pub fn server(&self, node: &DnsName, address: Ipv4Addr) -> Result<Pair, PkiError> {
        let mut params = params(node.as_str());
        params.subject_alt_names = vec![SanType::DnsName(server_name(node).try_into()?)];
        params
            .subject_alt_names
            .extend((!address.is_unspecified()).then(|| SanType::IpAddress(address.into())));
        self.issue(params, ExtendedKeyUsagePurpose::ServerAuth, &format!("server {node} {address}"))
    }

    /// Returns an operator's credential file: the client certificate, its key and the CA certificate, in PEM format.
    pub fn credential(&self, operator: &Operator) -> Result<Secret, PkiError> {
        let Operator { name, role, id, expires } = operator;
        let mut params = params(name.as_str());
        params.not_after = expires.unwrap_or(NO_EXPIRY);
        // The key of an expired credential must not match the renewed certificate.
        let until = expires.map(|end| format!(" until {}", end.unix_timestamp())).unwrap_or_default();
        params.distinguished_name.push(DnType::OrganizationName, role.name());
        params.distinguished_name.push(DnType::OrganizationalUnitName, id.to_string());
        let pair = self.issue(
            params,
            ExtendedKeyUsagePurpose::ClientAuth,
            &format!("client {name} {} {id}{until}", role.name()),
        )?;
        Ok(Secret::new(format!("{}{}", pair.in_one().expose(), self.certificate)))
    }

    /// Returns a credential with the role `owner`, for the calls of one command.
    pub fn owner_credential(&self, name: DnsName) -> Result<Secret, PkiError> {
        self.credential(&Operator::new(name, Access::Owner, Id::random()?))
    }

    fn issue(
        &self,
        mut params: CertificateParams,
        usage: ExtendedKeyUsagePurpose,
        label: &str,
    ) -> Result<Pair, PkiError> {
        let key = derive_key(&self.root, label)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![usage];
        params.use_authority_key_identifier_extension = true;
        Ok(Pair::new(&params.signed_by(&key, &self.issuer)?.pem(), &key))
    }
}

/// The labels are part of the secrets file's format: changing one changes the key that existing clusters use.
fn derive_key(root: &hmac::Key, label: &str) -> Result<KeyPair, PkiError> {
    Ok(KeyPair::try_from([&PKCS8_PREFIX, hmac::sign(root, label.as_bytes()).as_ref()].concat())?)
}

fn params(common_name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = OffsetDateTime::UNIX_EPOCH;
    params.not_after = NO_EXPIRY;
    params
}
