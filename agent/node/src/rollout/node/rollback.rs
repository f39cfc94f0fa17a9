//! Reverts `kubeadm upgrade` by restoring kubeadm's ConfigMaps and this control plane node's manifests.
//!
//! etcd stays compatible with the previous minor version only while at least one member still runs that version
//! (<https://etcd.io/docs/v3.7/upgrades/upgrade_3_7/>). `kindling upgrade rollback` therefore refuses to revert a
//! minor upgrade after the last control plane node is upgraded.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use super::kubeadm::{record_version, recorded_version};
use super::{api_server, etcd, manifests, traffic};
use crate::system::api::{API_RETRY_SECS, api_error, log_wait, retry_api};
use crate::system::config::{current_role, spec_of};
use crate::system::kubeadm_files::COMPONENTS;
use crate::system::reconcile::{Cause, reconcile};
use crate::system::systemd::{self, Action};
use crate::system::{control_planes, files, manifest, static_pods};
use host::api::admin_client::AdminClient;
use host::api::etcd::Etcd;
use host::api::kept;
use host::api::objects::Patch;
use host::api::write::Writer;
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Host, exists, read_text};
use model::cri_socket;
use model::file_spec::FileSpec;
use model::paths::{MANIFESTS_OUTDATED, UPGRADING, unit};
use model::ports::API_SERVER;
use model::role::components::Component;
use model::role::etcd_version::EtcdVersion;
use model::role::types::KubernetesVersion;
use model::role::{ControlPlaneRole, NodeSpec, RoleFile};
use model::upgrade::Plan;

/// Restores the cluster configuration and this node's control plane to their state before `kubeadm upgrade`.
///
/// Does not run kubeadm, which would fail if an admission webhook rejected its update of the Node.
///
/// Safe to repeat. If `kubeadm upgrade` has not run on this node, only the cluster configuration is restored.
pub fn rollback_control_plane(host: &dyn Host, spec: &NodeSpec, plan: &Plan) -> Result<(), StepError> {
    let Some(role) = spec.control_plane() else { return Ok(()) };
    let version = plan.kubernetes;
    let has_backup = manifests::version(host)? == Some(version);
    if has_backup {
        check_etcd(host, spec, role)?;
    }
    let client = AdminClient::new(host, spec, role)?;
    if !retry_api(host, || kept::restore(&client, version).map_err(api_error))? {
        return Err(cannot_roll_back(format!(
            "cannot roll back: the cluster has no backup of its configuration for Kubernetes {version}"
        )));
    }
    // The backups have the settings from before the upgrade. Only the version must return.
    if has_backup && exists(host, MANIFESTS_OUTDATED)? {
        if let Err(error) = reconcile(&client, spec, Cause::Rollback, &mut |_| Ok(())) {
            log::warn!("cannot update the cluster's objects yet: {error}");
        }
        let previous = RoleFile { kubernetes: version, ..current_role(host)? };
        manifests::update_backup(host, &spec_of(host, &previous, host::emulated::here())?)?;
    }
    if recorded_version(host)? == version && !exists(host, UPGRADING)? {
        return Ok(());
    }
    if !has_backup {
        return Err(cannot_roll_back(format!(
            "cannot roll back: this node has no backup of its static pod manifests for Kubernetes {version}"
        )));
    }
    wait_until_etcd_can_restart(host, spec, role)?;
    files::write(host, &FileSpec::public(UPGRADING, "back to the version before\n"))?;
    // The kubelet's configuration is valid for every patch version of a minor version.
    if plan.from.minor != version.minor {
        manifests::restore_kubelet_files(host)?;
    }
    let is_api_down = !host.accepts((spec.address(), API_SERVER).into(), Duration::from_secs(2));
    traffic::with_traffic_shifted(host, spec, || restore_components(host, spec, role, version, is_api_down))?;
    if cri_socket::needs_annotation(version) {
        restore_cri_socket(&client, spec, cri_socket::socket(role.kubernetes.runtime))?;
    }
    host.sync();
    record_version(host, version)?;
    files::remove(host, UPGRADING)
}

/// Restores the Node annotation that specifies the container runtime's socket. kubeadm 1.34 moves
/// the setting into a file that earlier versions ignore.
fn restore_cri_socket(client: &AdminClient<'_>, spec: &NodeSpec, socket: &str) -> Result<(), StepError> {
    let patch = Patch::annotations([(cri_socket::ANNOTATION.to_owned(), Some(socket.to_owned()))]);
    retry_api(client.host(), || client.patch_node_metadata(spec.name.as_str(), &patch).map_err(api_error))
}

/// Returns the addresses of all nodes that may run an etcd member, including this node.
fn etcd_hosts(host: &dyn Host, spec: &NodeSpec) -> Result<BTreeSet<Ipv4Addr>, StepError> {
    Ok(control_planes::etcd_peers(host, spec)?.into_iter().chain([spec.address()]).collect())
}

/// If the rollback changes this node's etcd manifest, waits until etcd can keep its quorum without this member.
fn wait_until_etcd_can_restart(
    host: &dyn Host,
    spec: &NodeSpec,
    role: &ControlPlaneRole,
) -> Result<(), StepError> {
    let name = Component::Etcd.name();
    let backup = manifests::read_backup(host, name)?;
    if backup.is_none() || backup == read_text(host, manifests::live_path(name))? {
        return Ok(());
    }
    let (etcd, hosts) = (Etcd::of_control_plane(host, role)?, etcd_hosts(host, spec)?);
    let attempt =
        || Attempt::from(etcd.check_can_stop(spec.address(), &hosts).map_err(|error| error.to_string()));
    let remedy =
        "power on, repair or replace the node of the failed etcd member, then run `kindling rollout resume`";
    wait(host, RetryPolicy::seconds(API_RETRY_SECS), &mut log_wait, attempt, remedy)
}

/// Restores the backed-up static pod manifests one at a time, and waits for etcd and the API server to restart.
///
/// If `is_api_down`, also restarts the kubelet for etcd and for the API server. A kubelet that has not reached its API server since its
/// start never finishes removing the old pod, and therefore never starts the new pod.
fn restore_components(
    host: &dyn Host,
    spec: &NodeSpec,
    role: &ControlPlaneRole,
    version: KubernetesVersion,
    is_api_down: bool,
) -> Result<(), StepError> {
    for component in COMPONENTS {
        let Some(text) = manifests::read_backup(host, component)? else { continue };
        let etcd_version = manifest::etcd_version(&text);
        let changed = files::write(host, &FileSpec::secret(manifests::live_path(component), text))?;
        host.sync();
        let is_server = [Component::Etcd, Component::ApiServer].map(Component::name).contains(&component);
        if is_api_down && is_server {
            host.run(&systemd::command(Action::Restart, unit::KUBELET))?;
        }
        if changed && component == Component::Etcd.name() {
            static_pods::restart_api_server(host, spec);
        }
        if component == Component::ApiServer.name() {
            api_server::wait_until_ready(host, spec, role, Some(version))?;
        } else if component == Component::Etcd.name()
            && let Some(wanted) = etcd_version
        {
            // Compare only the minor version: the image tag and the binary may have different patch versions.
            let accepts = |version: EtcdVersion| version.minor == wanted.minor;
            etcd::wait_until_healthy(host, &Etcd::of_control_plane(host, role)?, spec, &accepts)?;
        }
    }
    Ok(())
}

/// Fails if the etcd version in the backed-up manifest is too old to start with the cluster's data.
///
/// Once all members have run a new minor version, etcd raises its cluster version, and older minor versions can no
/// longer start. The cluster version can be raised even if `kubeadm upgrade` fails on the last control plane node,
/// because kubeadm upgrades etcd before the other components.
fn check_etcd(host: &dyn Host, spec: &NodeSpec, role: &ControlPlaneRole) -> Result<(), StepError> {
    let backup = manifests::read_backup(host, Component::Etcd.name())?;
    let Some(old) = backup.and_then(|text| manifest::etcd_version(&text)) else { return Ok(()) };
    let etcd = Etcd::of_control_plane(host, role)?;
    // This node's own member may be the component that has failed.
    let hosts = etcd_hosts(host, spec)?;
    let from_any_member = || {
        let own = etcd.cluster_version(spec.address());
        hosts.iter().fold(own, |found, at| found.or_else(|_| etcd.cluster_version(*at))).map_err(api_error)
    };
    let cluster_version = retry_api(host, from_any_member)?;
    if cluster_version.minor <= old.minor {
        return Ok(());
    }
    Err(cannot_roll_back(format!(
        "cannot roll back: all etcd members have already run version 3.{}, and etcd {old} cannot start with their data, which is too new for that version",
        cluster_version.minor
    )))
}

fn cannot_roll_back(cause: String) -> StepError {
    StepError::permanent(
        cause,
        "to complete the upgrade, run `kindling upgrade SOURCE`. To return to the previous version instead, run `kindling restore` with an etcd snapshot from before the upgrade",
    )
}
