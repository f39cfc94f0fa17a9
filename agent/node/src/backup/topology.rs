//! Starts and stops this node's etcd member, which is either a static pod or a systemd service.

use crate::system::static_pods;
use crate::system::systemd::{self, Action};
use host::api::admin_client::administrator;
use host::api::etcd::Etcd;
use host::api::etcd::space::Databases;
use host::api::paths::READYZ;
use host::error::StepError;
use host::kube::Server;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Command, Host};
use model::paths::{ETCD_MEMBER, unit};
use model::ports::{API_SERVER, ETCD_PEER};
use model::role::{ControlPlaneRole, EtcdRole, NodeSpec, Role};
use std::time::Duration;

/// The timeout for starting or stopping the etcd systemd unit, and for stopping the kubelet unit.
const UNIT_TIMEOUT: Duration = Duration::from_secs(120);

/// How this node runs its etcd member.
pub(super) enum EtcdTopology<'a> {
    /// etcd runs as kubeadm's static pod on a control plane node.
    Stacked(&'a ControlPlaneRole),
    /// etcd runs as a systemd service on an external etcd node.
    External(&'a EtcdRole),
}

impl<'a> EtcdTopology<'a> {
    pub(super) fn of(spec: &'a NodeSpec) -> Result<Self, StepError> {
        match &spec.role {
            Role::ControlPlane(role) if role.etcd.is_none() => Ok(Self::Stacked(role)),
            Role::Etcd(role) => Ok(Self::External(role)),
            _ => Err(StepError::permanent(
                format!("cannot restore: {} does not run an etcd member", spec.name),
                "run the restore on a control plane node. If the cluster uses external etcd, run it on an etcd node instead",
            )),
        }
    }

    /// Returns the systemd unit that starts the member.
    pub(super) fn unit(&self) -> &'static str {
        match self {
            Self::Stacked(_) => unit::KUBELET,
            Self::External(_) => unit::ETCD,
        }
    }

    /// Returns the ports to probe to see whether another etcd node is up.
    pub(super) fn ports(&self) -> &'static [u16] {
        match self {
            Self::Stacked(_) => &[ETCD_PEER, API_SERVER],
            Self::External(_) => &[ETCD_PEER],
        }
    }

    /// Stops this node's etcd member and disables the systemd unit that starts it (the kubelet, if etcd is stacked).
    ///
    /// Disabling the unit keeps etcd from starting if the node reboots during the restore.
    pub(super) fn stop(&self, host: &dyn Host) -> Result<(), StepError> {
        host.run(&systemd::command(Action::DisableAndStop, self.unit()).timeout(UNIT_TIMEOUT))?;
        match self {
            Self::Stacked(_) => static_pods::stop_control_plane(host),
            Self::External(_) => Ok(()),
        }
    }

    /// Starts this node's etcd member and waits until it responds. With stacked etcd, waits until the API server is
    /// ready.
    pub(super) fn start(
        &self,
        host: &dyn Host,
        spec: &NodeSpec,
        waiting: &mut dyn FnMut(&str),
    ) -> Result<(), StepError> {
        match self {
            Self::Stacked(role) => {
                host.run(&systemd::command(Action::EnableAndStart, unit::KUBELET))?;
                let remedy = "run `kindling node status NODE` to see why etcd does not start. After fixing the cause, run `kindling node restart kindling NODE` to resume the restore";
                wait_for_etcd(host, spec, &Etcd::of_control_plane(host, role)?, waiting, remedy)?;
                wait_for_api_server(host, spec, role, waiting)
            }
            Self::External(role) => {
                host.run(&Command::new("chown", ["-R", "etcd:etcd", ETCD_MEMBER]))?;
                host.run(&systemd::command(Action::EnableAndStart, unit::ETCD).timeout(UNIT_TIMEOUT))?;
                let remedy = "run `kindling node logs NODE --unit etcd` to see why etcd does not start. After fixing the cause, run `kindling node restart kindling NODE` to resume the restore";
                wait_for_etcd(host, spec, &Etcd::new(host, &role.authority())?, waiting, remedy)
            }
        }
    }
}

/// Waits until the restored etcd member responds. Then clears the NOSPACE alarm, which a snapshot includes.
fn wait_for_etcd(
    host: &dyn Host,
    spec: &NodeSpec,
    etcd: &Etcd<'_>,
    waiting: &mut dyn FnMut(&str),
    remedy: &str,
) -> Result<(), StepError> {
    let responds = || Attempt::from(etcd.answers(spec.address()));
    wait(host, RetryPolicy::seconds(spec.deadlines.ready), waiting, responds, remedy)?;
    Databases::at(etcd, vec![spec.address()]).clear_nospace(waiting).map(drop)
}

fn wait_for_api_server(
    host: &dyn Host,
    spec: &NodeSpec,
    role: &ControlPlaneRole,
    waiting: &mut dyn FnMut(&str),
) -> Result<(), StepError> {
    let credentials = administrator(host, spec, role)?;
    let server = Server::at(&spec.ca, spec.address(), API_SERVER);
    wait(
        host,
        RetryPolicy::seconds(spec.deadlines.ready),
        waiting,
        || Attempt::from(host.get(&server, &credentials, READYZ, Duration::from_secs(5)).map(|_| ())),
        "run `kindling node status NODE` to see why the API server or etcd does not start. After fixing the cause, run `kindling node restart kindling NODE` to resume the restore",
    )
}
