//! Checks the expiry of certificates and bootstrap tokens.

use std::collections::BTreeMap;

use time::OffsetDateTime;

use super::Evaluator;
use crate::health::status::CertificateRow;
use crate::health::{Finding, Part, Reason, Refusal};

/// A certificate that expires within this many days is a finding.
const EXPIRY_WARNING_DAYS: i64 = 30;
/// The controller approves a request within seconds.
const MAX_PENDING_TIME: time::Duration = time::Duration::minutes(5);

impl Evaluator<'_> {
    fn certificate(
        &mut self,
        about: &str,
        node: Option<&str>,
        ends: OffsetDateTime,
        remedy: &str,
    ) -> CertificateRow {
        let days = (ends - self.observed.now).whole_days();
        if ends <= self.observed.now {
            let what = format!("certificate expired on {}", ends.date());
            self.add(Finding::new(Reason::CertificateExpired, about, what, remedy).on(node));
        } else if days < EXPIRY_WARNING_DAYS {
            let what = format!("certificate expires in {days} days");
            self.add(Finding::new(Reason::CertificateExpiresSoon, about, what, remedy).on(node));
        }
        CertificateRow { what: about.to_owned(), ends: ends.date().to_string(), days }
    }

    pub(super) fn certificates(&mut self) -> Vec<CertificateRow> {
        let mut rows = self.api_servers();
        rows.extend(self.kubelets());
        if let Some(ends) = self.api.admin {
            let remedy =
                "run `kindling secrets renew`. For a colleague's kubeconfig, repeat `kindling operator add`";
            rows.push(self.certificate("this kubeconfig", None, ends, remedy));
        }
        if let Some(ends) = self.api.ca {
            rows.push(self.certificate("the cluster's CA", None, ends, model::pki::renew::CA_REMEDY));
        }
        rows.sort_by_key(|row| row.days);
        rows
    }

    fn api_servers(&mut self) -> Vec<CertificateRow> {
        let (mut rows, mut unreachable) = (Vec::new(), Vec::new());
        for plane in &self.api.planes {
            let node = plane.node.as_str();
            let about = format!("API server of {node}");
            match &plane.certificate {
                Ok(certificate) => {
                    let remedy = format!(
                        "run `kindling node renew-certs {node}` to renew the certificate now, or `kindling node certs {node}` to see what renews it"
                    );
                    rows.push(self.certificate(&about, Some(node), certificate.ends, &remedy));
                }
                Err(Refusal::Ended(ends)) => {
                    let remedy = format!(
                        "run `kindling node restart kindling {node}`, or reboot that node, to renew its expired certificates"
                    );
                    rows.push(self.certificate(&about, Some(node), *ends, &remedy));
                }
                Err(Refusal::Bad(error)) => {
                    let what = format!("invalid certificate: {error}");
                    let remedy = format!(
                        "check that the node belongs to this cluster: a certificate from a different CA indicates another cluster; `kindling node certs {node}` lists the node's certificates"
                    );
                    self.add(Finding::new(Reason::CertificateInvalid, &about, what, remedy).on(node));
                }
                // The Node, its pods and its report show whether the server is down.
                Err(Refusal::Unreachable(_)) => unreachable.push(node),
            }
        }
        if !unreachable.is_empty() {
            self.notes.push(format!(
                "the API servers on {} are not directly reachable from this workstation: their certificate expiry dates are unknown",
                unreachable.join(", ")
            ));
        }
        if self.observed.route.is_forwarded {
            self.notes.push(
                "connected through a forwarded local port: the VIP owner and the expiry dates of the API server certificates are unknown".into(),
            );
        }
        rows
    }

    /// Returns the certificate that expires first, and each that expires soon. If a kubelet fails to renew its
    /// certificate, its Node stays Ready until the last day.
    fn kubelets(&mut self) -> Vec<CertificateRow> {
        let reported = self.observed.responses().filter_map(|(node, status)| {
            let seconds = status.facts.as_ref()?.kubelet_certificate_expiry?;
            Some((OffsetDateTime::from_unix_timestamp(seconds.try_into().ok()?).ok()?, node))
        });
        let queried = self.api.kubelets.iter().filter_map(|(node, ends)| Some(((*ends)?, node.as_str())));
        let mut known = Vec::from_iter(reported.chain(queried));
        known.sort();
        let unknown =
            self.api.kubelets.iter().filter(|(_, ends)| ends.is_none()).map(|(node, _)| node.clone());
        let unknown = Vec::from_iter(unknown);
        if !unknown.is_empty() {
            self.notes.push(format!(
                "the certificate expiry dates of these kubelets are unknown because they returned no metrics: {}",
                model::text::output::short_list(&unknown)
            ));
        }
        let due =
            known.partition_point(|(ends, _)| (*ends - self.observed.now).whole_days() < EXPIRY_WARNING_DAYS);
        let row = |(ends, node): (OffsetDateTime, &str)| {
            let remedy = format!(
                "run `kubectl get csr` and `kindling node logs {node} --unit kubelet` to see why the kubelet has not rotated its certificate through kube-controller-manager"
            );
            self.certificate(&format!("kubelet of {node}"), Some(node), ends, &remedy)
        };
        known.into_iter().take(due.max(1)).map(row).collect()
    }

    /// Finds the kubelets whose newest request for a serving certificate has not been approved.
    pub(super) fn serving_certificates(&mut self) {
        let mut requests = Vec::from_iter(&self.api.serving_requests);
        requests.sort_by_key(|it| (it.created, !it.is_issued));
        for (node, newest) in BTreeMap::from_iter(requests.into_iter().map(|it| (it.node.as_str(), it))) {
            if self.live.contains_key(node)
                && !newest.is_issued
                && self.api_time() - newest.created > MAX_PENDING_TIME
            {
                self.find_on(
                    Reason::ServingCertificatePending,
                    node,
                    "the kubelet's request for a serving certificate has not been approved; `kubectl logs` and `kubectl exec` depend on it",
                    "list the node with its address in the cluster file, and run `kindling apply`",
                );
            }
        }
    }

    pub(super) fn tokens(&mut self) {
        if self.observed.api().is_none() || self.api.gaps.contains_key(&Part::Tokens) {
            return;
        }
        let valid = self.api.tokens.iter().filter(|t| t.ends.is_none_or(|e| e > self.observed.now));
        // Longest-lived last.
        let best =
            valid.max_by_key(|t| t.ends.unwrap_or(OffsetDateTime::UNIX_EPOCH + time::Duration::days(36_500)));
        self.notes.push(match best {
            Some(token) => match token.ends {
                Some(ends) => format!("bootstrap token {} expires in {} h", token.id, (ends - self.observed.now).whole_hours()),
                None => format!("bootstrap token {} never expires: after all nodes have joined, run `kubectl -n kube-system delete secret bootstrap-token-{}`", token.id, token.id),
            },
            None => "no valid bootstrap token exists: `kindling deploy` and `kindling render --node NAME` create one for a new node".into(),
        });
    }
}
