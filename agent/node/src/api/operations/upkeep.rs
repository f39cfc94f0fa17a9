//! Renews certificates, takes a snapshot, and updates the kubelet's configuration.

use std::time::Duration;

use super::Run;
use crate::backup::copy::copy;
use crate::certs::renew::{Renewal, due};
use crate::system::certificates::list::entries;
use crate::system::certificates::list::{Entry, from_the_future, invalid};
use crate::system::files;
use crate::system::health::backups;
use crate::system::kubeadm;
use crate::system::lock::await_lock;
use crate::system::snapshots::member::Member;
use crate::system::snapshots::take::Snapshotter;
use crate::system::systemd::{self, Action};
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Command, date, exists};
use model::file_spec::FileSpec;
use model::paths::CLOCK_CONFIRMED;
use model::paths::{KUBELET_CONF, LOCK, PATCHES, unit};
use model::role::Role;

const REPAIR_TIMEOUT_SECS: u64 = 300;

impl Run<'_> {
    fn locked<T>(&self, command: &str, work: impl FnOnce() -> Result<T, StepError>) -> Result<T, StepError> {
        let _lock = await_lock(self.host, LOCK.as_ref(), command, &mut self.progress())?;
        work()
    }

    /// Returns a certificate that keeps the cluster from working, and that a regular renewal therefore cannot replace.
    fn unusable_certificate(&self) -> Option<String> {
        let mut list = invalid(self.host).into_iter().chain(from_the_future(self.host));
        Some(list.find(Entry::is_checked_by_agent)?.describe(date(self.host)))
    }

    /// Has the agent replace the certificates without the cluster. The operator's request vouches for the clock.
    fn repair_certs(&self, fault: &str) -> Result<(), StepError> {
        if matches!(self.spec()?.role, Role::Worker(_)) {
            return Err(StepError::permanent(
                format!("{fault}, and a worker has no CA key"),
                "repeat the command in a directory with the secrets file, or pass that file with --secrets",
            ));
        }
        self.change(&format!("replace the invalid certificates: {fault}"), || {
            files::write(self.host, &FileSpec::public(CLOCK_CONFIRMED, ""))?;
            self.interrupt_others(false)?;
            self.host.run(&systemd::command(Action::QueueRestart, unit::AGENT))?;
            let attempt = || self.unusable_certificate().map_or(Attempt::Ready(()), Attempt::not_yet);
            let policy = RetryPolicy::seconds(REPAIR_TIMEOUT_SECS);
            wait(self.host, policy, &mut self.progress(), attempt, "run `kindling node status NODE`")?;
            self.announce("CertificatesRenewed", "replaced the invalid certificates");
            Ok(())
        })
    }

    pub(super) fn renew_certs(&self, force: bool) -> Result<(), StepError> {
        if let Some(fault) = self.unusable_certificate() {
            return self.repair_certs(&fault);
        }
        let renewal = Renewal {
            host: self.host,
            spec: self.spec()?,
            remaining_percent: crate::certs::DEFAULT_REMAINING_PERCENT,
            force,
        };
        let before = entries(self.host);
        let action = match due(&before, date(self.host), renewal.remaining_percent).len() {
            count if (force || count > 0) && renewal.spec.control_plane().is_some() => {
                "renew the control plane's certificates, and restart its components".to_owned()
            }
            count => format!("renew {count} certificate(s)"),
        };
        self.change(&action, || {
            let summary = self.locked("certs renew", || renewal.run(&mut self.progress()))?;
            if entries(self.host) == before {
                (self.report)(&summary)
            } else {
                self.announce("CertificatesRenewed", &summary)
            }
            Ok(())
        })
    }

    pub(super) fn take_snapshot(&self) -> Result<(), StepError> {
        let (host, spec) = (self.host, self.spec()?);
        let mib = Member::local(host, spec)?.status(host)?.bytes.div_ceil(1 << 20);
        self.change(&format!("take a snapshot of up to {mib} MiB"), || {
            let snapshotter = Snapshotter { host, spec };
            let snapshot = self.locked("snapshot now", || snapshotter.take())?;
            self.announce("SnapshotTaken", &format!("took the snapshot {snapshot}"));
            let copied = copy(host, spec);
            backups::record(host, copied.as_ref().err());
            if let Err(error) = snapshotter.annotate_node() {
                (self.report)(&format!("warning: cannot record the snapshot on the Node: {error}"));
            }
            copied.map(drop)
        })
    }

    pub(super) fn update_kubelet(&self) -> Result<(), StepError> {
        let (host, spec) = (self.host, self.spec()?);
        if !exists(host, KUBELET_CONF)? {
            return Err(StepError::permanent(
                "this node does not run a kubelet",
                "select a control plane node or a worker that has joined",
            ));
        }
        let mut args = vec!["upgrade", "node", "phase", "kubelet-config"];
        if exists(host, PATCHES)? {
            args.extend(["--patches", PATCHES]);
        }
        let command = Command::new("kubeadm", args).timeout(Duration::from_secs(spec.deadlines.kubeadm));
        self.change("write the cluster's kubelet configuration, and restart the kubelet", || {
            self.locked("node update-kubelet", || {
                kubeadm::log_result(
                    host,
                    spec,
                    "upgrade node phase kubelet-config",
                    &command,
                    host.run(&command),
                )?;
                host.sync();
                Ok(host.run(&systemd::command(Action::Restart, unit::KUBELET))?)
            })?;
            self.announce("KubeletUpdated", "restarted the kubelet with the cluster's current configuration");
            Ok(())
        })
    }
}
