//! Reads and changes the ledger on this node's disk.

use serde::{Deserialize, Serialize};

use super::revoked;
use crate::system::config::applied::Applied;
use crate::system::config::key_history::KeyHistory;
use crate::system::config::{current_role, network, read_json, trial, write_json};
use crate::system::{encryption, files};
use host::error::StepError;
use host::{Host, exists};
use model::config::FirstVersion;
use model::identity::fingerprint;
use model::ledger::Ledger;
use model::ledger::generation::Generation;
use model::ledger::history::{Entry, Kind, Origin, Outcome};
use model::paths::{LEDGER, LEDGER_IDENTITY, LEDGER_LOCK};
use model::role::RoleFile;
use model::role::types::DnsName;

/// The content of [`LEDGER`] and [`LEDGER_IDENTITY`].
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Stored {
    version: FirstVersion,
    /// The fingerprint of the cluster's CA when the file was created. Until it has joined, a node may boot with the seed of another cluster.
    cluster: Option<String>,
    /// The newest generation that this node's own settings have adopted or superseded.
    pub followed: u64,
    pub ledger: Ledger,
}

fn read(host: &dyn Host, role: &RoleFile) -> Result<Stored, StepError> {
    let cluster = fingerprint(&role.pki.ca);
    let history = KeyHistory::read(host)?.unwrap_or_default();
    let is_own =
        |it: &Stored| history.covers(&role.pki.fingerprints(), &it.cluster.iter().cloned().collect());
    let mut stored = match read_json::<Stored>(host, LEDGER)?.filter(is_own) {
        Some(mut stored) => {
            stored.ledger.identity.merge(read_json(host, LEDGER_IDENTITY)?.unwrap_or_default());
            stored
        }
        None => Stored { cluster, ..Stored::default() },
    };
    // Release 0.4.0 has recorded the dropped keys only in each node's history.
    stored.ledger.identity.dropped.extend(history.retired);
    Ok(stored)
}

fn write(host: &dyn Host, stored: &Stored) -> Result<(), StepError> {
    let mut rest = stored.clone();
    let identity = std::mem::take(&mut rest.ledger.identity);
    // The identity comes first, so that the file of another cluster never becomes part of this ledger.
    if !identity.is_empty() {
        write_json(host, LEDGER_IDENTITY, &identity)?;
    } else if exists(host, LEDGER_IDENTITY)? {
        files::remove(host, LEDGER_IDENTITY)?;
    }
    write_json(host, LEDGER, &rest)
}

/// Returns the stored ledger, with what this node has received in other ways: from its seed, from a trial, or while an
/// agent without a ledger was running.
pub fn load(host: &dyn Host) -> Result<Stored, StepError> {
    let role = &current_role(host)?;
    complete(host, role, read(host, role)?)
}

fn complete(host: &dyn Host, role: &RoleFile, mut stored: Stored) -> Result<Stored, StepError> {
    let ledger = &mut stored.ledger;
    ledger.add_keys(encryption::stored(host)?.unwrap_or_default().keys);
    ledger.revoked.extend(revoked::all(host)?);
    let is_unrecorded = |it: &Applied| {
        ledger.history.get(&it.revision).is_none()
            && ledger.applied.as_ref().is_none_or(|last| last.time < it.issued)
    };
    if let Some(Applied { revision, issued, .. }) = Applied::read(host)?.filter(is_unrecorded)
        && trial::check_none_open(host).is_ok()
    {
        let origin = Origin { time: issued, ..Origin::default() };
        ledger.history.add(&revision, Entry::new(Kind::Imported, origin, Outcome::Done));
        ledger.confirm(own_generation(host, role, &revision, issued)?);
    }
    Ok(stored)
}

/// Describes this node's current settings as an unconfirmed generation.
pub fn own_generation(
    host: &dyn Host,
    role: &RoleFile,
    id: &str,
    time: u64,
) -> Result<Generation, StepError> {
    let mut role = role.clone();
    role.setup.encryption = encryption::in_use(host, &role.setup.encryption)?.unwrap_or_default();
    let network = network::current(host, role.network.address)?;
    Ok(Generation::new(id, time, role, network))
}

pub fn no_ledger(node: &DnsName) -> StepError {
    StepError::permanent(
        format!("{node} is not a control plane node, and has no ledger"),
        "correct its role in the cluster file",
    )
}

/// Changes the ledger, and returns the result once it is on stable storage.
pub fn update(host: &dyn Host, change: impl FnOnce(&mut Stored)) -> Result<Stored, StepError> {
    let _lock = host
        .lock_file(LEDGER_LOCK.as_ref())
        .map_err(|error| StepError::file("lock", LEDGER_LOCK.as_ref(), &error))?;
    let role = &current_role(host)?;
    if role.control_plane.is_none() {
        return Err(no_ledger(&role.name));
    }
    let mut stored = complete(host, role, read(host, role)?)?;
    change(&mut stored);
    write(host, &stored)?;
    revoked::add(host, &stored.ledger.revoked)?;
    Ok(stored)
}
