//! Seeded sequences of partial, paused and reverted rotations, with outdated and lost secrets files.
//!
//! The secrets files, the ledger's rules and the nodes' checks are the real ones. Each node is reduced to its fingerprints.

use std::collections::BTreeSet;

use time::OffsetDateTime;

use crate::random::Random;
use crate::support::secrets;
use model::config::key_change::{Conflict, Fingerprints};
use model::ledger::key_record::{KeyRecord, KeySet, KeyState, Phase};
use model::pki::{self, KeyType};
use workstation::project::secrets::Secrets;
use workstation::rotation::start::{Key, Request};

const SEEDS: u64 = 60;
const STEPS: usize = 20;
const KEYS: [&[Key]; 4] =
    [&[Key::ServiceAccount], &[Key::NodeApi], &[Key::Ca], &[Key::EtcdCa, Key::FrontProxyCa]];

fn now() -> OffsetDateTime {
    OffsetDateTime::now_utc()
}

pub fn started(keys: &[Key], file: &Secrets) -> Secrets {
    let request =
        Request { keys, same_key: false, key_type: Some(KeyType::Ecdsa), certificate: None, key: None };
    request.prepare(file, now()).unwrap().add_to(file.clone(), now()).unwrap()
}

/// Returns what `kindling secrets recover` finds in the seeds of this file.
pub fn recovered(file: &Secrets) -> Secrets {
    Secrets { rotation: None, retired: Default::default(), ..file.clone() }
}

#[derive(Clone, Copy, PartialEq)]
enum Command {
    Rotate(&'static [Key]),
    Force(&'static [Key]),
    Revert,
}

struct Cluster {
    /// The keys and the ledger of each control plane node.
    nodes: [(KeySet, KeyRecord); 3],
    /// Every state that has been the current one, in order.
    states: Vec<KeyState>,
    /// Every key that a node has stopped trusting.
    dropped: BTreeSet<String>,
}

impl Cluster {
    fn record(&self) -> KeyRecord {
        let mut all = KeyRecord::default();
        self.nodes.iter().for_each(|(_, copy)| all.merge(copy.clone()));
        all
    }

    /// Records `file`'s phase on one node only. The workstation reads all copies.
    fn publish(&mut self, file: &Secrets, force: bool, random: &mut Random) -> Result<(), Conflict> {
        let (next, dropped) = (file.propose(&self.record(), force)?, self.record().dropped);
        self.nodes[random.below(3)].1.merge(next);
        let state = self.record().current().expect("the generation is not obsolete").clone();
        assert_eq!(state, file.key_state());
        if self.states.last() != Some(&state) {
            // A reversal or --force returns to earlier keys, but only by dropping those of a later rotation.
            let can_recur = state.phase.is_none()
                || (state.phase == Some(Phase::Drop) && self.record().dropped != dropped);
            assert!(can_recur || !self.states.contains(&state), "the phase has moved backwards");
            self.states.push(state);
        }
        Ok(())
    }

    fn set_keys(&mut self, at: usize, keys: KeySet) {
        assert!(keys.trusted.is_disjoint(&self.dropped), "a dropped key has returned");
        assert!(keys.trusted.is_disjoint(&self.record().dropped), "a dropped key has returned");
        let previous = std::mem::replace(&mut self.nodes[at].0, keys);
        // The ledger does not know the keys of a rotation that was saved, but never recorded.
        self.dropped.extend(&(&previous.trusted - &self.nodes[at].0.trusted) & &self.record().dropped);
        self.nodes[at].1.dropped.extend(self.dropped.iter().cloned());
    }

    fn check_node(&self, at: usize, file: &Secrets, force: bool) -> Result<(), Conflict> {
        let of = |KeySet { signers, trusted }, retired| Fingerprints { signers, trusted, retired };
        let (keys, copy) = self.nodes[at].clone();
        of(keys, copy.dropped).check_change_to(&of(file.key_set(), file.dropped_fingerprints()), force)
    }

    /// Runs `rotate-identity`, and interrupts it after `effects` changes of the ledger, the file or a node.
    fn rotate(
        &mut self,
        file: &mut Secrets,
        command: Command,
        mut effects: usize,
        random: &mut Random,
    ) -> Result<(), Conflict> {
        let (followed, force) =
            (file.clone().following(&self.record(), now()).unwrap(), matches!(command, Command::Force(_)));
        let planned = match command {
            _ if file.rotation.is_some() && followed.rotation.is_none() => followed,
            Command::Revert if followed.can_revert() => followed.reverted(now()).unwrap(),
            Command::Rotate(keys) | Command::Force(keys) if followed.rotation.is_none() => {
                started(keys, &followed)
            }
            _ => followed,
        };
        planned.propose(&self.record(), force)?;
        (0..3).try_for_each(|at| self.check_node(at, &planned, force))?;
        *file = planned;
        let mut is_interrupted = || {
            effects = effects.saturating_sub(1);
            effects == 0
        };
        while file.rotation.is_some() && !is_interrupted() {
            self.publish(file, force, random)?;
            *file = file.clone().following(&self.record(), now()).unwrap();
            for at in 0..3 {
                if is_interrupted() {
                    return Ok(());
                }
                self.check_node(at, file, force)?;
                self.set_keys(at, file.key_set());
            }
            let next = file.clone().advanced(now()).unwrap();
            self.publish(&next, force, random)?;
            if is_interrupted() {
                return Ok(());
            }
            *file = next;
        }
        Ok(())
    }

    /// Boots a node with a new disk and a seed from `file`.
    fn replace(&mut self, at: usize, file: &Secrets) -> Result<(), Conflict> {
        let record = self.record();
        record.check(&file.key_set())?;
        // The other nodes have copied the ledger in the meantime.
        self.nodes.iter_mut().for_each(|(_, copy)| copy.merge(record.clone()));
        self.set_keys(at, file.key_set());
        Ok(())
    }

    fn accept_each_other(&self) -> bool {
        self.nodes
            .iter()
            .all(|(one, _)| self.nodes.iter().all(|(other, _)| one.signers.is_subset(&other.trusted)))
    }
}

#[test]
fn no_order_of_commands_and_files_brings_a_key_back_or_leaves_no_exit() {
    let first = Secrets { service_account: pki::key_pair(KeyType::Ecdsa).unwrap(), ..secrets().clone() };
    let (mut refusals, mut reversals) = (BTreeSet::new(), 0);
    for seed in 1..=SEEDS {
        println!("seed {seed}");
        let (random, node) = (&mut Random::new(seed), (first.key_set(), KeyRecord::default()));
        let mut cluster =
            Cluster { nodes: [(); 3].map(|()| node.clone()), states: Vec::new(), dropped: BTreeSet::new() };
        let (mut files, mut has_forced) = (vec![first.clone()], false);
        for _ in 0..STEPS {
            let (at, before) = (random.below(files.len()), cluster.record());
            let (mut file, keys, effects) = (files[at].clone(), KEYS[random.below(4)], 1 + random.below(24));
            let result = match random.below(10) {
                0..=3 => cluster.rotate(&mut file, Command::Rotate(keys), effects, random),
                4 => cluster.rotate(&mut file, Command::Revert, effects, random),
                5 => {
                    (file, has_forced) = (recovered(&file), true);
                    cluster.rotate(&mut file, Command::Force(keys), effects, random)
                }
                6 => {
                    file = file.following(&before, now()).unwrap();
                    Ok(())
                }
                _ => cluster.replace(random.below(3), &file),
            };
            refusals.extend(result.err().map(|it| format!("{it:?}")));
            // Each earlier copy stays in use.
            files.push(file);
            assert!(before.dropped.is_subset(&cluster.record().dropped));
            assert!(has_forced || cluster.accept_each_other(), "two nodes refuse each other's keys");
        }
        reversals += usize::from(cluster.states.iter().any(|it| it.reverted));
        let can_finish = files.iter().rev().any(|file| {
            let file = &mut file.clone();
            (0..2).all(|_| cluster.rotate(file, Command::Force(KEYS[0]), usize::MAX, random).is_ok())
                && cluster.nodes.iter().all(|(keys, _)| *keys == file.key_set())
        });
        assert!(can_finish, "no file can finish the rotation");
    }
    assert!(refusals.len() == 4 && reversals > 5, "the seeds do not cover enough: {refusals:?}, {reversals}");
}

#[test]
fn copy_from_any_phase_follows_the_ledger_to_the_end() {
    let phases = std::iter::successors(Some(started(&[], secrets())), |it| {
        it.rotation.is_some().then(|| it.clone().advanced(now()).unwrap())
    });
    let (files, mut record) = (Vec::from_iter(phases), KeyRecord::default());
    for (at, current) in files.iter().enumerate() {
        record = current.propose(&record, false).unwrap();
        for copy in &files[..at] {
            assert!(copy.propose(&record, true).is_err(), "an earlier phase is accepted");
            assert_eq!(copy.clone().following(&record, now()).unwrap().key_state(), current.key_state());
        }
    }
}

#[test]
fn recovered_file_never_selects_a_dropped_node_api_secret() {
    let mut file = Secrets::generate(now()).unwrap();
    let mut used = BTreeSet::new();
    for _ in 0..3 {
        assert!(used.insert(file.node_api.as_ref().unwrap().key.expose().to_owned()));
        file = started(&[Key::NodeApi], &recovered(&file));
        while file.rotation.is_some() {
            file = file.advanced(now()).unwrap();
        }
    }
}
