//! Stops this node's pods for a shutdown of the whole cluster. They stay bound to the node, and start again at its boot.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Run;
use crate::system::api::as_kubelet;
use crate::system::containers::{self, Container};
use crate::system::kubeadm_files::COMPONENTS;
use crate::system::systemd::{self, Action};
use host::Command;
use host::api::objects::Pod;
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::error::StepError;
use model::paths::{KUBELET_CONF, unit};

/// The highest priority that an operator can define. Storage systems use it, or a system priority above it.
const CRITICAL_PRIORITY: i32 = 1_000_000_000;
const SYNC_TIMEOUT: Duration = Duration::from_secs(120);

impl Run<'_> {
    /// Returns the pods outside kube-system that other pods may need until they have stopped.
    fn system_pods(&self) -> Result<BTreeSet<String>, StepError> {
        let spec = self.spec()?;
        let pods = as_kubelet(self.host, spec).ok().and_then(|api| api.pods_on(spec.name.as_str()).ok());
        if pods.is_none() {
            (self.report)(
                "warning: the Kubernetes API is down, so only kube-system's pods stop after the workloads",
            );
        }
        let is_system = |pod: &&Pod| pod.stays() || pod.spec.priority >= CRITICAL_PRIORITY;
        Ok(pods.iter().flatten().filter(is_system).map(|pod| pod.metadata.full_name()).collect())
    }

    /// Returns the running containers that this step stops.
    fn to_stop(&self, system: bool) -> Result<Vec<Container>, StepError> {
        let later = if system { BTreeSet::new() } else { self.system_pods()? };
        let mut list = containers::running(self.host)?;
        list.retain(|container| match container.names() {
            [KUBE_SYSTEM, _, name] => system && !COMPONENTS.contains(&name),
            [namespace, pod, _] => !later.contains(&format!("{namespace}/{pod}")),
        });
        Ok(list)
    }

    pub(super) fn stop_pods(&self, system: bool, timeout_secs: u32, force: bool) -> Result<(), StepError> {
        if !force {
            self.check_no_upgrade()?;
        }
        if !host::exists(self.host, KUBELET_CONF)? {
            return Ok(());
        }
        let (host, limit) = (self.host, u64::from(timeout_secs));
        let what = if system { "the remaining pods" } else { "the workloads" };
        let longest = self.to_stop(system)?.iter().map(Container::grace_secs).max().unwrap_or(0).min(limit);
        self.change(&format!("stop {what} within {longest} s"), || {
            (self.report)(&format!("stopping {what} within {longest} s"));
            host.run(&systemd::command(Action::Stop, unit::KUBELET))?;
            containers::stop(host, &self.to_stop(system)?, limit)?;
            // A volume's server may be a pod that stops next.
            Ok(host.run(&Command::new("sync", [""; 0]).timeout(SYNC_TIMEOUT)).map(drop)?)
        })
    }
}
