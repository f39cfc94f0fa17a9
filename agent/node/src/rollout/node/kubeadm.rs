//! Runs `kubeadm upgrade` on this node.

use std::path::Path;

use super::api_server;
use super::role_version::record_version;
use super::version_switch::{self, Rendered};
use crate::system::api::{API_RETRY_SECS, log_wait, retry_api};
use crate::system::config::preview::differing_kubelet_fields;
use crate::system::disk_space::{MIN_FREE_PERCENT, Space, size_of};
use crate::system::facts::Facts;
use crate::system::kubeadm_upgrade::{Upgrade, cluster_version};
use crate::system::systemd::{self, Action};
use crate::system::{addon_settings, files};
use host::api::admin_client::AdminClient;
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Host, read_text};
use model::file_spec::FileSpec;
use model::paths::{ETCD_DATA, KUBEADM_COPIES, KUBELET_CONFIG, UPGRADING, unit};
use model::role::NodeSpec;
use model::role::types::KubernetesVersion;
use model::upgrade::Plan;

/// The preflight errors after which Kindling runs kubeadm again. These preflight checks fail for a while after etcd or
/// the node restarts, because the controller manager and the scheduler are still waiting for their leader election
/// Leases.
const HEALTH_CHECKS: [&str; 2] = ["[ERROR CreateJob]", "[ERROR ControlPlaneNodesReady]"];
/// The errors that kubeadm prints if a single API request fails, for example because the VIP moves to another node, the
/// API server restarts or is overloaded, or etcd elects a leader. kubeadm does not retry every request, so Kindling runs
/// kubeadm again after one of these errors.
const FAILED_REQUEST: [&str; 9] = [
    "connect: connection refused",
    "connection reset by peer",
    "http2: client connection lost",
    "TLS handshake timeout",
    "Client.Timeout exceeded",
    // The quotation mark ends the request's URL. Without it, the text also matches a component that never starts.
    "\": context deadline exceeded",
    "unable to return a response in the time allotted",
    "etcdserver: request timed out",
    "etcdserver: leader changed",
];

/// Updates a worker's kubelet configuration with the staged image's kubeadm, and records the new version in the role
/// file. Safe to repeat.
pub fn upgrade_worker(
    host: &dyn Host,
    spec: &NodeSpec,
    facts: &Facts,
    to: KubernetesVersion,
) -> Result<(), StepError> {
    files::write(host, &FileSpec::public(UPGRADING, "node"))?;
    run(&Upgrade { host, spec, facts, to, program: &["kindling-slot", "run", "kubeadm"] }, &["node"], &[])?;
    host.sync();
    record_version(host, to)?;
    files::remove(host, UPGRADING)
}

/// Runs `kubeadm upgrade` on a control plane node that has booted the new image. Safe to repeat.
///
/// kubeadm finds the manifests that it would write, and restarts nothing, unless an operator has edited its ConfigMap.
pub fn upgrade_control_plane(
    host: &dyn Host,
    spec: &NodeSpec,
    facts: &Facts,
    plan: &Plan,
) -> Result<(), StepError> {
    let Some(role) = spec.control_plane() else { return Ok(()) };
    version_switch::restore_manifests(host)?;
    check_disk_space(host, spec)?;
    let client = AdminClient::new(host, spec, role)?;
    // The first node runs `upgrade apply`. That command sets the cluster's version before it has finished.
    let applies = retry_api(host, || cluster_version(&client))? < plan.kubernetes
        || read_text(host, UPGRADING)?.is_some_and(|it| it == "apply");
    files::write(host, &FileSpec::public(UPGRADING, if applies { "apply" } else { "node" }))?;
    let kubelet_config = || read_text(host, KUBELET_CONFIG).map(Option::unwrap_or_default);
    let before = kubelet_config()?;
    let upgrade = Upgrade { host, spec, facts, to: plan.kubernetes, program: &["kubeadm"] };
    if applies {
        addon_settings::preserve(&client, &plan.id, |removed| run(&upgrade, &["apply", "--yes"], removed))?;
    } else {
        run(&upgrade, &["node"], &["addon"])?;
    }
    // kubeadm checks only that the pod's phase is Running, which is also true of a crashing API server.
    if let Err(error) = api_server::wait_until_ready(host, spec, role) {
        Rendered::new(host, plan.kubernetes)?.write_kubernetes_manifests()?;
        return Err(StepError {
            cause: format!("{}; the previous manifests were restored", error.cause),
            ..error
        });
    }
    if !differing_kubelet_fields(&before, &kubelet_config()?).is_empty() {
        host.run(&systemd::command(Action::Restart, unit::KUBELET))?;
    }
    host.sync();
    remove_etcd_backups(host)?;
    record_version(host, plan.kubernetes)?;
    files::remove(host, UPGRADING)
}

fn run(upgrade: &Upgrade<'_>, subcommand: &[&str], skip_phases: &[&str]) -> Result<(), StepError> {
    let attempt = || match upgrade.run(subcommand, skip_phases) {
        Ok(()) => Attempt::Ready(()),
        Err(error) if HEALTH_CHECKS.iter().chain(&FAILED_REQUEST).any(|text| error.cause.contains(text)) => {
            Attempt::not_yet(error.cause)
        }
        Err(error) => Attempt::Never(error),
    };
    let remedy = "run `kindling status` and fix the problems that it reports. Also check that the cluster can run a new pod, because kubeadm's preflight checks start one";
    wait(upgrade.host, RetryPolicy::seconds(API_RETRY_SECS), &mut log_wait, attempt, remedy)
}

/// Fails if kubeadm's backup of the etcd data would fill /var. First removes the backups that failed runs have left.
pub fn check_disk_space(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    remove_etcd_backups(host)?;
    let bytes = if spec.has_etcd() { size_of(host, ETCD_DATA)? } else { 0 };
    Space::of_var(host)?.require_free("kubeadm's backups", bytes, MIN_FREE_PERCENT)
}

/// Removes kubeadm's backups of the etcd data, which kubeadm never deletes.
fn remove_etcd_backups(host: &dyn Host) -> Result<(), StepError> {
    let directory = Path::new(KUBEADM_COPIES);
    let names = host.list(directory).map_err(|error| StepError::file("read", directory, &error))?;
    let copies = names.iter().filter(|name| name.starts_with("kubeadm-backup-etcd"));
    copies.map(|name| directory.join(name)).try_for_each(|copy| files::remove(host, copy))
}
