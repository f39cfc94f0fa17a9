//! Derives the objects in etcd from the ledger. Every apply, boot, rejoin, restore and rollback ends in [`reconcile`].
//!
//! The ConfigMap `kindling-setup` records which generation the objects correspond to. A restore reverts that record along
//! with the objects, so the same comparison finds the changes that a new generation brings and those that a restore has
//! undone. While the record is current, manual edits stay as they are.

mod access;
mod components;
mod identity;
pub mod nodes;

use super::api::{api_error, log_wait};
use super::config::cluster_objects::ClusterObjects;
use super::config::spec_of;
use super::encryption;
use super::facts::Facts;
use super::kubeadm::environment;
use super::ledger::{peers, settings};
use super::manifests::Applier;
use host::api::admin_client::AdminClient;
use host::api::cluster_configuration;
use host::api::lease::{self, Lock};
use host::api::read::Reader;
use host::api::setup_record::{
    self, ADDONS, ADOPTED, ENCRYPTION_KEY, ENCRYPTION_KEYS, GENERATION, PENDING, REWRITE, Record,
    is_rewrite_pending,
};
use host::api::upgrade;
use host::error::StepError;
use model::ledger::Ledger;
use model::ledger::history::{Entry, Kind};
use model::role::types::KubernetesVersion;
use model::role::{ControlPlaneRole, NodeSpec};
use model::upgrade::{Phase, Plan};

const LEASE_TIMEOUT_SECS: u64 = 300;

#[derive(Clone, Copy)]
pub enum Cause<'a> {
    /// A boot, or the periodic check. Leaves the settings to a rollout that is in progress.
    Check,
    /// Every node has committed the change of this plan. The caller holds the coordinator Lease.
    Apply(&'a Plan, &'a Lock<'a>),
    /// etcd has been restored from a snapshot.
    Restore,
}

pub type Progress<'a> = &'a mut dyn FnMut(&str) -> Result<(), StepError>;

/// Updates the objects that follow from the ledger. Safe to repeat. After an error, the periodic check continues the work.
pub fn reconcile(
    client: &AdminClient<'_>,
    own: &NodeSpec,
    cause: Cause<'_>,
    progress: Progress<'_>,
) -> Result<(), StepError> {
    let host = client.host();
    let read = || setup_record::read(client).map_err(api_error);
    if !matches!(cause, Cause::Check) {
        let rewrite = matches!(cause, Cause::Apply(plan, _) if plan.apply().and_then(|it| it.follow_up.as_ref()).is_some_and(|it| it.rewrite_secrets));
        let (record, configured) = (read()?, &control_plane(own).setup.encryption);
        let key = encryption::in_use(host, configured)?.map(|it| it.write_key());
        let has_other_key = key.is_some_and(|key| key.as_ref() != record.get(ENCRYPTION_KEY));
        let rewrite = rewrite || has_other_key || is_rewrite_pending(&record);
        setup_record::set(client, PENDING, Some(if rewrite { REWRITE } else { "" }.into()))
            .map_err(api_error)?;
        encryption::record_keys(client, configured)?;
    }
    let ledger = &peers::sync(host, own)?.ledger;
    // The parts are independent, so a failure of one does not skip the others.
    let deleted = match cause {
        Cause::Restore => nodes::delete_removed(client, ledger).map_err(api_error),
        _ => Ok(()),
    };
    let published = identity::publish(client, &ledger.identity, matches!(cause, Cause::Restore));
    let identities = deleted
        .and(published.map_err(api_error))
        .and(nodes::mark_control_plane(client, own))
        .and(access::reconcile(client, own, control_plane(own), ledger));
    let recreated = recreate_kubeadm_config(client, ledger);
    update_settings(client, ledger, cause, progress).and(identities).and(recreated)
}

/// Without this ConfigMap, no node can join and no rollout can start.
fn recreate_kubeadm_config(client: &AdminClient<'_>, ledger: &Ledger) -> Result<(), StepError> {
    if cluster_configuration::find(client).map_err(api_error)?.is_some() {
        return Ok(());
    }
    log::warn!("recreating the ConfigMap kube-system/kubeadm-config");
    let (host, emulated) = (client.host(), host::emulated::here());
    let mut file = settings::confirmed(host, ledger)?;
    let running = KubernetesVersion::of_program(&client.version().map_err(api_error)?);
    file.kubernetes = running.unwrap_or(file.kubernetes);
    let spec = &spec_of(host, &file, emulated)?;
    let role = control_plane(spec);
    let env = &environment(spec, &role.kubernetes, &Facts { emulated, ..Facts::of_system(spec, host) });
    ClusterObjects { client, spec, role, env }.create_kubeadm_config()
}

fn control_plane(spec: &NodeSpec) -> &ControlPlaneRole {
    spec.control_plane().expect("only a control plane node reconciles the cluster")
}

/// The generations that the objects in etcd lack. `None` if etcd has a generation that this ledger does not know: the
/// ledger is behind, or the snapshot is from the time before the control plane nodes got new disks.
fn missed<'l>(ledger: &'l Ledger, record: &Record) -> Option<Vec<(&'l str, &'l Entry)>> {
    ledger.history.generations_after(record.get(GENERATION).map(String::as_str))
}

fn update_settings(
    client: &AdminClient<'_>,
    ledger: &Ledger,
    cause: Cause<'_>,
    progress: Progress<'_>,
) -> Result<(), StepError> {
    let host = client.host();
    let record = setup_record::read(client).map_err(api_error)?;
    let is_due = |record: &Record| {
        record.contains_key(PENDING) || missed(ledger, record).is_some_and(|it| !it.is_empty())
    };
    let is_complete = [ADDONS, ENCRYPTION_KEYS].iter().all(|key| record.contains_key(*key));
    if !is_due(&record) && is_complete {
        return Ok(());
    }
    if matches!(cause, Cause::Check)
        && upgrade::read(client).map_err(api_error)?.is_some_and(|it| it.phase != Phase::Done)
    {
        return Ok(());
    }
    let spec = &spec_of(host, &settings::confirmed(host, ledger)?, host::emulated::here())?;
    if !record.contains_key(ENCRYPTION_KEYS) {
        encryption::record_keys(client, &control_plane(spec).setup.encryption)?;
    }
    if !is_due(&record) {
        return components::record_addons(client, &control_plane(spec).kubernetes.images.addons);
    }
    let mut run = |lock: &Lock<'_>| {
        // Another node may have done the work while this node waited for the Lease.
        let record = &setup_record::read(client).map_err(api_error)?;
        if !is_due(record) {
            return Ok(());
        }
        let check = || lock.check();
        Update { client: &client.fenced(&check), spec, ledger, record, cause, lock }.run(progress)
    };
    match cause {
        Cause::Apply(_, lock) => run(lock),
        _ => {
            let lock = lease::acquire(
                client,
                lease::MANIFESTS,
                spec.name.as_str(),
                LEASE_TIMEOUT_SECS,
                &mut log_wait,
            )?;
            let result = run(&lock);
            lock.release_after(result)
        }
    }
}

struct Update<'a> {
    client: &'a AdminClient<'a>,
    /// This node with the confirmed settings.
    spec: &'a NodeSpec,
    ledger: &'a Ledger,
    record: &'a Record,
    cause: Cause<'a>,
    lock: &'a Lock<'a>,
}

impl Update<'_> {
    fn set(&self, key: &str, value: Option<&str>) -> Result<(), StepError> {
        setup_record::set(self.client, key, value.map(str::to_owned)).map_err(api_error)
    }

    fn run(&self, progress: Progress<'_>) -> Result<(), StepError> {
        let Self { client, spec, ledger, record, cause, lock } = *self;
        let (host, role) = (client.host(), control_plane(spec));
        let applied = ledger.applied.as_ref().filter(|it| it.number > 0).map(|it| it.id.as_str());
        // An apply has shown the operator its deletions, so it also replaces a generation that the ledger does not know.
        let missed = missed(ledger, record).or_else(|| match cause {
            Cause::Apply(plan, _) => {
                Some(Vec::from_iter(ledger.history.get(&plan.id).map(|it| (plan.id.as_str(), it))))
            }
            _ => None,
        });
        let entries = missed.as_deref().unwrap_or_default();
        // The agent that has applied an imported generation has also updated the objects.
        if !record.contains_key(PENDING) && entries.iter().all(|(_, it)| it.details.kind == Kind::Imported) {
            return self.set(GENERATION, applied);
        }
        if !record.contains_key(PENDING) {
            self.set(PENDING, Some(""))?;
        }

        identity::reconcile(client, spec, role, record)?;
        let facts = Facts { emulated: host::emulated::here(), ..Facts::of_system(spec, host) };
        let env = &environment(spec, &role.kubernetes, &facts);
        let objects = ClusterObjects { client, spec, role, env };
        let has_changed = missed.as_ref().is_none_or(|it| !it.is_empty());
        // A joining or upgraded node must not refer to files that it does not have.
        if has_changed || matches!(cause, Cause::Apply(..)) || objects.refers_to_other_files()? {
            lock.keep()?;
            objects.update()?;
            if objects.ends_adoption(record) {
                self.set(ADOPTED, None)?;
            }
        }
        if is_rewrite_pending(record) {
            self.rewrite_secrets(role, progress)?;
        }
        lock.keep()?;
        let own_plan = if let Cause::Apply(plan, _) = cause { Some(plan.id.as_str()) } else { None };
        // The coordinator has already made its own plan's edits.
        for (name, edit) in
            entries.iter().filter(|(id, _)| Some(*id) != own_plan).flat_map(|(_, it)| &it.details.edits)
        {
            lock.keep()?;
            nodes::edit_if_present(client, name, edit)?;
        }
        nodes::forget_registered(client, record, &role.setup)?;
        let follow_ups = Vec::from_iter(entries.iter().map(|(_, it)| &it.details.follow_up));
        let revision = applied.unwrap_or_default();
        // Only an apply has shown the operator which add-ons it reinstalls.
        let deleted = if own_plan.is_some() { objects.deleted_addons(record)? } else { Vec::new() };
        components::update(&objects, lock, record, &follow_ups, &deleted, revision)?;
        // Without a known generation, nothing shows that the ledger's manifests are the newer ones. The controller
        // installs those that are missing, and the next apply lists the deletions.
        if missed.is_some() && applied.is_some() {
            self.set(GENERATION, applied)?;
            Applier { client, spec, lock }.update(&role.setup.manifests)?;
        }
        self.set(PENDING, None)
    }

    /// All API servers must already write with the key that this records.
    fn rewrite_secrets(&self, role: &ControlPlaneRole, progress: Progress<'_>) -> Result<(), StepError> {
        let key =
            encryption::in_use(self.client.host(), &role.setup.encryption)?.and_then(|it| it.write_key());
        encryption::rewrite(self.client, self.spec, "secrets", &mut |message| {
            message.map_or(Ok(()), &mut *progress).and_then(|()| self.lock.keep())
        })?;
        self.set(ENCRYPTION_KEY, key.as_deref())?;
        self.set(PENDING, Some(""))
    }
}
