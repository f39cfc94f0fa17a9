//! Keeps a node in the cluster while it has the only copy of a volume.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use crate::client::kubernetes::refused;
use crate::client::node_api::{NodeError, Runner};
use crate::project::cluster_file::{Cluster, Node};
use host::api::objects;
use host::api::read::Reader;
use host::api::volumes::{self, Stranded};
use host::error::StepError;
use host::kube::Kube;

pub struct VolumeGuard<'a> {
    /// The selected nodes that run pods. They are checked together, because they may share the replicas of a volume.
    leaving: BTreeSet<&'a str>,
    abandons: bool,
    /// The mount points of the disks that stay with the node's name.
    kept: &'a [String],
    connect: &'a dyn Fn() -> Result<Kube, StepError>,
    /// The volumes at the start of the real run, and of the preview before its prompt.
    listed: [OnceCell<Result<Vec<Stranded>, StepError>>; 2],
}

impl<'a> VolumeGuard<'a> {
    pub fn new(
        selected: &[&'a Node],
        abandons: bool,
        connect: &'a dyn Fn() -> Result<Kube, StepError>,
    ) -> Self {
        let leaving = selected.iter().filter(|it| it.role.runs_kubelet()).map(|it| it.name.as_str());
        Self { leaving: leaving.collect(), abandons, kept: &[], connect, listed: Default::default() }
    }

    /// Ignores the volumes below these mount points.
    pub fn keeping(self, kept: &'a [String]) -> Self {
        Self { kept, ..self }
    }

    fn list(&self, cluster: &Cluster) -> Result<Vec<Stranded>, StepError> {
        if self.leaving.is_empty() {
            return Ok(Vec::new());
        }
        let kube = (self.connect)()?;
        let live = kube.nodes().map_err(refused)?;
        // $KUBECONFIG may select another cluster, which has none of this cluster's volumes.
        let is_ours = |it: &objects::Node| {
            cluster.node(it.name()).is_some_and(|own| it.address().is_none_or(|at| at == own.address.ip()))
        };
        if !live.is_empty() && !live.iter().any(is_ours) {
            return Err(StepError::permanent(
                "the kubeconfig's cluster has no node of the cluster file",
                "pass this cluster's admin kubeconfig with --kubeconfig",
            ));
        }
        let mut stranded = volumes::stranded(&kube, &live, &self.leaving).map_err(refused)?;
        stranded.retain(|it| !self.kept.iter().any(|mount| it.is_below(mount)));
        Ok(stranded)
    }

    /// Prints what is lost with `node`. Fails if any selected node has an only copy, so that no node is changed.
    pub fn check(&self, runner: &Runner<'_>, node: &Node) -> Result<(), NodeError> {
        let name = node.name.as_str();
        let stranded = match self.listed[usize::from(runner.dry_run)]
            .get_or_init(|| self.list(&runner.fleet.cluster))
        {
            Ok(stranded) => stranded,
            Err(error) if self.abandons => {
                runner.report(node, &format!("warning: cannot list the abandoned volumes: {}", error.cause));
                return Ok(());
            }
            Err(error) => {
                return Err(NodeError::failed(
                    node,
                    format!("nothing was changed, because the volumes cannot be listed: {}", error.cause),
                    format!("{}. {}", error.remedy, volumes::UNLISTED_REMEDY),
                ));
            }
        };
        let mut names = [name].into_iter().chain(self.leaving.iter().copied()).filter(|_| !self.abandons);
        if let Some(cause) = names.find_map(|name| volumes::refusal(stranded, name)) {
            return Err(NodeError::failed(node, cause, volumes::REMEDY));
        }
        stranded.iter().filter(|it| it.node == name).for_each(|it| runner.report(node, &it.warning()));
        Ok(())
    }
}
