//! Resumes a rollout. An upgrade may need its image again.

use super::delivery::Delivery;
use super::plan::nodes_needing_download;
use super::prechecks::{PUBLISHED_CREDENTIALS, PUBLISHED_CREDENTIALS_REMEDY};
use super::source::{ImageLocation, inspect};
use crate::client::kubernetes::refused;
use crate::client::node_api::Fleet;
use crate::client::rollout::overrides::Overrides;
use crate::client::rollout::session::Session;
use crate::client::rollout::{unhealthy, watch};
use crate::console;
use host::api::objects::Pod;
use host::api::read::Reader;
use host::download::FILE_SCHEME;
use host::error::StepError;
use model::role::types::RoleName;
use model::upgrade::{NodeStatus, Plan, Update};

/// Resumes a paused or stopped rollout, and returns its ID. A dry run returns `None`.
pub fn resume(
    session: &Session,
    source: Option<&str>,
    delivery: &Delivery,
    overrides: &Overrides,
    dry_run: bool,
) -> Result<Option<String>, StepError> {
    let upgrade_state = session.prepare_resume(overrides)?;
    let mut plan = upgrade_state.upgrade_spec.plan.clone();
    let update = upgrade_state.upgrade_spec.plan.update();
    let members = watch::members(&session.kube, &upgrade_state).map_err(refused)?;
    let mut recipients = nodes_needing_download(&upgrade_state, &members);
    if let Some((source, update)) = source.zip(update) {
        // A node may have failed because it has lost a container image since its download.
        let failed = members.iter().filter(|it| it.failed(&upgrade_state.upgrade_spec).is_some());
        let behind = failed.filter(|it| !it.has_changed(&plan) && !it.is_skipped(&plan));
        recipients.extend(behind.map(|it| it.name.clone()));
        recipients.sort();
        recipients.dedup();
        // An upgrade to a staged image has no digest.
        let image = inspect(source, Some(update.source.sums.as_str()).filter(|it| !it.is_empty()))?;
        if image.version != update.image {
            return Err(StepError::permanent(
                format!("the source has image {}, but this is the {}", image.version, plan.title()),
                "pass the source of that image, or abort the rollout and start another",
            ));
        }
        if image.location.has_credentials() && !plan.machines.is_empty() {
            return Err(StepError::permanent(PUBLISHED_CREDENTIALS, PUBLISHED_CREDENTIALS_REMEDY));
        }
        delivery.check(&image, &recipients)?;
        if let Some(update) =
            plan.update_mut().filter(|_| !dry_run && image.location != ImageLocation::Staged)
        {
            let nodes = session.kube.nodes().map_err(refused)?;
            update.source.sums.clone_from(&image.sums);
            update.publisher_signature = image.signature.clone();
            update.source.url = delivery.offer(&image, update.etcd.clone(), &nodes, &recipients)?;
        }
    } else if source.is_some() {
        console::warn(format!(
            "SOURCE has no effect: the nodes download nothing in this {}",
            plan.kind().noun()
        ));
    } else if let Some((name, Update { source, .. })) = recipients.first().zip(update) {
        let remedy = "pass the image directory or URL again: `kindling rollout resume SOURCE`";
        if source.url.starts_with(FILE_SCHEME) {
            return Err(StepError::permanent(format!("{name} needs another upload of the image"), remedy));
        }
        inspect(&source.url, Some(&source.sums)).map_err(|error| {
            StepError::permanent(
                format!("{name} must download the image, which is no longer available at its original location: {error}"),
                remedy,
            )
        })?;
    }
    if !plan.is_rollback() {
        plan.unhealthy = unhealthy::find(&session.kube.list::<Pod>(None).map_err(refused)?);
        unhealthy::describe(&plan.unhealthy).for_each(console::warn);
    }
    if dry_run {
        return session.report_dry_run(&format!("resume the {}", plan.title())).map(|_| None);
    }
    session.run_again(&upgrade_state, plan.clone())?;
    if let Ok(fleet) = &delivery.fleet {
        wake_members(fleet, &members, &plan);
    }
    Ok(Some(plan.id))
}

/// Notifies the nodes of `plan` that it is running. A skipped worker is omitted, because it may not respond.
pub fn wake_members(fleet: &Fleet, members: &[NodeStatus], plan: &Plan) {
    fleet.wake(|node| {
        members.iter().any(|it| it.name == node.name.as_str() && !it.is_skipped(plan))
            && (node.role != RoleName::Worker || plan.includes(node.name.as_str()))
    });
}
