//! Queries the nodes for the images in their A/B slots.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::client::node_api::Fleet;
use model::node_api::call::View;

#[derive(Debug, Clone, Default)]
pub struct Slots {
    pub running: String,
    /// The image that the node can be rolled back to. An image that is staged or has failed never counts.
    pub previous: Option<String>,
    /// The image that the node has been rolled back from.
    pub failed: Option<String>,
    pub staged: Option<String>,
}

#[derive(Deserialize)]
struct Slot {
    image: String,
    state: String,
}

impl Slots {
    fn of(slots: &[Slot]) -> Option<Self> {
        let image = |state: &str| slots.iter().find(|it| it.state == state).map(|it| it.image.clone());
        let running = image("running").or_else(|| image("trial"))?;
        Some(Self { running, previous: image("inactive"), failed: image("failed"), staged: image("staged") })
    }

    pub fn has(&self, image: &str) -> bool {
        self.running == image || self.previous.as_deref() == Some(image)
    }
}

/// Returns the slots by node name. A node is omitted if it does not respond, or if the cluster file lacks it.
pub fn read<'a>(
    fleet: &Result<Fleet, String>,
    names: impl Iterator<Item = &'a String>,
) -> BTreeMap<String, Slots> {
    let Ok(fleet) = fleet else { return BTreeMap::new() };
    let nodes = Vec::from_iter(names.filter_map(|name| fleet.cluster.node(name)));
    let query = |node: &_| {
        let slots = fleet.get::<Vec<Slot>>(node, View::Slots).inspect_err(|error| log::debug!("{error}"));
        Slots::of(&slots.ok()?)
    };
    let responses = fleet.each(&nodes, query).into_iter();
    responses.filter_map(|(node, slots)| Some((node.name.to_string(), slots?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_inactive_image_is_a_previous_one() {
        for (state, expected) in [("inactive", true), ("staged", false), ("next", false), ("failed", false)] {
            let slot = |image: &str, state: &str| Slot { image: image.into(), state: state.into() };
            let slots = Slots::of(&[slot("a", state), slot("b", "trial")]).expect("an image is running");
            assert_eq!((slots.has("a"), slots.has("b")), (expected, true), "{state}");
        }
    }
}
