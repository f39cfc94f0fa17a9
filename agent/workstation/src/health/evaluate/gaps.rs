//! Reports the queries that have failed. What could not be observed is not known to be healthy.

use super::Evaluator;
use crate::client::node_api::Cause;
use crate::health::observation::ByNode;
use crate::health::{ApiFailure, Finding, Part, Reason};

fn describe(part: Part) -> &'static str {
    match part {
        Part::Clock => "the API server's clock",
        Part::Readiness => "the API server's readiness",
        Part::Leases => "the Nodes' Leases",
        Part::OtherPods => "the pods outside the system namespaces",
        Part::Events => "the pods' events",
        Part::Volumes => "the PersistentVolumes",
        Part::Setup => "the record of add-ons and manifests",
        Part::PodNetwork => "the pod network",
        Part::NetworkPolicies => "the NetworkPolicies",
        Part::Tokens => "the bootstrap tokens",
        Part::ServingRequests => "the requests for serving certificates",
        Part::Kubelets => "the kubelets' certificates",
        Part::Database => "the size of the etcd database",
    }
}

impl Evaluator<'_> {
    pub(super) fn api_failure(&mut self) {
        let Some(Err(ApiFailure { cause, status, remedy })) = &self.observed.api else { return };
        let remedy = remedy.as_deref().unwrap_or(match status {
            Some(401) => {
                "the API server does not accept the kubeconfig's certificate: get a current kubeconfig from `kindling kubeconfig` or `kindling operator add`"
            }
            Some(403) => {
                "the kubeconfig's user lacks this permission: `kindling operator list` shows its state, and `kindling operator add NAME --role viewer --cluster-role view` grants what this command needs"
            }
            _ if self.observed.responses().next().is_some() => {
                "the Kubernetes API is unavailable: fix the faults that the nodes report. If there are none, check the kubeconfig's server, and this workstation's route to it"
            }
            _ => "check the node consoles: neither the endpoint nor any control plane node responds to this workstation",
        });
        self.find(Reason::ApiUnavailable, "API", cause, remedy);
    }

    pub(super) fn gaps(&mut self) {
        let (forbidden, failed): (Vec<_>, Vec<_>) = self.api.gaps.iter().partition(|(_, it)| it.is_forbidden);
        if !forbidden.is_empty() {
            let parts = Vec::from_iter(forbidden.iter().map(|(part, _)| describe(**part)));
            self.notes.push(format!(
                "not checked, because this kubeconfig lacks the permission: {}",
                parts.join(", ")
            ));
        }
        for (part, gap) in failed {
            let what = format!("cannot check {}: {}", describe(*part), gap.cause);
            let remedy = "repeat the command. If the error persists, run `kindling etcd status` and `kindling node logs --role control-plane --container kube-apiserver`";
            self.add(Finding::new(Reason::NotObserved, "API", what, remedy).with_subject(describe(*part)));
        }
        self.failed_views("its ledger", &self.observed.ledgers);
        self.failed_views("its snapshots", &self.observed.snapshots);
    }

    fn failed_views<T>(&mut self, subject: &str, results: &ByNode<T>) {
        for (node, error) in results.iter().filter_map(|(node, it)| Some((node, it.as_ref().err()?))) {
            let what = format!("cannot check {subject}: {}", error.cause);
            if matches!(error.reason, Cause::Unsupported | Cause::Denied) {
                self.notes.push(format!("{node}: {what}"));
            } else {
                self.add(
                    Finding::of_node(Reason::NotObserved, node, what, &error.remedy).with_subject(subject),
                );
            }
        }
    }
}
