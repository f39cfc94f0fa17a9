//! Keeps this node and the cluster in line with the ledger, once a minute.
//!
//! A failure is only logged, because the next check repeats the work.

use super::support::lock;
use crate::backup::pod_network;
use crate::boot::ledger::{CATCH_UP, catch_up_again, update_cluster, warn};
use crate::reconfigure::catch_up::{CaughtUp, is_behind};
use crate::system::api::{api_error, as_kubelet};
use crate::system::certificates::list::{Entry, invalid};
use crate::system::cluster_dns;
use crate::system::facts::{Facts, facts_error};
use crate::system::ledger::{rollouts, store};
use crate::system::systemd::{self, Action};
use crate::system::{image, status_record};
use host::api::read::Reader;
use host::api::upgrade::UpgradeState;
use host::error::StepError;
use host::{Host, exists};
use model::image::VERSION_LABEL;
use model::paths::{FENCED, RESTORING, unit};
use model::role::NodeSpec;

/// Runs while no rollout is in progress. `last` is the most recent one.
pub fn while_idle(host: &dyn Host, spec: &NodeSpec, last: Option<&UpgradeState>) {
    let is_in_restore = [FENCED, RESTORING].iter().any(|path| exists(host, path).unwrap_or(true));
    if is_in_restore || !systemd::is_active(host, unit::AGENT) {
        return;
    }
    // The clock may have been corrected since the boot.
    if let Some(entry) = invalid(host).into_iter().find(Entry::is_checked_by_agent) {
        log::warn!("{}: restarting the agent", entry.describe(host::date(host)));
        let restarted = host.run(&systemd::command(Action::QueueRestart, unit::AGENT));
        return warn("restart the agent", restarted.map(drop).map_err(Into::into));
    }
    if let Some(last) = last.filter(|_| spec.control_plane().is_some()) {
        warn("record the rollout in the ledger", rollouts::record(host, last));
    }
    update_cluster(host, spec);
    if spec.control_plane().is_some() {
        warn("adopt the applied configuration", catch_up_if_behind(host, spec));
    }
    warn("restore the Node's labels", label_again(host, spec));
    warn("spread the CoreDNS pods", cluster_dns::spread_to_new_nodes(host, spec));
}

fn catch_up_if_behind(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    let has_failed =
        status_record::load(host)?.is_some_and(|it| it.warnings.iter().any(|it| it.step == CATCH_UP));
    if !has_failed && !is_behind(&store::load(host)?) {
        return Ok(());
    }
    let Ok(lock) = lock("apply") else { return Ok(()) };
    let result = catch_up_again(host, spec, &Facts::gather(spec, host).map_err(facts_error)?)?;
    drop(lock);
    let command = match result {
        CaughtUp::Unchanged => return Ok(()),
        CaughtUp::Changed => systemd::command(Action::QueueRestart, unit::AGENT),
        CaughtUp::NeedsReboot => systemd::reboot(),
    };
    Ok(host.run(&command).map(drop)?)
}

/// A kubelet that registers its Node again, after `kubectl delete node`, sets none of the agent's labels.
fn label_again(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    let Some(api) = as_kubelet(host, spec).ok().filter(|_| image::running(host).is_some()) else {
        return Ok(());
    };
    if api
        .find_node(spec.name.as_str())
        .map_err(api_error)?
        .is_some_and(|it| !it.metadata.labels.contains_key(VERSION_LABEL))
    {
        pod_network::schedule_check(host)?;
        host.run(&systemd::command(Action::QueueRestart, unit::AGENT))?;
    }
    Ok(())
}
