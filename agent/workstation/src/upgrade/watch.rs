//! A line for each node whenever it comes further.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use host::api::objects::{List, Node};
use host::api::read::Reader;
use host::api::upgrade::{Known, member, read};
use host::kube::{Kube, KubeError};
use model::text::output::plain;
use model::upgrade::{Member, Phase};

const PAUSE: Duration = Duration::from_secs(2);
/// The deadline of one request.
const LOOK: Duration = Duration::from_secs(10);
/// An upgrade restarts the API servers one after the other, and a single one is away for longer.
const SILENCE: Duration = Duration::from_secs(900);

/// All Nodes, and the plan's machines without one.
pub fn members(kube: &Kube, known: &Known) -> Result<Vec<Member>, KubeError> {
    let nodes = kube.read::<List<Node>>("/api/v1/nodes")?.items;
    Ok(nodes.iter().map(member).chain(known.machines.iter().cloned()).collect())
}

/// What each node does, by its name.
pub fn states(kube: &Kube, known: &Known) -> Result<BTreeMap<String, String>, KubeError> {
    let members = members(kube, known)?;
    Ok(members.iter().map(|member| (member.name.clone(), member.state(&known.order))).collect())
}

/// How the upgrade stands, for a machine.
pub fn status(known: &Known, states: &BTreeMap<String, String>) -> Value {
    let Known { order, phase, said, .. } = known;
    json!({ "version": 1, "image": order.plan.image, "wish": order.wish, "phase": phase, "said": said, "nodes": states })
}

/// Prints what changes until the upgrade is over or has stopped; returns how it stands then. As JSON each change is a whole [`status`].
pub fn watch(kube: &Kube, json: bool) -> Result<Known, KubeError> {
    // A request may be led to a machine that has just gone down, and is asked again anyway.
    let kube = &kube.within(LOOK);
    let begun = Instant::now();
    let mut heard = Instant::now();
    let mut said = BTreeMap::new();
    let mut last = Value::Null;
    loop {
        let answer = read(kube).and_then(|known| match known {
            Some(known) => Ok((states(kube, &known)?, known)),
            None => Err(KubeError::Client("the upgrade is gone from the cluster".into())),
        });
        match answer {
            Ok((states, known)) => {
                heard = Instant::now();
                let now = status(&known, &states);
                if !json {
                    for (name, state) in states.iter().filter(|(name, state)| said.get(*name) != Some(*state))
                    {
                        println!("[{:5} s] {name}: {}", begun.elapsed().as_secs(), plain(state));
                    }
                } else if now != last {
                    println!("{now}");
                }
                (said, last) = (states, now);
                if known.phase != Phase::Running {
                    return Ok(known);
                }
            }
            Err(error) if heard.elapsed() >= SILENCE => return Err(error),
            Err(_) => {}
        }
        std::thread::sleep(PAUSE);
    }
}
