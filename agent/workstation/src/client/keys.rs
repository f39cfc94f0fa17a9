//! Gives nodes the keys in the secrets file, and certificates that those keys have signed.

use std::net::IpAddr;
use std::time::Duration;

use serde::de::IgnoredAny;
use time::OffsetDateTime;

use super::diff::Diff;
use super::node_api::{Fleet, NodeError, Runner};
use super::trial;
use crate::project::cluster_file::{Cluster, Node};
use crate::project::secrets::Secrets;
use crate::project::seeds;
use model::config::change::Comparison;
use model::config::key_change::{KeyChange, KubeletCertificates};
use model::config::{CompareRequest, FirstVersion, NodeConfig, Scope};
use model::node_api::Id;
use model::node_api::authority::Authority;
use model::node_api::call::{Call, View};
use model::pki::{self, PkiError};
use model::role::RoleFile;
use model::role::types::{RoleName, Secret};
use model::text::output::short_list;

/// Each role depends only on those before it.
pub const REPAIR_ORDER: [RoleName; 4] =
    [RoleName::Etcd, RoleName::LoadBalancer, RoleName::ControlPlane, RoleName::Worker];
const HEALTH_TIMEOUT: Duration = Duration::from_secs(600);

pub struct Keys<'a> {
    pub cluster: &'a Cluster,
    pub secrets: &'a Secrets,
    /// See [`KeyChange::force`].
    pub force: bool,
    /// See [`KeyChange::token_key`].
    pub token_key: Option<&'a str>,
}

fn pki_failed(node: &Node, error: &PkiError) -> NodeError {
    NodeError::failed(node, error.to_string(), "run `kindling check --secrets FILE`")
}

impl<'a> Keys<'a> {
    pub fn new(cluster: &'a Cluster, secrets: &'a Secrets) -> Self {
        Self { cluster, secrets, force: false, token_key: None }
    }

    pub fn config(&self, node: &Node) -> Result<NodeConfig, NodeError> {
        self.try_config(node).map_err(|error| pki_failed(node, &error))
    }

    fn try_config(&self, node: &Node) -> Result<NodeConfig, PkiError> {
        let Self { cluster, secrets, force, token_key } = *self;
        let issue = |addresses: Option<&[IpAddr]>| {
            pki::kubelet(&secrets.ca, node.name.as_str(), addresses, OffsetDateTime::now_utc())
                .map(|it| it.in_one())
        };
        // A kubelet that uses DHCP requests a serving certificate for its address afterwards.
        let addresses = [node.address.static_ip().map(IpAddr::from), node.address6.map(|it| it.ip().into())];
        let addresses = Vec::from_iter(addresses.into_iter().flatten());
        let kubelet = || {
            Ok::<_, PkiError>(KubeletCertificates { client: issue(None)?, server: issue(Some(&addresses))? })
        };
        let keys = KeyChange {
            version: FirstVersion,
            node_api: seeds::node_api::config(cluster, secrets, node)?
                .map_or(Secret::new(""), |it| it.to_toml()),
            kubelet: node.role.runs_kubelet().then(kubelet).transpose()?,
            token_key: token_key.map(str::to_owned),
            retired: secrets.dropped_fingerprints(),
            force,
        };
        let pki = seeds::role_file(cluster, secrets, node).pki;
        let settings = seeds::role_file_without_secrets(cluster, &secrets.ca.certificate, node).scrub();
        let role = RoleFile { pki, ..settings };
        let text = Secret::new(role.clone().with_lowest_version().to_toml());
        Ok(NodeConfig { role: text, keys: Some(keys), ..seeds::node_config(cluster, node, role) })
    }

    pub fn compare(&self, fleet: &Fleet, node: &Node) -> Result<Comparison, NodeError> {
        let request = CompareRequest { config: self.config(node)?, scope: Scope::default() };
        fleet.call(node, &Call::Compare(Box::new(request)))
    }

    /// Returns a client for a node that has missed a rotation of the node API's secret.
    pub fn find_previous_client(&self, node: &Node) -> Option<Fleet> {
        self.secrets.other_node_api_keys().find_map(|key| {
            let credential = Authority::new(key).ok()?.owner_credential("owner".parse().ok()?).ok()?;
            Fleet::new(self.cluster.clone(), &credential)
                .filter(|it| it.get::<IgnoredAny>(node, View::Trial).is_ok())
        })
    }

    /// Makes the changes in `comparison` without Kubernetes. `previous` is from [`Self::find_previous_client`].
    ///
    /// With `may_break_quorum`, the node restarts its etcd member even if the others are not healthy.
    pub fn apply(
        &self,
        runner: &Runner<'_>,
        previous: Option<&Fleet>,
        (node, comparison): (&Node, Comparison),
        may_break_quorum: bool,
    ) -> Result<(), NodeError> {
        let files = Vec::from_iter(comparison.changes.iter().map(|it| it.key.clone()));
        runner.report(
            node,
            &format!("{} {}", if runner.dry_run { "would replace" } else { "replacing" }, short_list(&files)),
        );
        if runner.dry_run {
            return Ok(());
        }
        let (mut diff, revision) =
            (Diff::default(), Id::random().map_err(|error| pki_failed(node, &error))?.to_string());
        diff.add(node, comparison, None);
        trial::stage(previous.unwrap_or(runner.fleet), |node| self.config(node), &diff, &revision, true)?;
        trial::apply(runner, previous, node, &revision, HEALTH_TIMEOUT, may_break_quorum)
    }
}
