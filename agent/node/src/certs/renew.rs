//! The renewal on a control plane: one machine at a time, and its API server is ready again before the next one's turn.
//!
//! After a power cut in kubeadm the old files are put back and it runs again; after one in the restarts they are done
//! again. Both may be repeated at will. Certificates that have ended already are renewed without the cluster, by the
//! agent: [`crate::step::Repair`].

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use time::OffsetDateTime;

use super::restart::Restart;
use crate::system::api::SILENT;
use crate::system::certificates::issue::Certificates;
use crate::system::certificates::list::{Entry, Renewer, ended, entries};
use crate::system::certificates::renewal;
use crate::system::certificates::renewal::restore_certs;
use crate::system::kubeadm;
use host::api::admin_client::{AdminClient, administrator};
use host::api::lease::Lock;
use host::api::objects::{List, Node};
use host::api::read::Reader;
use host::api::{control_planes, lease, upgrade};
use host::error::StepError;
use host::kube::{KubeError, Server};
use host::retry::{Attempt, Reason, RetryPolicy, wait};
use host::{Host, date, exists};
use model::paths::CERTS_RENEWAL;
use model::pki::validity;
use model::ports::API_SERVER;
use model::role::{ControlPlaneRole, NodeSpec};
use model::upgrade::Phase;

/// Seconds for which the API is waited for where a certificate has ended. The agent, which needs no API to renew it, waits
/// for this machine's lock meanwhile.
const WITH_ENDED: u64 = 60;
pub const RENEW_ENDED: &str = "`systemctl restart kindling` renews what has ended, without the cluster; on a worker it says what is missing";

/// The time left with which a renewal no longer waits for control planes that stay away.
const URGENT: time::Duration = time::Duration::days(7);

pub struct Renewal<'a> {
    pub host: &'a dyn Host,
    pub spec: &'a NodeSpec,
    /// The part of a life that may be left, in percent.
    pub left: u8,
    /// Renew, however much is left.
    pub now: bool,
}

/// Our certificates with less than `left` percent of their life left, and files that are no certificates.
pub fn due(list: &[Entry], now: OffsetDateTime, left: u8) -> Vec<&Entry> {
    let is_due = |e: &&Entry| match (e.starts, e.ends) {
        (Some(starts), Some(ends)) => {
            (ends - now).whole_seconds() * 100 < (ends - starts).whole_seconds() * i64::from(left)
        }
        _ => true,
    };
    list.iter().filter(|e| e.renewed_by.is_ours()).filter(is_due).collect()
}

impl Renewal<'_> {
    /// Returns what was done, in words.
    pub fn run(&self, waiting: &mut dyn FnMut(&str)) -> Result<String, StepError> {
        // A certificate that is issued by a wrong clock has ended, or has not begun, once the clock is right.
        let now = date(self.host);
        if validity(&self.spec.ca).is_some_and(|(from, to)| !(from..to).contains(&now)) {
            return Err(StepError::transient(
                format!(
                    "this machine's clock says {}, which is outside of the life of the cluster's CA",
                    now.date()
                ),
                "`chronyc tracking` says why it is not set; it is tried again tomorrow",
            ));
        }
        if let Some(certificates) = Certificates::of_etcd_member(self.spec) {
            // etcd reads them anew at each connection.
            let issued = certificates.ensure(self.host)?;
            return Ok(told(&issued, "etcd's certificates are good: nothing was done"));
        }
        let Some(role) = self.spec.control_plane() else {
            return Ok("no certificate here is renewed by Kindling: the kubelet renews its own".into());
        };
        if restore_certs(self.host)? {
            waiting("an earlier renewal was interrupted: the old files are back");
        }
        let list = entries(self.host);
        let begun = exists(self.host, CERTS_RENEWAL)?;
        let due = due(&list, date(self.host), self.left);
        if due.is_empty() && !begun && !self.now {
            let first = list.iter().filter(|e| e.renewed_by.is_ours()).find_map(|e| e.ends);
            let first = first.map_or(String::new(), |e| format!("; the first one ends on {}", e.date()));
            return Ok(format!("nothing is due{first}"));
        }
        let client = AdminClient::new(self.host, self.spec, role)?;
        let ended = ended(self.host).into_iter().find(|entry| entry.renewed_by == Renewer::Kubeadm);
        let deadline = if ended.is_some() { WITH_ENDED } else { self.spec.deadlines.cluster };
        let name = self.spec.name.as_str();
        let lock = lease::acquire(&client, lease::CONTROL_PLANE, name, deadline, waiting);
        let lock = lock.map_err(|error| match &ended {
            Some(ended) => StepError::transient(format!("{ended}; {error}"), RENEW_ENDED),
            None => error,
        })?;
        // Two control planes whose API servers are away at once would be too many.
        if ended.is_none() && self.is_upgraded(&client, waiting)? {
            lock.release();
            return Ok(
                "the cluster is being upgraded, by which kubeadm renews certificates too: nothing was done"
                    .into(),
            );
        }
        let restart = Restart { host: self.host, spec: self.spec, role, client: &client, lock: &lock };
        self.others_are_ready(role, &client, &lock, &list, waiting)
            .and_then(|()| self.certificates(&lock, waiting))
            .and_then(|()| restart.run(waiting))
            .map_err(|error| lock.explain(error))?;
        renewal::forget(self.host)?;
        lock.release();
        Ok("renewed, and the control plane's pods restarted with them".into())
    }

    /// Whether an upgrade is under way; an error where the cluster does not say.
    fn is_upgraded(
        &self,
        client: &AdminClient<'_>,
        waiting: &mut dyn FnMut(&str),
    ) -> Result<bool, StepError> {
        let ask = || upgrade::read(client).map_err(Reason::from).into();
        let remedy = "nothing is renewed during an upgrade: `kindling upgrade status` on the workstation says whether there is one";
        let upgrade_state = wait(self.host, RetryPolicy::seconds(20), waiting, ask, remedy)?;
        Ok(upgrade_state.is_some_and(|upgrade_state| upgrade_state.phase == Phase::Running))
    }

    /// The other control planes that are in the cluster: those that were Ready once, and those of the role file that
    /// have a Node. A machine of the role file may never have joined, and later ones are in no role file.
    fn others(
        &self,
        role: &ControlPlaneRole,
        client: &AdminClient<'_>,
    ) -> Result<BTreeSet<Ipv4Addr>, KubeError> {
        let nodes: List<Node> = client.read("/api/v1/nodes")?;
        let addresses = nodes.items.iter().filter_map(Node::address);
        let mut others: BTreeSet<Ipv4Addr> = addresses.filter(|ip| role.peers.contains(ip)).collect();
        others.extend(control_planes::list(client)?.into_values());
        others.remove(&self.spec.address());
        Ok(others)
    }

    /// A restart here takes one API server and one etcd member away: the others must carry the cluster meanwhile.
    fn others_are_ready(
        &self,
        role: &ControlPlaneRole,
        client: &AdminClient<'_>,
        lock: &Lock<'_>,
        list: &[Entry],
        waiting: &mut dyn FnMut(&str),
    ) -> Result<(), StepError> {
        let credentials = administrator(self.host, self.spec, role)?;
        let first = list.iter().filter(|e| e.renewed_by.is_ours()).find_map(|e| e.ends);
        let urgent = first.is_none_or(|ends| ends - date(self.host) < URGENT);
        let ready = || -> Result<(), Reason> {
            let others = self.others(role, client).map_err(|error| Reason::from(error).or_remedy(SILENT))?;
            for peer in others {
                let server = Server::at(&self.spec.ca, peer, API_SERVER);
                let asked = self.host.get(&server, &credentials, "/readyz", Duration::from_secs(5));
                asked.map_err(|error| {
                    Reason::from(error)
                        .reworded(|error| format!("the API server at {peer} is not ready: {error}"))
                })?;
            }
            Ok(())
        };
        let waited = wait(
            self.host,
            RetryPolicy::seconds(300),
            waiting,
            || lock.keep().map_or_else(Attempt::Never, |()| ready().into()),
            "bring that control plane back, or take it out of the cluster; the certificates are renewed all the same when the first has less than 7 days left",
        );
        match waited {
            Err(error) if urgent => {
                lock.check()?;
                waiting(&format!("{error}: going on, as a certificate ends within 7 days"));
                Ok(())
            }
            other => other,
        }
    }

    /// Makes the new files, unless that was done before the power was cut.
    fn certificates(&self, lock: &Lock<'_>, waiting: &mut dyn FnMut(&str)) -> Result<(), StepError> {
        if renewal::are_new(self.host)? {
            return Ok(());
        }
        renewal::renew(self.host, self.spec, || {
            lock.check()?;
            waiting("kubeadm certs renew runs");
            let command = renewal::command(None);
            // kubeadm changes this machine alone here, and leaves torn files where it is ended in the middle.
            kubeadm::ended(self.host, self.spec, "certs renew", &command, lock.keep_while(&command))
        })
    }
}

fn told(issued: &[String], nothing: &str) -> String {
    if issued.is_empty() { nothing.to_owned() } else { format!("issued {}", issued.join(", ")) }
}
