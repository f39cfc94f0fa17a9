//! No sequence of seeds, joins and configuration changes may leave a Secret that an API server cannot read.

use super::*;
use model::config::change::Class;
use model::config::passes::{KUBELET_CA_FLAG, Pass};
use model::paths::{API_SERVER_MANIFEST, ENCRYPTION_CONFIG};
use model::role::encryption::{Encryption, Key};
use node::system::encryption::{adopt_cluster_key, stored};

const ON: &str = "security.encrypt_secrets = true";

fn with_keys(mut role: RoleFile, keys: &[&Key]) -> RoleFile {
    role.setup.encryption =
        Encryption { encrypts: !keys.is_empty(), keys: keys.iter().copied().cloned().collect() };
    role
}

/// Returns the configuration after each rollout, starting with the current one.
fn rollouts(current: &RoleFile, wanted: &RoleFile) -> Vec<(Option<Pass>, RoleFile)> {
    let mut states = vec![(None, current.clone())];
    for pass in Pass::needed(current, wanted) {
        let mut next = wanted.clone();
        pass.limit(&states.last().unwrap().1, &mut next);
        states.push((Some(pass), next));
    }
    [states, vec![(None, wanted.clone())]].concat()
}

#[test]
fn nodes_before_and_after_each_rollout_work_together() {
    let Some(node) = Running::new("cp1", "") else { return };
    let [a, b] = &[(); 2].map(|()| Key::generate().unwrap());
    let lists: [&[&Key]; 5] = [&[], &[a], &[b], &[b, a], &[a, b]];
    let roles = ["", "security.kubelet_certificates = true"].map(|edit| node.render(edit).0);
    let all = Vec::from_iter(roles.iter().flat_map(|role| lists.map(|keys| with_keys(role.clone(), keys))));
    for (current, wanted) in all.iter().flat_map(|it| all.iter().map(move |other| (it, other))) {
        // After a restore, Secrets can be stored with any of the keys.
        let mut used = Vec::from_iter(current.setup.encryption.keys.iter().map(Key::name));
        for pair in rollouts(current, wanted).windows(2) {
            let both = [&pair[0].1, &pair[1].1];
            used.extend(both.iter().filter_map(|it| it.setup.encryption.write_key()));
            assert!(both.iter().all(|it| used.iter().all(|key| it.setup.encryption.has(key))));
            let verifies = |it: &&RoleFile| {
                it.control_plane.as_ref().unwrap().arguments.api_server_args.contains_key(KUBELET_CA_FLAG)
            };
            assert!(!both.iter().any(verifies) || both.iter().all(|it| it.host.kubelet_certificates));
            used.retain(|_| pair[1].0 != Some(Pass::Rewrite));
        }
    }
}

#[test]
fn nodes_change_concurrently_only_if_no_service_is_affected() {
    let Some(node) = Running::new("cp1", ON) else { return };
    let ((role, config), new) = (node.render(""), Key::generate().unwrap());
    let is_concurrent = |role: &RoleFile| {
        let config = NodeConfig::new(
            with_keys(role.clone(), &[&role.setup.encryption.keys[0], &new]),
            config.network.clone(),
        );
        let comparison = compare(&node.host, &node.facts(), &config, Scope::default()).unwrap().comparison;
        assert!(comparison.changes.iter().any(|it| it.key == "encryption.keys"), "{comparison:?}");
        comparison.concurrent
    };
    assert!(is_concurrent(&role));
    for edit in ["api_server_args.v = '2'", "snapshots.keep = 9"] {
        assert!(!is_concurrent(&node.render(edit).0), "{edit}");
    }
}

#[test]
fn neither_a_seed_nor_a_direct_change_activates_or_removes_a_key() {
    let Some(node) = Running::new("cp1", ON) else { return };
    let ((role, config), new) = (node.render(""), Key::generate().unwrap());
    let (before, replaced) = (role.setup.encryption.clone(), with_keys(role, &[&new]));
    node.host.put(ROLE_FILE, &replaced.to_toml());
    assert_eq!(run(&node.spec(), &node.host).state, State::Done);
    assert_eq!(stored(&node.host).unwrap().unwrap(), before);

    let config = NodeConfig::new(replaced, config.network);
    let plan =
        |direct| compare(&node.host, &node.facts(), &config, Scope { direct, ..Scope::default() }).unwrap();
    let found = plan(false).comparison;
    assert_eq!((found.class, &found.passes), (Class::Reload, &[Pass::Prepare, Pass::Rewrite].into()));
    assert!(!json!(found).to_string().contains(new.encoded.expose()));
    plan(true).transition.write_files(&node.host).unwrap();
    assert_eq!(
        stored(&node.host).unwrap().unwrap(),
        Encryption { encrypts: true, keys: vec![before.keys[0].clone(), new] }
    );
}

#[test]
fn key_that_the_api_server_does_not_load_is_reverted() {
    let Some(node) = Running::new("cp1", ON) else { return };
    let ((role, config), before) = (node.render(""), node.host.text(ENCRYPTION_CONFIG));
    let config = NodeConfig {
        pass: Some(Pass::Prepare),
        ..NodeConfig::new(with_keys(role, &[&Key::generate().unwrap()]), config.network)
    };
    let approved = compare(&node.host, &node.facts(), &config, Scope::default()).unwrap().comparison.changes;
    node.request(&Staged { config, approved, ..node.staged("") }).unwrap();
    assert!(node.finish(true).unwrap().message.contains("has not reloaded its encryption keys"));
    assert!(node.host.text(ENCRYPTION_CONFIG) == before);
}

#[test]
fn joining_node_writes_with_the_key_of_the_cluster_or_refuses_to_join() {
    let Some(node) = Running::new("cp1", ON) else { return };
    let ([old, new], spec) = ([(); 2].map(|()| Key::generate().unwrap()), node.spec());
    let client =
        host::api::admin_client::AdminClient::new(&node.host, &spec, spec.control_plane().unwrap()).unwrap();
    let join = |keys: &[&Key]| {
        adopt_cluster_key(&client, &with_keys(node.render("").0, keys).setup.encryption)
            .map(|()| stored(&node.host).unwrap().unwrap().write_key())
    };
    let record = |data| {
        node.host.cluster.borrow_mut().answers.insert(
            "/api/v1/namespaces/kube-system/configmaps/kindling-setup".into(),
            json!({ "metadata": { "name": "kindling-setup", "uid": "1" }, "data": data }),
        )
    };
    record(json!({ "version": "1" }));
    assert_eq!(join(&[&new]).unwrap(), None);
    record(json!({ "version": "1", "encryption-key": old.name() }));
    assert_eq!(join(&[&new, &old]).unwrap(), Some(old.name()));
    assert!(
        [join(&[&new]), join(&[])].into_iter().all(|it| it.unwrap_err().cause.contains("the seed lacks"))
    );
}

#[test]
fn operators_own_encryption_is_never_replaced() {
    let Some(node) = Running::new("cp1", "") else { return };
    let manifest = node.host.text(API_SERVER_MANIFEST).unwrap();
    node.host.put(
        API_SERVER_MANIFEST,
        &manifest.replace("--allow-privileged=true", "--encryption-provider-config=/etc/own.yaml"),
    );
    assert!(node.compare_in(ON, Scope::default()).unwrap_err().cause.contains("unreadable"));
}
