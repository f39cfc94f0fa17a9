//! Upgrades a stacked etcd member to a newer patch version.
//!
//! This step prepares for a minor upgrade of etcd, which etcd supports only from a sufficiently recent patch version.

use super::kubelet_guard;
use crate::system::api::log_wait;
use crate::system::static_pods::stop_control_plane;
use crate::system::systemd::{self, Action};
use crate::system::{files, manifest};
use host::api::etcd::Etcd;
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Host, read_text};
use model::file_spec::FileSpec;
use model::paths::{ETCD_MANIFEST, unit};
use model::role::etcd_version::EtcdVersion;
use model::role::{ControlPlaneRole, NodeSpec};

/// How long to wait for the etcd member to restart, including a possible image pull.
const START_TIMEOUT_SECS: u64 = 600;

/// Switches this node's etcd member to the image tag `tag`, and waits until the member is healthy again.
///
/// The member is not changed if it already runs the version in `tag` or a later version. If the member does not become
/// healthy after the change, its previous static pod manifest is restored.
pub fn upgrade(
    host: &dyn Host,
    spec: &NodeSpec,
    role: &ControlPlaneRole,
    tag: &str,
) -> Result<(), StepError> {
    if role.etcd.is_some() {
        // External etcd nodes upgrade their members themselves.
        return Ok(());
    }
    let before = read_text(host, ETCD_MANIFEST)?.unwrap_or_default();
    let wanted = EtcdVersion::read(tag);
    let (Some(version), Some(wanted), Some((_, text))) =
        (manifest::etcd_version(&before), wanted, manifest::with_tag(&before, tag))
    else {
        return Err(StepError::permanent(
            format!("cannot determine the etcd version from {ETCD_MANIFEST}"),
            "the etcd image needs a version tag such as 3.6.8-0. Check `imageTag` with `kubectl -n kube-system edit configmap kubeadm-config`. To regenerate the manifest, replace the node's disk with a fresh copy of the cluster's current image, and boot the node with a seed from `kindling render --node NODE`. If this is the only control plane node, first run `kindling snapshot fetch`, and restore that snapshot afterwards",
        ));
    };
    let etcd = Etcd::of_control_plane(host, role)?;
    if version >= wanted {
        return wait_until_healthy(host, &etcd, spec, &|_| true).map(|_| ());
    }
    log::info!("upgrading etcd from {version} to {wanted}");
    replace_manifest(host, text)?;
    wait_until_healthy(host, &etcd, spec, &|version| version >= wanted).map(|_| ()).inspect_err(|_| {
        // Reverting is safe because both patch versions use the same data format.
        if let Err(error) = replace_manifest(host, before) {
            log::error!("{error}");
        }
    })
}

/// Restarts the control plane with another etcd manifest, in the same order as a reboot. An API server cannot finish its
/// requests without its etcd member, and the kubelet would wait for those requests before it starts the new member.
fn replace_manifest(host: &dyn Host, text: String) -> Result<(), StepError> {
    kubelet_guard::guard(host, || {
        host.run(&systemd::command(Action::Stop, unit::KUBELET))?;
        let replaced = stop_control_plane(host)
            .and_then(|()| files::write(host, &FileSpec::secret(ETCD_MANIFEST, text)));
        host.run(&systemd::command(Action::Start, unit::KUBELET))?;
        replaced.map(drop)
    })
}

/// Waits until this node's etcd member has quorum and its version satisfies the predicate `accepts`. Returns the
/// member's version.
pub fn wait_until_healthy(
    host: &dyn Host,
    etcd: &Etcd<'_>,
    spec: &NodeSpec,
    accepts: &dyn Fn(EtcdVersion) -> bool,
) -> Result<EtcdVersion, StepError> {
    let address = spec.address();
    let attempt = || {
        let version = etcd.version(address).map_err(|error| format!("etcd is not responding: {error}"))?;
        if !accepts(version) {
            return Err(format!(
                "etcd has not restarted with the target version yet: it is still running version {version}"
            ));
        }
        etcd.answers(address).map(|()| version).map_err(|error| format!("etcd has no quorum: {error}"))
    };
    let remedy = match spec.etcd() {
        Some(_) => format!("run `kindling node logs {} --unit etcd` to read the etcd logs", spec.name),
        None => {
            format!(
                "check that the node can pull the etcd container image. To read the etcd logs, run `kindling node logs {} --container etcd`",
                spec.name
            )
        }
    };
    wait(host, RetryPolicy::quick(START_TIMEOUT_SECS), &mut log_wait, || Attempt::from(attempt()), &remedy)
}
