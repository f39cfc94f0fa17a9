//! Decides whether an operation is done. Nothing here performs input or output.

use std::collections::BTreeSet;

use super::baseline::Baseline;
use super::course::{self, Course};
use super::evidence;
use super::expectation::{Expectation, Findings, Goal};
use super::runs::{self, Kind, MOUNT_SECS, RESTARTED_STEADY_SECS, Run, Sightings};
use super::sample::{Sample, waits_for_network};
use super::verdict::{Unmet, Verdict};
use crate::client::node_api::{Cause, reports};
use crate::health::addons::is_dns;
use crate::health::{Finding, Reason};
use host::api::objects::Pod;
use model::node_api::views::FaultKind;
use model::role::types::RoleName;
use model::status::State;

struct Judge<'a> {
    before: &'a Baseline,
    now: &'a Sample<'a>,
    expectation: &'a Expectation,
    sightings: &'a Sightings,
    /// The nodes that were down before and still are, and that the operation is not meant to repair.
    still_down: BTreeSet<&'a str>,
    verdict: Verdict,
}

/// Whose problem a finding is.
enum Origin {
    Unmet,
    Caused,
    Earlier,
}

pub fn verdict(
    before: &Baseline,
    now: &Sample<'_>,
    expectation: &Expectation,
    sightings: &Sightings,
) -> Verdict {
    let is_still_down = |name: &&String| {
        // A node that is cut off stays Ready for a while, and a step queries only some nodes.
        let is_down = now.down.contains(*name) || now.observation.report(name).is_none();
        is_down && expectation.goal(name).is_none()
    };
    let still_down = before.down.iter().filter(is_still_down).chain(&expectation.excused);
    let mut judge = Judge {
        before,
        now,
        expectation,
        sightings,
        still_down: still_down.map(String::as_str).collect(),
        verdict: Verdict {
            findings: now.findings.clone(),
            has_kubeconfig: now.observation.api.is_some(),
            ..Verdict::default()
        },
    };
    judge.findings();
    expectation.goals().for_each(|(name, goal)| judge.goal(name, goal));
    judge.runs();
    judge.outdated();
    judge.unchecked();
    judge.verdict
}

impl Judge<'_> {
    fn findings(&mut self) {
        for finding in &self.now.findings {
            match self.origin(finding) {
                Origin::Unmet => self.verdict.unmet.push(finding.into()),
                Origin::Caused => self.verdict.caused.push(finding.clone()),
                Origin::Earlier => {
                    self.verdict.earlier.push(finding.clone());
                    continue;
                }
            }
            if self.course(finding) == Course::Lasting || self.lacks_access(finding) {
                self.verdict.lasting.insert(format!("{:?}", finding.key()));
            }
        }
    }

    fn course(&self, finding: &Finding) -> Course {
        course::of(finding, &self.now.observation)
    }

    /// Whether the API has never responded, although the control plane nodes find their API servers ready. The cause is then
    /// the workstation's route or kubeconfig.
    fn lacks_access(&self, finding: &Finding) -> bool {
        let planes = self.now.cluster.iter().flat_map(|it| it.with_role(RoleName::ControlPlane));
        let mut reports = planes.filter_map(|it| self.now.observation.report(it.name.as_str())).peekable();
        finding.reason == Reason::ApiUnavailable
            && !self.before.has_reached_api
            && reports.peek().is_some()
            && reports.all(|it| it.agent == Some(State::Done) && it.faults.is_empty())
    }

    fn origin(&self, finding: &Finding) -> Origin {
        let (node, expectation) = (finding.node.as_deref(), self.expectation);
        if expectation.findings == Findings::All || self.contradicts_expectation(finding) {
            return Origin::Unmet;
        }
        let is_allowed =
            node.is_some_and(|it| expectation.allowed.contains(&(finding.reason, it.to_owned())));
        if expectation.findings == Findings::None || is_allowed || self.follows_from_earlier(finding) {
            return Origin::Earlier;
        }
        let is_disruption = self.course(finding) == Course::Disruption;
        let is_caused = if self.is_disrupted(node)
            && (is_disruption || finding.reason == Reason::NodeCordoned)
        {
            true
        } else if self.before.had(finding) {
            is_disruption && self.followed_from_outage(finding)
        } else if self.was_visible(finding) {
            !course::comes_with_time(finding.reason)
        } else {
            let is_listed = node.is_none_or(|name| self.now.cluster.is_none_or(|it| it.node(name).is_some()));
            let is_affected =
                expectation.is_cluster_wide || node.is_some_and(|it| expectation.goal(it).is_some());
            (is_disruption && is_affected && is_listed)
                || (expectation.is_restore && finding.reason == Reason::VolumeLost)
        };
        if is_caused { Origin::Caused } else { Origin::Earlier }
    }

    fn contradicts_expectation(&self, finding: &Finding) -> bool {
        let goal = finding.node.as_deref().and_then(|it| self.expectation.goal(it));
        match finding.reason {
            Reason::ApiUnavailable => self.expectation.is_cluster_wide,
            Reason::ApiNotReady | Reason::WritesFailing => self.expectation.is_recovery,
            _ => goal.zip(course::failing_process(finding)).is_some_and(|(goal, it)| goal.needs(it)),
        }
    }

    /// Whether a resumed operation has been at work on this node, or in the cluster as a whole.
    fn is_disrupted(&self, node: Option<&str>) -> bool {
        self.before.disrupted.as_ref().is_some_and(|nodes| node.is_none_or(|it| nodes.contains(it)))
    }

    /// Whether a recovery must clear an earlier finding, because the outage of the control plane explains it. It explains
    /// no failing unit.
    fn followed_from_outage(&self, finding: &Finding) -> bool {
        let kind = course::fault_kind(finding, &self.now.observation);
        let is_unit = finding.subject.ends_with(".service") && !finding.subject.starts_with("etcd");
        self.expectation.is_recovery
            && (kind == Some(FaultKind::Etcd) || (!self.before.has_working_api() && !is_unit))
    }

    /// Whether the first observation would have shown the finding.
    fn was_visible(&self, finding: &Finding) -> bool {
        let node = finding.node.as_deref();
        let is_from_report = course::fault_kind(finding, &self.now.observation).is_some()
            || matches!(finding.reason, Reason::NodeUnreachable | Reason::NodeStarting);
        match node {
            Some(node) if is_from_report => self.before.reported.contains(node),
            _ => self.before.has_api && node.is_none_or(|it| !self.before.down.contains(it)),
        }
    }

    fn follows_from_earlier(&self, finding: &Finding) -> bool {
        let is_down = |name: &str| self.still_down.contains(name);
        if finding.node.as_deref().is_some_and(is_down) {
            return true;
        }
        let (has_no_network, has_down) = (self.now.lacks_pod_network, !self.still_down.is_empty());
        match finding.reason {
            Reason::NodeNotReady => self.lacks_pod_network(finding.node.as_deref().unwrap_or_default()),
            Reason::DnsUnavailable => {
                let pods = self.now.pods().iter().filter(|it| is_dns(it) && !it.is_over());
                has_no_network || (has_down && pods.filter_map(Pod::node).all(is_down))
            }
            // A pod may find no other node.
            Reason::PodUnhealthy | Reason::AddonUnavailable => {
                let of_workload = |pod: &&Pod| finding.subject.ends_with(runs::process_of(pod));
                let mut unready =
                    self.now.pods().iter().filter(of_workload).filter(|it| !it.is_available()).peekable();
                finding.node.is_none()
                    && (has_no_network
                        || (unready.peek().is_some() && unready.all(|it| self.has_no_node(it))))
            }
            Reason::EndpointUnreachable => self.now.cluster.is_some_and(|cluster| {
                let mut holders = cluster.vip_holders().peekable();
                holders.peek().is_some() && holders.all(|it| is_down(it.name.as_str()))
            }),
            _ => false,
        }
    }

    fn lacks_pod_network(&self, node: &str) -> bool {
        self.now.lacks_pod_network && self.now.node(node).is_some_and(waits_for_network)
    }

    /// Whether a pod cannot run because of a node that was down before.
    fn has_no_node(&self, pod: &Pod) -> bool {
        pod.node()
            .map_or(!self.still_down.is_empty() && pod.has_no_place(), |it| self.still_down.contains(it))
    }

    /// Adds what a node lacks, unless a finding on that node already holds up the operation, and names the cause.
    fn lacks(&mut self, node: &str, what: impl Into<String>, remedy: impl Into<String>) {
        let is_explained = |it: &Option<String>| it.as_deref() == Some(node);
        let Verdict { unmet, caused, .. } = &mut self.verdict;
        if !unmet.iter().any(|it| is_explained(&it.node)) && !caused.iter().any(|it| is_explained(&it.node)) {
            unmet.push(Unmet::on(node, what, remedy));
        }
    }

    /// Whether this workstation has no route to the node APIs, so that only the Kubernetes API shows the nodes.
    fn has_only_api(&self) -> bool {
        let observation = &self.now.observation;
        observation.api().is_some()
            && self.before.reported.is_empty()
            && observation.responses().next().is_none()
    }

    fn goal(&mut self, name: &str, goal: &Goal) {
        let (now, status) = (self.now, format!("run `kindling node status {name}`"));
        let boot_ids = self.before.boot_ids.get(name).zip(now.boot_id(name));
        let is_same_boot = boot_ids.is_some_and(|(before, now)| before == now);
        let needs_agent =
            goal.is_ready && (goal.runs_agent || !is_same_boot || !self.before.failed_agents.contains(name));
        match now.observation.reports.get(name) {
            Some(Err(_)) if now.not_migrated.contains(name) => return,
            Some(Err(error)) if !self.has_only_api() => {
                self.verdict.is_denied |= error.reason == Cause::Denied;
                return self.lacks(name, &error.cause, &error.remedy);
            }
            Some(result @ Ok(report)) if needs_agent && report.agent != Some(State::Done) => {
                let remedy = report.faults.first().map_or(&status, |it| &it.remedy);
                return self.lacks(name, reports::summary(result), remedy);
            }
            _ => {}
        }
        if goal.is_rebooted && is_same_boot {
            return self.lacks(name, "the node has not rebooted", status);
        }
        if now.observation.report(name).is_some_and(|it| it.facts.is_some()) {
            let is_new = |run: &Run| !run.id.is_empty() && !self.before.runs.contains(&run.key());
            let has_new = |process: &String| {
                let mut runs = now.runs.iter().filter(|it| it.node == name && it.process == *process);
                runs.find(|it| it.kind != Kind::Container).is_none_or(is_new)
            };
            if let Some(process) = goal.restarted.iter().find(|it| !has_new(it)) {
                return self.lacks(name, format!("{process} has not restarted"), status);
            }
        }
        let has_node = now.cluster.and_then(|it| it.node(name)).is_none_or(|it| it.role.runs_kubelet());
        if goal.is_ready && has_node && now.observation.api().is_some() && !self.lacks_pod_network(name) {
            match now.node(name) {
                None => self.lacks(name, "the Node is not registered", status),
                Some(node) if !node.is_ready() => {
                    let why = node.condition("Ready").and_then(|it| it.message.as_deref());
                    self.lacks(
                        name,
                        format!("the Node is not Ready: {}", why.unwrap_or("no reason reported")),
                        status,
                    );
                }
                Some(_) => {}
            }
        }
    }

    /// Waits for the processes that have started since the first observation, and for those that the operation needs.
    fn runs(&mut self) {
        for run in &self.now.runs {
            if self.still_down.contains(run.node.as_str()) {
                continue;
            }
            let goal = self.expectation.goal(&run.node);
            let is_restarted = goal.is_some_and(|it| it.restarted.contains(&run.process));
            let is_needed = goal.is_some_and(|it| it.needs(&run.process));
            let is_new = !self.before.runs.contains(&run.key()) || self.is_disrupted(Some(&run.node));
            let (is_awaited, secs) = match run.kind {
                // Without facts, nothing shows whether the status of a pod is still the snapshot's.
                Kind::Node if self.expectation.is_restore && self.has_claims(&run.node) => {
                    (goal.is_some(), MOUNT_SECS)
                }
                Kind::Node if goal.is_some_and(|it| !it.restarted.is_empty()) => {
                    (true, RESTARTED_STEADY_SECS)
                }
                Kind::Node => (goal.is_some(), run.steady_secs),
                Kind::Mount => (self.expectation.is_restore, run.steady_secs),
                _ if is_restarted && run.kind != Kind::Container && run.steady_secs > 0 => {
                    (true, run.steady_secs.max(RESTARTED_STEADY_SECS))
                }
                _ => (is_needed || (is_new && self.is_judged(run)), run.steady_secs),
            };
            if !is_awaited || self.sightings.has_lasted(run, secs) {
                continue;
            }
            if is_restarted && run.has_crashed && run.kind == Kind::Unit {
                self.verdict.lasting.insert(format!("{} {}", run.node, run.process));
            }
            let (what, remedy) = describe(run, secs);
            self.lacks(&run.node, what, remedy);
        }
    }

    fn has_claims(&self, node: &str) -> bool {
        self.now.pods().iter().any(|it| it.claims() > 0 && it.node() == Some(node))
    }

    /// Whether a process that the operation does not need can hold it up.
    fn is_judged(&self, run: &Run) -> bool {
        let node = Some(run.node.as_str());
        let was_visible = match run.kind {
            Kind::Container => self.before.has_api,
            _ => self.before.reported.contains(&run.node),
        };
        let is_affected = self.expectation.is_cluster_wide || self.expectation.goal(&run.node).is_some();
        let followed_from_outage =
            self.expectation.is_recovery && !self.before.has_working_api() && run.kind != Kind::Unit;
        let has_no_network = run.kind == Kind::Container && self.lacks_pod_network(&run.node);
        self.expectation.findings != Findings::None
            && (was_visible || is_affected)
            && (run.is_up || !has_no_network)
            && (!self.before.was_failing(node, &run.process)
                || self.is_disrupted(node)
                || followed_from_outage)
    }

    fn outdated(&mut self) {
        let (before, expectation) = (self.before, self.expectation);
        let powered_on = |name: &str| expectation.goal(name)?.powered_on;
        let is_excused = |pod: &Pod| {
            let was_failing = before.was_failing(pod.node(), runs::process_of(pod));
            self.now.lacks_pod_network
                || self.has_no_node(pod)
                || (was_failing && !self.is_disrupted(pod.node()))
        };
        let mut outdated = evidence::nodes(self.now, powered_on, expectation.is_restore);
        if expectation.findings != Findings::None && (before.has_api || expectation.is_cluster_wide) {
            outdated.extend(evidence::workloads(self.now, is_excused));
        }
        for evidence::Outdated { key, unmet } in outdated {
            let node = unmet.node.as_deref();
            let is_own = node.is_some_and(|it| expectation.goal(it).is_some()) || self.is_disrupted(node);
            let is_earlier =
                before.outdated.contains(&key) || !(before.has_api || expectation.is_cluster_wide);
            match node {
                _ if is_earlier && !is_own => {}
                Some(node) if self.still_down.contains(node) => {}
                Some(node) => self.lacks(node, unmet.what.clone(), unmet.remedy.clone()),
                None => self.verdict.unmet.push(unmet),
            }
        }
    }

    fn unchecked(&mut self) {
        let observation = &self.now.observation;
        let unchecked = [
            (observation.api.is_none(), "the Kubernetes API, because there is no kubeconfig"),
            (
                matches!(observation.api, Some(Err(_))) && self.verdict.is_done(),
                "the Nodes and pods, because the Kubernetes API is unavailable",
            ),
            (
                observation.responses().next().is_none() && self.verdict.is_done(),
                "the nodes' services and disks, because this workstation has no access to their node API",
            ),
        ];
        self.verdict.unchecked.extend(unchecked.iter().filter(|(is, _)| *is).map(|(_, it)| it.to_string()));
    }
}

/// Returns what is awaited of a run, and the remedy if that does not happen.
fn describe(run: &Run, secs: u64) -> (String, String) {
    let Run { node, process, .. } = run;
    let remedy = match run.kind {
        Kind::Unit => format!("run `kindling node logs {node} --unit {process}`"),
        Kind::StaticPod => format!("run `kindling node logs {node} --container {process}`"),
        Kind::Node => format!("run `kindling node status {node}`"),
        Kind::Container | Kind::Mount => {
            format!("run `kubectl get pods -A --field-selector spec.nodeName={node}`")
        }
    };
    let what = match run.kind {
        Kind::Node => format!("the node has not been free of faults for {secs} s yet"),
        Kind::Mount => format!("pod {process} has not mounted its volumes yet"),
        _ if !run.is_up => format!("{process} is not ready"),
        _ if run.has_crashed => format!("{process} has crashed, and has not stayed up for {secs} s since"),
        _ => format!("{process} has not stayed up for {secs} s yet"),
    };
    (what, remedy)
}
