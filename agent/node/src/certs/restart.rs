//! Restarts this node's control plane components so that they load their new certificates.
//!
//! etcd restarts first, then the API server, then the other components. Each restart waits until the previous component
//! responds to a direct health request. Waiting for the pod to be Ready would be slower, because kubeadm's manifests
//! delay the first startup probe by 10 to 20 s. Pod readiness is checked once, after the last restart.

use std::time::Duration;

use crate::system::static_pods;
use host::api::admin_client::{AdminClient, administrator};
use host::api::etcd::Etcd;
use host::api::lease::Lock;
use host::api::paths::{KUBE_SYSTEM, READYZ};
use host::api::read::Reader;
use host::error::StepError;
use host::kube::Server;
use host::retry::{Attempt, Reason, RetryPolicy, wait};
use host::{Host, exists};
use model::paths::ETCD_MANIFEST;
use model::ports::API_SERVER;
use model::role::components::Component;
use model::role::{ControlPlaneRole, NodeSpec};

const ETCD: &str = Component::Etcd.name();
const API: &str = Component::ApiServer.name();
/// The control plane components that are clients of the API server. They do not depend on each other, so they are
/// restarted together.
const CLIENTS: [&str; 2] = [Component::ControllerManager.name(), Component::Scheduler.name()];
/// How long a control plane container may take to exit before it is killed. The value is the kubelet's default.
const STOP_GRACE_PERIOD: Duration = Duration::from_secs(30);

/// A function that returns the container IDs of one control plane component, given the component's name.
type Containers = fn(&dyn Host, &str) -> Result<Vec<String>, StepError>;

pub struct Restart<'a> {
    pub host: &'a dyn Host,
    pub spec: &'a NodeSpec,
    pub role: &'a ControlPlaneRole,
    pub client: &'a AdminClient<'a>,
    pub lock: &'a Lock<'a>,
}

impl Restart<'_> {
    /// Restarts this node's control plane components, and waits until all their pods are Ready.
    ///
    /// The order is etcd, then the API server, then the controller manager and scheduler. Each restart waits until
    /// the previous component responds again.
    ///
    /// To restart a component, this function stops its container, and the kubelet starts a new container. Editing the
    /// static pod manifest would also cause a restart. However, `kubeadm upgrade` would later restart the component
    /// again, because the manifest would differ from the manifest that kubeadm generates.
    pub fn run(&self, waiting: &mut dyn FnMut(&str)) -> Result<(), StepError> {
        let own = self.spec.address();
        let mut components = vec![API, CLIENTS[0], CLIENTS[1]];
        // With external etcd, this node has no etcd pod.
        let has_etcd = exists(self.host, ETCD_MANIFEST)?;
        if has_etcd {
            components.push(ETCD);
        }
        // Include exited containers: the API shows an exited container until the kubelet reports its replacement.
        let old = self.list(&components, static_pods::all_containers)?;
        if has_etcd {
            let etcd = Etcd::of_control_plane(self.host, self.role)?;
            self.stop(&[ETCD], &old, waiting)?;
            self.wait(waiting, || {
                etcd.answers(own).map_err(|error| format!("etcd is starting: {error}").into())
            })?;
        }
        let credentials = administrator(self.host, self.spec, self.role)?;
        let server = Server::at(&self.spec.ca, own, API_SERVER);
        self.stop(&[API], &old, waiting)?;
        self.wait(waiting, || {
            let response = self.host.get(&server, &credentials, READYZ, Duration::from_secs(5));
            response
                .map(|_| ())
                .map_err(|error| format!("this node's API server is not ready: {error}").into())
        })?;
        self.stop(&CLIENTS, &old, waiting)?;
        self.wait(waiting, || components.iter().try_for_each(|component| self.is_ready(component, &old)))
    }

    /// Returns the container IDs of all `components` in one list. `of` is the function that looks up the IDs of one
    /// component. Fails if any lookup fails.
    fn list(&self, components: &[&str], of: Containers) -> Result<Vec<String>, StepError> {
        let lists = components.iter().map(|component| of(self.host, component));
        Ok(lists.collect::<Result<Vec<_>, _>>()?.concat())
    }

    /// Stops the containers of `components` that still use the old certificates. `old` lists the IDs of the
    /// containers that existed before the restart began.
    ///
    /// A container that is not in `old` is left running, because it has already loaded the new certificates. Stopping
    /// it would only trigger the kubelet's restart backoff. For example, the controller manager can have such a
    /// container, because it restarts automatically while the API server is down.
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
            waiting(&format!("restarting {} to load the new certificates", components.join(" and ")));
            self.lock.keep_while(&static_pods::stop_containers(&running, STOP_GRACE_PERIOD))?;
        }
        Ok(())
    }

    fn wait(
        &self,
        waiting: &mut dyn FnMut(&str),
        attempt: impl Fn() -> Result<(), Reason>,
    ) -> Result<(), StepError> {
        let deadline = RetryPolicy::seconds(self.spec.deadlines.kubeadm);
        wait(
            self.host,
            RetryPolicy { longest: Duration::from_secs(1), ..deadline },
            waiting,
            || self.lock.keep().map_or_else(Attempt::Never, |()| attempt().into()),
            &format!(
                "run `kindling node status {0}`, `kindling node containers {0}` and `kindling node logs {0} --unit kubelet` to find the cause",
                self.spec.name
            ),
        )
    }

    /// Checks that the component has restarted and that its pod is Ready. `old` lists the container IDs from before
    /// the restart.
    fn is_ready(&self, component: &str, old: &[String]) -> Result<(), Reason> {
        let pod = self.client.pod(KUBE_SYSTEM, &format!("{component}-{}", self.spec.name));
        let pod = pod.map_err(|error| format!("{component} is starting: {error}"))?;
        // The API shows the stopped container until the kubelet has reported the new one.
        let statuses = &pod.status.container_statuses;
        let container = statuses.first().and_then(|status| status.container_id.as_deref());
        match container.and_then(|id| id.split_once("://")) {
            Some((_, id)) if !old.iter().any(|stopped| stopped == id) => {}
            _ => return Err(format!("the kubelet has not restarted {component} yet").into()),
        }
        pod.fault().map_or(Ok(()), |why| Err(format!("{component} is not Ready: {why}").into()))
    }
}
