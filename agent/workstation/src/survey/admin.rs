//! Connects to a cluster as an administrator, for `status --cluster`, `upgrade` and `snapshot`.

use super::ask::{reach, refused};
use crate::cluster_file::{self, Cluster};
use host::api::kubeconfig::Kubeconfig;
use host::error::StepError;
use host::kube::Kube;
use model::status::exit;
use std::path::Path;
use std::time::Duration;

/// The deadline of a request that a command cannot do without. It is the API server's own (`--request-timeout`): a busy one is no silent one.
const ANSWER: Duration = Duration::from_secs(60);

/// What an administrator gives; or the exit code, after the error was printed.
pub fn files(kubeconfig: &Path, cluster: &Path) -> Result<(Kubeconfig, Option<Cluster>), u8> {
    let config = Kubeconfig::read(kubeconfig).map_err(|error| {
        eprintln!("kindling: {error}");
        exit::CONFIG
    })?;
    Ok((config, cluster_if_there(cluster)?))
}

/// The cluster of a file that need not be there; or the exit code, after every error in it was printed.
fn cluster_if_there(path: &Path) -> Result<Option<Cluster>, u8> {
    if !path.exists() {
        return Ok(None);
    }
    cluster_file::load(path).map(|(cluster, _)| Some(cluster)).map_err(|report| {
        eprintln!("{report}");
        exit::CONFIG
    })
}

/// Does what an administrator wants of the API; or prints why that cannot be. Returns the exit code. The cluster file need not be there.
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
    reached.and_then(|(kube, ..)| act(&kube.within(ANSWER), cluster.as_ref())).unwrap_or_else(|error| {
        eprintln!("kindling: {error}\n  remedy: {}", error.remedy);
        if error.retry { exit::FAILED } else { exit::CONFIG }
    })
}
