//! The identity in a client certificate of the node API.

use std::fmt;

use serde::{Deserialize, Serialize, Serializer};
use time::OffsetDateTime;
use time::macros::datetime;
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509Certificate};

use super::Id;
use crate::role::types::{DnsName, Timestamp};

/// What an operator may do. From `Viewer` on, each role includes the previous one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Access {
    /// Only downloads etcd snapshots.
    Backup,
    /// Reads status and metrics, and compares the settings with a cluster file.
    Viewer,
    /// Also reads logs and changes nodes.
    Admin,
    /// Also revokes credentials, and reads and extends the ledger. Such a certificate is issued for one command, from
    /// the secrets file or by a control plane node, and is never stored.
    #[serde(skip_deserializing)]
    Owner,
}

impl Access {
    pub fn name(self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::Viewer => "viewer",
            Self::Admin => "admin",
            Self::Owner => "owner",
        }
    }

    /// Returns the role under which the secrets file and the ledger list a credential. Their formats have no `backup`.
    pub fn listed(self) -> Self {
        self.max(Self::Viewer)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Operator {
    pub name: DnsName,
    pub role: Access,
    /// Identifies the credential for revocation. A later credential with the same name has another ID.
    pub id: Id,
    #[serde(serialize_with = "as_text")]
    pub expires: Option<OffsetDateTime>,
}

fn as_text<S: Serializer>(time: &Option<OffsetDateTime>, serializer: S) -> Result<S::Ok, S::Error> {
    time.map(|it| Timestamp(it).to_string()).serialize(serializer)
}

/// The end of a certificate that does not expire (RFC 5280, section 4.1.2.5).
pub const NO_EXPIRY: OffsetDateTime = datetime!(9999-12-31 23:59:59 UTC);

impl Operator {
    /// Returns an operator whose credential does not expire.
    pub fn new(name: DnsName, role: Access, id: Id) -> Self {
        Self { name, role, id, expires: None }
    }

    pub fn is_expired(&self, now: OffsetDateTime) -> bool {
        self.expires.is_some_and(|end| end <= now)
    }

    /// Reads the first certificate of a credential file, without verifying it.
    pub fn of_credential(pem: &str) -> Option<Self> {
        Self::of_certificate(&x509_parser::pem::parse_x509_pem(pem.as_bytes()).ok()?.1.contents)
    }

    /// Reads the subject of a DER certificate. The caller must have verified the certificate.
    pub fn of_certificate(der: &[u8]) -> Option<Self> {
        fn first<'a>(mut values: impl Iterator<Item = &'a AttributeTypeAndValue<'a>>) -> Option<&'a str> {
            values.next()?.as_str().ok()
        }
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let subject = certificate.subject();
        let role = first(subject.iter_organization())?;
        Some(Self {
            name: first(subject.iter_common_name())?.parse().ok()?,
            role: [Access::Backup, Access::Viewer, Access::Admin, Access::Owner]
                .into_iter()
                .find(|it| it.name() == role)?,
            id: first(subject.iter_organizational_unit())?.parse().ok()?,
            expires: Some(certificate.validity().not_after.to_datetime()).filter(|end| *end != NO_EXPIRY),
        })
    }
}

impl fmt::Display for Operator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (credential {})", self.name, self.id)
    }
}
