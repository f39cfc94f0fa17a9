//! Checks that the nodes' agents can carry out an upgrade.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use super::plan::{ClusterState, from, machines};
use super::source::Image;
use super::warning::{self, Warning};
use crate::client::node_api::Fleet;
use crate::client::rollout::refusal::{Reason, Refusal};
use crate::project::cluster_file::Cluster;
use host::api::upgrade::node_status;
use model::node_api::call::View;
use model::text::output::short_list;

/// The oldest release that can be upgraded.
const OLDEST: [u32; 3] = [0, 5, 0];

/// A part of the node API's view `versions`.
#[derive(Debug, Clone, Deserialize)]
pub struct Agent {
    kindling: String,
    /// `None` in release 0.5.0, which runs kubeadm before the reboot, and pauses its API server meanwhile.
    upgrade_agent: Option<u32>,
}

impl Agent {
    fn is_too_old(&self) -> bool {
        self.kindling.split('.').map(|number| number.parse().unwrap_or(0)).lt(OLDEST)
    }
}

/// The agent of each node that takes part in the upgrade. `None` if its node API has not responded.
pub struct Agents(pub(super) BTreeMap<String, Option<Agent>>);

impl Agents {
    pub fn read(before: &ClusterState<'_>, fleet: &Result<Fleet, String>) -> Self {
        let names =
            before.included_nodes().map(|it| it.name().to_owned()).chain(machines(before).into_keys());
        let mut agents = BTreeMap::from_iter(names.map(|name| (name, None)));
        if let Ok(fleet) = fleet {
            let nodes = Vec::from_iter(agents.keys().filter_map(|name| fleet.cluster.node(name)));
            let responses = fleet.each(&nodes, |node| fleet.get(node, View::Versions).ok());
            agents.extend(responses.into_iter().map(|(node, agent)| (node.name.to_string(), agent)));
        }
        Self(agents)
    }

    fn names(&self, is_wanted: impl Fn(Option<&Agent>) -> bool) -> Option<String> {
        let names =
            Vec::from_iter(self.0.iter().filter(|(_, it)| is_wanted(it.as_ref())).map(|it| it.0.clone()));
        (!names.is_empty()).then(|| short_list(&names))
    }

    pub fn warning(&self) -> Option<Warning> {
        self.names(|it| it.is_none()).map(|names| warning::Reason::AgentNotChecked.because(format!(
            "the node API has not confirmed that these nodes run release 0.5.0 or later, which the upgrade needs: {names}"
        )))
    }

    pub fn refusal(
        &self,
        before: &ClusterState<'_>,
        image: &Image,
        cluster: Option<&Cluster>,
    ) -> Option<Refusal> {
        if let Some(names) = self.names(|it| it.is_some_and(Agent::is_too_old)) {
            return Some(Refusal::new(
                Reason::OutdatedAgent,
                format!("these nodes run a release before 0.5.0: {names}"),
                "first upgrade every node to an image of release 0.5.0, with the `kindling` of that release",
            ));
        }
        let from = from(before).filter(|from| *from != image.kubernetes)?;
        self.kubeadm_blocker(before, image, cluster).map(|cause| Refusal::new(
            Reason::OutdatedAgent,
            cause,
            format!("first upgrade to a current image with Kubernetes {from}. If an upgrade has stopped, run `kindling upgrade rollback` before that"),
        ))
    }

    /// Returns why the agents of release 0.5.0 cannot change the control plane's version.
    fn kubeadm_blocker(
        &self,
        before: &ClusterState<'_>,
        image: &Image,
        cluster: Option<&Cluster>,
    ) -> Option<String> {
        let planes = Vec::from_iter(before.nodes.iter().filter(|it| it.is_control_plane()));
        let due = planes.iter().filter(|it| node_status(it).image.as_ref() != Some(&image.version));
        let agents = Vec::from_iter(due.filter_map(|it| Some((it.name(), self.0.get(it.name())?.as_ref()?))));
        let released =
            BTreeSet::from_iter(agents.iter().filter(|it| it.1.upgrade_agent.is_none()).map(|it| it.0));
        let first = released.first()?;
        if released.len() < agents.len() {
            return Some(format!(
                "{first} runs release 0.5.0, which upgrades the control plane in another order than the other nodes' agents"
            ));
        }
        let (cluster, host) =
            cluster.filter(|_| planes.len() > 1).map(|it| (it, it.endpoint.host.to_string()))?;
        let is_endpoint = |name: &&str| {
            *name == host || cluster.node(name).is_some_and(|it| it.address.ip().to_string() == host)
        };
        let name = released.into_iter().find(is_endpoint)?;
        Some(format!(
            "the endpoint reaches only {name}, whose agent of release 0.5.0 would keep that API server down until kubeadm fails"
        ))
    }
}
