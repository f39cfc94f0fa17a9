//! Checks the static pods of the control plane, and an external etcd.

use super::Evaluator;
use crate::health::status::{EtcdRow, PlaneRow};
use crate::health::{Finding, Reason};
use host::api::objects::{Node, Pod};
use host::api::paths::KUBE_SYSTEM;
use model::role::components::Component;

pub fn is_component(pod: &Pod, component: Component) -> bool {
    pod.namespace() == KUBE_SYSTEM && pod.metadata.is_labelled("component", component.name())
}

impl Evaluator<'_> {
    pub(super) fn control_planes(&mut self) -> Vec<PlaneRow> {
        let nodes: Vec<&Node> = self.api.nodes.iter().filter(|n| n.is_control_plane()).collect();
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
        let mut pods = self.api.pods.iter();
        let pod = pods.find(|pod| pod.node() == Some(node) && is_component(pod, component));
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
        let about = format!("{component} on {node}");
        self.add(Finding::new(Reason::ComponentUnhealthy, &about, &fault, remedy).on(node));
        Some(fault)
    }

    pub(super) fn external_etcd(&mut self) -> Vec<EtcdRow> {
        let mut rows = Vec::new();
        let members = &self.api.external_etcd;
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
                    self.find_on(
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
}
