//! Runs the additional pre-checks of `kindling upgrade --stage-only`.

use serde::de::IgnoredAny;

use super::plan::{ClusterState, machines};
use super::source::Image;
use crate::client::node_api::{Cause, Fleet};
use crate::client::rollout::refusal::{Reason, Refusal, in_progress};
use model::node_api::call::Call;
use model::upgrade::State;

pub fn refusals(before: &ClusterState<'_>, image: &Image, fleet: &Result<Fleet, String>) -> Vec<Refusal> {
    // Replacing a stopped upgrade would make it impossible to resume or roll back.
    let stopped =
        before.last.filter(|it| it.state() == State::Stopped && it.upgrade_spec.plan.work.is_upgrade());
    let mut found = Vec::from_iter(stopped.map(|it| in_progress(&it.upgrade_spec.plan)));
    found.extend(unsupported_agents(before, image, fleet).into_iter().map(|(cause, remedy)| {
        Refusal::new(Reason::StagingNotSupported, format!("cannot stage the image: {cause}"), remedy)
    }));
    found
}

/// An agent of release 0.4.0 or earlier cannot read the plan, so it could not even abort it. The same release of the agent
/// has added the plan and the call that selects an update's files.
fn unsupported_agents(
    before: &ClusterState<'_>,
    image: &Image,
    fleet: &Result<Fleet, String>,
) -> Vec<(String, String)> {
    let fleet = match fleet {
        Ok(fleet) => fleet,
        Err(cause) => {
            let remedy = "pass the cluster file with --cluster and an admin credential with --credential";
            return vec![(cause.clone(), remedy.into())];
        }
    };
    let (mut nodes, mut found) = (Vec::new(), Vec::new());
    for name in before.included_nodes().map(|it| it.name().to_owned()).chain(machines(before).into_keys()) {
        match fleet.cluster.node(&name) {
            Some(node) => nodes.push(node),
            None => found.push((
                format!("the cluster file has no node {name}"),
                format!("add the node to the cluster file, or pass --skip {name}"),
            )),
        }
    }
    let call = Call::SelectFiles(image.offer(None));
    for (_, result) in fleet.each(&nodes, |node| fleet.call::<IgnoredAny>(node, &call)) {
        found.extend(result.err().map(|error| match error.reason {
            Cause::Unsupported => (
                format!("the agent of {} is too old for --stage-only", error.node),
                "upgrade without --stage-only this time. With --window, the nodes download at once and restart later".into(),
            ),
            _ => (error.to_string(), error.remedy),
        }));
    }
    found
}
