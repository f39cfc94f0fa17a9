//! Restarts the components of this control plane with their new certificates.
//!
//! A container that was stopped runs again within seconds, but its pod is Ready only after the first startup probe,
//! which kubeadm's manifests put off for 10 to 20 s. So etcd and the API server are asked directly, and the state of
//! the pods is read once, at the end.

use std::time::Duration;

use crate::system::static_pods;
use host::api::admin_client::{AdminClient, administrator};
use host::api::etcd::Etcd;
use host::api::lease::Lock;
use host::api::objects::Pod;
use host::api::read::Reader;
use host::error::StepError;
use host::kube::Server;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Host, exists};
use model::paths::{CERTS_BEFORE, ETCD_MANIFEST};
use model::ports::API_SERVER;
use model::role::components::Component;
use model::role::{ControlPlaneRole, NodeSpec};

const ETCD: &str = Component::Etcd.name();
const API: &str = Component::ApiServer.name();
/// The components that need the API server, and not each other.
const CLIENTS: [&str; 2] = [Component::ControllerManager.name(), Component::Scheduler.name()];
/// The time that a component has to end before it is killed: the kubelet's own default.
const GRACE: Duration = Duration::from_secs(30);

/// Lists containers of one component.
type Containers = fn(&dyn Host, &str) -> Result<Vec<String>, StepError>;

pub struct Restart<'a> {
    pub host: &'a dyn Host,
    pub spec: &'a NodeSpec,
    pub role: &'a ControlPlaneRole,
    pub client: &'a AdminClient<'a>,
    pub lock: &'a Lock<'a>,
}

impl Restart<'_> {
    /// Stops the components' containers, each when those that it needs answer again, and waits until all pods are
    /// Ready. The manifests stay exactly as kubeadm wrote them: `kubeadm upgrade` restarts whatever differs from what
    /// it would write.
    pub fn run(&self, waiting: &mut dyn FnMut(&str)) -> Result<(), StepError> {
        let own = self.spec.address();
        let mut components = vec![API, CLIENTS[0], CLIENTS[1]];
        // kubeadm runs no etcd where etcd is external.
        let has_etcd = exists(self.host, ETCD_MANIFEST)?;
        if has_etcd {
            components.push(ETCD);
        }
        // With those that have ended: the API shows such a one until the kubelet has reported the next.
        let old = self.list(&components, static_pods::all_containers)?;
        if has_etcd {
            let etcd = Etcd::of_control_plane(self.host, self.role)?;
            self.stop(&[ETCD], &old, waiting)?;
            self.wait(waiting, || etcd.answers(own).map_err(|error| format!("etcd is starting: {error}")))?;
        }
        let credentials = administrator(self.host, self.spec, self.role)?;
        let server = Server::at(&self.spec.ca, own, API_SERVER);
        self.stop(&[API], &old, waiting)?;
        self.wait(waiting, || {
            let answer = self.host.get(&server, &credentials, "/readyz", Duration::from_secs(5));
            answer.map(|_| ()).map_err(|error| format!("this machine's API server is not ready: {error}"))
        })?;
        self.stop(&CLIENTS, &old, waiting)?;
        self.wait(waiting, || components.iter().try_for_each(|component| self.is_ready(component, &old)))
    }

    /// The containers of several components. An answer that is missing is an error, and no empty list.
    fn list(&self, components: &[&str], of: Containers) -> Result<Vec<String>, StepError> {
        let lists = components.iter().map(|component| of(self.host, component));
        Ok(lists.collect::<Result<Vec<_>, _>>()?.concat())
    }

    /// Stops the old containers of the components. One that ended by itself meanwhile, as a controller manager does
    /// when the API server is away, has the new certificates, and after a second end the kubelet would delay its start.
    fn stop(
        &self,
        components: &[&str],
        old: &[String],
        waiting: &mut dyn FnMut(&str),
    ) -> Result<(), StepError> {
        let mut running = self.list(components, static_pods::containers)?;
        running.retain(|container| old.contains(container));
        if !running.is_empty() {
            self.lock.check()?;
            waiting(&format!("starting {} again with the new certificates", components.join(" and ")));
            self.lock.keep_while(&static_pods::stop_containers(&running, GRACE))?;
        }
        Ok(())
    }

    fn wait(
        &self,
        waiting: &mut dyn FnMut(&str),
        attempt: impl Fn() -> Result<(), String>,
    ) -> Result<(), StepError> {
        let deadline = RetryPolicy::seconds(self.spec.deadlines.kubeadm);
        wait(
            self.host,
            RetryPolicy { longest: Duration::from_secs(1), ..deadline },
            waiting,
            || self.lock.keep().map_or_else(Attempt::Never, |()| attempt().into()),
            &format!(
                "`crictl ps -a`, `crictl logs` and `journalctl -u kubelet` say why; the files from before are in {CERTS_BEFORE}"
            ),
        )
    }

    /// Whether a component's pod is Ready with another container than before.
    fn is_ready(&self, component: &str, old: &[String]) -> Result<(), String> {
        let path = format!("/api/v1/namespaces/kube-system/pods/{component}-{}", self.spec.name);
        let pod: Pod =
            self.client.read(&path).map_err(|error| format!("{component} is starting: {error}"))?;
        // The API shows the stopped container until the kubelet has reported the new one.
        let statuses = &pod.status.container_statuses;
        let container = statuses.first().and_then(|status| status.container_id.as_deref());
        match container.and_then(|id| id.split_once("://")) {
            Some((_, id)) if !old.iter().any(|stopped| stopped == id) => {}
            _ => return Err(format!("the kubelet has not restarted {component} yet")),
        }
        pod.fault().map_or(Ok(()), |why| Err(format!("{component} is not Ready: {why}")))
    }
}
