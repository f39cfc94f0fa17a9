//! Whatever cluster file `check` accepts renders role files that a node accepts, and that survive a round trip.
//!
//! Each case is an example with random keys of the reference and random values. `PROPERTY_SEED=NUMBER` tries others.

use fastrand::Rng;
use serde_json::{Value, json};

use crate::features::fixture;
use crate::json::{merge, to_json};
use crate::support::{NOW, REAL};
use model::role::encryption::Key;
use model::role::types::Secret;
use model::role::{NodeSpec, RoleFile};
use model::text::input::Source;
use node::bootstrap::assumed_facts::assumed;
use node::bootstrap::plan::plan;
use workstation::project::cluster_file::Cluster;
use workstation::project::secrets::Secrets;
use workstation::project::{new, seeds};

const CASES: usize = 1500;
const TEXTS: [&str; 9] = ["", " ", "0", "a", "a\"b'\\c", "é$(x)%: #", "a\nb", "10.0.0.10", "10.0.0.0/24"];
const NUMBERS: [i64; 8] = [-1, 0, 1, 2, 255, 6443, 65536, i64::MAX];

/// Changes or removes one value.
fn mutate(value: &mut Value, rng: &mut Rng) {
    match value {
        Value::Object(table) => {
            let Some(key) = rng.choice(Vec::from_iter(table.keys().cloned())) else { return };
            if rng.u8(..6) == 0 { drop(table.remove(&key)) } else { mutate(&mut table[&key], rng) }
        }
        Value::Array(items) if !items.is_empty() => match (rng.usize(..items.len()), rng.u8(..4)) {
            (at, 0) => drop(items.remove(at)),
            (at, 1) => items.push(items[at].clone()),
            (at, _) => mutate(&mut items[at], rng),
        },
        Value::String(text) if rng.bool() => text.push_str(rng.choice(TEXTS).unwrap()),
        Value::String(_) => *value = json!(rng.choice(TEXTS)),
        Value::Number(_) => *value = json!(rng.choice(NUMBERS)),
        Value::Bool(flag) => *flag = !*flag,
        _ => {}
    }
}

/// Returns secrets that `check --secrets` accepts for `cluster`, unless it declares secret files.
fn secrets_for(cluster: &Cluster) -> Secrets {
    let (mut secrets, password) = (REAL.clone(), || Secret::new("a\"b'\\c$(x)%"));
    let logins = cluster.registries.iter().filter(|registry| registry.username.is_some());
    secrets.registries = logins.map(|registry| (registry.host.clone(), password())).collect();
    secrets.s3_key = cluster.snapshots.s3.as_ref().map(|_| password());
    secrets.proxy_password = cluster.network.settings.proxies.proxy_username.as_ref().map(|_| password());
    secrets.components.encryption_keys = vec![Key::generate().unwrap()];
    secrets
}

fn check_role_file(text: &str) -> Result<(), String> {
    let source = |text: &str| Source::new("role.toml", text);
    let (spec, _) = NodeSpec::parse(source(text)).map_err(|it| it.to_string())?;
    plan(&spec, &assumed(&spec));
    let (file, _) = RoleFile::parse(source(text)).map_err(|it| it.to_string())?;
    if file.to_toml() != text {
        return Err("the role file changes in a round trip".into());
    }
    NodeSpec::parse(source(&file.scrub().to_toml())).map(drop).map_err(|it| format!("after the scrub: {it}"))
}

#[test]
fn accepted_cluster_file_renders_role_files_that_a_node_accepts() {
    let seed =
        std::env::var("PROPERTY_SEED").map_or(1, |it| it.parse().expect("PROPERTY_SEED must be a number"));
    let rng = &mut Rng::with_seed(seed);
    let examples = Vec::from_iter(new::EXAMPLES.iter().map(|(_, text)| to_json(text)));
    let keys = workstation::reference::keys().into_iter().filter_map(|key| key.example);
    let keys = Vec::from_iter(keys.map(|example| to_json(&example)));
    let (mut accepted, mut problems) = (0, std::collections::BTreeMap::new());
    for _ in 0..CASES {
        let mut file = rng.choice(&examples).unwrap().clone();
        for _ in 0..rng.u8(1..4) {
            let mut key = rng.choice(&keys).unwrap().clone();
            if rng.bool() {
                mutate(&mut key, rng);
            }
            merge(&mut file, key);
        }
        if rng.u8(..3) == 0 {
            mutate(&mut file, rng);
        }
        let text = toml::to_string(&file).unwrap();
        let Ok((cluster, _)) = Cluster::parse(Source::new(fixture("cluster.toml"), &text)) else { continue };
        let stored = secrets_for(&cluster).to_toml();
        let Ok((secrets, _)) =
            Secrets::parse(Source::new("secrets.toml", stored.expose()), Some(&cluster), NOW)
        else {
            continue;
        };
        assert!(secrets.to_toml() == stored, "the secrets change in a round trip");
        accepted += 1;
        for node in cluster.nodes.iter().take(10) {
            if let Err(problem) = check_role_file(&seeds::role_file(&cluster, &secrets, node).to_toml()) {
                problems.entry(problem).or_insert_with(|| format!("{} of\n{text}", node.name));
            }
        }
    }
    let problems =
        String::from_iter(problems.iter().take(5).map(|(problem, case)| format!("{problem}\nfor {case}\n")));
    assert!(problems.is_empty(), "PROPERTY_SEED={seed}\n{problems}");
    assert!(accepted >= CASES / 5, "only {accepted} cluster files were accepted");
}
