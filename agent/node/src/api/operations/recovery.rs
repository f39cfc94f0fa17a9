//! Performs this node's part of a restore that a workstation coordinates.

use std::net::Ipv4Addr;

use super::Run;
use crate::api::inspect::snapshots;
use crate::api::uploads;
use crate::backup::post_restore::{self, PendingRestore};
use crate::backup::restore::Restore;
use crate::backup::{fence, pod_cidr, rejoin};
use crate::system::systemd::{self, Action};
use crate::system::{files, interrupt};
use host::error::StepError;
use host::exists;
use host::retry::{Attempt, RetryPolicy, wait};
use model::node_api::call::SNAPSHOT_KEYS;
use model::node_api::operation::SnapshotSource;
use model::paths::{FENCED, POD_CIDR_UNCHECKED, unit};

const REGISTRATION_TIMEOUT_SECS: u64 = 180;

impl Run<'_> {
    /// Runs `work` with the node lock and with the agent stopped. Then starts the agent, unless the node is fenced.
    fn instead_of_agent(&self, work: impl FnOnce() -> Result<(), StepError>) -> Result<(), StepError> {
        self.interrupt_upkeep()?;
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
            self.instead_of_agent(|| fence::set(self.host, self.spec()?))
        })
    }

    pub(super) fn unfence(&self) -> Result<(), StepError> {
        fence::check_can_lift(self.host, self.spec()?)?;
        self.change("start etcd with its existing data", || {
            self.instead_of_agent(|| fence::lift(self.host, self.spec()?))
        })
    }

    pub(super) fn restore(&self, source: &SnapshotSource, fenced: &[Ipv4Addr]) -> Result<(), StepError> {
        let (host, spec, upload) = (self.host, self.spec()?, uploads::directory(&source.upload));
        let snapshot = source
            .stored
            .as_ref()
            .map_or_else(|| Ok(upload.clone()), |name| snapshots::find(host, Some(spec), name))?;
        let keys = upload.join(SNAPSHOT_KEYS);
        let restore =
            Restore { host, spec, snapshot: &snapshot, keys: exists(host, &keys)?.then_some(&keys), fenced };
        if self.dry_run {
            (self.report)(&restore.plan()?);
            return Ok(());
        }
        self.instead_of_agent(|| restore.run(&mut self.progress()))?;
        self.announce("Restored", "restored etcd from the snapshot");
        files::remove(host, upload)
    }

    pub(super) fn rejoin(&self, peer: Ipv4Addr) -> Result<(), StepError> {
        let (host, spec) = (self.host, self.spec()?);
        rejoin::check(host, spec, peer)?;
        self.change(&format!("set this node's etcd data aside, and join the member at {peer}"), || {
            self.instead_of_agent(|| rejoin::run(host, spec, peer, &mut self.progress()))?;
            rejoin::wait_until_voting(host, spec, &mut self.progress())?;
            self.announce("Rejoined", "joined etcd as a new member");
            Ok(())
        })
    }

    pub(super) fn follow_restore(&self, etcd_cluster: &str) -> Result<(), StepError> {
        let (host, spec) = (self.host, self.spec()?);
        self.change("restart the components that hold state from before the restore", || {
            if let Some(restore) = PendingRestore::unless_handled(host, spec, etcd_cluster)? {
                self.instead_of_agent(|| restore.restart_components())?;
                self.announce("RestoreFollowed", "restarted the kubelet after the restore");
            }
            post_restore::mark_control_plane(host, spec, &mut self.progress())?;
            let attempt = || match pod_cidr::has_changed(host, spec) {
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
                self.finally.set(Some(systemd::reboot()));
                // The node must not appear to be ready before the reboot.
                host.run(&systemd::command(Action::Stop, unit::AGENT))?;
            }
            Ok(())
        })
    }
}
