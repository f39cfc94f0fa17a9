//! A line for each node whenever it comes further.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use host::api::objects::{List, Node};
use host::api::read::Reader;
use host::api::upgrade::{UpgradeState, member, read};
use host::kube::{Kube, KubeError};
use model::text::output::plain;
use model::upgrade::{NodeStatus, Phase};

const PAUSE: Duration = Duration::from_secs(2);
/// The deadline of one request.
const LOOK: Duration = Duration::from_secs(10);
/// An upgrade restarts the API servers one after the other, and a single one is away for longer.
const SILENCE: Duration = Duration::from_secs(900);

/// All Nodes, and the plan's machines without one.
pub fn members(kube: &Kube, upgrade_state: &UpgradeState) -> Result<Vec<NodeStatus>, KubeError> {
    let nodes = kube.read::<List<Node>>("/api/v1/nodes")?.items;
    Ok(nodes.iter().map(member).chain(upgrade_state.machines.iter().cloned()).collect())
}

/// What each node does, by its name.
pub fn states(kube: &Kube, upgrade_state: &UpgradeState) -> Result<BTreeMap<String, String>, KubeError> {
    let members = members(kube, upgrade_state)?;
    Ok(members
        .iter()
        .map(|member| (member.name.clone(), member.state(&upgrade_state.upgrade_spec)))
        .collect())
}

/// How the upgrade stands, for a machine.
pub fn status(upgrade_state: &UpgradeState, states: &BTreeMap<String, String>) -> Value {
    let UpgradeState { upgrade_spec, phase, message, .. } = upgrade_state;
    json!({ "version": 1, "image": upgrade_spec.plan.image, "wish": upgrade_spec.desired_state, "phase": phase, "said": message, "nodes": states })
}

/// Prints what changes until the upgrade is over or has stopped; returns how it stands then. As JSON each change is a whole [`status`].
pub fn watch(kube: &Kube, json: bool) -> Result<UpgradeState, KubeError> {
    // A request may be led to a machine that has just gone down, and is asked again anyway.
    let kube = &kube.within(LOOK);
    let begun = Instant::now();
    let mut heard = Instant::now();
    let mut message = BTreeMap::new();
    let mut last = Value::Null;
    loop {
        let answer = read(kube).and_then(|upgrade_state| match upgrade_state {
            Some(upgrade_state) => Ok((states(kube, &upgrade_state)?, upgrade_state)),
            None => Err(KubeError::Client("the upgrade is gone from the cluster".into())),
        });
        match answer {
            Ok((states, upgrade_state)) => {
                heard = Instant::now();
                let now = status(&upgrade_state, &states);
                if !json {
                    for (name, state) in
                        states.iter().filter(|(name, state)| message.get(*name) != Some(*state))
                    {
                        println!("[{:5} s] {name}: {}", begun.elapsed().as_secs(), plain(state));
                    }
                } else if now != last {
                    println!("{now}");
                }
                (message, last) = (states, now);
                if upgrade_state.phase != Phase::Running {
                    return Ok(upgrade_state);
                }
            }
            Err(error) if heard.elapsed() >= SILENCE => return Err(error),
            Err(_) => {}
        }
        std::thread::sleep(PAUSE);
    }
}
