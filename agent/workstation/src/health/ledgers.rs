//! Reports the control plane nodes whose keys or ledgers differ.
//!
//! The workstation compares the copies itself, so the result does not depend on the nodes' connections to each other.

use super::{Finding, Reason};
use crate::client::ledger;
use crate::client::node_api::Fleet;
use crate::client::node_api::reports::Health;
use crate::client::node_api::results::successes;
use model::ledger::key_record::KeyRecord;
use model::ledger::summary::Summary;
use model::node_api::call::View;
use model::role::types::RoleName;

pub fn findings(fleet: &Fleet, reports: &[Health<'_>]) -> Vec<Finding> {
    let joined =
        successes(reports).filter(|(node, status)| node.role == RoleName::ControlPlane && status.joined);
    let results =
        fleet.each(&Vec::from_iter(joined.map(|(node, _)| node)), |node| fleet.get(node, View::Ledger));
    let Some(all) = ledger::combine(&results) else { return Vec::new() };
    let summaries = Vec::from_iter(successes(&results).map(|(node, it)| (node.name.as_str(), it)));
    let port = fleet.cluster.node_api_port();
    let ledgers = summaries.iter().filter_map(|(name, own)| outdated_ledger(name, own, &all, port));
    differing_keys(&summaries, &all.identity).into_iter().chain(ledgers).collect()
}

fn differing_keys(summaries: &[(&str, &Summary)], record: &KeyRecord) -> Vec<Finding> {
    let nodes =
        Vec::from_iter(summaries.iter().filter_map(|(name, it)| Some((*name, it.node_keys.as_ref()?))));
    let valid =
        || nodes.iter().map(|(_, keys)| *keys).filter(|keys| keys.trusted.is_disjoint(&record.dropped));
    // Before the first rotation, the ledger has no generation, and the nodes can only be compared with each other.
    let most_common = valid().max_by_key(|keys| valid().filter(|it| it == keys).count());
    let expected = record.current().map(|it| &it.keys).or(most_common);
    let differing = nodes.iter().filter(|(_, keys)| Some(*keys) != expected);
    let finding = |(name, keys): &(&str, &model::ledger::key_record::KeySet)| {
        let what = if !keys.signers.is_disjoint(&record.dropped) {
            "the node signs with a key that a rotation has dropped, so it accepts revoked credentials and refuses current ones"
        } else if !keys.trusted.is_disjoint(&record.dropped) {
            "the node still trusts a key that a rotation has dropped"
        } else {
            "the node has other keys than the cluster"
        };
        let remedy = match record.current().and_then(|it| it.phase) {
            Some(phase) => format!(
                "a rotation is in the phase {phase}: wait for it, or repeat `kindling secrets rotate-identity`"
            ),
            None => format!("run `kindling node renew-certs {name}` with the current secrets file"),
        };
        Finding { reason: Reason::KeysDiffer, about: (*name).into(), what: what.into(), remedy }
    };
    differing.map(finding).collect()
}

/// Leaves out the history and the operators' grants, which each node records in its own time.
fn outdated_ledger(name: &str, own: &Summary, all: &Summary, port: u16) -> Option<Finding> {
    let parts = [
        (own.generation != all.generation, "the newest generation"),
        (
            own.keys != &all.keys - &all.destroyed || own.destroyed != all.destroyed,
            "a change of the encryption keys",
        ),
        (own.operators.len() != all.operators.len(), "an operator"),
        (own.revoked != all.revoked, "a revocation"),
        (own.node_keys.is_some() && own.identity != all.identity, "a phase of a rotation"),
    ];
    let lacking = Vec::from_iter(parts.into_iter().filter(|(differs, _)| *differs).map(|(_, what)| what));
    (!lacking.is_empty()).then(|| Finding {
        reason: Reason::LedgersDiffer,
        about: name.into(),
        what: format!("the node's ledger lacks {}", lacking.join(", ")),
        remedy: format!(
            "the nodes exchange their ledgers once a minute. If this persists, allow TCP port {port} between the control plane nodes"
        ),
    })
}
