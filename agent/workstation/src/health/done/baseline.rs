//! Records the state of a cluster before an operation.

use std::collections::{BTreeMap, BTreeSet};

use super::course;
use super::evidence;
use super::expectation::Expectation;
use super::runs::{self, Kind, RunKey};
use super::sample::{ESSENTIAL_UNITS, Sample};
use crate::health::{Finding, Key, Reason};
use crate::project::cluster_file::Cluster;
use model::role::types::RoleName;
use model::status::State;

/// The default is a cluster of which nothing was seen.
#[derive(Default)]
pub struct Baseline {
    findings: BTreeSet<Key>,
    /// The processes that were failing, by node. A workload whose pods can move has no node.
    failing: BTreeSet<(Option<String>, String)>,
    pub down: BTreeSet<String>,
    pub has_api: bool,
    /// Whether the API has responded to this command at any time, also after the operation.
    pub has_reached_api: bool,
    /// Whether the API served, but could not read or write etcd.
    is_api_impaired: bool,
    /// The nodes that sent a report.
    pub reported: BTreeSet<String>,
    pub failed_agents: BTreeSet<String>,
    pub boot_ids: BTreeMap<String, String>,
    pub runs: BTreeSet<RunKey>,
    /// The keys of the objects whose status was outdated.
    pub outdated: BTreeSet<String>,
    /// The nodes of an operation that was already running.
    pub disrupted: Option<BTreeSet<String>>,
}

impl Baseline {
    /// Keeps the newest sample, and the processes that have failed in any sample.
    pub fn add(&mut self, sample: &Sample<'_>) {
        let observation = &sample.observation;
        let of_findings =
            sample.findings.iter().filter_map(|it| Some((it.node.as_deref(), course::failing_process(it)?)));
        // The API's view of a node that is down shows nothing about its processes.
        let is_known = |run: &&runs::Run| run.kind != Kind::Container || !sample.down.contains(&run.node);
        let of_runs = sample.runs.iter().filter(is_known).filter(|it| it.is_failing());
        let failing = of_findings.chain(of_runs.map(|it| (Some(it.node.as_str()), it.process.as_str())));
        let mut failing = BTreeSet::from_iter(failing);
        let movable = sample.pods().iter().filter(|it| !it.stays());
        let movable = movable.filter(|it| failing.contains(&(it.node(), runs::process_of(it))));
        let movable = Vec::from_iter(movable.map(|it| (None, runs::process_of(it))));
        failing.extend(movable);
        self.failing.extend(failing.into_iter().map(|(node, it)| (node.map(str::to_owned), it.to_owned())));

        let has = |reason| sample.findings.iter().any(|it| it.reason == reason);
        let failed_agents = observation.responses().filter(|(_, it)| it.agent == Some(State::Failed));
        let boot_ids = sample.node_names().filter_map(|it| Some((it.into(), sample.boot_id(it)?.into())));
        self.findings = sample.findings.iter().map(Finding::key).collect();
        self.down.extend(sample.down.iter().cloned());
        self.has_api = observation.api().is_some();
        self.has_reached_api |= self.has_api;
        self.is_api_impaired = has(Reason::ApiNotReady) || has(Reason::WritesFailing);
        self.reported = observation.responses().map(|(name, _)| name.to_owned()).collect();
        self.failed_agents = failed_agents.map(|(name, _)| name.to_owned()).collect();
        self.boot_ids.extend(boot_ids);
        self.runs.extend(sample.runs.iter().map(runs::Run::key));
        self.outdated = evidence::outdated_keys(sample);
    }

    pub fn had(&self, finding: &Finding) -> bool {
        self.findings.contains(&finding.key())
            || course::failing_process(finding)
                .is_some_and(|it| self.was_failing(finding.node.as_deref(), it))
    }

    pub fn was_failing(&self, node: Option<&str>, process: &str) -> bool {
        [node, None].into_iter().any(|node| self.failing.contains(&(node.map(str::to_owned), process.into())))
    }

    /// A recovery repairs the control plane, and cannot repair a worker's kubelet or runtime.
    pub fn achievable(&self, expectation: &Expectation, cluster: Option<&Cluster>) -> Expectation {
        let mut expectation = expectation.clone();
        let workers = cluster.iter().flat_map(|it| it.with_role(RoleName::Worker)).map(|it| it.name.as_str());
        for name in workers.filter(|_| expectation.is_recovery) {
            if ESSENTIAL_UNITS.iter().any(|unit| self.was_failing(Some(name), unit)) {
                expectation.nodes.remove(name);
            }
        }
        expectation
    }

    pub fn has_working_api(&self) -> bool {
        self.has_api && !self.is_api_impaired
    }
}
