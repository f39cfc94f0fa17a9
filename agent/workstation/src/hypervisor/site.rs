//! Connects a cluster with its hypervisor, and runs steps for many VMs at once.

use std::time::Duration;

use serde::Serialize;

use super::driver::Hypervisor;
use super::error::{HypervisorError, Problem};
use super::inventory::Inventory;
use super::lineage::Lineage;
use super::parallel;
use crate::project::cluster_file::Cluster;
use crate::project::secrets::Secrets;
use crate::project::seeds::hypervisor::Target;

const POWER_TIMEOUT: Duration = Duration::from_secs(60);

/// Scripts match on these values, so they must not be renamed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    Importing,
    TakenOver,
    Creating,
    Created,
    Started,
    SeedRemoved,
    Stopping,
    Deleted,
    DiskDeleted,
    Warning,
}

#[derive(Debug, Serialize)]
pub struct Event<'a> {
    pub node: Option<&'a str>,
    pub step: Step,
    pub message: String,
}

pub struct Site<'a> {
    pub(super) driver: &'a dyn Hypervisor,
    cluster: &'a Cluster,
    target: Target,
    lineage: Lineage,
    progress: &'a (dyn Fn(&Event<'_>) + Sync),
    /// How long a VM may take to shut down, and then to lose its power.
    pub power_timeout: Duration,
}

impl<'a> Site<'a> {
    pub fn new(
        driver: &'a dyn Hypervisor,
        cluster: &'a Cluster,
        secrets: &Secrets,
        target: Target,
        progress: &'a (dyn Fn(&Event<'_>) + Sync),
    ) -> Self {
        let lineage = Lineage::of(&cluster.name, secrets);
        Self { driver, cluster, target, lineage, progress, power_timeout: POWER_TIMEOUT }
    }

    pub fn inventory(&self) -> Result<Inventory<'a>, HypervisorError> {
        Ok(Inventory::new(self.cluster, self.target, self.lineage.clone(), self.driver.list()?))
    }

    pub(super) fn report(&self, node: Option<&str>, step: Step, message: impl Into<String>) {
        (self.progress)(&Event { node, step, message: message.into() });
    }
}

/// Runs `work` for all items, even after a failure. Returns the results in the order of `items`, and the failures.
pub(super) fn each<'i, T: Sync, R: Send + Sync>(
    items: &'i [T],
    work: impl Fn(&'i T) -> Result<R, HypervisorError> + Sync,
) -> (Vec<R>, Vec<Problem>) {
    let (mut values, mut problems) = (Vec::new(), Vec::new());
    for result in parallel::map(items, work) {
        match result {
            Ok(value) => values.push(value),
            Err(error) => problems.extend(error.into_problems()),
        }
    }
    (values, problems)
}

/// Fails if a step has failed.
pub(super) fn complete(problems: Vec<Problem>) -> Result<(), HypervisorError> {
    if problems.is_empty() { Ok(()) } else { Err(HypervisorError::Incomplete(problems)) }
}

/// Puts the node's name before the cause.
pub(super) fn on(node: &str) -> impl Fn(HypervisorError) -> HypervisorError {
    move |error| match error {
        HypervisorError::Failed(it) => HypervisorError::failed(format!("{node}: {}", it.cause), it.remedy),
        other => other,
    }
}
