//! Waits until the cluster has recovered from a restore.

use std::time::Duration;

use crate::client::node_api::{Fleet, Runner};
use crate::health::Observer;
use crate::health::done::{self, Ending, Expectation, Verdict};
use crate::project::directory::ClusterDirectory;
use host::api::kubeconfig::Kubeconfig;
use model::error::{CliError, Exit};

/// The time in which a node reboots or bootstraps.
pub const READY_TIMEOUT: Duration = Duration::from_secs(900);

/// A restore needs no kubeconfig. Without one, only the nodes' reports are judged.
///
/// What an interrupted attempt has left is not an earlier finding, so a repeated restore must wait until it has cleared.
pub fn begin<'f>(fleet: &'f Fleet, directory: &ClusterDirectory, is_repeated: bool) -> Ending<'f> {
    let config = Kubeconfig::read(&directory.kubeconfig()).ok();
    let observer = Observer::new(config, None, Some(fleet)).with_all_pods();
    if is_repeated { Ending::resume(observer, &fleet.cluster.nodes) } else { Ending::begin(observer) }
}

/// Waits for the nodes, which may reboot, and then for the cluster. Prints the verdict.
pub fn wait(runner: &Runner<'_>, ending: &mut Ending<'_>, expectation: Expectation) -> Verdict {
    let print = |text: &str| runner.print(text);
    let nodes = ending.wait(&expectation.clone().without_findings(), READY_TIMEOUT, print);
    let timeout = if nodes.is_done() { done::TIMEOUT } else { Duration::ZERO };
    let mut verdict = ending.wait(&expectation, timeout, print);
    if !nodes.is_done() {
        verdict.timed_out_after = nodes.timed_out_after;
    }
    verdict.to_string().lines().for_each(print);
    verdict
}

pub fn not_recovered(cause: &str, remedy: &str) -> CliError {
    CliError::new(
        Exit::Failed,
        format!("the snapshot is restored, but the cluster has not recovered: {cause}"),
        format!("do not repeat the restore, which would discard all newer data. Instead, {remedy}"),
    )
}
