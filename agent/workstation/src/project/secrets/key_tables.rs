//! Writes the tables that `keys` reads.

use super::Secrets;
use super::rotation::Retired;
use model::identity::Part;
use model::pki::{KeyPairPem, Pair, chain};
use model::role::types::Secret;

impl Secrets {
    pub(super) fn key_tables(&self) -> Secret {
        let entry = |key: &str, pem: &str| format!("{key} = '''\n{}\n'''\n", pem.trim_end());
        let ca = |part: Part, pair: &Pair| {
            let issuers = chain::issuers_of(&pair.certificate, &self.issuers);
            let certificates: String =
                [&pair.certificate].into_iter().chain(issuers).map(|it| &**it).collect();
            entry(part.keys()[0], &certificates) + &entry(part.keys()[1], pair.key.expose())
        };
        let service_account =
            |pair: &KeyPairPem| entry("sa_public", &pair.public) + &entry("sa_key", pair.key.expose());
        let mut text = "[pki]\n".to_owned();
        text.extend(Part::CAS.map(|part| ca(part, self.authority(part))));
        text += &service_account(&self.service_account);
        text += &(entry("admin", &self.admin.certificate) + &entry("admin_key", self.admin.key.expose()));
        if let Some(rotation) = &self.rotation {
            text += &format!(
                "\n# An unfinished `kindling secrets rotate-identity`, with the keys that do not sign at present.\n\
             [rotation]\nphase = \"{}\"\nreverted = {}\n",
                rotation.phase, rotation.is_reverted
            );
            text.extend(rotation.node_api.iter().map(|key| format!("node_api_key = \"{}\"\n", key.expose())));
            text.extend(rotation.cas.iter().map(|(part, pair)| ca(*part, pair)));
            text.extend(rotation.service_account.iter().map(service_account));
        }
        if self.retired != Retired::default() {
            text += "\n# What rotations have dropped. Only a node that has missed a rotation still accepts these keys.\n[retired]\n";
            text += &toml::to_string_pretty(&self.retired).expect("TOML supports lists of strings");
        }
        Secret::new(text)
    }
}
