//! Restores etcd from a snapshot after quorum or data loss (`kindling restore`).
//!
//! One member starts a new etcd cluster from the snapshot, and the other nodes join that cluster without their data.
//!
//! etcd clients may have cached revisions that are newer than the snapshot. The restore therefore bumps the revision
//! and marks all earlier revisions as compacted. This forces every watcher to list again
//! (<https://etcd.io/docs/v3.6/op-guide/recovery/#restoring-with-revision-bump>).
//!
//! The new data directory is created alongside the old directory, and the old data becomes a snapshot. When the new
//! directory is complete, the marker file [`RESTORING`] is written. If the node loses power after that, the agent
//! finishes the restore at the next boot.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use super::encryption::KeyPlan;
use super::fence::{self, Fence};
use super::post_restore::{reconcile_cluster, record_restore_handled};
use super::topology::EtcdTopology;
use super::{origin, pod_network, previous_data};
use crate::system::api::{api_error, retry_api};
use crate::system::disk_space::{MIN_FREE_PERCENT, Space};
use crate::system::snapshots::list::{DATA, record};
use crate::system::snapshots::replaced;
use crate::system::snapshots::tools::{DATABASE_TIMEOUT, check, run_etcdutl};
use crate::system::{control_planes, files};
use host::api::admin_client::AdminClient;
use host::api::control_planes as endpoints;
use host::api::etcd::Etcd;
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::api::write::Writer;
use host::error::StepError;
use host::kube::KubeError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Command, Host, exists, read_text};
use model::file_spec::FileSpec;
use model::paths::{ETCD_BEGUN, ETCD_MANIFEST, ETCD_MEMBER, FENCED, REJOINING, RESTORED, RESTORING};
use model::render::peer_url;
use model::role::NodeSpec;

/// An assumed upper bound on the number of etcd revisions that a cluster creates per second.
///
/// A restore bumps the revision to the Unix time multiplied by this rate. A later restore therefore always gets higher
/// revisions than an earlier restore.
const MAX_REVISIONS_PER_SEC: u64 = 10_000;
/// The revision bump to use if no bump can be derived from the clock. The etcd documentation suggests this value.
///
/// A restore normally raises the revision to the Unix time multiplied by [`MAX_REVISIONS_PER_SEC`]. The fallback
/// applies if the snapshot's revision is already that high.
const FALLBACK_REVISION_BUMP: u64 = 1_000_000_000;

pub struct Restore<'a> {
    pub host: &'a dyn Host,
    pub spec: &'a NodeSpec,
    /// An etcd snapshot file, or a snapshot directory that contains one.
    pub snapshot: &'a Path,
    /// The encryption configuration at the time of the snapshot, if the operator has supplied it.
    pub keys: Option<&'a Path>,
    /// The other members that are fenced before the restore and rejoin after it. Their Node objects are kept.
    pub fenced: &'a [Ipv4Addr],
}

impl Restore<'_> {
    fn data(&self) -> Result<String, StepError> {
        let inside = self.snapshot.join(DATA);
        let path = if exists(self.host, &inside)? { &inside } else { self.snapshot };
        if !exists(self.host, path)? {
            return Err(StepError::permanent(
                format!("snapshot {} does not exist", path.display()),
                "run `kindling snapshot list` to list the snapshots on the nodes",
            ));
        }
        Ok(path.display().to_string())
    }

    /// Checks that the snapshot is intact, and that this node's API server could read every value. Changes nothing.
    pub fn verify(&self) -> Result<String, StepError> {
        let data = self.data()?;
        let revision = check(self.host, &data)?.revision;
        Ok(format!(
            "revision {revision}: {}",
            KeyPlan::new(self.host, self.spec, Path::new(&data), self.keys)?.summary
        ))
    }

    /// Runs the pre-checks and describes what the restore would do. Changes nothing.
    pub fn plan(&self) -> Result<String, StepError> {
        self.examine(self.fenced).map(|(plan, ..)| plan)
    }

    /// Runs the pre-checks. Returns a description of what the restore would do, the snapshot's etcd revision, and the
    /// encryption keys to add.
    ///
    /// The values are returned together so that the whole snapshot does not have to be read once for each value.
    /// The members in `may_run` need not be stopped yet.
    fn examine(&self, may_run: &[Ipv4Addr]) -> Result<(String, u64, KeyPlan), StepError> {
        let (host, spec) = (self.host, self.spec);
        let topology = EtcdTopology::of(spec)?;
        if !exists(host, ETCD_MANIFEST)? && !exists(host, ETCD_BEGUN)? {
            return Err(StepError::permanent(
                format!("cannot restore: {} has never run an etcd member", spec.name),
                "run the restore on a node that is or was an etcd member. If all such nodes are lost, boot the nodes with new disks to bootstrap a new cluster, then run the restore on one of its etcd members",
            ));
        }
        let data = self.data()?;
        let content = check(host, &data)?;
        Space::of_var(host)?.require_free("the restored etcd data", content.total_size, MIN_FREE_PERCENT)?;
        check_others_are_off(host, spec, &topology, may_run)?;
        let keys = KeyPlan::new(host, spec, Path::new(&data), self.keys)?;
        let from = record(host, self.snapshot)?
            .map_or(String::new(), |record| format!(" taken at {}", record.taken));
        let plan = format!(
            "cluster {} would be restored from the snapshot{from}: revision {}, {} keys in {data}\n\
             - all changes made after the snapshot will be lost\n\
             - {} will start a new etcd cluster; its current etcd data will be kept as a snapshot that does not expire\n\
             - with stacked etcd, the Node of each control plane node that is powered off will be deleted\n",
            spec.cluster, content.revision, content.total_key, spec.name
        );
        let notes = previous_data::describe_kept(host, spec, None)?
            .map_or(String::new(), |kept| format!("- {kept}\n"));
        Ok((plan + &keys.describe() + &notes, content.revision, keys))
    }

    /// Refuses a snapshot of another cluster, or of an incompatible Kubernetes version, unless `force` is set. Returns a
    /// warning if it accepts such a snapshot, or one whose origin is unknown. Call this before the other methods.
    pub fn check_origin(&self, force: bool) -> Result<Option<String>, StepError> {
        let data = self.data()?;
        match origin::check(self.host, self.spec, self.snapshot, &data) {
            Ok(true) => Ok(None),
            Ok(false) => Ok(Some(
                "warning: the snapshot has no readable kubeadm-config, so its cluster and Kubernetes version were not checked".into(),
            )),
            Err(error) if force => Ok(Some(format!("warning: {error}"))),
            Err(error) => Err(error),
        }
    }

    /// Restores the snapshot. Calls `waiting` with a progress message for each slow step.
    pub fn run(&self, waiting: &mut dyn FnMut(&str)) -> Result<(), StepError> {
        let (host, spec) = (self.host, self.spec);
        let (_, revision, keys) = self.examine(&[])?;
        let data = self.data()?;
        let is_retry = exists(host, RESTORING)? || fence::read(host)? == Some(Fence::Superseded);
        // Remove the marker file first. If it stayed, a reboot would install the incomplete new data directory.
        for path in [RESTORING, RESTORED] {
            files::remove(host, path)?;
        }
        waiting("restoring the snapshot into a new data directory");
        run_etcdutl(host, &self.restored(&data, revision))?;
        host.sync();
        // After an unfinished restore, an undo must still return to the cluster's original data.
        if !is_retry {
            replaced::clear_undo_target(host)?;
        }
        keys.install(host)?;
        let fenced: String = self.fenced.iter().map(|address| format!("{address}\n")).collect();
        files::write(host, &FileSpec::public(RESTORING, format!("{data} is restored\n{fenced}")))?;
        finish(host, spec, waiting).map(|_| ())
    }

    fn restored(&self, data: &str, revision: u64) -> Command {
        let (name, url) = (&self.spec.name, peer_url(self.spec.address()));
        let now = self.host.wall_clock();
        // Derive the target revision from the clock alone. A fixed bump could reuse revisions: if an older snapshot is
        // restored later, that snapshot lacks the bumps of the restores since it was taken.
        let jump = (now * MAX_REVISIONS_PER_SEC)
            .checked_sub(revision)
            .filter(|jump| *jump > 0)
            .unwrap_or(FALLBACK_REVISION_BUMP);
        let options = [
            format!("--name={name}"),
            format!("--initial-cluster={name}={url}"),
            format!("--initial-advertise-peer-urls={url}"),
            // A unique token makes the new cluster reject the members of any other cluster, including the old one.
            format!("--initial-cluster-token={}-{now}", self.spec.cluster),
            format!("--data-dir={RESTORED}"),
            format!("--bump-revision={jump}"),
            "--mark-compacted".to_owned(),
        ];
        let begin = ["snapshot", "restore", data].map(str::to_owned);
        Command::new("etcdutl", begin.into_iter().chain(options)).timeout(DATABASE_TIMEOUT)
    }
}

/// Fails if any other node that runs etcd is still up. That node's etcd member would keep the old cluster running
/// alongside the restored cluster.
fn check_others_are_off(
    host: &dyn Host,
    spec: &NodeSpec,
    topology: &EtcdTopology<'_>,
    may_run: &[Ipv4Addr],
) -> Result<(), StepError> {
    let (others, ports) = (control_planes::etcd_peers(host, spec)?, topology.ports());
    let is_on = |ip: &&Ipv4Addr| {
        ports.iter().any(|port| host.accepts(SocketAddr::from((**ip, *port)), Duration::from_secs(2)))
    };
    let on: Vec<String> =
        others.iter().filter(|ip| !may_run.contains(ip)).filter(is_on).map(ToString::to_string).collect();
    if on.is_empty() {
        return Ok(());
    }
    Err(StepError::permanent(
        format!(
            "cannot restore: etcd or an API server of the old cluster is still running on {}",
            on.join(", ")
        ),
        "power off all other nodes that run an etcd member, then run the restore again. If etcd still has quorum, the cluster does not need a restore",
    ))
}

/// Completes a restore that was started on this node. Safe to repeat. Returns whether a restore was in progress.
pub fn finish(host: &dyn Host, spec: &NodeSpec, waiting: &mut dyn FnMut(&str)) -> Result<bool, StepError> {
    let Some(marker) = read_text(host, RESTORING)? else { return Ok(false) };
    let fenced: Vec<Ipv4Addr> = marker.lines().filter_map(|line| line.parse().ok()).collect();
    let topology = EtcdTopology::of(spec)?;
    let restored = format!("{RESTORED}/member");
    if exists(host, &restored)? {
        // The other members may have returned while the restore was interrupted.
        check_others_are_off(host, spec, &topology, &[])?;
        waiting("stopping etcd and the components that depend on it");
        topology.stop(host)?;
        replaced::set_aside(host, true)?;
        files::rename(host, &restored, ETCD_MEMBER)?;
    }
    replaced::complete_all(host, spec, waiting);
    // An earlier restore on another node may have fenced this node.
    for path in [REJOINING, FENCED] {
        files::remove(host, path)?;
    }
    topology.start(host, spec, waiting)?;
    if let EtcdTopology::Stacked(role) = topology {
        let client = AdminClient::own_first(host, spec, role)?;
        remove_other_control_planes(&client, spec, &fenced, waiting)?;
        let etcd = Etcd::of_control_plane(host, role)?;
        let id = retry_api(host, || etcd.cluster_id(spec.address()).map_err(api_error))?;
        waiting(
            "updating the restored objects to match the applied configuration, and notifying the other nodes of the restore",
        );
        reconcile_cluster(&client, spec, &id, waiting)?;
        pod_network::schedule_check(host)?;
        record_restore_handled(host, &id)?;
    }
    // The changes made by systemctl and mv must be on disk before the marker is removed.
    host.sync();
    files::remove(host, RESTORED)?;
    files::remove(host, RESTORING)?;
    Ok(true)
}

/// Removes the other control plane nodes from the restored cluster, because they rejoin as new nodes. A fenced node
/// keeps its Node.
fn remove_other_control_planes(
    client: &AdminClient<'_>,
    spec: &NodeSpec,
    fenced: &[Ipv4Addr],
    waiting: &mut dyn FnMut(&str),
) -> Result<(), StepError> {
    let forget = || -> Result<(), KubeError> {
        let nodes = client.nodes()?;
        let others = nodes.iter().filter(|node| node.is_control_plane() && node.name() != spec.name.as_str());
        for node in others {
            // Kubernetes would keep a deleted node's pods for another minute. Those pods include CoreDNS and the API
            // server, from which kubeadm determines the cluster version.
            client.force_delete_pods(KUBE_SYSTEM, node.name())?;
            if node.address().is_none_or(|address| !fenced.contains(&address)) {
                client.delete_node(node.name())?;
            }
        }
        for name in endpoints::list(client)?.keys().filter(|name| **name != spec.name) {
            endpoints::set(client, name, None)?;
        }
        Ok(())
    };
    wait(
        client.host(),
        RetryPolicy::seconds(60),
        waiting,
        || Attempt::from(forget()),
        "find the other control plane nodes with `kubectl get nodes`, and delete them with `kubectl delete node`",
    )
}
