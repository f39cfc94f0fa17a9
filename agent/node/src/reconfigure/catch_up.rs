//! Gives a control plane node the applied configuration if its seed is older, or if it has missed a rollout.
//!
//! The other control plane nodes already run with that configuration, so the change needs no trial. A change that needs a
//! drain is made only during a boot, when the node's pods have stopped anyway.

use std::path::Path;

use super::compare::{current_settings, plan_change};
use super::transition::Transition;
use crate::system::config::applied::{Applied, rescue_time};
use crate::system::config::{current_role, spec_of, trial};
use crate::system::facts::Facts;
use crate::system::ledger::store::{self, Stored};
use crate::system::ledger::{peers, settings};
use crate::system::{encryption, files};
use host::api::admin_client::AdminClient;
use host::api::setup_record;
use host::error::StepError;
use host::{Host, exists};
use model::config::change::{Class, Comparison};
use model::config::keys::{self, Settings};
use model::file_spec::FileSpec;
use model::ledger::history::Kind;
use model::paths::{ACCEPTED_ROLE_FILE, API_SERVER_MANIFEST, PAST_BOOT, ROLE_FILE, UPGRADING};
use model::role::{NodeSpec, RoleFile};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CaughtUp {
    Unchanged,
    /// The role file has changed.
    Changed,
    NeedsReboot,
}

/// Whether a rollout has confirmed a generation without this node. An imported generation does not count, because it
/// may have been a direct change of a single node.
pub fn is_behind(stored: &Stored) -> bool {
    let ledger = &stored.ledger;
    let entry = ledger.applied.as_ref().and_then(|it| ledger.history.get(&it.id));
    ledger.number() > stored.followed && entry.is_some_and(|it| it.details.kind != Kind::Imported)
}

/// The caller must hold the node lock.
pub fn run(host: &dyn Host, spec: &NodeSpec, facts: &Facts) -> Result<CaughtUp, StepError> {
    if spec.control_plane().is_none() || trial::check_none_open(host).is_err() || exists(host, UPGRADING)? {
        return Ok(CaughtUp::Unchanged);
    }
    let stored = peers::sync(host, spec)?;
    let Some(applied) = &stored.ledger.applied else { return Ok(CaughtUp::Unchanged) };
    let has_started = facts.joined || exists(host, API_SERVER_MANIFEST)?;
    let wanted = settings::confirmed(host, &stored.ledger)?;
    let result = if rescue_time(host)? > Some(applied.time) {
        CaughtUp::Unchanged
    } else if !has_started && Applied::read(host)?.is_none() {
        replace_seed(host, wanted)?
    } else if facts.joined && is_behind(&stored) {
        change_node(host, spec, facts, wanted, &stored)?
    } else {
        return Ok(CaughtUp::Unchanged);
    };
    if result != CaughtUp::Unchanged {
        log::warn!("this node's settings were outdated: it now has those of generation {}", applied.number);
    }
    store::update(host, |it| it.followed = it.followed.max(applied.number))?;
    Ok(result)
}

/// Keeps only this node's entry from the seed: `wanted` lacks a new node, and the other members may have been removed.
fn replace_seed(host: &dyn Host, mut wanted: RoleFile) -> Result<CaughtUp, StepError> {
    if !wanted.setup.kubelets.is_empty() {
        wanted.setup.kubelets.extend(current_role(host)?.setup.kubelets.remove_entry(&wanted.name));
    }
    spec_of(host, &wanted, false)?;
    let has_changed = files::write(host, &FileSpec::secret(ROLE_FILE, wanted.to_toml()))?;
    Ok(if has_changed { CaughtUp::Changed } else { CaughtUp::Unchanged })
}

fn change_node(
    host: &dyn Host,
    spec: &NodeSpec,
    facts: &Facts,
    role: RoleFile,
    stored: &Stored,
) -> Result<CaughtUp, StepError> {
    let (current, has_foreign_keys) = current_settings(host, facts)?;
    let mut wanted = Settings {
        role: RoleFile { kubernetes: current.role.kubernetes, ..role },
        network: current.network.clone(),
    };
    if let Some(applied) = &stored.ledger.applied {
        wanted.network.dns.clone_from(&applied.config.network.dns);
        wanted.network.search.clone_from(&applied.config.network.search);
    }
    if keys::compare(&current, &wanted, false).is_empty() {
        return Ok(CaughtUp::Unchanged);
    }
    // After a restore, the Secrets may be stored with other keys than the generation lists. If no API server responds,
    // the node keeps its keys for reading.
    let role = spec.control_plane().expect("only a control plane node has a ledger");
    let applied_keys = &wanted.role.setup.encryption;
    wanted.role.setup.encryption = match setup_record::read(&AdminClient::new(host, spec, role)?) {
        _ if has_foreign_keys => Default::default(),
        Ok(record) => encryption::of_cluster(&record, &applied_keys.also_reading(&stored.ledger.all_keys()))?,
        Err(_) => applied_keys.also_reading(&current.role.setup.encryption),
    };
    let planned = plan_change(
        host,
        facts,
        current,
        wanted,
        Comparison { joined: true, ..Comparison::default() },
        Default::default(),
    )?;
    if let Some(change) = planned.comparison.changes.iter().find(|it| it.class == Class::NotPossible) {
        return Err(StepError::permanent(
            change.to_string(),
            "run `kindling render --node NODE`, and boot the node with a new disk and the new seed",
        ));
    }
    let needs_drain =
        planned.transition.reboot || planned.comparison.changes.iter().any(|it| it.class >= Class::Drain);
    if needs_drain && exists(host, PAST_BOOT)? {
        return Err(StepError::permanent(
            "the change needs a drain of this node",
            format!("run `kindling apply` or `kindling reboot {}`; both drain the node first", spec.name),
        ));
    }
    // The role files come last, so that an interrupted change is found again.
    let mut transition = planned.transition;
    let mut last = Transition::default();
    last.files.extend(
        [ACCEPTED_ROLE_FILE, ROLE_FILE]
            .iter()
            .filter_map(|path| transition.files.remove_entry(Path::new(path))),
    );
    if !transition.reboot {
        transition.stop_services(host)?;
    }
    transition.write_files(host)?;
    last.write_files(host)?;
    // The kubelet refuses to start until a node with stale etcd data has rejoined.
    if let Err(error) = transition.start_services(host, transition.reboot) {
        log::warn!("{error}");
    }
    Ok(if transition.reboot { CaughtUp::NeedsReboot } else { CaughtUp::Changed })
}
