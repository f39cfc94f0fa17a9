//! Reports the control plane nodes whose keys or ledgers differ.
//!
//! The workstation compares the copies itself, so the result does not depend on the nodes' connections to each other.

use super::Evaluator;
use crate::client::ledger;
use crate::health::{Finding, Reason};
use model::ledger::key_record::KeyRecord;
use model::ledger::summary::Summary;

impl Evaluator<'_> {
    pub(super) fn combined_ledger(&self) -> Option<Summary> {
        let ledgers = self.observed.ledgers.iter();
        let results = ledgers.filter_map(|(name, it)| Some((*self.listed.get(name.as_str())?, it.clone())));
        ledger::combine(&Vec::from_iter(results))
    }

    pub(super) fn ledgers(&mut self) {
        let Some((cluster, all)) = self.cluster.zip(self.combined_ledger()) else { return };
        let summaries =
            self.observed.ledgers.iter().filter_map(|(name, it)| Some((name.as_str(), it.as_ref().ok()?)));
        let (summaries, port) = (Vec::from_iter(summaries), cluster.node_api_port());
        self.findings.extend(differing_keys(&summaries, &all.identity));
        self.findings
            .extend(summaries.iter().filter_map(|(name, own)| outdated_ledger(name, own, &all, port)));
    }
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
        Finding::of_node(Reason::KeysDiffer, name, what, remedy)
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
    let remedy = format!(
        "the nodes exchange their ledgers once a minute. If this persists, allow TCP port {port} between the control plane nodes"
    );
    let what = format!("the node's ledger lacks {}", lacking.join(", "));
    (!lacking.is_empty()).then(|| Finding::of_node(Reason::LedgersDiffer, name, what, remedy))
}
