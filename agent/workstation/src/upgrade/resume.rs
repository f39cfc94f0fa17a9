//! Resumes a rollout. An upgrade may need its image again.

use super::delivery::Delivery;
use super::plan::nodes_needing_download;
use super::prechecks::{PUBLISHED_CREDENTIALS, PUBLISHED_CREDENTIALS_REMEDY};
use super::source::inspect;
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
use model::upgrade::{NodeStatus, Plan};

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
    let sums = Some(upgrade_state.upgrade_spec.plan.source.sums.as_str());
    let members = watch::members(&session.kube, &upgrade_state).map_err(refused)?;
    let mut recipients = nodes_needing_download(&upgrade_state, &members);
    if let Some(source) = source {
        // A node may have failed because it has lost a container image since its download.
        let failed = members.iter().filter(|it| it.failed(&upgrade_state.upgrade_spec).is_some());
        let behind = failed.filter(|it| !plan.is_rollback && !it.has_changed(&plan) && !it.is_skipped(&plan));
        recipients.extend(behind.map(|it| it.name.clone()));
        recipients.sort();
        recipients.dedup();
        let image = inspect(source, sums)?;
        if image.location.has_credentials() && !plan.machines.is_empty() {
            return Err(StepError::permanent(PUBLISHED_CREDENTIALS, PUBLISHED_CREDENTIALS_REMEDY));
        }
        plan.publisher_signature = image.signature.clone();
        delivery.check(&image, &recipients)?;
        if !dry_run {
            let nodes = session.kube.nodes().map_err(refused)?;
            plan.source.url = delivery.offer(&image, plan.etcd.clone(), &nodes, &recipients)?;
        }
    } else if let Some(name) = recipients.first() {
        let remedy = "pass the image directory or URL again: `kindling rollout resume SOURCE`";
        if plan.source.url.starts_with(FILE_SCHEME) {
            return Err(StepError::permanent(format!("{name} needs another upload of the image"), remedy));
        }
        inspect(&plan.source.url, sums).map_err(|error| {
            StepError::permanent(
                format!("{name} must download the image, which is no longer available at its original location: {error}"),
                remedy,
            )
        })?;
    }
    if !plan.is_rollback {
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
