//! The keys that sign and are trusted in each phase of a rotation, and the changes from one phase to the next.

use std::collections::BTreeSet;
use std::mem::swap;

use time::OffsetDateTime;

use super::Secrets;
use super::rotation::{Phase, Rotation, node_api_fingerprint};
use model::identity::{Part, fingerprint};
use model::node_api::authority::{Authority, secrets_of};
use model::pki::{self, Pair, PkiError, chain};
use model::role::keys::Trusted;
use model::role::types::{Certificate, Certificates, Secret};

impl Secrets {
    /// `part` must be a CA.
    pub fn authority(&self, part: Part) -> &Pair {
        match part {
            Part::FrontProxyCa => &self.front_proxy_ca,
            Part::EtcdCa => &self.etcd_ca,
            Part::Ca | Part::ServiceAccount => &self.ca,
        }
    }

    /// Whether the unfinished rotation only renews certificates.
    pub fn is_renewal(&self) -> bool {
        let mut cas = self.rotation.iter().flat_map(|it| &it.cas);
        cas.any(|(part, other)| {
            fingerprint(&other.certificate) == fingerprint(&self.authority(*part).certificate)
        })
    }

    /// Returns the rotation while the nodes trust its keys.
    fn overlap(&self) -> Option<&Rotation> {
        self.rotation.as_ref().filter(|it| it.phase != Phase::Drop && !self.is_renewal())
    }

    /// Returns the rotation once all nodes accept its new keys, until they sign with them. Clients use those keys at
    /// once, so that one new credential lasts through the rotation.
    fn for_clients(&self) -> Option<&Rotation> {
        self.overlap().filter(|it| it.phase == Phase::Restart)
    }

    pub fn trusted(&self) -> Trusted {
        let [ca, front_proxy_ca, etcd_ca] =
            Part::CAS.map(|part| Some(self.overlap()?.cas.get(&part)?.certificate.clone()));
        let sa_public = self.overlap().and_then(|it| Some(it.service_account.as_ref()?.public.clone()));
        Trusted { ca, front_proxy_ca, etcd_ca, sa_public }
    }

    /// Returns the issuers of the trusted cluster CAs.
    pub fn ca_chain(&self) -> Option<Certificates> {
        let other = self.trusted().ca;
        let cas = [&self.ca.certificate].into_iter().chain(&other);
        Certificates::join(cas.flat_map(|ca| chain::issuers_of(ca, &self.issuers)))
    }

    /// Returns the bundle that verifies the API servers.
    pub fn server_trust(&self) -> String {
        let cas = self.ca.certificate.with(self.trusted().ca.as_ref());
        format!("{cas}{}", self.ca_chain().as_deref().unwrap_or_default())
    }

    /// Returns the CA for the client certificates of operators.
    pub fn client_ca(&self) -> &Pair {
        self.for_clients().and_then(|it| it.cas.get(&Part::Ca)).unwrap_or(&self.ca)
    }

    pub(super) fn is_admin_trusted(&self) -> bool {
        chain::is_signed_by(&self.admin.certificate, &self.server_trust())
    }

    pub(super) fn is_node_api_derived(&self) -> bool {
        self.node_api.as_ref().is_none_or(|api| secrets_of(&self.ca.key).any(|it| it == api.key))
    }

    /// Returns the other CA that the node API accepts.
    pub fn trusted_node_api(&self) -> Result<Option<Certificate>, PkiError> {
        self.overlap()
            .and_then(|it| it.node_api.as_ref())
            .map(|key| Ok(Authority::new(key)?.certificate))
            .transpose()
    }

    /// Returns the secret for the credentials of operators, and the other secret whose servers they must accept.
    pub(super) fn node_api_for_clients(&self) -> Option<(&Secret, Option<&Secret>)> {
        let own = &self.node_api.as_ref()?.key;
        Some(match self.for_clients().and_then(|it| it.node_api.as_ref()) {
            Some(next) => (next, Some(own)),
            None => (own, self.overlap().and_then(|it| it.node_api.as_ref())),
        })
    }

    /// Returns the secrets that a node may still have if it has missed a phase, newest first.
    pub fn other_node_api_keys(&self) -> impl Iterator<Item = &Secret> {
        let rotating = self
            .rotation
            .iter()
            .flat_map(|it| it.node_api.iter().chain(self.node_api.as_ref().map(|it| &it.key)));
        rotating.chain(self.retired.node_api_keys.iter().rev())
    }

    fn rotating_fingerprints(&self) -> BTreeSet<String> {
        let Some(rotation) = self.rotation.as_ref().filter(|_| !self.is_renewal()) else {
            return BTreeSet::new();
        };
        let cas = rotation.cas.values().map(|it| &*it.certificate);
        let public = cas.chain(rotation.service_account.as_ref().map(|it| &*it.public));
        public
            .filter_map(fingerprint)
            .chain(rotation.node_api.as_ref().and_then(node_api_fingerprint))
            .collect()
    }

    /// Returns the fingerprints of this cluster's keys that do not sign: the retired ones, and those of a rotation.
    pub fn other_fingerprints(&self) -> BTreeSet<String> {
        &self.retired.fingerprints | &self.rotating_fingerprints()
    }

    /// Returns the fingerprints of the keys that no node may trust.
    pub fn dropped_fingerprints(&self) -> BTreeSet<String> {
        if self.overlap().is_some() { self.retired.fingerprints.clone() } else { self.other_fingerprints() }
    }

    /// Exchanges the keys that sign with those of the rotation.
    pub fn swap_keys(&mut self) {
        let Some(rotation) = &mut self.rotation else { return };
        for (part, own) in
            Part::CAS.into_iter().zip([&mut self.ca, &mut self.front_proxy_ca, &mut self.etcd_ca])
        {
            rotation.cas.get_mut(&part).into_iter().for_each(|other| swap(own, other));
        }
        rotation.service_account.iter_mut().for_each(|other| swap(&mut self.service_account, other));
        rotation
            .node_api
            .iter_mut()
            .zip(&mut self.node_api)
            .for_each(|(other, own)| swap(&mut own.key, other));
    }

    fn set_phase(&mut self, phase: Phase) {
        self.rotation.iter_mut().for_each(|it| it.phase = phase);
    }

    /// Enters the next phase, or ends the rotation.
    pub fn advanced(mut self, now: OffsetDateTime) -> Result<Self, PkiError> {
        match self.rotation.as_ref().map(|it| it.phase) {
            Some(Phase::Trust) => self.set_phase(Phase::Restart),
            Some(Phase::Restart) if !self.is_renewal() => {
                self.swap_keys();
                self.set_phase(Phase::Sign);
            }
            Some(Phase::Sign) => self.set_phase(Phase::Drop),
            Some(Phase::Restart | Phase::Drop) | None => {
                self.retired.fingerprints = self.other_fingerprints();
                self.retired.node_api_keys.extend(self.rotation.take().and_then(|it| it.node_api));
                return self.renewed(now);
            }
        }
        Ok(Self { admin: pki::admin(self.client_ca(), now)?, ..self })
    }

    pub fn can_revert(&self) -> bool {
        self.rotation.as_ref().is_some_and(|it| !it.is_reverted && it.phase != Phase::Drop)
            && !self.is_renewal()
    }

    /// Turns a rotation back that has not reached [`Phase::Drop`]. The previous keys sign again, and the new ones are dropped.
    pub fn reverted(mut self, now: OffsetDateTime) -> Result<Self, PkiError> {
        let Some(rotation) = self.rotation.as_mut().filter(|it| !it.is_reverted) else { return Ok(self) };
        rotation.is_reverted = true;
        if rotation.phase == Phase::Sign {
            self.swap_keys()
        } else {
            rotation.phase = Phase::Drop
        }
        Ok(Self { admin: pki::admin(self.client_ca(), now)?, ..self })
    }
}
