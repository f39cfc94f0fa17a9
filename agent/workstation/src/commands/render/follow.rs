//! Completes the inputs of a seed from the running cluster.

use std::path::Path;

use super::running;
use crate::client::kubernetes::token::ApiAccess;
use crate::client::ledger::{self, Fetched, adopt};
use crate::console::Console;
use crate::project::cluster_file::{Cluster, Node};
use crate::project::directory::seen::Seen;
use crate::project::directory::versions;
use crate::project::secrets::Secrets;
use model::error::CliError;
use model::role::types::{KubernetesVersion, RoleName};

pub struct Follower<'a> {
    pub cluster_file: &'a Path,
    pub seen: &'a Seen,
    pub access: &'a ApiAccess,
    pub console: Console,
    pub is_rescue: bool,
}

impl Follower<'_> {
    /// Gives the seed of a node that joins a running cluster what the files may lack. Changes neither file.
    pub fn follow(
        &self,
        cluster: &mut Cluster,
        secrets: &mut Secrets,
        node: &Node,
        running: Option<KubernetesVersion>,
    ) -> Result<(), CliError> {
        if let Some(version) =
            running.filter(|it| *it != cluster.kubernetes && it.minor.abs_diff(cluster.kubernetes.minor) <= 1)
        {
            self.console.print(format!(
                "note      the seed has the cluster's Kubernetes version, {version}, instead of {}",
                cluster.kubernetes
            ));
            cluster.kubernetes = version;
        }
        let is_forwarded = running::is_forwarded(cluster, self.access)?;
        let Some(Fetched { ledger, .. }) =
            (!is_forwarded).then(|| Fetched::from(cluster, secrets).ok()).flatten()
        else {
            return Ok(());
        };
        if let Some(api) = &mut secrets.node_api {
            adopt::operators(api, &ledger)?;
        }
        let summary = ledger.summary(Default::default());
        let is_outdated = self.seen.is_outdated(&summary, versions::current(self.cluster_file).as_deref());
        if let Some(current) = summary.current().filter(|_| is_outdated && !self.is_rescue) {
            self.console.print(format!(
                "note      the cluster file may be outdated, so the node gets the cluster-wide settings of {}",
                ledger::describe(current)
            ));
            if node.role == RoleName::Worker {
                adopt::worker_settings(cluster, secrets, &ledger);
            }
        }
        Ok(())
    }
}
