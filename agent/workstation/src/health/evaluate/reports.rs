//! Checks what the nodes report through the node API, and which nodes do not respond.

use std::collections::BTreeSet;

use super::Evaluator;
use crate::client::migration::Migration;
use crate::client::node_api::{Cause, NodeError, reports};
use crate::health::{Finding, Observation, Reason};
use model::node_api::views::{Fault, FaultKind};
use model::status::State;

fn finding(node: &str, fault: &Fault) -> Finding {
    let reason = match fault.kind {
        FaultKind::DiskFull => Reason::DiskFull,
        FaultKind::DiskUnavailable => Reason::DiskUnavailable,
        FaultKind::RestartLoop => Reason::RestartLoop,
        FaultKind::DnsServer => Reason::DnsServerUnreachable,
        FaultKind::TimeServer => Reason::TimeServerUnreachable,
        FaultKind::Backup => Reason::BackupFailing,
        _ => Reason::NodeFault,
    };
    Finding::of_node(reason, node, reports::describe_fault(fault), &fault.remedy).with_subject(&fault.name)
}

impl Evaluator<'_> {
    /// Returns the nodes whose report has failed, if another node has sent one. The machines that a migration has not replaced
    /// yet have no node API.
    pub(super) fn silent_nodes<'a>(
        observed: &'a Observation,
        migration: Option<&Migration>,
    ) -> BTreeSet<&'a str> {
        if observed.responses().next().is_none() {
            return BTreeSet::new();
        }
        let left = BTreeSet::from_iter(migration.iter().flat_map(|it| &it.left).map(|it| it.name.as_str()));
        let failed = observed.reports.iter().filter(|(_, it)| it.is_err()).map(|(name, _)| name.as_str());
        failed.filter(|name| !left.contains(name)).collect()
    }

    pub(super) fn faults(&mut self) {
        let mut absent_servers = BTreeSet::new();
        for (node, status) in self.observed.responses() {
            self.findings.extend(status.faults.iter().map(|fault| finding(node, fault)));
            // A server that has never answered is a warning on the node, which cannot know whether the cluster is local.
            let is_local =
                self.observed.route.is_local || status.facts.as_ref().is_some_and(|it| it.in_container);
            for warning in &status.warnings {
                match warning.kind {
                    FaultKind::DnsServer | FaultKind::TimeServer if is_local => {
                        let kind = if warning.kind == FaultKind::DnsServer { "DNS" } else { "time" };
                        absent_servers.insert(format!("{kind} server {}", warning.name));
                    }
                    FaultKind::DnsServer | FaultKind::TimeServer => self.add(finding(node, warning)),
                    _ => self.notes.push(format!(
                        "{node}: {}; {}",
                        reports::describe_fault(warning),
                        warning.remedy
                    )),
                }
            }
            // The Node shows whether a node with a kubelet has started.
            let has_no_node = self.listed.get(node).is_some_and(|it| !it.role.runs_kubelet());
            if has_no_node && status.faults.is_empty() && status.agent != Some(State::Done) {
                let what =
                    format!("the node has not finished starting: {}", reports::summary(&Ok(status.clone())));
                let remedy =
                    format!("wait for the agent; `kindling node status {node} --steps` shows its progress");
                self.find_on(Reason::NodeStarting, node, what, remedy);
            }
        }
        if !absent_servers.is_empty() {
            let servers = Vec::from_iter(absent_servers).join(" and no ");
            self.notes.push(format!("this local cluster has no {servers}"));
        }
    }

    pub(super) fn failed_reports(&mut self) {
        let is_down = |it: &&Finding| {
            matches!(it.reason, Reason::NodeNotReady | Reason::NodeNotRegistered | Reason::EtcdUnreachable)
        };
        let down = BTreeSet::from_iter(self.findings.iter().filter(is_down).filter_map(|it| it.node.clone()));
        for (node, report) in &self.observed.reports {
            let Err(error) = report else { continue };
            if !self.silent.contains(node.as_str()) || (error.is_unanswered() && down.contains(node)) {
                continue;
            }
            if error.is_unreachable() {
                let what = format!(
                    "the node API is not responding, although that of other nodes is: {}",
                    error.cause
                );
                let remedy = format!(
                    "power the node on. If it is running, read its console, and allow TCP port {} from this workstation. If the node is permanently lost, boot a replacement with a seed from `kindling render --node {node}`",
                    self.cluster.map_or(model::ports::NODE_API, |it| it.node_api_port())
                );
                self.find_on(Reason::NodeUnreachable, node, what, remedy);
            } else {
                let what = format!("cannot query the node API: {}", error.cause);
                self.find_on(Reason::NotObserved, node, what, &error.remedy);
            }
        }
        self.no_report();
    }

    /// An operator may have a route only to the endpoint, so a cluster without any reachable node API can be healthy.
    fn no_report(&mut self) {
        const UNCHECKED: &str = "their services, disks, DNS and time servers were not checked";
        let errors = || self.observed.reports.values().filter_map(|it| it.as_ref().err());
        if self.observed.responses().next().is_some() || self.is_adopted() {
            return;
        }
        let is_refusal = |it: &&NodeError| !it.is_unanswered() && it.reason != Cause::Unsupported;
        if let Some(error) = errors().find(is_refusal) {
            let what = format!("no node has accepted the request for its status: {error}");
            self.find(Reason::NotObserved, "node API", what, &error.remedy);
        } else if errors().next().is_some() {
            self.notes.push(format!(
                "this workstation reaches the node API of no node, so {UNCHECKED}; run `kindling node status` for the cause"
            ));
        } else {
            self.notes.push(format!("the nodes were not queried through the node API, so {UNCHECKED}"));
        }
    }
}
