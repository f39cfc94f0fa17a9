//! Turns the observations into the cluster's status, with a remedy for each finding.

use time::OffsetDateTime;

use super::finding::Reason;
use super::{
    CertificateRow, ClusterStatus, DnsRow, EtcdRow, Finding, Health, NodeRow, Observations, PlaneRow,
    Refusal, VipRow,
};
use host::api::cluster_configuration::ClusterConfiguration;
use host::api::dns::Dns;
use host::api::objects::{Node, PRESSURES, Pod, Taint};
use model::image::{ROOT_ANNOTATION, VERSION_LABEL};
use model::role::components::Component;

/// The days before a certificate's end from which on it is a finding.
pub(super) const EXPIRY_WARNING_DAYS: i64 = 30;
/// The static pods of a control plane node. etcd's is missing if etcd is external.
const COMPONENTS: [&str; 4] = [
    Component::ApiServer.name(),
    Component::ControllerManager.name(),
    Component::Scheduler.name(),
    Component::Etcd.name(),
];

pub(super) struct Evaluator<'a> {
    pub(super) observed: &'a Observations,
    findings: Vec<Finding>,
    pub(super) notes: Vec<String>,
}

pub fn evaluate(observed: &Observations) -> ClusterStatus {
    let mut evaluate = Evaluator { observed, findings: Vec::new(), notes: Vec::new() };
    evaluate.endpoint();
    let nodes = evaluate.nodes();
    let control_planes = evaluate.control_planes();
    let external_etcd = evaluate.external_etcd();
    let dns = evaluate.dns();
    evaluate.pods(&dns);
    evaluate.pod_network();
    evaluate.writes();
    evaluate.snapshots();
    evaluate.versions();
    evaluate.images(&nodes);
    let certificates = evaluate.certificates();
    evaluate.tokens();
    let vip = evaluate.vip();
    ClusterStatus {
        drift: None,
        migration: None,
        version: 1,
        server: observed.server.clone(),
        state: if evaluate.findings.is_empty() { Health::Healthy } else { Health::Unhealthy },
        well: evaluate.findings.is_empty(),
        kubernetes: observed.version.clone(),
        nodes,
        control_planes,
        external_etcd,
        vip,
        dns,
        certificates,
        findings: evaluate.findings,
        notes: evaluate.notes,
    }
}

pub(super) fn is_dns(pod: &Pod) -> bool {
    pod.metadata.is_labelled("k8s-app", "kube-dns")
}

impl<'a> Evaluator<'a> {
    pub(super) fn find(
        &mut self,
        reason: Reason,
        about: &str,
        what: impl Into<String>,
        remedy: impl Into<String>,
    ) {
        self.findings.push(Finding {
            reason,
            about: about.to_owned(),
            what: what.into(),
            remedy: remedy.into(),
        });
    }

    pub(super) fn ready(&self, node: &str) -> bool {
        self.observed.nodes.iter().any(|n| n.name() == node && n.is_ready())
    }

    fn endpoint(&mut self) {
        if let Some(error) = &self.observed.endpoint_error {
            let remedy = match self.observed.moved_vip {
                Some(vip) => format!("the kubeconfig does not use the cluster file's VIP: run `kindling render` for a new seeds/admin.conf, or change the address in the kubeconfig's `server` to {vip}"),
                None => "run `kindling node network` to find the node that owns the VIP, then `kindling node services NODE` to check keepalived, the proxy and kindling-watcher. If another operator has moved the VIP, get the current cluster file instead".into(),
            };
            self.find(
                Reason::EndpointUnreachable,
                "endpoint",
                format!(
                    "the endpoint is not responding, but the API server at {} is: {error}",
                    self.observed.server
                ),
                remedy,
            );
        }
        match &self.observed.readyz {
            Ok(text) => {
                let failed = text.lines().filter_map(|l| l.strip_prefix("[-]"));
                let failed: Vec<&str> = failed.collect();
                if !failed.is_empty() {
                    self.find(Reason::ApiNotReady, "API", format!("not ready: {}", failed.join("; ")), "check the API server log with `kindling node logs NODE --container kube-apiserver`");
                }
            }
            Err(error) => self.find(
                Reason::ApiNotReady,
                "API",
                format!("not ready: {error}"),
                "run `kindling etcd status` and `kindling node logs NODE --container kube-apiserver`: without etcd quorum, all writes fail",
            ),
        }
    }

    fn nodes(&mut self) -> Vec<NodeRow> {
        let mut rows = Vec::new();
        for node in &self.observed.nodes {
            let message = |kind: &str| node.condition(kind).and_then(|found| found.message.as_deref());
            let taint = |taint: &Taint| {
                let value = taint.value.as_ref().map(|value| format!("={value}")).unwrap_or_default();
                format!("{}{value}:{}", taint.key, taint.effect)
            };
            let row = NodeRow {
                name: node.name().to_owned(),
                roles: node.roles().map(str::to_owned).collect(),
                ready: node.is_ready(),
                version: node.status.node_info.kubelet_version.clone(),
                taints: node.spec.taints.iter().map(taint).collect(),
                pressure: PRESSURES.into_iter().filter(|p| node.is(p)).map(str::to_owned).collect(),
                image: node.metadata.labels.get(VERSION_LABEL).cloned(),
                root_hash: node.metadata.annotations.get(ROOT_ANNOTATION).cloned(),
            };
            if !row.ready {
                let why = message("Ready").unwrap_or("no reason reported");
                self.find(
                    Reason::NodeNotReady,
                    &row.name,
                    format!("the Node is not Ready: {why}"),
                    format!(
                        "check that the node is powered on, then run `kindling node status {0}` and `kindling node logs {0} --unit kubelet`. If the node is permanently lost, boot a replacement with a seed from `kindling render --node {0}`, or run `kindling node remove {0} --gone`",
                        row.name
                    ),
                );
            } else {
                for pressure in &row.pressure {
                    let why = message(pressure).unwrap_or_default();
                    self.find(Reason::NodePressure, &row.name, format!("{pressure}: {why}"), match pressure.as_str() {
                        "DiskPressure" => "give the node a larger disk, then reboot the node to grow /var; `kindling node disk` shows the disk usage",
                        "NetworkUnavailable" => "check the network add-on (CNI) pods in kube-system",
                        _ => "give the node more resources, or move pods to other nodes; `kubectl top pods -A` shows the largest consumers",
                    });
                }
            }
            if node.spec.unschedulable {
                self.find(
                    Reason::NodeCordoned,
                    &row.name,
                    "cordoned: no new pods are scheduled on this node",
                    format!("when maintenance is finished, run `kubectl uncordon {}`", row.name),
                );
            }
            rows.push(row);
        }
        for expected in &self.observed.expected {
            if !rows.iter().any(|r| r.name == expected.name) {
                self.find(
                    Reason::NodeNotRegistered,
                    &expected.name,
                    "listed in the cluster file, but not registered as a Node",
                    format!("run `kindling node status {}`; if the node does not respond, check the node's console", expected.name),
                );
            }
        }
        rows
    }

    pub(super) fn is_external(&self) -> bool {
        let config = self.observed.kubeadm.as_ref().and_then(ClusterConfiguration::of);
        config.is_some_and(|config| config.has_external_etcd())
    }

    fn control_planes(&mut self) -> Vec<PlaneRow> {
        let nodes: Vec<&Node> = self.observed.nodes.iter().filter(|n| n.is_control_plane()).collect();
        let external = self.is_external();
        let mut rows = Vec::new();
        let mut etcd_well = 0;
        let words = |fault: Option<String>| fault.unwrap_or_else(|| "ok".into());
        for node in &nodes {
            let node = node.name();
            let [apiserver, controller_manager, scheduler] =
                [Component::ApiServer, Component::ControllerManager, Component::Scheduler]
                    .map(|component| words(self.component(component, node)));
            let etcd = (!external).then(|| self.component(Component::Etcd, node));
            etcd_well += usize::from(etcd == Some(None));
            let etcd = etcd.map(words);
            rows.push(PlaneRow { node: node.to_owned(), apiserver, controller_manager, scheduler, etcd });
        }
        let members = nodes.len();
        if !external && members > 2 && etcd_well < members && etcd_well * 2 > members {
            let spare = etcd_well - (members / 2 + 1);
            self.notes.push(format!(
                "etcd: {etcd_well} of {members} members are healthy, so quorum tolerates {} more member failure(s)",
                if spare == 0 { "no".to_owned() } else { spare.to_string() }
            ));
        }
        rows
    }

    /// Checks a static pod of a control plane node, and returns what is wrong with it.
    fn component(&mut self, component: Component, node: &str) -> Option<String> {
        if !self.ready(node) {
            return Some("node not ready".to_owned());
        }
        let label = component.name();
        let mut pods = self.observed.pods.iter();
        let pod = pods.find(|pod| pod.node() == Some(node) && pod.metadata.is_labelled("component", label));
        let fault = pod.map_or_else(|| Some("missing".to_owned()), Pod::fault)?;
        let remedy = if pod.is_some_and(Pod::runs) {
            format!(
                "wait a minute for the container to become ready; if it does not, run `kindling node logs {node} --container {component}`"
            )
        } else {
            format!(
                "run `kubectl -n kube-system describe pod {component}-{node}`, `kindling node logs {node} --container {component}` and `kindling node logs {node} --unit kubelet`"
            )
        };
        self.find(Reason::ComponentUnhealthy, &format!("{component} on {node}"), fault.clone(), remedy);
        Some(fault)
    }

    fn external_etcd(&mut self) -> Vec<EtcdRow> {
        let mut rows = Vec::new();
        let members = &self.observed.external_etcd;
        // From another network no member can be reached, which is no fault of theirs.
        let unreachable = members.iter().all(|m| m.error.is_some());
        if unreachable && !members.is_empty() {
            self.notes.push("the external etcd members are unreachable from this workstation; the API server's own etcd health check is included in this report".into());
        }
        for member in members {
            let state = match &member.error {
                None => "listens".to_owned(),
                Some(_) if unreachable => "not known".to_owned(),
                Some(error) => {
                    self.find(
                        Reason::EtcdUnreachable,
                        &member.name,
                        format!("cannot connect to etcd: {error}"),
                        format!("check that the host is powered on, then run `kindling node status {0}` and `kindling node logs {0} --unit etcd`", member.name),
                    );
                    error.clone()
                }
            };
            rows.push(EtcdRow { name: member.name.clone(), state });
        }
        rows
    }

    /// Checks the pods in kube-system. The control plane and cluster DNS have separate checks, and a node that is not
    /// Ready is already a finding.
    fn pods(&mut self, dns: &DnsRow) {
        for pod in &self.observed.pods {
            let component = pod.metadata.labels.get("component").map(String::as_str).unwrap_or_default();
            let node = pod.node().unwrap_or_default();
            let mut planes = self.observed.nodes.iter().filter(|node| node.is_control_plane());
            let of_plane = COMPONENTS.contains(&component) && planes.any(|plane| plane.name() == node);
            if of_plane
                || (dns.state != Dns::Available && is_dns(pod))
                || (!node.is_empty() && !self.ready(node))
                || pod.metadata.deletion_timestamp.is_some()
            {
                continue;
            }
            if let Some(why) = pod.fault() {
                let at = if node.is_empty() { String::new() } else { format!(" on {node}") };
                let pod = pod.name();
                self.find(
                    Reason::PodUnhealthy,
                    &format!("pod {pod}{at}"),
                    why,
                    format!("run `kubectl -n kube-system describe pod {pod}`"),
                );
            }
        }
    }

    pub(super) fn certificate(&mut self, what: &str, ends: OffsetDateTime, remedy: &str) -> CertificateRow {
        let days = (ends - self.observed.now).whole_days();
        if ends <= self.observed.now {
            self.find(
                Reason::CertificateExpired,
                what,
                format!("certificate expired on {}", ends.date()),
                remedy,
            );
        } else if days < EXPIRY_WARNING_DAYS {
            self.find(
                Reason::CertificateExpiresSoon,
                what,
                format!("certificate expires in {days} days"),
                remedy,
            );
        }
        CertificateRow { what: what.to_owned(), ends: ends.date().to_string(), days }
    }

    fn certificates(&mut self) -> Vec<CertificateRow> {
        let mut rows = Vec::new();
        let mut unreachable = Vec::new();
        for plane in &self.observed.planes {
            let what = format!("API server of {}", plane.node);
            match &plane.certificate {
                Ok(certificate) => rows.push(self.certificate(
                    &what,
                    certificate.ends,
                    &format!("run `kindling node renew-certs {0}` to renew the certificate now, or `kindling node certs {0}` to see what renews it", plane.node),
                )),
                Err(Refusal::Ended(ends)) => rows.push(self.certificate(
                    &what,
                    *ends,
                    &format!("run `kindling node restart kindling {}`, or reboot that node, to renew its expired certificates", plane.node),
                )),
                Err(Refusal::Bad(error)) => self.find(
                    Reason::CertificateInvalid,
                    &what,
                    format!("invalid certificate: {error}"),
                    format!("check that the node belongs to this cluster: a certificate from a different CA indicates another cluster; `kindling node certs {}` lists the node's certificates", plane.node),
                ),
                // A Node that is not Ready is a finding already.
                Err(Refusal::Unreachable(_)) => unreachable.push(plane.node.as_str()),
            }
        }
        if !unreachable.is_empty() {
            self.notes.push(format!(
                "the API servers on {} are not directly reachable from this workstation: their certificate expiry dates are unknown",
                unreachable.join(", ")
            ));
        }
        if self.observed.forwarded {
            self.notes.push(
                "connected through a forwarded local port: the VIP owner and the expiry dates of the API server certificates are unknown".into(),
            );
        }
        rows.extend(self.kubelets());
        if let Some(ends) = self.observed.admin {
            rows.push(self.certificate("this kubeconfig", ends, "run `kindling secrets renew`"));
        }
        if let Some(ends) = self.observed.ca {
            rows.push(self.certificate("the cluster's CA", ends, model::pki::renew::CA_REMEDY));
        }
        rows.sort_by_key(|r| r.days);
        rows
    }

    fn tokens(&mut self) {
        let valid = self.observed.tokens.iter().filter(|t| t.ends.is_none_or(|e| e > self.observed.now));
        // Longest-lived last.
        let best =
            valid.max_by_key(|t| t.ends.unwrap_or(OffsetDateTime::UNIX_EPOCH + time::Duration::days(36_500)));
        self.notes.push(match best {
            Some(token) => match token.ends {
                Some(ends) => format!("bootstrap token {} expires in {} h", token.id, (ends - self.observed.now).whole_hours()),
                None => format!("bootstrap token {} never expires: after all nodes have joined, run `kubectl -n kube-system delete secret bootstrap-token-{}`", token.id, token.id),
            },
            None => "no valid bootstrap token exists: `kindling render --node NAME` creates a token when you add a node".into(),
        });
    }

    fn vip(&mut self) -> Option<VipRow> {
        let vip = self.observed.vip.as_ref()?;
        Some(match &vip.holder {
            Ok((holder, how)) => {
                VipRow { address: vip.address.clone(), holder: Some(holder.clone()), how: (*how).to_owned() }
            }
            Err(why) => VipRow { address: vip.address.clone(), holder: None, how: why.clone() },
        })
    }
}
