//! Watches an upgrade and prints a line whenever a node's state changes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use host::api::objects::{List, Node};
use host::api::read::Reader;
use host::api::upgrade::{UpgradeState, member, read};
use host::kube::{Kube, KubeError};
use model::text::output::plain;
use model::upgrade::{NodeStatus, Phase};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the watch tolerates failing requests. An upgrade restarts the API servers one at a time, so a cluster with
/// a single API server has a long outage.
const MAX_API_OUTAGE: Duration = Duration::from_secs(900);

/// The status of every Node and of each host in the plan that has no Node object.
pub fn members(kube: &Kube, upgrade_state: &UpgradeState) -> Result<Vec<NodeStatus>, KubeError> {
    let nodes = kube.read::<List<Node>>("/api/v1/nodes")?.items;
    Ok(nodes.iter().map(member).chain(upgrade_state.machines.iter().cloned()).collect())
}

/// A description of each node's upgrade state, by node name.
pub fn states(kube: &Kube, upgrade_state: &UpgradeState) -> Result<BTreeMap<String, String>, KubeError> {
    let members = members(kube, upgrade_state)?;
    Ok(members
        .iter()
        .map(|member| (member.name.clone(), member.state(&upgrade_state.upgrade_spec)))
        .collect())
}

/// The upgrade status as JSON, for scripts.
pub fn status(upgrade_state: &UpgradeState, states: &BTreeMap<String, String>) -> Value {
    let UpgradeState { upgrade_spec, phase, message, .. } = upgrade_state;
    json!({ "version": 1, "image": upgrade_spec.plan.image, "wish": upgrade_spec.desired_state, "phase": phase, "said": message, "nodes": states })
}

/// Prints each change until the upgrade finishes or stops, and returns the final state.
///
/// In JSON mode, each change prints a complete [`status`] object.
pub fn watch(kube: &Kube, json: bool) -> Result<UpgradeState, KubeError> {
    // Use a short timeout: a request may be routed to a node that has just gone down, and the next poll retries it.
    let kube = &kube.within(REQUEST_TIMEOUT);
    let begun = Instant::now();
    let mut heard = Instant::now();
    let mut printed = BTreeMap::new();
    let mut last = Value::Null;
    loop {
        let answer = read(kube).and_then(|upgrade_state| match upgrade_state {
            Some(upgrade_state) => Ok((states(kube, &upgrade_state)?, upgrade_state)),
            None => Err(KubeError::Client("the upgrade state no longer exists in the cluster".into())),
        });
        match answer {
            Ok((states, upgrade_state)) => {
                heard = Instant::now();
                let now = status(&upgrade_state, &states);
                if !json {
                    for (name, state) in
                        states.iter().filter(|(name, state)| printed.get(*name) != Some(*state))
                    {
                        println!("[{:5} s] {name}: {}", begun.elapsed().as_secs(), plain(state));
                    }
                } else if now != last {
                    println!("{now}");
                }
                (printed, last) = (states, now);
                if upgrade_state.phase != Phase::Running {
                    return Ok(upgrade_state);
                }
            }
            Err(error) if heard.elapsed() >= MAX_API_OUTAGE => return Err(error),
            Err(_) => {}
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
