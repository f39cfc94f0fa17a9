//! Checks that the seeds fit the local cluster: they bootstrap a new one, or let new nodes join the one that runs.

use std::fs;
use std::path::Path;
use std::time::Duration;

use aws_lc_rs::digest::{Context, SHA256};

use super::machine::Machine;
use super::plan::{SEED_FILES, UpPlan};
use super::state::{State, StateDirectory};
use super::{UpError, api, process, resize};
use crate::client::connector;
use crate::project::cluster_file::{Cluster, Node};
use crate::project::directory::KUBECONFIG;
use crate::project::seeds::{existing, seed};
use host::api::objects::TokenSecret;
use host::api::read::Reader;
use host::kube::Kube;
use model::digest::hex;
use model::role::types::{BootstrapToken, RoleName, Secret};

const API_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns a digest of the seeds of `machines`. Fails if a file is missing.
pub fn id(seeds: &Path, machines: &[Machine]) -> Result<String, UpError> {
    let mut context = Context::new(&SHA256);
    let mut missing = Vec::new();
    let files = machines.iter().flat_map(|m| SEED_FILES.map(|file| format!("{}/{file}", m.name)));
    for file in files.chain([KUBECONFIG.to_owned()]) {
        match fs::read(seeds.join(&file)) {
            Ok(bytes) => {
                context.update(&(bytes.len() as u64).to_be_bytes());
                context.update(&bytes);
            }
            Err(_) => missing.push(file),
        }
    }
    if !missing.is_empty() {
        return Err(UpError::no_seeds(seeds, &missing.join(", ")));
    }
    Ok(hex(&context.finish().as_ref()[..8]))
}

/// Whether the seeds were rendered while the cluster was running.
pub fn only_join(cluster: &Cluster, plan: &UpPlan) -> bool {
    existing::only_join(&plan.seeds, cluster.with_role(RoleName::ControlPlane).map(|it| &it.name))
}

/// Fails if the seeds would bootstrap another cluster than the one in the state directory.
pub fn check_identity(
    cluster: &Cluster,
    plan: &UpPlan,
    state_directory: &StateDirectory,
) -> Result<(), UpError> {
    let identities =
        [plan.seeds.join(KUBECONFIG), state_directory.kubeconfig()].map(|it| existing::read(&it));
    match identities {
        // A key rotation changes the CA too, and its seeds only join.
        [Ok(new), Ok(old)] if new.identity.mismatch(&old.identity).is_some() && !only_join(cluster, plan) => {
            Err(resize::exists_but(plan, "the seeds belong to another cluster"))
        }
        _ => Ok(()),
    }
}

/// Fails unless each of the `added` nodes can join the cluster `old`, which has been powered on before.
pub fn check_added(
    cluster: &Cluster,
    seeds: &Path,
    added: &[&Node],
    state_directory: &StateDirectory,
    old: &State,
) -> Result<(), UpError> {
    let (on, off): (Vec<&Machine>, Vec<_>) = (old.plan.machines.iter())
        .filter(|it| cluster.node(&it.name).is_some())
        .partition(|it| process::is_on(state_directory, &it.name));
    let may_respond = !added.is_empty() && on.iter().any(|it| it.role == RoleName::ControlPlane);
    let kube = may_respond.then(|| client(state_directory, old)).flatten();
    // A cluster that is stopped cannot tell, and the node itself reports a token that is rejected.
    let lacks_token = |id: &str| {
        let find =
            |it: &Kube| it.find_object::<TokenSecret>(Some("kube-system"), &format!("bootstrap-token-{id}"));
        matches!(kube.as_ref().map(find), Some(Ok(None)))
    };
    let unusable = |node: &&Node| Some((node.name.clone(), fault(cluster, seeds, node, &lacks_token)?));
    let Some((name, fault)) = added.iter().find_map(unusable) else { return Ok(()) };
    let start = match Vec::from_iter(off.iter().map(|it| it.name.as_str())).join(" ") {
        names if names.is_empty() => names,
        names => format!("run `kindling power on {names}`, wait until `kindling status` responds, "),
    };
    Err(UpError::new(
        format!("cannot add {name}: its seed in {} {fault}", seeds.display()),
        format!(
            "{start}run `kindling apply`, which updates the other nodes and writes the seed, and repeat this command. If the file has been applied, `kindling render --node {name}` is enough"
        ),
    ))
}

fn client(state_directory: &StateDirectory, state: &State) -> Option<Kube> {
    let path = state_directory.kubeconfig();
    let text = Secret::new(fs::read_to_string(&path).ok()?);
    // The first connection decides the route of all later ones.
    connector::use_kubeconfig(&path, None).ok()?;
    Some(api::client(&text, &state.plan.api, state.port).ok()?.within(API_TIMEOUT))
}

/// Returns why a node cannot join with its seed.
fn fault(
    cluster: &Cluster,
    seeds: &Path,
    node: &Node,
    lacks_token: &dyn Fn(&str) -> bool,
) -> Option<&'static str> {
    let directory = seeds.join(node.name.as_str());
    let network = fs::read_to_string(directory.join("network-config"));
    let (Ok(network), Ok(rendered)) = (network, existing::read(&directory.join("user-data"))) else {
        return Some("is missing or unreadable");
    };
    let token = rendered.role.get("token").and_then(|it| it.as_str()?.parse::<BootstrapToken>().ok());
    if network != seed::network_config(cluster, node) {
        Some("has other network settings than the cluster file")
    } else if node.role == RoleName::ControlPlane && !existing::only_join(seeds, [&node.name].into_iter()) {
        Some("was not rendered for the running cluster, and could bootstrap a second one")
    } else {
        token
            .filter(|it| lacks_token(it.id()))
            .map(|_| "has a bootstrap token that has expired or has been deleted")
    }
}
