//! Finds out why a running upgrade's status may be outdated. The coordinator cannot report these causes itself.

use serde_json::json;

use host::api::lease;
use host::api::objects::{Lease, Namespace};
use host::api::paths::{KUBE_SYSTEM, UPGRADE_STATE, collection};
use host::api::read::Reader;
use host::api::upgrade::UpgradeState;
use host::api::write::send;
use host::kube::{Kube, KubeError, Method, NOSPACE_REMEDY};
use model::upgrade::Phase;

/// How long an upgrade can normally be without a coordinator: at its start, or while the coordinator's node reboots.
const MAX_UNCOORDINATED_SECS: i64 = 300;
/// The coordinator renews its Lease several times within this time, unless etcd rejects that.
const MAX_RENEWAL_SECS: i64 = 15;

/// Returns why the coordinator cannot update the upgrade status, or `None` if no cause is found.
pub fn cause(kube: &Kube, upgrade_state: &UpgradeState) -> Option<String> {
    if upgrade_state.phase != Phase::Running {
        return None;
    }
    let lease: Option<Lease> = kube.find_object(Some(KUBE_SYSTEM), lease::UPGRADE).ok()?;
    let renewed = lease.and_then(|lease| lease.spec.renew_time).map(|time| time.0.unix_timestamp());
    let started = i64::try_from(upgrade_state.upgrade_spec.since).ok()?;
    // Use the API server's clock, because the workstation's clock may be wrong.
    let idle_secs = kube.clock().ok()?.unix_timestamp() - renewed.unwrap_or(started).max(started);
    if idle_secs > MAX_RENEWAL_SECS && is_etcd_full(kube) {
        return Some(format!("the rollout is blocked, because {NOSPACE_REMEDY}"));
    }
    rejected_write(kube).or_else(|| {
        (idle_secs > MAX_UNCOORDINATED_SECS).then(|| {
            format!(
                "no control plane node has coordinated the upgrade for {} minutes; run `kindling status`",
                idle_secs / 60
            )
        })
    })
}

/// A dry run does not reach etcd, so this creates a namespace that always exists: etcd checks its quota before the name.
fn is_etcd_full(kube: &Kube) -> bool {
    let existing = json!({ "metadata": { "name": KUBE_SYSTEM } });
    send(kube, Method::Post, &collection::<Namespace>(None), Some(&existing))
        .is_err_and(|it| it.is_etcd_full())
}

/// Tests whether admission control accepts a change to the upgrade's ConfigMap. The request is a dry run.
fn rejected_write(kube: &Kube) -> Option<String> {
    let patch = json!({ "data": { "said": "dry run" } });
    match send(kube, Method::Patch, &format!("{UPGRADE_STATE}?dryRun=All"), Some(&patch)) {
        Err(KubeError::Status { message, .. })
            if message.contains("webhook") || message.contains("AdmissionPolicy") =>
        {
            Some(format!("the coordinator cannot update the upgrade status: {message}"))
        }
        _ => None,
    }
}
