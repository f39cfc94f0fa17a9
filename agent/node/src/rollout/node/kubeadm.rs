//! Runs `kubeadm upgrade` on this node, using the kubeadm binary from the new image.
//!
//! kubeadm updates the kubelet's configuration and, on a control plane node, the manifests and certificates.

use std::path::Path;

use super::{api_server, manifests};
use crate::system::api::{API_RETRY_SECS, api_error, log_wait, retry_api};
use crate::system::disk_space::{MIN_FREE_PERCENT, Space, size_of};
use crate::system::facts::Facts;
use crate::system::kubeadm_upgrade::{Upgrade, cluster_version};
use crate::system::{addon_settings, files};
use host::api::admin_client::AdminClient;
use host::api::kept;
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Host, read_text};
use model::file_spec::FileSpec;
use model::paths::{ACCEPTED_ROLE_FILE, ETCD_DATA, KUBEADM_COPIES, ROLE_FILE, UPGRADING};
use model::role::types::KubernetesVersion;
use model::role::{NodeSpec, RoleFile};
use model::text::input::Source;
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

/// Runs the new image's `kubeadm upgrade` on this node, and records the new Kubernetes version in the role file. Safe
/// to repeat.
pub fn upgrade(host: &dyn Host, spec: &NodeSpec, facts: &Facts, plan: &Plan) -> Result<(), StepError> {
    let applies = match spec.control_plane() {
        None => false,
        Some(role) => {
            manifests::restore_manifests(host)?;
            // The task may be repeated after kubeadm has finished. Do not back up the new manifests in that case.
            let before = recorded_version(host)?;
            if before != plan.kubernetes {
                manifests::back_up(host, before)?;
            }
            let client = AdminClient::new(host, spec, role)?;
            retry_api(host, || {
                let applies = cluster_version(&client)? < plan.kubernetes;
                if applies {
                    kept::keep(&client).map_err(api_error)?;
                }
                Ok(applies)
            })?
        }
    };
    files::write(host, &FileSpec::public(UPGRADING, "by kubeadm\n"))?;
    // The first control plane node runs `upgrade apply`, which also updates the cluster-wide configuration.
    let subcommand: &[&str] = if applies { &["apply", "--yes"] } else { &["node"] };
    let program = &["kindling-slot", "run", "kubeadm"];
    let upgrade = Upgrade { host, spec, facts, to: plan.kubernetes, program };
    let run = |skip_phases: &[&str]| {
        let attempt = || match upgrade.run(subcommand, skip_phases) {
            Ok(()) => Attempt::Ready(()),
            Err(error)
                if HEALTH_CHECKS.iter().chain(&FAILED_REQUEST).any(|text| error.cause.contains(text)) =>
            {
                Attempt::not_yet(error.cause)
            }
            Err(error) => Attempt::Never(error),
        };
        let remedy = "run `kindling status` and fix the problems that it reports. Also check that the cluster can run a new pod, because kubeadm's preflight checks start one";
        wait(host, RetryPolicy::seconds(API_RETRY_SECS), &mut log_wait, attempt, remedy)
    };
    match spec.control_plane() {
        Some(role) => {
            // On the last control plane node, kubeadm also replaces CoreDNS and kube-proxy.
            addon_settings::preserve(&AdminClient::new(host, spec, role)?, &plan.id, run)?;
            // kubeadm checks only that the pod's phase is Running, which is also true of a crashing API server.
            if let Err(error) = api_server::wait_until_ready(host, spec, role, Some(plan.kubernetes)) {
                manifests::restore_kubernetes_components(host)?;
                return Err(StepError {
                    cause: format!("{}; the previous manifests were restored", error.cause),
                    ..error
                });
            }
        }
        None => run(&[])?,
    }
    host.sync();
    remove_etcd_backups(host)?;
    record_version(host, plan.kubernetes)?;
    files::remove(host, UPGRADING)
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

fn role_file(host: &dyn Host) -> Result<RoleFile, StepError> {
    let text = read_text(host, ROLE_FILE)?.unwrap_or_default();
    let (file, _) = RoleFile::parse(Source::new(ROLE_FILE, text)).map_err(|report| {
        StepError::permanent(
            report.to_string(),
            "render the seed again and reboot the node with the new seed",
        )
    })?;
    Ok(file)
}

/// Reads the Kubernetes version from the role file on disk, which may have changed since the agent started.
pub fn recorded_version(host: &dyn Host) -> Result<KubernetesVersion, StepError> {
    Ok(role_file(host)?.kubernetes)
}

/// Records the Kubernetes version in the role file and in [`ACCEPTED_ROLE_FILE`], the copy of the last role file that
/// the agent applied.
///
/// The agent uses the recorded version to check that the running OS image has the same Kubernetes version, and to
/// regenerate kubeadm's files.
pub fn record_version(host: &dyn Host, version: KubernetesVersion) -> Result<(), StepError> {
    let file = RoleFile { kubernetes: version, ..role_file(host)? };
    files::write(host, &FileSpec::secret(ROLE_FILE, file.to_toml()))?;
    let copy = read_text(host, ACCEPTED_ROLE_FILE)?;
    if let Some(Ok((copy, _))) = copy.map(|text| RoleFile::parse(Source::new(ACCEPTED_ROLE_FILE, text))) {
        let copy = RoleFile { kubernetes: version, ..copy };
        files::write(host, &FileSpec::secret(ACCEPTED_ROLE_FILE, copy.to_toml()))?;
    }
    Ok(())
}
