//! The `[node_api]` table of the secrets file: the secret behind the node API's CA, and the issued credentials.

use std::collections::BTreeSet;
use std::fmt::Write;

use serde::Serialize;

use super::passwords::RESTORE_FILE;
use model::ledger::UNKNOWN_OPERATOR;
use model::node_api::Id;
use model::node_api::authority::{Authority, secret_of};
use model::node_api::operator::{Access, Operator};
use model::pki::PkiError;
use model::role::types::{PrivateKey, Secret, read_password};
use model::text::input::Section;

/// The name of the credential that `kindling render` writes.
pub const ADMIN: &str = "admin";

#[derive(Debug, Clone)]
pub struct NodeApiSecrets {
    pub key: Secret,
    pub credentials: Vec<Issued>,
}

#[derive(Debug, Clone, Serialize)]
pub struct Issued {
    #[serde(flatten)]
    pub operator: Operator,
    pub revoked: bool,
}

impl NodeApiSecrets {
    /// Derives the initial secrets from the key of the Kubernetes CA, whose holder already controls every node. A recovered
    /// secrets file, or a backup from before the node API, therefore leads to the CA that the nodes trust.
    pub fn initial(ca_key: &PrivateKey) -> Self {
        let id = "0000000000".parse().expect("the ID is valid");
        let admin = Operator::new(ADMIN.parse().expect("the name is valid"), Access::Admin, id);
        Self { key: secret_of(ca_key), credentials: vec![Issued { operator: admin, revoked: false }] }
    }

    pub fn authority(&self) -> Result<Authority, PkiError> {
        Authority::new(&self.key)
    }

    /// Returns the credential with this name that has not been revoked.
    pub fn active(&self, name: &str) -> Option<&Operator> {
        self.credentials
            .iter()
            .filter(|it| !it.revoked)
            .map(|it| &it.operator)
            .find(|it| it.name.as_str() == name)
    }

    pub fn revoked(&self) -> BTreeSet<Id> {
        self.credentials.iter().filter(|it| it.revoked).map(|it| it.operator.id.clone()).collect()
    }

    /// Revokes a credential, even one that is not listed. Returns whether the admin credential has been replaced.
    pub fn revoke(&mut self, id: Id) -> Result<bool, PkiError> {
        let operator =
            |name: &str, role, id| Operator::new(name.parse().expect("the name is valid"), role, id);
        match self.credentials.iter_mut().find(|it| it.operator.id == id) {
            Some(issued) => issued.revoked = true,
            None => self
                .credentials
                .push(Issued { operator: operator(UNKNOWN_OPERATOR, Access::Viewer, id), revoked: true }),
        }
        let needs_admin = self.active(ADMIN).is_none();
        if needs_admin {
            self.credentials
                .push(Issued { operator: operator(ADMIN, Access::Admin, Id::random()?), revoked: false });
        }
        Ok(needs_admin)
    }

    /// Adds the revocations of another copy of the list, and the admin credential that replaces a revoked one.
    pub fn merge_revocations(&mut self, other: &Self) {
        for issued in other.credentials.iter().filter(|it| it.revoked || it.operator.name.as_str() == ADMIN) {
            match self.credentials.iter_mut().find(|it| it.operator.id == issued.operator.id) {
                Some(known) => known.revoked |= issued.revoked,
                None => self.credentials.push(issued.clone()),
            }
        }
    }

    /// Adds a credential, or replaces its entry. A revoked credential stays revoked.
    pub fn insert(&mut self, operator: Operator) {
        match self.credentials.iter_mut().find(|it| it.operator.id == operator.id) {
            Some(known) => known.operator = operator,
            None => self.credentials.push(Issued { operator, revoked: false }),
        }
    }

    pub(super) fn to_toml(&self) -> Secret {
        let mut text = format!(
            "\n# All keys of the node API are derived from this secret.\n[node_api]\nkey = \"{}\"\n\
             # `kindling operator` maintains this list. Do not remove entries: new nodes learn the revocations from it.\ncredentials = [\n",
            self.key.expose()
        );
        for Issued { operator: Operator { name, role, id, .. }, revoked } in &self.credentials {
            let _ = writeln!(
                text,
                "  {{ name = \"{name}\", role = \"{}\", id = \"{id}\", revoked = {revoked} }},",
                role.listed().name()
            );
        }
        Secret::new(text + "]")
    }

    pub(super) fn read(mut section: Section<'_, '_>) -> Option<Self> {
        let key = read_password(&mut section, "key", 64..=64, RESTORE_FILE);
        let read = |mut entry: Section<'_, '_>| {
            let (name, role) = (entry.required("name", RESTORE_FILE), entry.required("role", RESTORE_FILE));
            let (id, revoked) =
                (entry.required_secret("id", RESTORE_FILE), entry.required("revoked", RESTORE_FILE));
            entry.finish();
            Some(Issued { operator: Operator::new(name?, role?, id?), revoked: revoked? })
        };
        let credentials: Vec<Option<Issued>> =
            section.sections("credentials").into_iter().map(read).collect();
        section.finish();
        Some(Self { key: key?, credentials: credentials.into_iter().collect::<Option<_>>()? })
    }
}
