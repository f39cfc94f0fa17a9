//! Records rollouts and configuration changes in the ledger.

use super::store;
use crate::system::config::current_role;
use host::Host;
use host::api::upgrade::UpgradeState;
use host::error::StepError;
use model::config::Staged;
use model::ledger::Ledger;
use model::ledger::history::{Entry, Kind, Origin, Outcome};

/// The ID of generation 0.
const SEEDS: &str = "seeds";

/// Adds a rollout to the history, or updates its outcome.
pub fn record(host: &dyn Host, state: &UpgradeState) -> Result<(), StepError> {
    store::update(host, |stored| add(&mut stored.ledger, state)).map(drop)
}

fn add(ledger: &mut Ledger, state: &UpgradeState) {
    let plan = &state.upgrade_spec.plan;
    ledger.history.add(&plan.id, Entry::of_rollout(plan, state.origin.clone(), state.state()));
    if let Some((id, state)) = &state.previous {
        ledger.history.set_outcome(id, *state);
    }
}

/// Saves what a trial may replace on a control plane node: its encryption keys and, before the first change, its settings.
pub fn before_trial(host: &dyn Host, staged: &Staged) -> Result<(), StepError> {
    let role = &current_role(host)?;
    if role.control_plane.is_none() || staged.config.keys.is_some() {
        return Ok(());
    }
    let initial = (!staged.direct).then(|| store::own_generation(host, role, SEEDS, 0)).transpose()?;
    let kind = if staged.direct { Kind::Direct } else { Kind::Apply };
    let entry = Entry::new(kind, Origin { time: staged.issued, ..Origin::default() }, Outcome::Started);
    store::update(host, |stored| {
        stored.ledger.applied = stored.ledger.applied.take().or(initial);
        stored.ledger.history.add(&staged.revision, entry);
        stored.followed = stored.ledger.number();
    })
    .map(drop)
}

/// Makes this node's settings the next generation. Every node of the rollout must have committed its change.
pub fn confirm(host: &dyn Host, state: &UpgradeState) -> Result<(), StepError> {
    let id = &state.upgrade_spec.plan.id;
    let generation = store::own_generation(host, &current_role(host)?, id, state.origin.time)?;
    store::update(host, |stored| {
        add(&mut stored.ledger, state);
        stored.ledger.confirm(generation);
        stored.followed = stored.ledger.number();
    })
    .map(drop)
}
