//! A client of etcd: what its members answer by HTTP, and its JSON gateway
//! (<https://etcd.io/docs/v3.5/dev-guide/api_grpc_gateway/>), whose status says what etcd refuses and why.

mod maintenance;
pub mod space;

use std::collections::BTreeSet;
use std::io::Read;
use std::net::Ipv4Addr;
use std::time::Duration;

use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer};
use serde_json::{Value, json};

use crate::Host;
use crate::api::admin_client::client_certificate;
use crate::api::read::parse;
use crate::error::StepError;
use crate::kube::{Credentials, Kube, KubeError, Method, Request, Server};
use crate::retry::{Attempt, RetryPolicy, wait};
use model::pki::Pair;
use model::ports;
use model::render::peer_url;
use model::role::etcd_version::EtcdVersion;
use model::role::{ControlPlaneRole, NodeSpec, Role};

pub use maintenance::{Storage, effective_quota};

const TIMEOUT: Duration = Duration::from_secs(3);
/// The time for a change of the members, to which a majority must agree; etcd itself waits some seconds for that.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(10);
/// The limit for a whole snapshot. A database has at most 8 GiB.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(3600);

/// A member in the list that another one keeps.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Member {
    pub id: u64,
    /// The member's name, empty until a member that was announced to a running cluster has started.
    #[serde(default)]
    pub name: String,
    #[serde(rename = "peerURLs")]
    pub peer_urls: Vec<String>,
    /// Whether the member was started at least once, with a majority.
    #[serde(default, rename = "clientURLs", deserialize_with = "has_some")]
    pub started: bool,
    /// Whether the member has no vote yet.
    #[serde(default, rename = "isLearner")]
    pub learner: bool,
}

fn has_some<'de, D: Deserializer<'de>>(from: D) -> Result<bool, D::Error> {
    Ok(Option::<Vec<String>>::deserialize(from)?.is_some_and(|urls| !urls.is_empty()))
}

impl Member {
    pub fn is_at(&self, address: Ipv4Addr) -> bool {
        self.peer_urls.contains(&peer_url(address))
    }

    /// Its name, or its URL while it has none.
    pub fn label(&self) -> String {
        if self.name.is_empty() { self.peer_urls.concat() } else { self.name.clone() }
    }

    /// The address in its peer URL.
    pub fn address(&self) -> Option<Ipv4Addr> {
        model::text::url::Url::parse(self.peer_urls.first()?).ok()?.host_str()?.parse().ok()
    }
}

/// The member of the machine with this address.
pub fn member_at(members: &[Member], address: Ipv4Addr) -> Option<&Member> {
    members.iter().find(|member| member.is_at(address))
}

/// What a member says of itself. The gateway leaves out what is 0 or empty.
#[derive(Deserialize)]
struct Status {
    header: Header,
    #[serde(default)]
    leader: String,
    /// The cluster's alarms, and that it has no leader.
    #[serde(default)]
    errors: Vec<String>,
}

#[derive(Deserialize)]
struct Header {
    cluster_id: String,
    member_id: String,
}

/// The first failed check of [`Etcd::check_health`].
#[derive(Debug, thiserror::Error)]
pub enum HealthError {
    #[error("no node runs an etcd member")]
    NoMembers,
    #[error("etcd at {address} is not responding: {source}")]
    Unreachable { address: Ipv4Addr, source: KubeError },
    #[error("the etcd member lists at {0} and {1} differ")]
    ListsDiffer(Ipv4Addr, Ipv4Addr),
    #[error("etcd would lose quorum without the member at {stopping}, because these members are not responding: {}", down.join(", "))]
    QuorumAtRisk { stopping: Ipv4Addr, down: Vec<String> },
    #[error("etcd member {member} {source}")]
    Member { member: String, source: MemberError },
}

/// Why a member is unhealthy. The message follows the member's name.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    #[error("is still a learner (non-voting)")]
    Learner,
    #[error("has no IPv4 address")]
    NoAddress,
    #[error("is not responding: {0}")]
    Unreachable(#[from] KubeError),
    /// The member reports an alarm, or that it has no leader.
    #[error("reports {0}")]
    Reported(String),
}

pub struct Etcd<'a> {
    host: &'a dyn Host,
    ca: String,
    credentials: Credentials,
    /// The time for a request that changes nothing.
    timeout: Duration,
}

impl<'a> Etcd<'a> {
    /// Asks with a certificate that `ca`, etcd's own, signs.
    pub fn new(host: &'a dyn Host, ca: &Pair) -> Result<Self, StepError> {
        let credentials = client_certificate(host, ca, "kindling", None)?;
        Ok(Self::with(host, &ca.certificate, credentials, TIMEOUT))
    }

    pub fn of_control_plane(host: &'a dyn Host, role: &ControlPlaneRole) -> Result<Self, StepError> {
        Self::new(host, &role.pki.etcd_authority())
    }

    /// A client for a node that runs an etcd member. Fails on any other node.
    pub fn of_member(host: &'a dyn Host, spec: &NodeSpec) -> Result<Self, StepError> {
        match &spec.role {
            Role::ControlPlane(role) if role.etcd.is_none() => Self::of_control_plane(host, role),
            Role::Etcd(role) => Self::new(host, &role.authority()),
            _ => Err(StepError::permanent(
                format!("{} does not run an etcd member", spec.name),
                "select a node that `kindling etcd members` lists",
            )),
        }
    }

    /// A client with a certificate that exists already.
    pub fn with(host: &'a dyn Host, ca: &str, credentials: Credentials, timeout: Duration) -> Self {
        Self { host, ca: ca.to_owned(), credentials, timeout }
    }

    fn get<T: DeserializeOwned>(&self, at: Ipv4Addr, port: u16, path: &str) -> Result<T, KubeError> {
        let text = self.host.get(&Server::at(&self.ca, at, port), &self.credentials, path, self.timeout)?;
        parse(path, &text)
    }

    fn post(&self, at: Ipv4Addr, path: &str, body: &Value, timeout: Duration) -> Result<(), KubeError> {
        self.post_text(at, path, body, timeout).map(|_| ())
    }

    fn post_text(
        &self,
        at: Ipv4Addr,
        path: &str,
        body: &Value,
        timeout: Duration,
    ) -> Result<String, KubeError> {
        let server = Server::at(&self.ca, at, ports::ETCD_CLIENT);
        let request = Request { method: Method::Post, path, body: Some(body) };
        self.host.request(&server, &self.credentials, &request, timeout)
    }

    /// Streams a snapshot from the member at `at`, as one JSON object for each part.
    ///
    /// Fails if the member has no quorum, because it may then lack the newest writes.
    pub fn snapshot(&self, at: Ipv4Addr) -> Result<impl Read + Send + use<>, KubeError> {
        self.answers(at)?;
        let server = Server::at(&self.ca, at, ports::ETCD_CLIENT);
        let request =
            Request { method: Method::Post, path: "/v3/maintenance/snapshot", body: Some(&json!({})) };
        Kube::new(server, self.credentials.clone(), self.timeout)?.stream(&request, SNAPSHOT_TIMEOUT)
    }

    /// The members as the one at this address lists them, asked at its port for peers. A member that was started
    /// without a majority does not answer at its port for clients.
    pub fn members(&self, at: Ipv4Addr) -> Result<Vec<Member>, KubeError> {
        self.get(at, ports::ETCD_PEER, "/members")
    }

    /// Whether the member at this address answers what needs a quorum.
    pub fn answers(&self, at: Ipv4Addr) -> Result<(), KubeError> {
        // A key that does not exist (base64 of "kindling"); the read goes through the leader.
        self.post(at, "/v3/kv/range", &json!({ "key": "a2luZGxpbmc=", "limit": "1" }), self.timeout)
    }

    /// Whether the member at this address leads the others.
    pub fn leads(&self, at: Ipv4Addr) -> Result<bool, KubeError> {
        let status = self.status(at)?;
        Ok(status.leader == status.header.member_id)
    }

    /// The ID of the cluster of the member at this address. A restore makes another one.
    pub fn cluster_id(&self, at: Ipv4Addr) -> Result<String, KubeError> {
        Ok(self.status(at)?.header.cluster_id)
    }

    fn status(&self, at: Ipv4Addr) -> Result<Status, KubeError> {
        let path = "/v3/maintenance/status";
        parse(path, &self.post_text(at, path, &json!({}), self.timeout)?)
    }

    /// Checks that these hosts list the same members, and that each member votes, responds, and has no alarm. A member
    /// on an unknown host still counts towards the quorum.
    pub fn check_health(&self, hosts: &BTreeSet<Ipv4Addr>) -> Result<(), HealthError> {
        let mut lists = Vec::new();
        for &address in hosts {
            let mut list =
                self.members(address).map_err(|source| HealthError::Unreachable { address, source })?;
            list.sort_by_key(|member| member.id);
            lists.push((address, list));
        }
        let (first, members) = lists.first().ok_or(HealthError::NoMembers)?;
        if let Some((other, _)) = lists.iter().find(|(_, list)| list != members) {
            return Err(HealthError::ListsDiffer(*first, *other));
        }
        members.iter().try_for_each(|member| {
            self.check_member(member).map_err(|source| HealthError::Member { member: member.label(), source })
        })
    }

    /// Checks that stopping the member at `stopping` does not make a degraded cluster lose quorum. `hosts` are the
    /// addresses at which to request the member list.
    ///
    /// Succeeds if that member is already down. Also succeeds if all members are healthy, even in a cluster of one.
    pub fn check_can_stop(&self, stopping: Ipv4Addr, hosts: &BTreeSet<Ipv4Addr>) -> Result<(), HealthError> {
        if self.answers(stopping).is_err() {
            return Ok(());
        }
        let members = self.members(stopping);
        let members = hosts.iter().fold(members, |found, host| found.or_else(|_| self.members(*host)));
        let mut voters = members.map_err(|source| HealthError::Unreachable { address: stopping, source })?;
        voters.retain(|member| !member.learner);
        let is_down = |member: &&Member| member.address().is_none_or(|at| self.answers(at).is_err());
        let others = voters.iter().filter(|member| !member.is_at(stopping));
        let down: Vec<String> = others.filter(is_down).map(Member::label).collect();
        if down.is_empty() || voters.len().saturating_sub(down.len() + 1) > voters.len() / 2 {
            return Ok(());
        }
        Err(HealthError::QuorumAtRisk { stopping, down })
    }

    fn check_member(&self, member: &Member) -> Result<(), MemberError> {
        if member.learner {
            return Err(MemberError::Learner);
        }
        let at = member.address().ok_or(MemberError::NoAddress)?;
        self.answers(at)?;
        match self.status(at)?.errors.first() {
            Some(error) => Err(MemberError::Reported(error.trim().to_owned())),
            None => Ok(()),
        }
    }

    /// Has the member with this id lead from now on; `at` is the address of the one that leads. What is written in that instant is lost.
    pub fn follow(&self, at: Ipv4Addr, id: u64) -> Result<(), KubeError> {
        let body = json!({ "targetID": id.to_string() });
        self.post(at, "/v3/maintenance/transfer-leadership", &body, MEMBERSHIP_TIMEOUT)
    }

    /// Whether the member at this address takes part in a majority: like a read, the answer needs a quorum
    /// (<https://etcd.io/docs/v3.5/op-guide/monitoring/#health-check>).
    pub fn is_healthy(&self, at: Ipv4Addr) -> Result<bool, KubeError> {
        #[derive(Deserialize)]
        struct Health {
            health: String,
        }
        match self.get(at, ports::ETCD_CLIENT, "/health") {
            Ok(Health { health }) => Ok(health == "true"),
            Err(error) if error.status() == Some(503) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The version of the member at this address, asked at its port for clients.
    pub fn version(&self, at: Ipv4Addr) -> Result<EtcdVersion, KubeError> {
        self.version_at(at, ports::ETCD_CLIENT, EtcdVersion::of_member)
    }

    /// The version that all members have agreed on, as the one at this address knows it.
    pub fn cluster_version(&self, at: Ipv4Addr) -> Result<EtcdVersion, KubeError> {
        self.version_at(at, ports::ETCD_CLIENT, EtcdVersion::of_cluster)
    }

    /// The version of the member at this address, asked at its port for peers, where it answers without a quorum.
    pub fn version_without_quorum(&self, at: Ipv4Addr) -> Result<EtcdVersion, KubeError> {
        self.version_at(at, ports::ETCD_PEER, EtcdVersion::of_member)
    }

    fn version_at(
        &self,
        at: Ipv4Addr,
        port: u16,
        read: fn(&str) -> Option<EtcdVersion>,
    ) -> Result<EtcdVersion, KubeError> {
        let path = "/version";
        let text = self.host.get(&Server::at(&self.ca, at, port), &self.credentials, path, self.timeout)?;
        read(&text).ok_or_else(|| KubeError::Answer {
            path: path.into(),
            reason: "the response contains no version".into(),
        })
    }

    /// Adds `peer` as a learner, through the member at `at`. A learner does not count towards the quorum.
    pub fn add_learner(&self, at: Ipv4Addr, peer: Ipv4Addr) -> Result<(), KubeError> {
        let body = json!({ "peerURLs": [peer_url(peer)], "isLearner": true });
        self.post(at, "/v3/cluster/member/add", &body, MEMBERSHIP_TIMEOUT)
    }

    /// Removes a member through the one at `at`, in one attempt; one that is gone already is no error.
    pub fn forget(&self, at: Ipv4Addr, id: u64) -> Result<(), KubeError> {
        match self.post(at, "/v3/cluster/member/remove", &json!({ "ID": id.to_string() }), MEMBERSHIP_TIMEOUT)
        {
            // Another machine removed the member, or a request whose answer was lost.
            Err(error) if !error.is_not_found() => Err(error),
            _ => Ok(()),
        }
    }

    /// Gives a learner its vote, through the member at `at`; etcd refuses until it has caught up.
    pub fn promote(&self, at: Ipv4Addr, id: u64) -> Result<(), KubeError> {
        self.post(at, "/v3/cluster/member/promote", &json!({ "ID": id.to_string() }), MEMBERSHIP_TIMEOUT)
    }

    /// Removes a member through the one at `at`, and waits until etcd allows it: the members that stay must have seen
    /// each other for some seconds. `check` is called before every attempt, and its error ends the wait.
    pub fn remove(
        &self,
        at: Ipv4Addr,
        id: u64,
        waiting: &mut dyn FnMut(&str),
        check: &dyn Fn() -> Result<(), StepError>,
    ) -> Result<(), StepError> {
        wait(
            self.host,
            RetryPolicy::seconds(60),
            waiting,
            || {
                if let Err(error) = check() {
                    return Attempt::Never(error);
                }
                self.forget(at, id)
                    .map_err(|error| format!("cannot remove the etcd member yet: {error}"))
                    .into()
            },
            "power on the other etcd members: removing a member requires quorum",
        )
    }
}
