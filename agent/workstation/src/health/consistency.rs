//! Reports what harms nothing today, but makes a later restore, rollout or certificate renewal fail.

use std::collections::BTreeMap;

use serde_json::Value;
use time::OffsetDateTime;

use super::{Finding, Reason};
use crate::client::ledger;
use crate::client::migration::{ROLE_REMEDY, other_role};
use crate::client::node_api::Fleet;
use crate::client::node_api::reports::Health;
use crate::client::node_api::results::successes;
use crate::project::cluster_file::Cluster;
use host::api::objects::{Node, Time};
use host::api::read::Reader;
use host::kube::Kube;
use host::snapshot_contents::is_listed_as;
use model::node_api::call::{REPLACED_SUFFIX, View};
use model::node_api::views::StoredSnapshot;
use model::role::types::RoleName;
use model::text::hidden::shown;

const SERVING_REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests?fieldSelector=spec.signerName%3Dkubernetes.io%2Fkubelet-serving";
/// The controller approves a request within seconds.
const MAX_PENDING_TIME: time::Duration = time::Duration::minutes(5);

pub fn roles(cluster: &Cluster, live: &[Node]) -> Vec<Finding> {
    let is_unmarked = |node: &&Node| {
        !node.is_control_plane()
            && cluster.node(node.name()).is_some_and(|it| it.role == RoleName::ControlPlane)
    };
    let finding = |node: &Node| Finding {
        reason: Reason::ControlPlaneRoleMissing,
        about: node.name().into(),
        what: "the Node lacks the control plane role, so ordinary pods may be scheduled on it".into(),
        remedy: format!(
            "the node restores its role within two minutes. If it does not, run `kindling node logs {} --unit kindling-upgrade`",
            node.name()
        ),
    };
    let mismatch = |node: &Node| {
        let listed = cluster.node(node.name())?.role;
        Some(Finding {
            reason: Reason::RoleMismatch,
            about: node.name().into(),
            what: format!(
                "the cluster file has the role {listed}, but this is a {} node",
                other_role(listed, node)?
            ),
            remedy: ROLE_REMEDY.into(),
        })
    };
    live.iter().filter(is_unmarked).map(finding).chain(live.iter().filter_map(mismatch)).collect()
}

/// Finds the kubelets whose newest request for a serving certificate has not been approved. A viewer cannot list them.
pub fn serving_certificates(kube: &Kube, live: &[Node]) -> Vec<Finding> {
    let mut newest = BTreeMap::new();
    for request in kube.items::<Value>(SERVING_REQUESTS).unwrap_or_default() {
        let name = request["spec"]["username"].as_str().and_then(|it| it.strip_prefix("system:node:"));
        let created =
            request["metadata"]["creationTimestamp"].as_str().and_then(|it| it.parse::<Time>().ok());
        if let Some((name, created)) = name.zip(created) {
            let entry = (created, request["status"]["certificate"].is_null());
            newest
                .entry(name.to_owned())
                .and_modify(|it: &mut (Time, bool)| *it = entry.max(*it))
                .or_insert(entry);
        }
    }
    let is_pending = |node: &&Node| {
        newest.get(node.name()).is_some_and(|(created, is_open)| {
            *is_open && OffsetDateTime::now_utc() - created.0 > MAX_PENDING_TIME
        })
    };
    let finding = |node: &Node| {
        Finding {
        reason: Reason::ServingCertificatePending,
        about: node.name().into(),
        what: "the kubelet's request for a serving certificate has not been approved; `kubectl logs` and `kubectl exec` depend on it".into(),
        remedy: "list the node with its address in the cluster file, and run `kindling apply`".into(),
    }
    };
    live.iter().filter(is_pending).map(finding).collect()
}

/// Each node checks its newest snapshot once an hour. Whether the cluster still has that snapshot's keys is decided here.
pub fn newest_snapshot(fleet: &Fleet, reports: &[Health<'_>]) -> Option<Finding> {
    let reachable =
        |role| Vec::from_iter(successes(reports).map(|(node, _)| node).filter(|node| node.role == role));
    let lists = fleet.each(&reachable(fleet.cluster.etcd_role()), |node| {
        fleet.get::<Vec<StoredSnapshot>>(node, View::Snapshots)
    });
    // A name with a slash is a copy in `[snapshots] folder`.
    let all = successes(&lists)
        .flat_map(|(node, list)| list.iter().map(move |it| (node, it)))
        .filter(|(_, it)| !it.name.contains('/') && !it.name.ends_with(REPLACED_SUFFIX));
    let (node, snapshot) = all.max_by_key(|(_, it)| &it.taken)?;
    let missing = || {
        let needed = snapshot.needs_keys.as_ref().filter(|it| !it.is_empty() && !snapshot.has_keys)?;
        let ledger = ledger::combine(
            &fleet.each(&reachable(RoleName::ControlPlane), |node| fleet.get(node, View::Ledger)),
        )?;
        let is_missing = |key: &&String| !ledger.api_server.restorable.iter().any(|it| is_listed_as(it, key));
        let missing = Vec::from_iter(needed.iter().filter(is_missing).cloned());
        (!missing.is_empty()).then(|| format!("the API servers do not have {}", missing.join(", ")))
    };
    let why = snapshot.damage.clone().or_else(missing)?;
    Some(Finding {
        reason: Reason::SnapshotNotRestorable,
        about: "etcd".into(),
        what: shown(&format!(
            "the newest snapshot, {}:{}, cannot be restored: {why}",
            node.name, snapshot.name
        )),
        remedy: format!("take a new snapshot with `kindling snapshot now --node {}`", node.name),
    })
}
