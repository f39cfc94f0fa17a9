//! Adds the stacked etcd member of a joining control plane node.
//!
//! Adding the etcd member is the only part of a join that must run on one node at a time. kubeadm adds the member as a
//! learner and writes etcd's static pod manifest. Once the learner has caught up with the etcd leader, kubeadm promotes
//! the learner to a voting member. If kubeadm was interrupted, this module completes the remaining work.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use crate::bootstrap::cluster_version::may_write_etcd;
use crate::bootstrap::kubeadm_phases::Part;
use crate::bootstrap::reconcile::Context;
use crate::bootstrap::{crash_log, kubeadm_phases};
use crate::system::systemd::{self, Action};
use crate::system::{control_planes, files, kubeadm, manifest};
use host::api::admin_client::AdminClient;
use host::api::etcd::{Etcd, Member, member_at};
use host::api::lease;
use host::api::lease::Lock;
use host::error::StepError;
use host::kube::KubeError;
use host::retry::{Attempt, Reason, RetryPolicy, wait};
use host::{Command, Host, exists, read_text};
use model::file_spec::FileSpec;
use model::paths::{ETCD_DATA, ETCD_MANIFEST, ETCD_MEMBER, ETCD_REMOVED, unit};
use model::role::NodeSpec;
use model::role::types::KubernetesVersion;

const MAX_REMOVALS: usize = 3;
const PEERS_DOWN_REMEDY: &str = "power on the other control plane nodes and check their consoles";
const START_TIMEOUT_REMEDY: &str = "if the node is overloaded, increase the timeout `[deadlines] kubeadm` in cluster.toml. To see why etcd does not start, run `kindling node logs NODE --container etcd` and `kindling node logs NODE --unit kubelet`";

#[derive(Debug, Clone, PartialEq)]
pub struct JoinEtcd {
    /// The kubeadm configuration, used to rewrite an etcd manifest that was lost in a power failure.
    pub config: FileSpec,
    /// The bootstrap kubeconfig, which the kubelet uses until its client certificate is issued.
    pub bootstrap: FileSpec,
}

/// Adds this node's etcd member, or resumes an interrupted attempt, and waits until the member is running.
pub fn join(
    cx: &mut Context<'_>,
    join: &JoinEtcd,
    part: &Part,
    version: KubernetesVersion,
) -> Result<(), StepError> {
    let (host, spec) = (cx.host, cx.spec);
    let role = spec.control_plane().expect("a node with stacked etcd should be a control plane node");
    let etcd = Etcd::of_control_plane(host, role)?;
    if manifest_is_complete(host)? {
        return wait_until_running(cx, &etcd, None);
    }
    files::remove(host, ETCD_MANIFEST)?;
    let client = AdminClient::new(host, spec, role)?;
    if let Some(members) = has_data(cx, &etcd)? {
        may_write_etcd(cx, &client, &etcd, version, None)?;
        (cx.working)(
            "recreating the etcd manifest, which was lost in a power failure; this node's etcd data is still on disk",
        );
        write_manifest(cx, join, &members)?;
        return wait_until_running(cx, &etcd, None);
    }
    let lock = acquire(cx, &client)?;
    let result =
        may_write_etcd(cx, &client, &etcd, version, Some(&lock)).and_then(|()| add(cx, &etcd, part, &lock));
    lock.release_after(result)
}

/// Acquires the Lease that allows one node at a time to change the etcd membership.
fn acquire<'a>(cx: &mut Context<'_>, client: &'a AdminClient<'a>) -> Result<Lock<'a>, StepError> {
    let (name, deadline) = (cx.spec.name.as_str(), cx.spec.deadlines.cluster);
    lease::acquire(client, lease::ETCD_JOIN, name, deadline, cx.waiting)
}

fn manifest_is_complete(host: &dyn Host) -> Result<bool, StepError> {
    Ok(read_text(host, ETCD_MANIFEST)?.is_some_and(|text| manifest::is_complete(&text)))
}

/// Queries the other control plane nodes for the etcd member list. Returns the address and the member list of the first
/// node that responds.
fn members(host: &dyn Host, etcd: &Etcd<'_>, spec: &NodeSpec) -> Result<(Ipv4Addr, Vec<Member>), Reason> {
    let mut reasons: Vec<Reason> = Vec::new();
    for peer in &control_planes::known(host, spec) {
        match etcd.members(*peer) {
            Ok(members) => return Ok((*peer, members)),
            // Omit the details, which vary between attempts and would be reported each time.
            Err(KubeError::Unreachable { .. }) => reasons.push(format!("{peer} is unreachable").into()),
            Err(error) => reasons.push(Reason::from(error).reworded(|error| format!("{peer}: {error}"))),
        }
    }
    if reasons.is_empty() {
        return Err(
            "cannot list the etcd members: this node has no address for any other control plane node".into(),
        );
    }
    Err(Reason::all(&reasons).reworded(|all| format!("no etcd member is responding: {all}")))
}

/// Gets the etcd member list from another control plane node, and finds this node's member in the list. Returns the
/// address of the node that responded, and this node's member. Returns `None` if no node responds or the member is not
/// listed.
fn own_member(host: &dyn Host, etcd: &Etcd<'_>, spec: &NodeSpec) -> Option<(Ipv4Addr, Member)> {
    let (peer, members) = members(host, etcd, spec).ok()?;
    Some((peer, member_at(&members, spec.address())?.clone()))
}

/// Returns the etcd member list if this node is already an etcd member and has etcd data on disk. In that case, the
/// caller must restart the existing member instead of adding a new member.
fn has_data(cx: &mut Context<'_>, etcd: &Etcd<'_>) -> Result<Option<Vec<Member>>, StepError> {
    let (host, spec) = (cx.host, cx.spec);
    if !exists(host, ETCD_MEMBER)? {
        return Ok(None);
    }
    let (_, members) = wait(
        host,
        RetryPolicy::seconds(spec.deadlines.cluster),
        cx.waiting,
        || members(host, etcd, spec).into(),
        PEERS_DOWN_REMEDY,
    )?;
    Ok(member_at(&members, spec.address()).is_some().then_some(members))
}

/// Adds this node's etcd member with kubeadm. If this node already has an etcd member or etcd data, removes them first.
/// The caller must hold `lock`, the Lease for etcd membership changes.
fn add(cx: &mut Context<'_>, etcd: &Etcd<'_>, part: &Part, lock: &Lock<'_>) -> Result<(), StepError> {
    let peer = wait_for_other_members(cx, etcd, lock)?;
    let (host, spec) = (cx.host, cx.spec);
    let now = etcd.members(peer).unwrap_or_default();
    if let Some(own) = member_at(&now, spec.address()) {
        (cx.working)("removing this node's previous etcd member");
        etcd.remove(peer, own.id, cx.waiting, &|| lock.check())?;
    }
    files::remove(host, ETCD_DATA)?;
    let added = lock.fence(|meanwhile| kubeadm_phases::run_part(cx, "join", part, meanwhile))?;
    match added {
        // kubeadm failed or was killed after it wrote the manifest, so the member may still start.
        Err(error) if manifest_is_complete(host)? => (cx.waiting)(&format!(
            "kubeadm failed, but this node's etcd member may still start, so the agent is waiting for it. kubeadm's error: {error}"
        )),
        other => other?,
    }
    wait_until_running(cx, etcd, Some(lock))
}

/// Waits until all other etcd members are running, because etcd accepts no new member until then. Returns the address
/// of a member that responded.
fn wait_for_other_members(
    cx: &mut Context<'_>,
    etcd: &Etcd<'_>,
    lock: &Lock<'_>,
) -> Result<Ipv4Addr, StepError> {
    let (host, spec) = (cx.host, cx.spec);
    wait(
        host,
        RetryPolicy::seconds(spec.deadlines.kubeadm),
        cx.waiting,
        || {
            if let Err(lost) = lock.keep() {
                return Attempt::Never(lost);
            }
            let (peer, members) = match members(host, etcd, spec) {
                Ok(response) => response,
                Err(reason) => return Attempt::NotYet(reason),
            };
            for other in members.iter().filter(|m| !m.is_at(spec.address())) {
                let name = other.label();
                let answers = other.address().map(|address| etcd.answers(address));
                if !other.started || !matches!(answers, Some(Ok(()))) {
                    return Attempt::NotYet(Reason::new(
                        format!("etcd member {name} is not running"),
                        "power on the node that runs the stopped etcd member. If that node is permanently lost, remove its etcd member with `kindling node remove NODE --gone`. To retire a node that still boots, run `kindling node remove NODE`",
                    ));
                }
            }
            Attempt::Ready(peer)
        },
        PEERS_DOWN_REMEDY,
    )
}

/// Recreates the static pod manifest of this node's existing etcd member. `members` is the current etcd member list.
///
/// `kubeadm join` cannot recreate the manifest: kubeadm reads the member list from the API server, which does not work
/// until this etcd member is running.
fn write_manifest(cx: &mut Context<'_>, join: &JoinEtcd, members: &[Member]) -> Result<(), StepError> {
    let (host, spec) = (cx.host, cx.spec);
    // Stop the kubelet first. If it saw the manifest without the other members, it would start a new etcd cluster.
    host.run(&systemd::command(Action::Stop, unit::KUBELET))?;
    files::write(host, &join.config)?;
    let path = join.config.path.display().to_string();
    let command = Command::new("kubeadm", ["init", "phase", "etcd", "local", "--config", &path]);
    let written = kubeadm::log_result(host, spec, "init phase etcd local", &command, host.run(&command));
    // Remove the file even if kubeadm failed, because it contains the bootstrap token.
    written.and(files::remove(host, &join.config.path))?;
    let text = read_text(host, ETCD_MANIFEST)?.unwrap_or_default();
    let path = Path::new(ETCD_MANIFEST);
    let text =
        manifest::of_existing_cluster(&text, &spec.name, spec.address(), members).map_err(|error| {
            StepError::transient(
                format!("{} {error}", path.display()),
                "wait for the automatic retry, which rewrites the etcd manifest",
            )
        })?;
    host.write(path, text.as_bytes(), 0o600).map_err(|e| StepError::file("write", path, &e))?;
    host.run(&systemd::command(Action::Start, unit::KUBELET))?;
    Ok(())
}

fn wait_until_running(
    cx: &mut Context<'_>,
    etcd: &Etcd<'_>,
    lock: Option<&Lock<'_>>,
) -> Result<(), StepError> {
    let (host, spec) = (cx.host, cx.spec);
    host.run(&systemd::command(Action::EnableAndStart, unit::KUBELET))?;
    let retry_policy =
        RetryPolicy { longest: Duration::from_secs(2), ..RetryPolicy::seconds(spec.deadlines.kubeadm / 3) };
    let waited = wait(
        host,
        retry_policy,
        cx.waiting,
        || {
            if let Some(Err(lost)) = lock.map(Lock::keep) {
                return Attempt::Never(lost);
            }
            match etcd.answers(spec.address()).map_err(|error| error.status()) {
                Ok(()) => Attempt::Ready(()),
                Err(None) => Attempt::not_yet("this node's etcd member is not responding yet"),
                Err(Some(_)) => match promote_learner(host, etcd, spec, lock) {
                    Ok(true) => Attempt::not_yet(
                        "this node's etcd member was promoted from learner to voting member, but is not serving requests yet",
                    ),
                    Ok(false) => Attempt::not_yet("this node's etcd member has no quorum yet"),
                    Err(lost) => Attempt::Never(lost),
                },
            }
        },
        START_TIMEOUT_REMEDY,
    );
    match waited {
        Ok(()) => Ok(()),
        Err(late) => {
            // Do not remove the member if the Lease was lost.
            lock.map_or(Ok(()), Lock::keep)?;
            Err(abort_join(cx, etcd, lock, late)?)
        }
    }
}

/// Promotes this node's etcd member to a voting member if it is still a learner. An interrupted kubeadm run can leave a
/// learner behind. Returns whether this call promoted the member.
fn promote_learner(
    host: &dyn Host,
    etcd: &Etcd<'_>,
    spec: &NodeSpec,
    lock: Option<&Lock<'_>>,
) -> Result<bool, StepError> {
    let Some((peer, own)) = own_member(host, etcd, spec).filter(|(_, own)| own.learner) else {
        return Ok(false);
    };
    // Promotion is safe without the Lease, because etcd refuses to promote a learner that has not caught up. A resumed
    // run must not wait for the Lease, because the Lease holder is waiting for this promotion.
    lock.map_or(Ok(()), Lock::check)?;
    Ok(etcd.promote(peer, own.id).is_ok())
}

/// Handles the case in which this node's etcd member did not start in time. Returns the error to report.
///
/// If the member has never started and the other members have quorum, this function removes the member, so that the
/// next attempt can add it again. After [`MAX_REMOVALS`] such removals, the function keeps the member and returns a
/// permanent error.
fn abort_join(
    cx: &mut Context<'_>,
    etcd: &Etcd<'_>,
    lock: Option<&Lock<'_>>,
    late: StepError,
) -> Result<StepError, StepError> {
    let (host, spec) = (cx.host, cx.spec);
    let cause = format!("{}{}", late.cause, crash_log::of_control_plane(host));
    let never_started =
        own_member(host, etcd, spec).filter(|(peer, own)| !own.started && etcd.answers(*peer).is_ok());
    let Some((peer, own)) = never_started else { return Ok(StepError { cause, ..late }) };
    let before = read_text(host, ETCD_REMOVED)?.unwrap_or_default();
    if before.lines().count() >= MAX_REMOVALS {
        return Ok(StepError::permanent(
            format!(
                "{cause}; this node's etcd member never started; giving up after adding and removing the etcd member {MAX_REMOVALS} times"
            ),
            late.remedy,
        ));
    }
    // If this run resumed an interrupted join, it does not hold the Lease yet.
    let role = spec.control_plane().expect("a node with stacked etcd should be a control plane node");
    let client = AdminClient::new(host, spec, role)?;
    let acquired = match lock {
        Some(_) => None,
        None => Some(acquire(cx, &client)?),
    };
    let lock = lock.or(acquired.as_ref()).expect("the etcd join Lease should be held at this point");
    lock.check()?;
    let path = Path::new(ETCD_REMOVED);
    host.write(path, format!("{before}{}\n", own.id).as_bytes(), 0o644)
        .map_err(|e| StepError::file("write", path, &e))?;
    files::remove(host, ETCD_MANIFEST)?;
    etcd.remove(peer, own.id, cx.waiting, &|| lock.check())?;
    files::remove(host, ETCD_DATA)?;
    if let Some(lock) = acquired {
        lock.release();
    }
    Ok(StepError {
        cause: format!(
            "{cause}; this node's etcd member was removed and will be added again on the next attempt"
        ),
        ..late
    })
}
