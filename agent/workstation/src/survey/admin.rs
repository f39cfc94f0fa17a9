//! Connects to a cluster as an administrator, for `status --cluster`, `upgrade` and `snapshot`.

use super::ask::{reach, refused};
use crate::cluster_file::{self, Cluster};
use host::api::kubeconfig::Kubeconfig;
use host::error::StepError;
use host::kube::Kube;
use model::status::exit;
use std::path::Path;
use std::time::Duration;

/// The timeout for requests that a command depends on. It equals the API server's `--request-timeout`, so that a busy
/// server is not mistaken for an unreachable one.
const API_TIMEOUT: Duration = Duration::from_secs(60);

/// Loads the kubeconfig and the optional cluster file. On failure, prints the error and returns the exit code.
pub fn files(kubeconfig: &Path, cluster: &Path) -> Result<(Kubeconfig, Option<Cluster>), u8> {
    let config = Kubeconfig::read(kubeconfig).map_err(|error| {
        eprintln!("kindling: {error}");
        exit::CONFIG
    })?;
    Ok((config, optional_cluster(cluster)?))
}

/// Loads the cluster file if it exists. On failure, prints all its errors and returns the exit code.
fn optional_cluster(path: &Path) -> Result<Option<Cluster>, u8> {
    if !path.exists() {
        return Ok(None);
    }
    cluster_file::load(path).map(|(cluster, _)| Some(cluster)).map_err(|report| {
        eprintln!("{report}");
        exit::CONFIG
    })
}

/// Connects to the API as an administrator, runs `act` and returns the exit code.
///
/// Errors are printed with their remedy. The cluster file is optional.
pub fn as_administrator(
    kubeconfig: &Path,
    cluster: &Path,
    act: impl FnOnce(&Kube, Option<&Cluster>) -> Result<u8, StepError>,
) -> u8 {
    let (config, cluster) = match files(kubeconfig, cluster) {
        Ok(both) => both,
        Err(code) => return code,
    };
    let reached = reach(&config, cluster.as_ref()).map_err(refused);
    reached.and_then(|(kube, ..)| act(&kube.within(API_TIMEOUT), cluster.as_ref())).unwrap_or_else(|error| {
        eprintln!("kindling: {error}\n  remedy: {}", error.remedy);
        if error.retry { exit::FAILED } else { exit::CONFIG }
    })
}
