//! Implements `kindling node reset` and `kindling node remove`.

use std::path::PathBuf;

use super::flags::DrainFlags;
use super::vms::VmFlags;
use crate::client::node_api::results::PerNode;
use crate::client::node_api::{Fleet, etcd};
use crate::commands::flags::{ClusterAccess, ClusterFile, Context};
use crate::commands::rolling::{self, Confirmed, Work};
use crate::console::Console;
use crate::lifecycle;
use crate::lifecycle::adopted::Removal;
use crate::lifecycle::pods::PodGuard;
use crate::lifecycle::volumes::VolumeGuard;
use crate::project::cluster_file::Node;
use host::api::disruption::Absence;
use host::api::read::Reader;
use model::error::CliResult;

#[derive(clap::Args)]
pub struct RemovalFlags {
    #[command(flatten)]
    confirmed: Confirmed,
    #[command(flatten)]
    drain: DrainFlags,
    /// Continue although a node has the only copy of a volume, or the volumes cannot be listed
    #[arg(long)]
    abandon_volumes: bool,
    /// The admin kubeconfig [default: seeds/admin.conf; if that does not exist, $KUBECONFIG]
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
}

impl RemovalFlags {
    pub fn reset(&self, file: ClusterFile, fleet: &Fleet, json: bool, force: bool) -> CliResult {
        let (access, drain) = (self.access(file), &self.drain.get());
        let nodes = &self.confirmed.change.probe(fleet)?;
        self.run(&access, fleet, json, nodes, !force, &|runner, node| {
            lifecycle::reset(runner, node, drain, force)
        })
    }

    pub fn remove(
        &self,
        cx: &Context,
        flags: &VmFlags,
        file: ClusterFile,
        fleet: &Fleet,
        json: bool,
        gone: bool,
    ) -> CliResult {
        let (access, drain) = (&self.access(file), &self.drain.get());
        let selected = rolling::selected(fleet, &self.confirmed.change.selector)?;
        flags.with_vms(cx, &access.file, &fleet.cluster, &selected, Console { json }, |vms| {
            let kube = fleet.cluster.adopted.then(|| access.session(json)).transpose()?.map(|it| it.0.kube);
            let adopted = kube.map(|kube| Removal { kube, drain: self.drain.get(), gone });
            let mut nodes = Vec::from_iter(selected.iter().map(|node| (*node, Ok(()))));
            // An earlier removal has powered these nodes off, and may have left their VMs or their disks.
            let mut left = Vec::new();
            if !gone && adopted.is_none() {
                nodes = self.confirmed.change.probe(fleet)?;
                for (node, probe) in
                    nodes.iter_mut().filter(|(node, probe)| probe.is_err() && vms.may_be_removed(node))
                {
                    if has_left(access, fleet, node) {
                        *probe = Ok(());
                        left.push(node.name.clone());
                    }
                }
            }
            self.run(access, fleet, json, &nodes, !gone, &|runner, node| {
                let is_gone = gone || left.contains(&node.name);
                match &adopted {
                    Some(removal) => removal.run(runner, node)?,
                    None if is_gone => lifecycle::remove_gone(runner, node)?,
                    None => lifecycle::remove(runner, node, drain)?,
                }
                vms.delete(runner, node, !is_gone)
            })
        })
    }

    fn access(&self, file: ClusterFile) -> ClusterAccess {
        ClusterAccess { file, kubeconfig: self.kubeconfig.clone() }
    }

    /// Runs `work` for each selected node, after the checks of the volumes and the pods.
    ///
    /// `drains`: whether `work` drains them, unless --no-drain is given.
    fn run(
        &self,
        access: &ClusterAccess,
        fleet: &Fleet,
        json: bool,
        nodes: &[PerNode<'_, ()>],
        drains: bool,
        work: Work<'_>,
    ) -> CliResult {
        let connect = || access.connect();
        let selected = self.confirmed.change.selector.select(&fleet.cluster)?;
        let guard = VolumeGuard::new(&selected, self.abandon_volumes, &connect);
        let pods = PodGuard::new(&selected, Absence::Removal, drains && !self.drain.no_drain, &connect);
        let work: Work<'_> = &|runner, node| {
            guard.check(runner, node)?;
            pods.check(runner, node)?;
            work(runner, node)
        };
        Ok(self.confirmed.rollout(fleet, json).run(nodes, work))
    }
}

/// Whether the cluster has confirmed that it has neither a Node nor an etcd member for `node`.
fn has_left(access: &ClusterAccess, fleet: &Fleet, node: &Node) -> bool {
    let lacks_node = || {
        let live = access.connect().ok().and_then(|kube| kube.nodes().ok());
        live.is_some_and(|live| live.iter().all(|it| it.name() != node.name.as_str()))
    };
    let lacks_member = || {
        let view = etcd::with_quorum(fleet, Some(node));
        view.is_ok_and(|(_, view)| view.members.iter().all(|it| it.address != Some(node.address.ip())))
    };
    (!node.role.runs_kubelet() || lacks_node()) && (node.role != fleet.cluster.etcd_role() || lacks_member())
}
