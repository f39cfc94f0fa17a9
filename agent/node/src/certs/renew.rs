//! Renews the certificates of a control plane node or an external etcd node.
//!
//! Control plane nodes renew their certificates one at a time. The next node starts its renewal only after the
//! previous node's API server is ready again.
//!
//! A renewal runs kubeadm and then restarts the control plane components. Both steps are safe to repeat. If power
//! is lost while kubeadm runs, the next renewal restores the old files and runs kubeadm again. If power is lost
//! during the restarts, the next renewal repeats the restarts.
//!
//! For certificates that have already expired, see [`crate::bootstrap::steps::repair::Repair`], which renews them
//! without contacting the cluster.

use std::time::Duration;

use time::OffsetDateTime;

use super::restart::Restart;
use crate::system::api::API_SERVER_DOWN_REMEDY;
use crate::system::certificates::issue::Certificates;
use crate::system::certificates::list::{Entry, Renewer, entries, invalid};
use crate::system::certificates::renewal;
use crate::system::certificates::renewal::restore_certs;
use crate::system::{control_planes, kubeadm};
use host::api::admin_client::{AdminClient, administrator};
use host::api::lease::Lock;
use host::api::paths::READYZ;
use host::api::{lease, upgrade};
use host::error::StepError;
use host::kube::Server;
use host::retry::{Attempt, Reason, RetryPolicy, wait};
use host::{Host, date, exists};
use model::paths::CERTS_RENEWAL;
use model::pki::renew::CA_REMEDY;
use model::pki::validity;
use model::ports::API_SERVER;
use model::role::{ControlPlaneRole, NodeSpec};
use model::upgrade::Phase;

/// How long `kindling certs renew` waits for the Lease [`lease::CONTROL_PLANE`] if a certificate has already expired.
/// That Lease ensures that only one control plane node restarts its components at a time.
///
/// The wait is short so that `kindling apply` can run soon. Only `kindling apply` can renew expired certificates
/// without an API server, and it cannot start while `kindling certs renew` holds this node's lock file.
const EXPIRED_WAIT_SECS: u64 = 60;
pub const EXPIRED_CERT_REMEDY: &str = "run `kindling node renew-certs NODE`";

/// A renewal is urgent if a certificate expires within this time. An urgent renewal proceeds even during an upgrade,
/// and even if the API servers on other control plane nodes are not ready.
const URGENT_VALIDITY: time::Duration = time::Duration::days(7);

pub struct Renewal<'a> {
    pub host: &'a dyn Host,
    pub spec: &'a NodeSpec,
    /// A certificate is renewed if less than this percentage of its validity period remains.
    pub remaining_percent: u8,
    /// Whether to renew the control plane certificates even if they are not close to expiry (`--force`).
    pub force: bool,
}

/// Returns the certificates in `list` that Kindling manages and that are due for renewal.
///
/// A certificate is due if less than `left` percent of its validity period remains, or if its file cannot be
/// parsed.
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
    /// Renews the certificates that are due, and returns a summary for the operator.
    pub fn run(&self, waiting: &mut dyn FnMut(&str)) -> Result<String, StepError> {
        // A certificate issued while the clock is wrong is expired or not yet valid once the clock is corrected.
        let now = date(self.host);
        if validity(&self.spec.ca).is_some_and(|(from, to)| !(from..to).contains(&now)) {
            return Err(StepError::transient(
                format!(
                    "cannot renew certificates: this node's date ({}) is outside the validity period of the cluster CA",
                    now.date()
                ),
                format!(
                    "correct this node's clock in the hypervisor, or list reachable servers under [network] ntp in cluster.toml. To see why the clock is not synchronized, run `kindling node logs NODE --unit chrony`. If the clock is right, {CA_REMEDY}"
                ),
            ));
        }
        if let Some(certificates) = Certificates::of_etcd_member(self.spec) {
            // etcd reloads its certificates on every connection, so it needs no restart.
            let issued = certificates.ensure(self.host)?;
            return Ok(issued_summary(
                &issued,
                "the etcd certificates are not due for renewal; nothing was changed",
            ));
        }
        let Some(role) = self.spec.control_plane() else {
            return Ok(
                "this node has no certificates for Kindling to renew; on a worker, the kubelet rotates its own certificates".into(),
            );
        };
        if restore_certs(self.host)? {
            waiting("an earlier renewal was interrupted: restored the previous certificate files");
        }
        let list = entries(self.host);
        let begun = exists(self.host, CERTS_RENEWAL)?;
        let due = due(&list, date(self.host), self.remaining_percent);
        if due.is_empty() && !begun && !self.force {
            let first = list.iter().filter(|e| e.renewed_by.is_ours()).find_map(|e| e.ends);
            let first =
                first.map_or(String::new(), |e| format!("; the next certificate expires on {}", e.date()));
            return Ok(format!("no certificates are due for renewal{first}"));
        }
        let client = AdminClient::new(self.host, self.spec, role)?;
        let ended = invalid(self.host).into_iter().find(|entry| entry.renewed_by == Renewer::Kubeadm);
        let deadline = if ended.is_some() { EXPIRED_WAIT_SECS } else { self.spec.deadlines.cluster };
        let name = self.spec.name.as_str();
        let lock = lease::acquire(&client, lease::CONTROL_PLANE, name, deadline, waiting);
        let lock = lock.map_err(|error| match &ended {
            Some(ended) => {
                StepError::transient(format!("{}; {error}", ended.describe(now)), EXPIRED_CERT_REMEDY)
            }
            None => error,
        })?;
        // An upgrade also restarts API servers, and two of them must not be down at the same time. An urgent
        // renewal does not wait, because an upgrade can stay paused for longer than the certificates are valid.
        if !self.is_urgent(&list) && self.is_upgrade_in_progress(&client, waiting)? {
            lock.release();
            return Ok(
                "renewal skipped: an upgrade is in progress, and kubeadm renews certificates during an upgrade"
                    .into(),
            );
        }
        let restart = Restart { host: self.host, spec: self.spec, role, client: &client, lock: &lock };
        self.wait_for_other_api_servers(role, &client, &lock, &list, waiting)
            .and_then(|()| self.certificates(&lock, waiting))
            .and_then(|()| restart.run(waiting))
            .map_err(|error| lock.explain(error))?;
        renewal::finish(self.host)?;
        lock.release();
        Ok("renewed the certificates and restarted the control plane pods".into())
    }

    /// Whether any certificate in `list` that Kindling renews expires within [`URGENT_VALIDITY`].
    fn is_urgent(&self, list: &[Entry]) -> bool {
        let first = list.iter().filter(|e| e.renewed_by.is_ours()).find_map(|e| e.ends);
        first.is_none_or(|ends| ends - date(self.host) < URGENT_VALIDITY)
    }

    /// Returns whether an upgrade is in progress. Fails if the upgrade state cannot be read.
    fn is_upgrade_in_progress(
        &self,
        client: &AdminClient<'_>,
        waiting: &mut dyn FnMut(&str),
    ) -> Result<bool, StepError> {
        let ask = || upgrade::read(client).map_err(Reason::from).into();
        let remedy = "run `kindling rollout status` on the workstation to check whether an upgrade is in progress. During an upgrade, certificates are renewed only if one expires within 7 days";
        let upgrade_state = wait(self.host, RetryPolicy::seconds(20), waiting, ask, remedy)?;
        Ok(upgrade_state.is_some_and(|upgrade_state| upgrade_state.phase == Phase::Running))
    }

    /// Waits until the API servers of all other control plane nodes are ready.
    ///
    /// The other control plane nodes must keep the cluster available while this node restarts its API server and etcd
    /// member. If the wait times out, the renewal fails, unless a certificate expires within [`URGENT_VALIDITY`]. In
    /// that case, the timeout is logged and the renewal continues.
    fn wait_for_other_api_servers(
        &self,
        role: &ControlPlaneRole,
        client: &AdminClient<'_>,
        lock: &Lock<'_>,
        list: &[Entry],
        waiting: &mut dyn FnMut(&str),
    ) -> Result<(), StepError> {
        let credentials = administrator(self.host, self.spec, role)?;
        let urgent = self.is_urgent(list);
        let ready = || -> Result<(), Reason> {
            let others = control_planes::current(client, self.spec)
                .map_err(|error| Reason::from(error).or_remedy(API_SERVER_DOWN_REMEDY))?;
            for peer in others {
                let server = Server::at(&self.spec.ca, peer, API_SERVER);
                let response = self.host.get(&server, &credentials, READYZ, Duration::from_secs(5));
                response.map_err(|error| {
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
            "recover the control plane node whose API server is not ready, or remove that node with `kindling node remove NODE`. If you do neither, the renewal is postponed until a certificate is less than 7 days from expiry",
        );
        match waited {
            Err(error) if urgent => {
                lock.check()?;
                waiting(&format!("{error}; continuing because a certificate expires within 7 days"));
                Ok(())
            }
            other => other,
        }
    }

    /// Runs `kubeadm certs renew`. Does nothing if an interrupted renewal has already written the new certificates.
    fn certificates(&self, lock: &Lock<'_>, waiting: &mut dyn FnMut(&str)) -> Result<(), StepError> {
        if renewal::is_restart_pending(self.host)? {
            return Ok(());
        }
        renewal::renew(self.host, self.spec, || {
            lock.check()?;
            waiting("running `kubeadm certs renew`");
            let command = renewal::command(None);
            // Let kubeadm finish even if the Lease is lost. It changes only this node, and leaves partially written
            // files if it is killed.
            kubeadm::log_result(self.host, self.spec, "certs renew", &command, lock.keep_while(&command))
        })
    }
}

fn issued_summary(issued: &[String], nothing: &str) -> String {
    if issued.is_empty() { nothing.to_owned() } else { format!("issued certificates: {}", issued.join(", ")) }
}
