//! Implements `kindling upgrade rollback`.

use serde_json::json;
use time::OffsetDateTime;

use crate::client::disruption::Forecast;
use crate::client::kubernetes::refused;
use crate::client::ledger;
use crate::client::node_api::Fleet;
use crate::client::rollout::overrides::Overrides;
use crate::client::rollout::session::Session;
use crate::client::rollout::status::Status;
use crate::client::rollout::store::Base;
use crate::client::rollout::watch;
use crate::commands::ending::{RolloutEnding, health_timeout};
use crate::commands::prompt::confirm_rollout;
use crate::console;
use crate::project::cluster_file::Cluster;
use crate::upgrade::plan::machines_of;
use crate::upgrade::rollback::{Decision, Observation, plan_rollback};
use crate::upgrade::{resume, slots};
use host::api::cluster_configuration::{self, ClusterConfiguration};
use host::api::read::Reader;
use host::api::upgrade::{node_status, read};
use model::error::{CliResult, Exit};
use model::text::output::DRY_RUN;
use model::upgrade::{NodeStatus, Plan};

pub fn run(
    session: &Session,
    cluster: Option<&Cluster>,
    fleet: &Result<Fleet, String>,
    overrides: &Overrides,
    yes: bool,
    dry_run: bool,
) -> CliResult {
    let kube = &session.kube;
    let current = read(kube).map_err(refused)?;
    session.check_can_upgrade()?;
    let last = session.prepare_rollback(current.as_ref())?;
    let nodes = kube.nodes().map_err(refused)?;
    overrides.check(&nodes)?;
    let machines =
        &last.as_ref().map_or_else(|| machines_of(cluster), |it| it.upgrade_spec.plan.machines.clone());
    let unreported = || machines.iter().map(|(name, it)| NodeStatus::unreported(name, it)).collect();
    let hosts = last.as_ref().map_or_else(unreported, |it| it.machines.clone());
    let members = &Vec::from_iter(nodes.iter().map(node_status).chain(hosts));
    let slots =
        &slots::read(fleet, members.iter().map(|it| &it.name).filter(|it| !overrides.skip.contains(it)));
    let kubeadm = cluster_configuration::find(kube).map_err(refused)?;
    let configured = kubeadm.as_ref().and_then(ClusterConfiguration::of).and_then(|it| it.version());
    let observation = Observation { last: last.as_ref(), members, slots, machines, configured };

    let mut spec = match plan_rollback(&observation, OffsetDateTime::now_utc())? {
        Decision::Start(spec) => spec,
        Decision::Abort => return Ok(session.abort(dry_run)?),
        Decision::Nothing(why) => {
            session.console.print(format!("nothing to roll back: {why}"));
            return if session.console.json { Ok(session.accepted()?) } else { Ok(Exit::Done) };
        }
    };
    overrides.apply(&mut spec.plan);
    print_plan(session, &spec.plan);
    let mut warnings = observation.warnings(&spec.plan);
    // The forecast refuses no rollback.
    let forecast = Forecast::check(kube, &spec.plan, &mut Vec::new(), &mut warnings);
    forecast.print_if_harmless(session.console);
    warnings.iter().for_each(console::warn);
    if dry_run {
        session.console.print(format!("would start this rollback\n{DRY_RUN}"));
        let mut status = match &current {
            Some(state) => json!(Status::new(state, &watch::members(kube, state).map_err(refused)?)),
            None => json!({ "version": 1, "state": "ready", "image": spec.plan.image() }),
        };
        (status["warnings"], status["disruptions"]) = (json!(warnings), json!(forecast.effects()));
        session.console.event(&status);
        return Ok(Exit::Done);
    }
    if !confirm_rollout(yes, session.console) {
        return Ok(Exit::Usage);
    }
    let ending =
        RolloutEnding::begin(session, cluster, fleet.as_ref().ok()).within(health_timeout(&spec.plan));
    session.store(&spec, &ledger::origin(), &Base::of(current.as_ref()))?;
    if let Ok(fleet) = fleet {
        resume::wake_members(fleet, members, &spec.plan);
    }
    Ok(ending.finish(&session.watch(Some(&spec.plan.id))?))
}

fn print_plan(session: &Session, plan: &Plan) {
    session.console.print(format!("roll back to image {}", plan.image().unwrap_or_default()));
    if plan.changes_kubernetes() {
        session.console.print(format!("downgrade Kubernetes from {} to {}", plan.from(), plan.kubernetes));
    }
}
