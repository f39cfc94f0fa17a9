//! The identity in a client certificate of the node API.

use std::fmt;

use serde::{Deserialize, Serialize};
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509Certificate};

use super::Id;
use crate::role::types::DnsName;

/// What an operator may do. Each role includes the previous ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Access {
    /// Reads status and metrics.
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
            Self::Viewer => "viewer",
            Self::Admin => "admin",
            Self::Owner => "owner",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Operator {
    pub name: DnsName,
    pub role: Access,
    /// Identifies the credential for revocation. A later credential with the same name has another ID.
    pub id: Id,
}

impl Operator {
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
            role: [Access::Viewer, Access::Admin, Access::Owner].into_iter().find(|it| it.name() == role)?,
            id: first(subject.iter_organizational_unit())?.parse().ok()?,
        })
    }
}

impl fmt::Display for Operator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (credential {})", self.name, self.id)
    }
}
