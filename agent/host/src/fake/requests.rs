//! Sends a request to the fake cluster.

use super::Fake;
use super::cluster::{Answer, Peer, Refusal};
use crate::kube::{KubeError, Request, Server};
use model::ports::{ETCD_CLIENT, ETCD_PEER, WAITING_ROOM};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

impl Fake {
    pub(super) fn answer(&self, server: &Server, request: &Request<'_>) -> Result<String, KubeError> {
        let address = server.address;
        // Every list of the fake fits on one page.
        let path = request.path.trim_end_matches(crate::api::paths::PAGE_LIMIT).trim_end_matches(['?', '&']);
        let request = &Request { path, ..*request };
        let answer = self.database.borrow_mut().as_mut().and_then(|it| it.answer(request));
        let answer = answer.unwrap_or_else(|| match address.port() {
            WAITING_ROOM => self.answer_as_peer(address.ip(), request),
            ETCD_CLIENT | ETCD_PEER => self.answer_as_etcd(address, request),
            _ => self.answer_as_api(address.ip(), request),
        });
        let address = address.into();
        answer.map_err(|refusal| match refusal {
            Refusal::Silent => {
                KubeError::Unreachable { address, reason: "connection refused".into(), timed_out: false }
            }
            Refusal::Untrusted => KubeError::Untrusted { address, reason: "UnknownIssuer".into() },
            Refusal::Clock => KubeError::Clock { address, reason: "NotValidYet".into() },
            Refusal::Status(status) => {
                KubeError::Status { address, status, path: request.path.into(), message: "no".into() }
            }
        })
    }

    pub(super) fn peer_says(&self, address: IpAddr) -> Peer {
        let says = self.peers_say.borrow();
        says.iter().find(|(peer, _)| address == **peer).map(|(_, said)| *said).unwrap_or_default()
    }

    fn answer_as_peer(&self, address: IpAddr, request: &Request<'_>) -> Answer {
        let is = |peer: Option<Ipv4Addr>| peer.is_some_and(|peer| address == peer);
        if is(self.cluster.borrow().untrusted) {
            return Err(Refusal::Untrusted);
        }
        if is(self.cluster.borrow().other_clock) {
            return Err(Refusal::Clock);
        }
        match self.peer_says(address) {
            Peer::Mute | Peer::Silent => Err(Refusal::Silent),
            Peer::Fresh | Peer::Member => self.answer_as_voter(address, request),
        }
    }

    /// Whether a connection is taken at this address. The agent asks only for the agents' port of other machines.
    pub(super) fn takes_connections(&self, address: SocketAddr) -> bool {
        match address.port() {
            WAITING_ROOM => self.peer_says(address.ip()) != Peer::Silent,
            _ if self.cluster.borrow().powered_on.contains(&address.ip()) => true,
            _ => self.cluster_is_up.get() && !self.is_own(address.ip()),
        }
    }

    pub(super) fn is_own(&self, address: IpAddr) -> bool {
        self.own_address().is_some_and(|own| own == address.to_string())
    }
}
