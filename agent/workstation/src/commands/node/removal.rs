//! Implements `kindling node reset` and `kindling node remove`.

use std::path::PathBuf;

use super::flags::DrainFlags;
use crate::client::node_api::Fleet;
use crate::commands::flags::{ClusterAccess, ClusterFile};
use crate::commands::rolling::{Confirmed, Work};
use crate::lifecycle;
use crate::lifecycle::adopted::Removal;
use crate::lifecycle::pods::PodGuard;
use crate::lifecycle::volumes::VolumeGuard;
use host::api::disruption::Absence;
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
        self.run(&access, fleet, json, true, !force, &|runner, node| {
            lifecycle::reset(runner, node, drain, force)
        })
    }

    pub fn remove(&self, file: ClusterFile, fleet: &Fleet, json: bool, gone: bool) -> CliResult {
        let (access, drain) = (&self.access(file), self.drain.get());
        if fleet.cluster.adopted {
            let removal = Removal { kube: access.session(json)?.0.kube, drain, gone };
            self.run(access, fleet, json, false, !gone, &|runner, node| removal.run(runner, node))
        } else if gone {
            self.run(access, fleet, json, false, false, &lifecycle::remove_gone)
        } else {
            self.run(access, fleet, json, true, true, &|runner, node| lifecycle::remove(runner, node, &drain))
        }
    }

    fn access(&self, file: ClusterFile) -> ClusterAccess {
        ClusterAccess { file, kubeconfig: self.kubeconfig.clone() }
    }

    /// Runs `work` for each selected node, after the checks of the volumes and the pods.
    ///
    /// `needs_nodes`: whether the nodes must respond. `drains`: whether `work` drains them, unless --no-drain is given.
    fn run(
        &self,
        access: &ClusterAccess,
        fleet: &Fleet,
        json: bool,
        needs_nodes: bool,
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
        if needs_nodes {
            self.confirmed.run(fleet, json, work)
        } else {
            self.confirmed.run_without_nodes(fleet, json, work)
        }
    }
}
