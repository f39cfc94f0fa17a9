//! Restarts this node's control plane components so that they load their new certificates.
//!
//! A stopped container restarts within seconds, but its pod becomes Ready only after the first startup probe.
//! kubeadm's manifests delay that probe by 10 to 20 s. To avoid the delay, this module probes etcd and the API
//! server directly. It checks pod readiness only after the last restart.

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
use model::paths::{CERTS_BEFORE, ETCD_MANIFEST};
use model::ports::API_SERVER;
use model::role::components::Component;
use model::role::{ControlPlaneRole, NodeSpec};

const ETCD: &str = Component::Etcd.name();
const API: &str = Component::ApiServer.name();
/// The components that depend on the API server but not on each other.
const CLIENTS: [&str; 2] = [Component::ControllerManager.name(), Component::Scheduler.name()];
/// How long a control plane container may take to exit before it is killed. The value is the kubelet's default.
const STOP_GRACE_PERIOD: Duration = Duration::from_secs(30);

/// A function that lists the containers of one component.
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
    /// A component is restarted by stopping its container. The static pod manifests are not edited, because
    /// `kubeadm upgrade` would later restart any component whose manifest differs from kubeadm's version.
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

    /// Calls the function `of` for each of the `components`, and returns all container IDs in one list. Fails if
    /// any call fails.
    fn list(&self, components: &[&str], of: Containers) -> Result<Vec<String>, StepError> {
        let lists = components.iter().map(|component| of(self.host, component));
        Ok(lists.collect::<Result<Vec<_>, _>>()?.concat())
    }

    /// Stops the containers of `components` that still use the old certificates. `old` lists the IDs of the
    /// containers that existed before the restart began.
    ///
    /// Newer containers are left running. For example, the controller manager restarts automatically while the API
    /// server is down. Its new container already has the new certificates, and stopping it would trigger the
    /// kubelet's restart backoff.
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
                "find the cause with `crictl ps -a`, `crictl logs` and `journalctl -u kubelet`; the previous certificate files are in {CERTS_BEFORE}"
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
