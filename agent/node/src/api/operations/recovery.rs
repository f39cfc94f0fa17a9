//! Performs this node's part of a restore that a workstation coordinates.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use super::Run;
use crate::api::inspect::snapshots;
use crate::api::uploads;
use crate::backup::post_restore::{self, PendingRestore};
use crate::backup::restore::Restore;
use crate::backup::{fence, pod_network, previous_data, rejoin};
use crate::system::ledger::peers;
use crate::system::snapshots::contents;
use crate::system::systemd::{self, Action};
use crate::system::{files, interrupt};
use host::error::StepError;
use host::exists;
use host::retry::{Attempt, RetryPolicy, wait};
use model::node_api::call::SNAPSHOT_KEYS;
use model::node_api::operation::SnapshotSource;
use model::paths::{FENCED, POD_CIDR_UNCHECKED, SNAPSHOTS, unit};

const REGISTRATION_TIMEOUT_SECS: u64 = 180;

impl Run<'_> {
    /// Runs `work` with the node lock and with the agent stopped. Then starts the agent, unless the node is fenced.
    fn instead_of_agent(
        &self,
        is_repair: bool,
        work: impl FnOnce() -> Result<(), StepError>,
    ) -> Result<(), StepError> {
        self.interrupt_others(is_repair)?;
        self.host.run(&systemd::command(Action::Stop, unit::AGENT))?;
        let result =
            interrupt::take_lock(self.host, "restore", &mut self.progress()).and_then(|_lock| work());
        if !exists(self.host, FENCED)? {
            self.host.run(&systemd::command(Action::QueueRestart, unit::AGENT))?;
        }
        result
    }

    pub(super) fn fence(&self) -> Result<(), StepError> {
        self.change("stop etcd, and keep it from starting", || {
            self.instead_of_agent(true, || fence::set(self.host, self.spec()?))
        })
    }

    pub(super) fn unfence(&self) -> Result<(), StepError> {
        fence::check_can_lift(self.host, self.spec()?)?;
        self.change("start etcd with its existing data", || {
            self.instead_of_agent(true, || fence::lift(self.host, self.spec()?))
        })
    }

    /// Returns the snapshot's directory, and the uploaded encryption configuration.
    fn find_snapshot(&self, source: &SnapshotSource) -> Result<(PathBuf, Option<PathBuf>), StepError> {
        let (host, spec, upload) = (self.host, self.spec()?, uploads::directory(&source.upload));
        // Only another control plane node may have one of the snapshot's keys.
        if spec.control_plane().is_some()
            && let Err(error) = peers::sync(host, spec)
        {
            (self.report)(&format!("warning: {error}"));
        }
        let keys = upload.join(SNAPSHOT_KEYS);
        let snapshot =
            source.stored.as_ref().map_or(Ok(upload), |name| snapshots::find(host, Some(spec), name))?;
        Ok((snapshot, exists(host, &keys)?.then_some(keys)))
    }

    fn check_origin(&self, restore: &Restore<'_>, source: &SnapshotSource) -> Result<(), StepError> {
        restore.check_origin(source.force).map(|warning| warning.iter().for_each(|it| (self.report)(it)))
    }

    pub(super) fn verify_snapshot(&self, source: &SnapshotSource) -> Result<(), StepError> {
        let (host, spec, (snapshot, keys)) = (self.host, self.spec()?, self.find_snapshot(source)?);
        (self.report)("decrypting the snapshot's values");
        let restore = Restore { host, spec, snapshot: &snapshot, keys: keys.as_deref(), fenced: &[] };
        let result = self.check_origin(&restore, source).and_then(|()| restore.verify());
        // `kindling status` must agree with this result.
        if snapshot.starts_with(SNAPSHOTS)
            && let Err(error) = contents::record_check(host, spec, &snapshot)
        {
            (self.report)(&format!("warning: {error}"));
        }
        result.map(|text| (self.report)(&text))
    }

    pub(super) fn save_previous_data(&self) -> Result<(), StepError> {
        let (host, spec) = (self.host, self.spec()?);
        (self.report)(&previous_data::verify(host, spec)?);
        self.change("store the previous etcd data as a snapshot", || previous_data::save(host, spec))
    }

    pub(super) fn restore(&self, source: &SnapshotSource, fenced: &[Ipv4Addr]) -> Result<(), StepError> {
        let (host, spec, (snapshot, keys)) = (self.host, self.spec()?, self.find_snapshot(source)?);
        let restore = Restore { host, spec, snapshot: &snapshot, keys: keys.as_deref(), fenced };
        self.check_origin(&restore, source)?;
        if self.dry_run {
            (self.report)(&restore.plan()?);
            return Ok(());
        }
        self.instead_of_agent(true, || restore.run(&mut self.progress()))?;
        self.announce("Restored", "restored etcd from the snapshot");
        files::remove(host, uploads::directory(&source.upload))
    }

    pub(super) fn rejoin(&self, peer: Ipv4Addr) -> Result<(), StepError> {
        let (host, spec) = (self.host, self.spec()?);
        rejoin::check(host, spec, peer)?;
        let action = format!("keep this node's etcd data as a snapshot, and join the member at {peer}");
        self.change(&action, || {
            self.instead_of_agent(true, || rejoin::run(host, spec, peer, &mut self.progress()))?;
            rejoin::wait_until_voting(host, spec, &mut self.progress())?;
            self.announce("Rejoined", "joined etcd as a new member");
            Ok(())
        })
    }

    pub(super) fn follow_restore(&self, etcd_cluster: &str) -> Result<(), StepError> {
        let (host, spec) = (self.host, self.spec()?);
        self.change("restart the components that hold state from before the restore", || {
            if let Some(restore) = PendingRestore::unless_handled(host, spec, etcd_cluster)? {
                self.instead_of_agent(false, || restore.restart_components())?;
                self.announce("RestoreFollowed", "restarted the kubelet after the restore");
            }
            post_restore::mark_control_plane(host, spec)?;
            let attempt = || match pod_network::adapt(host, spec) {
                Ok(false) if host::may_exist(host, POD_CIDR_UNCHECKED) => {
                    Attempt::not_yet("the Node is not registered with a pod CIDR yet")
                }
                result => result.map_or_else(Attempt::Never, Attempt::Ready),
            };
            let remedy = "run `kindling node logs NODE --unit kubelet`";
            if wait(
                host,
                RetryPolicy::seconds(REGISTRATION_TIMEOUT_SECS),
                &mut self.progress(),
                attempt,
                remedy,
            )? {
                self.announce("Rebooting", "rebooting, because the restore changed the pod CIDR");
                self.run_finally(systemd::reboot());
                // The node must not appear to be ready before the reboot.
                host.run(&systemd::command(Action::Stop, unit::AGENT))?;
            }
            Ok(())
        })
    }
}
