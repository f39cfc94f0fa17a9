//! Seeded property tests of the rules by which ledgers merge, and by which a secrets file follows them.

use std::collections::BTreeSet;

use serde_json::json;

use crate::random::Random;
use crate::support::{cluster, secrets};
use model::config::rules::stale_keys;
use model::ledger::generation::Generation;
use model::ledger::history::{Entry, Kind, MAX_ENTRIES, Origin, Outcome};
use model::ledger::sealed::{SealError, Sealed};
use model::ledger::{Grant, Ledger, OperatorRecord};
use model::node_api::Id;
use model::node_api::operator::Access;
use model::role::encryption::{Encryption, Key};
use model::role::types::Secret;
use workstation::client::ledger::adopt;
use workstation::project::seeds::{node_config, role_file};

const SEEDS: u64 = 200;

pub fn key(number: usize) -> Key {
    Key { encoded: Secret::new(format!("{number:042}A=")) }
}

pub fn id(number: usize) -> Id {
    format!("{number:010}").parse().unwrap()
}

fn generation() -> Generation {
    let cluster = cluster("cp1", "haproxy");
    let node = cluster.node("cp1").unwrap();
    let role = role_file(&cluster, secrets(), node);
    Generation::new("", 0, role.clone(), node_config(&cluster, node, role).network)
}

/// Makes one change that a node or a workstation could make. `time` is unique.
fn change(ledger: &mut Ledger, random: &mut Random, template: &Generation, time: u64) {
    let (key, id) = (key(random.below(5)), id(random.below(4)));
    match random.below(7) {
        0 | 1 => {
            let name = format!("rollout-{time}");
            ledger
                .history
                .add(&name, Entry::new(Kind::Apply, Origin { time, ..Origin::default() }, Outcome::Started));
            ledger.add_keys([key.clone()]);
            ledger.confirm(Generation {
                id: name,
                time,
                keys: vec![key.name()],
                write_key: Some(key.name()),
                ..template.clone()
            });
        }
        2 => ledger.add_keys([key]),
        3 => ledger.merge(Ledger { destroyed: [key.name()].into(), ..Ledger::default() }),
        4 => {
            let cluster_role = [None, Some("view"), Some("edit")][random.below(3)].map(str::to_owned);
            let grant = (random.below(2) == 0).then_some(Grant { time, cluster_role });
            let name = ["ada", "unknown"][random.below(2)].parse().unwrap();
            ledger.add_operator(
                id,
                OperatorRecord { name, role: [None, Some(Access::Admin)][random.below(2)], grant },
            );
        }
        5 => _ = ledger.revoked.insert(id),
        _ => _ = ledger.removed_nodes.insert("w1".into(), time),
    }
}

fn merged(a: &Ledger, b: &Ledger) -> Ledger {
    let mut result = a.clone();
    result.merge(b.clone());
    result
}

/// Returns three copies that were changed separately, and sometimes merged.
fn copies(random: &mut Random, template: &Generation) -> [Ledger; 3] {
    let mut copies = [(); 3].map(|()| Ledger::default());
    for time in 1..30 {
        let [at, other] = [random.below(3), random.below(3)];
        change(&mut copies[at], random, template, time);
        if random.below(3) == 0 {
            copies[at] = merged(&copies[at], &copies[other]);
        }
    }
    copies
}

#[test]
fn merge_does_not_depend_on_order_or_repetition_and_loses_nothing() {
    let template = generation();
    for seed in 1..=SEEDS {
        let [a, b, c] = &copies(&mut Random::new(seed), &template);
        let all = merged(&merged(a, b), c);
        assert!(merged(a, b) == merged(b, a) && all == merged(a, &merged(b, c)), "seed {seed}");
        for copy in [a, b, c] {
            assert!(merged(&all, copy) == all && all.number() >= copy.number(), "seed {seed}");
            assert!(
                copy.keys.keys().all(|name| all.keys.contains_key(name) != all.destroyed.contains(name)),
                "seed {seed}"
            );
            assert!(
                copy.revoked.is_subset(&all.revoked)
                    && copy.operators.keys().all(|id| all.operators.contains_key(id)),
                "seed {seed}"
            );
            let digest = |it: &Ledger| it.summary(Default::default()).digest;
            assert_eq!(digest(copy) == digest(&all), *copy == all, "seed {seed}");
        }
    }
}

#[test]
fn fetch_repairs_any_secrets_file_and_keeps_its_own_keys() {
    let template = generation();
    for seed in 1..=SEEDS {
        let random = &mut Random::new(seed);
        let [ledger, ..] = &copies(random, &template);
        let Some(write_key) = ledger.applied.as_ref().and_then(|it| ledger.keys.get(it.write_key.as_ref()?))
        else {
            continue;
        };
        let before =
            Vec::from_iter(BTreeSet::from_iter((0..3).map(|_| random.below(7))).into_iter().rev().map(key));
        let mut keys = before.clone();
        adopt::keys(&mut keys, ledger, Some(&write_key.name()));

        let wanted = before
            .iter()
            .chain(ledger.keys.values())
            .map(Key::name)
            .filter(|name| !ledger.destroyed.contains(name));
        assert_eq!(BTreeSet::from_iter(keys.iter().map(Key::name)), wanted.collect(), "seed {seed}");
        let [current, file] =
            [vec![write_key.clone()], keys.clone()].map(|keys| Encryption { encrypts: true, keys });
        assert_eq!(stale_keys(&current, &file, ledger), None, "seed {seed}");
        assert!(keys[0] == *write_key || !ledger.retired.contains(&keys[0].name()), "seed {seed}");
        let applied = ledger.without_retired(file, &current).names();
        assert!(
            applied[1..].iter().all(|name| !ledger.retired.contains(name) || current.has(name)),
            "seed {seed}"
        );
        assert_eq!(adopt::keys(&mut keys, ledger, Some(&write_key.name())), [""; 0], "seed {seed}");
    }
}

#[test]
fn history_is_bounded_and_keeps_the_current_generation_despite_a_wrong_clock() {
    let (mut ledger, template) = (Ledger::default(), generation());
    let entry = |kind, time| Entry::new(kind, Origin { time, ..Origin::default() }, Outcome::Done);
    ledger.history.add("current", entry(Kind::Apply, 0));
    ledger.confirm(Generation { id: "current".into(), ..template });
    (1..400).for_each(|time| ledger.history.add(&time.to_string(), entry(Kind::Reboot, time)));
    let summary = ledger.summary(Default::default());
    assert_eq!((summary.history.len(), summary.current().unwrap().id.as_str()), (MAX_ENTRIES, "current"));
}

#[test]
fn only_the_holder_of_the_ca_key_can_read_keys() {
    let mut ledger = Ledger::default();
    ledger.add_keys([key(1)]);
    let sealed = Sealed::new(&ledger, &secrets().ca.key).unwrap();
    assert_eq!(sealed.open(&secrets().ca.key), Ok(ledger.clone()));
    assert_eq!(sealed.open(&secrets().etcd_ca.key), Err(SealError::Foreign));
    assert!(
        !json!((sealed, ledger.summary(Default::default()))).to_string().contains(key(1).encoded.expose())
    );
}
