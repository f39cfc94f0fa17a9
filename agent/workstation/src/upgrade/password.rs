//! Sends the password of an update server to the nodes directly, because every viewer can read the rollout plan.

use serde::de::IgnoredAny;

use super::overrides::Overrides;
use crate::flags::ClusterFile;
use crate::remote::CredentialFlag;
use host::api::objects::Node;
use host::download::without_credentials;
use model::node_api::call::Call;
use model::role::types::Secret;

pub struct Sender<'a> {
    pub credential: &'a CredentialFlag,
    pub file: &'a ClusterFile,
    pub overrides: &'a Overrides,
}

impl Sender<'_> {
    /// Returns the URL for the plan. It keeps its credentials only if a node cannot receive them in another way.
    pub fn send(&self, url: &str, live: &[Node]) -> String {
        let public = without_credentials(url);
        if public == url {
            return public;
        }
        let send = || {
            let fleet = self
                .credential
                .connect(self.file)
                .map_err(|_| "there is no cluster file, or no credential for the node API".to_owned())?;
            let mut nodes = Vec::new();
            for name in
                live.iter().map(Node::name).filter(|name| !self.overrides.skip.iter().any(|it| it == name))
            {
                nodes.push(
                    fleet
                        .cluster
                        .node(name)
                        .ok_or_else(|| format!("{name} is missing from the cluster file"))?,
                );
            }
            let results =
                fleet.each(&nodes, |node| fleet.call::<IgnoredAny>(node, &Call::SetSource(Secret::new(url))));
            results.into_iter().try_for_each(|(_, it)| it.map(drop).map_err(|error| error.to_string()))
        };
        match send() {
            Ok(()) => public,
            Err(why) => {
                eprintln!(
                    "kindling: warning: the plan contains the URL's password, which every viewer can read: {why}\n  remedy: change the password after the upgrade"
                );
                url.to_owned()
            }
        }
    }
}
