//! Verifies that all API servers belong to the same cluster.
//!
//! All nodes receive the same CA in advance. If the nodes accidentally create two clusters, those clusters therefore
//! trust each other. Only the UID of the `kube-system` namespace distinguishes the two clusters.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::bootstrap::requests::retry_api;
use crate::system::api::API_SERVER_DOWN_REMEDY;
use host::api::admin_client::administrator;
use host::api::objects::Namespace;
use host::api::paths::KUBE_SYSTEM;
use host::api::read::{OneServer, Reader};
use host::error::StepError;
use host::kube::{KubeError, Server};
use model::ports::API_SERVER;

#[derive(Debug, Clone, PartialEq)]
pub struct OneCluster;

impl Reconcile for OneCluster {
    /// Checks that all reachable API servers report the same UID for the `kube-system` namespace. Skipping unreachable
    /// servers is safe, because the control plane node that starts last runs this check against all of the servers.
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let (host, spec) = (cx.host, cx.spec);
        let role =
            spec.control_plane().expect("the split-brain check should run only on a control plane node");
        let credentials = administrator(host, spec, role)?;
        let uid = |address: Ipv4Addr| -> Result<String, KubeError> {
            let server = Server::at(&spec.ca, address, API_SERVER);
            let credentials = credentials.clone();
            let api = OneServer { host, server, credentials, timeout: Duration::from_secs(5) };
            Ok(api.object::<Namespace>(None, KUBE_SYSTEM)?.metadata.uid)
        };
        let own = retry_api(cx, API_SERVER_DOWN_REMEDY, || uid(spec.address()))?;
        let mut clusters: BTreeMap<String, Vec<String>> = BTreeMap::new();
        clusters.entry(own).or_default().push(spec.address().to_string());
        for peer in &role.peers {
            // Skip an unreachable API server. Its node runs the same comparison later.
            if let Ok(uid) = uid(*peer) {
                clusters.entry(uid).or_default().push(peer.to_string());
            }
        }
        if clusters.len() > 1 {
            let list: Vec<String> = clusters
                .iter()
                .map(|(uid, at)| format!("kube-system UID {uid} on {}", at.join(", ")))
                .collect();
            return Err(StepError::permanent(
                format!(
                    "split brain: the API servers belong to different clusters that share one CA: {}",
                    list.join("; ")
                ),
                "choose the cluster to keep. On each control plane node of the other cluster, replace the disk with a fresh copy of the node image, and boot the node with a seed from `kindling render --node NODE`. Those nodes then join the cluster that you kept",
            ));
        }
        let checked = clusters.values().map(Vec::len).sum::<usize>();
        Ok(CheckResult::Matches(Some(format!("checked {checked} of {} API servers", role.peers.len() + 1))))
    }

    fn act(&self, _: &mut Context<'_>) -> Result<Option<String>, StepError> {
        Ok(None)
    }
}
