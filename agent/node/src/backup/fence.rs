//! Keeps this node's etcd member stopped, across reboots, while the cluster is restored on another node.

use super::topology::EtcdTopology;
use crate::system::systemd::{self, Action};
use crate::system::{files, split_brain, status_record};
use host::error::StepError;
use host::{Host, exists, read_text};
use model::file_spec::FileSpec;
use model::paths::{ETCD_MEMBER, FENCED, RESTORED, RESTORING};
use model::role::NodeSpec;

/// Why a node is fenced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fence {
    /// Another node restores a snapshot.
    Restore,
    /// This node's own restore was abandoned. Its data may belong to neither cluster.
    Superseded,
    Rejoin,
}

impl Fence {
    /// The content of [`FENCED`].
    fn text(self) -> &'static str {
        match self {
            Self::Restore => "",
            Self::Superseded => "superseded restore",
            Self::Rejoin => "rejoin",
        }
    }
}

pub fn read(host: &dyn Host) -> Result<Option<Fence>, StepError> {
    let parse = |text: String| [Fence::Superseded, Fence::Rejoin].into_iter().find(|it| it.text() == text);
    Ok(read_text(host, FENCED)?.map(|text| parse(text).unwrap_or(Fence::Restore)))
}

/// Fails if this node is fenced.
pub fn check(host: &dyn Host) -> Result<(), StepError> {
    if !exists(host, FENCED)? {
        return Ok(());
    }
    let node = host.hostname();
    Err(StepError::permanent(
        "this node is fenced: a restore has stopped its etcd member",
        format!(
            "if the cluster has been restored, run `kindling node rejoin {node}`. Otherwise run `kindling restore` again, or return to the previous data with `kindling restore --undo`"
        ),
    ))
}

pub fn set(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    set_for(host, spec, Fence::Restore)
}

/// A node that is already fenced keeps its reason.
pub(super) fn set_for(host: &dyn Host, spec: &NodeSpec, reason: Fence) -> Result<(), StepError> {
    let topology = EtcdTopology::of(spec)?;
    let is_restoring = exists(host, RESTORING)?;
    if is_restoring || !exists(host, FENCED)? {
        files::write(
            host,
            &FileSpec::public(FENCED, if is_restoring { Fence::Superseded } else { reason }.text()),
        )?;
    }
    // The agent must not resume an unfinished restore on this node, which would start a second cluster.
    for path in [RESTORING, RESTORED] {
        files::remove(host, path)?;
    }
    topology.stop(host)
}

/// Fails unless the member can safely continue with the data that it has.
pub fn check_can_lift(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    EtcdTopology::of(spec)?;
    // Without its data, etcd could start a second cluster from the initial member list in its manifest.
    let is_empty = has_joined(host)? && !exists(host, ETCD_MEMBER)?;
    if is_empty || exists(host, RESTORING)? || read(host)? == Some(Fence::Superseded) {
        return Err(StepError::permanent(
            "this node no longer has its original etcd data",
            format!("run `kindling node rejoin {}`", spec.name),
        ));
    }
    split_brain::check(host, spec)
}

pub fn lift(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    if !has_joined(host)? {
        return files::remove(host, FENCED);
    }
    // Enable the unit first. After a power cut, the node is then either still fenced or starts etcd.
    let unit = EtcdTopology::of(spec)?.unit();
    host.run(&systemd::command(Action::Enable, unit))?;
    host.sync();
    files::remove(host, FENCED)?;
    host.run(&systemd::command(Action::QueueStart, unit))?;
    Ok(())
}

pub(super) fn has_joined(host: &dyn Host) -> Result<bool, StepError> {
    Ok(status_record::load(host)?.is_some_and(|status| status.has_joined()))
}
