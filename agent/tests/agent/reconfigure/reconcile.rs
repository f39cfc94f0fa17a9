//! How a control plane node derives the cluster's objects and its own settings from the ledger.

use std::collections::BTreeSet;

use super::*;
use crate::boot::{on_vmware, shown_failure, start_agent_told};
use crate::ledger::{id, key};
use crate::random::Random;
use host::api::admin_client::AdminClient;
use host::api::objects::Patch;
use host::api::read::Reader;
use host::api::write::Writer;
use host::api::{lease, operators, revocations, setup_record};
use host::fake::FakeDns;
use model::config::change::{CONTROL_PLANE_LABEL, Class, NodeEdit};
use model::ledger::generation::Generation;
use model::ledger::history::{Entry, Kind, Origin, Outcome};
use model::ledger::{Grant, Ledger, OperatorRecord};
use model::paths::API_SERVER_MANIFEST;
use model::role::encryption::Encryption;
use node::boot::ledger::catch_up_again;
use node::reconfigure::catch_up::{self, CaughtUp};
use node::system::ledger::{settings, store};
use node::system::reconcile::{Cause, reconcile};
use node::system::status_record;
use workstation::client::ledger::adopt;

const ENCRYPTED: &str = "security.encrypt_secrets = true";

impl Running {
    /// Confirms a generation as another control plane node would.
    fn confirm_elsewhere(&self, edit: &str, node_edit: NodeEdit) {
        let (role, config) = self.render(edit);
        store::update(&self.host, |stored| {
            let ledger = &mut stored.ledger;
            let (time, name) = (ISSUED + ledger.number(), format!("rollout-{}", ledger.number()));
            let mut entry = Entry::new(Kind::Apply, Origin { time, ..Origin::default() }, Outcome::Done);
            entry.details.edits.insert(self.name.into(), node_edit);
            ledger.history.add(&name, entry);
            ledger.confirm(Generation::new(&name, time, role, config.network));
        })
        .unwrap();
    }

    fn label(&self, key: &str) -> Option<String> {
        self.host
            .cluster
            .borrow()
            .node_says
            .get(&format!("labels {key}"))
            .map(|it| it.as_str().unwrap().into())
    }
}

fn change_ledger(node: &Running, change: impl FnOnce(&mut Ledger)) {
    store::update(&node.host, |stored| change(&mut stored.ledger)).unwrap();
}

#[test]
fn objects_follow_the_ledger_after_any_sequence_of_changes_and_restores() {
    let Some(first) = Running::new("cp1", "addons = []\nkube_proxy.enabled = false") else { return };
    first.host.cluster.borrow_mut().derived = Some(BTreeMap::new());
    for seed in 1..=12 {
        let (node, random) = (&first.clone(), &mut Random::new(seed));
        let (host, spec) = (&node.host, &node.spec());
        let client = &AdminClient::own_first(host, spec, spec.control_plane().unwrap()).unwrap();
        let run = |cause| reconcile(client, spec, cause, &mut |_| Ok(())).unwrap();
        let (mut snapshots, mut label) = (vec![host.cluster.borrow().clone()], None);
        for step in 1..=12 {
            let (context, operator) = (format!("seed {seed}, step {step}"), id(random.below(3)));
            match random.below(6) {
                0 => {
                    label = (random.below(3) > 0).then(|| step.to_string());
                    node.confirm_elsewhere(
                        "",
                        NodeEdit { labels: [("step".into(), label.clone())].into(), ..NodeEdit::default() },
                    );
                }
                1 | 2 => change_ledger(node, |ledger| {
                    let cluster_role = [None, Some("view"), Some("edit")][random.below(3)].map(str::to_owned);
                    let grant = Some(Grant { time: step, cluster_role });
                    ledger.add_operator(
                        operator,
                        OperatorRecord { name: "ada".parse().unwrap(), role: None, grant },
                    );
                }),
                3 => change_ledger(node, |ledger| _ = ledger.revoked.insert(operator)),
                4 => _ = host.cluster.borrow_mut().node_says.remove(&format!("labels {CONTROL_PLANE_LABEL}")),
                _ => {
                    *host.cluster.borrow_mut() = snapshots[random.below(snapshots.len())].clone();
                    run(Cause::Restore);
                }
            }
            let ledger = store::load(host).unwrap().ledger;
            run(Cause::Check);

            assert_eq!(
                store::load(host).unwrap().ledger,
                ledger,
                "{context}: a restored object has changed the ledger"
            );
            let role = |record: &OperatorRecord| record.grant.clone()?.cluster_role;
            let active = ledger.operators.iter().filter(|(id, _)| !ledger.revoked.contains(id));
            let bound =
                operators::bindings(client).unwrap().into_iter().map(|it| (it.id, role(&it.record).unwrap()));
            assert_eq!(
                BTreeSet::from_iter(bound),
                active.filter_map(|(id, it)| Some((id.clone(), role(it)?))).collect(),
                "{context}"
            );
            let users = |is_status: bool| {
                let all: Vec<serde_json::Value> =
                    client.items("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings").unwrap();
                let selected =
                    all.iter().filter(|it| (it["roleRef"]["name"] == "kindling:status") == is_status);
                BTreeSet::from_iter(selected.map(|it| it["subjects"].to_string()))
            };
            assert_eq!(users(true), users(false), "{context}: exactly the bound operators may run `status`");
            assert_eq!(revocations::read(client, &spec.ca).unwrap(), ledger.revoked, "{context}");
            assert_eq!(
                (node.label("step"), node.label(CONTROL_PLANE_LABEL)),
                (label.clone(), Some(String::new())),
                "{context}"
            );
            let record = setup_record::read(client).unwrap();
            assert_eq!(
                record.get(setup_record::GENERATION),
                ledger.applied.as_ref().map(|it| &it.id),
                "{context}"
            );

            let effects = host.effects();
            run(Cause::Check);
            assert_eq!(host.effects(), effects, "{context}: a second run has changed something");
            snapshots.push(host.cluster.borrow().clone());
        }
    }
}

#[test]
fn deleted_addon_is_a_difference_that_only_an_apply_reinstalls() {
    let Some(node) = Running::new("cp1", "") else { return };
    let (host, spec) = (&node.host, &node.spec());
    let client = &AdminClient::own_first(host, spec, spec.control_plane().unwrap()).unwrap();
    let deleted_after = |cause| {
        reconcile(client, spec, cause, &mut |_| Ok(())).unwrap();
        let found = node.compare_in("", Scope { cluster_objects: true, ..Scope::default() }).unwrap();
        found.cluster.iter().find(|it| it.key == "deleted add-ons").map(ToString::to_string)
    };
    host.cluster.borrow_mut().derived = Some(BTreeMap::new());
    assert_eq!(deleted_after(Cause::Check), None);
    host.cluster.borrow_mut().dns = Some(FakeDns { has_deployment: false, ..FakeDns::on("cp1") });
    assert_eq!(deleted_after(Cause::Restore).unwrap(), "deleted add-ons: differs in coredns");
    let lock = lease::acquire(client, lease::MANIFESTS, "cp1", 300, &mut |_| {}).unwrap();
    assert_eq!(deleted_after(Cause::Apply(&crate::upgrade::upgrade_spec().plan, &lock)), None);
}

#[test]
fn restore_removes_the_flag_of_a_finished_rotation() {
    let Some(node) = Running::new("cp1", "addons = []\nkube_proxy.enabled = false") else { return };
    let (host, spec) = (&node.host, &node.spec());
    let client = &AdminClient::own_first(host, spec, spec.control_plane().unwrap()).unwrap();
    let stored =
        || client.config_map("kube-system", "kubeadm-config").unwrap().data["ClusterConfiguration"].clone();
    let mut config: serde_json::Value = model::text::yaml::read(&stored()).unwrap();
    config["controllerManager"]["extraArgs"] =
        json!([{ "name": "cluster-signing-cert-file", "value": model::paths::SIGNING_CA }]);
    let restored = json!({ "metadata": { "name": "kubeadm-config", "uid": "1" }, "data": { "ClusterConfiguration": config.to_string() } });
    let path = "/api/v1/namespaces/kube-system/configmaps/kubeadm-config";
    host.cluster.borrow_mut().derived = Some([(path.into(), restored)].into());
    assert!(stored().contains("ca-signer"));
    reconcile(client, spec, Cause::Restore, &mut |_| Ok(())).unwrap();
    assert!(!stored().contains("ca-signer"));
}

#[test]
fn writer_of_kube_public_revokes_no_credential() {
    let Some(node) = Running::new("cp1", "addons = []\nkube_proxy.enabled = false") else { return };
    node.host.cluster.borrow_mut().derived = Some(BTreeMap::new());
    let (host, spec) = (&node.host, &node.spec());
    let client = &AdminClient::own_first(host, spec, spec.control_plane().unwrap()).unwrap();
    change_ledger(&node, |ledger| _ = ledger.revoked.insert(id(1)));
    reconcile(client, spec, Cause::Check, &mut |_| Ok(())).unwrap();
    let list = client.config_map("kube-public", "kindling-revocations").unwrap().data["list.json"].clone();
    let admin = id(0).to_string();
    for (key, value) in [(&*admin, String::new()), ("list.json", list.replace(&id(1).to_string(), &admin))] {
        let patch = Patch { data: [(key.into(), Some(value))].into(), ..Patch::default() };
        client.patch_config_map("kube-public", "kindling-revocations", &patch).unwrap();
        assert!(!revocations::read(client, &spec.ca).unwrap().contains(&id(0)));
        reconcile(client, spec, Cause::Check, &mut |_| Ok(())).unwrap();
        assert_eq!(store::load(host).unwrap().ledger.revoked, [id(1)].into());
        assert_eq!(revocations::read(client, &spec.ca).unwrap(), [id(1)].into());
    }
}

#[test]
fn node_that_missed_a_rollout_adopts_its_settings_once() {
    const CHANGE: &str = "api_server_args.event-ttl = '2h'";
    let Some(node) = Running::new("cp1", "") else { return };
    node.confirm_elsewhere(CHANGE, NodeEdit::default());
    let run = || catch_up::run(&node.host, &node.spec(), &node.facts()).unwrap();
    assert_eq!([run(), run()], [CaughtUp::Changed, CaughtUp::Unchanged]);
    assert!(node.host.text(API_SERVER_MANIFEST).unwrap().contains("--event-ttl=2h"));
    assert_eq!(node.compare(CHANGE).changes, []);
}

#[test]
fn settings_that_a_node_cannot_adopt_are_reported_until_it_can() {
    let Some(node) = Running::new("cp1", "") else { return };
    on_vmware(&node.host);
    node.confirm_elsewhere("image_repository = 'registry.test'", NodeEdit::default());
    let (_, console) = start_agent_told(&node.host);
    let failure = shown_failure(&node.host, &console, "catch-up");
    assert!(
        !failure.retry && failure.cause.contains("image_repository") && failure.remedy.contains("new disk")
    );

    let warnings_after_retry = || {
        let _ = catch_up_again(&node.host, &node.spec(), &node.facts());
        status_record::load(&node.host).unwrap().unwrap().warnings
    };
    assert_eq!(warnings_after_retry(), [failure]);
    node.confirm_elsewhere("", NodeEdit::default());
    assert_eq!(warnings_after_retry(), []);
}

#[test]
fn missed_change_that_needs_a_drain_waits_for_the_next_boot() {
    let Some(node) = Running::new("cp1", "") else { return };
    node.confirm_elsewhere("kubelet.topologyManagerPolicy = 'best-effort'", NodeEdit::default());
    let has_change = || node.host.text(model::paths::KUBELET_CONFIG).unwrap().contains("best-effort");
    let error = catch_up_again(&node.host, &node.spec(), &node.facts()).unwrap_err();
    assert!(error.remedy.contains("kindling reboot cp1"), "{error}");
    start_agent_told(&node.host);
    assert!(!has_change() && !node.host.log.borrow().iter().any(|it| it.contains("systemctl reboot")));
    node.host.boot();
    assert_eq!(crate::boot::Agent::on(&node.host).run(), model::error::Exit::Running, "it reboots again");
    assert!(has_change());
    assert_eq!(catch_up_again(&node.host, &node.spec(), &node.facts()).unwrap(), CaughtUp::Unchanged);
}

#[test]
fn failed_reboot_into_the_applied_settings_is_reported() {
    let Some(node) = Running::new("cp1", "") else { return };
    on_vmware(&node.host);
    node.confirm_elsewhere("kubelet.topologyManagerPolicy = 'best-effort'", NodeEdit::default());
    node.host.boot();
    node.host.hangs.replace(Some("systemctl".into()));
    let (_, console) = start_agent_told(&node.host);
    assert!(shown_failure(&node.host, &console, "reload-settings").cause.contains("systemctl reboot"));
}

#[test]
fn change_that_no_generation_has_is_a_difference() {
    const CHANGE: &str = "snapshots.keep = 9";
    let Some(node) = Running::new("cp1", "") else { return };
    let unconfirmed = || {
        let found = node.compare_in(CHANGE, Scope { cluster_objects: true, ..Scope::default() }).unwrap();
        found.cluster.iter().find(|it| it.key == "the applied generation").map(ToString::to_string)
    };
    node.confirm_elsewhere("", NodeEdit::default());
    assert_eq!(unconfirmed(), None);
    node.apply(CHANGE);
    assert_eq!(unconfirmed().unwrap(), "the applied generation: differs in snapshots.keep");
    node.confirm_elsewhere(CHANGE, NodeEdit::default());
    assert_eq!(unconfirmed(), None);
}

#[test]
fn stale_seed_adds_no_member_but_its_own_node() {
    let Some(node) = Running::new("cp1", "security.kubelet_certificates = true") else { return };
    let (mut applied, config) = node.render("");
    let (own, removed) = (applied.name.clone(), "w1".parse().unwrap());
    for name in [&own, &removed] {
        assert!(applied.hosts.remove(name).is_some() && applied.setup.kubelets.remove(name).is_some());
    }
    let mut expected = Vec::from_iter(applied.hosts.keys().cloned().chain([own]));
    expected.sort();
    change_ledger(&node, |ledger| {
        ledger.applied = Some(Generation::new("other", ISSUED, applied, config.network))
    });
    node::system::files::remove(&node.host, API_SERVER_MANIFEST).unwrap();

    catch_up::run(&node.host, &node.spec(), &Facts { joined: false, ..node.facts() }).unwrap();
    let role = current_role(&node.host).unwrap();
    assert_eq!(Vec::from_iter(role.hosts.into_keys()), expected);
    assert!(role.setup.kubelets.contains_key(&role.name) && !role.setup.kubelets.contains_key(&removed));
}

#[test]
fn worker_rendered_from_a_stale_file_gets_the_applied_members() {
    let Some(node) = Running::new("cp1", "") else { return };
    node.confirm_elsewhere(
        "nodes.added = { role = 'worker', address = '10.0.0.22/24' }",
        NodeEdit::default(),
    );
    let mut stale = node.cluster("nodes.removed = { role = 'worker', address = '10.0.0.23/24' }");
    let mut secrets = secrets().clone();
    adopt::worker_settings(&mut stale, &mut secrets, &store::load(&node.host).unwrap().ledger);
    let hosts = |name| {
        let role = role_file(&stale, &secrets, stale.node(name).unwrap());
        Vec::from_iter(role.hosts.keys().map(ToString::to_string))
    };
    assert_eq!(hosts("w1"), ["added", "cp1", "cp2", "cp3", "w1"]);
    assert_eq!(hosts("removed"), ["added", "cp1", "cp2", "cp3", "removed", "w1"]);
}

#[test]
fn manifest_of_an_unconfirmed_rollout_is_not_installed() {
    const MANIFEST: &str =
        "manifests = [{ name = 'a', content = '{apiVersion: v1, kind: Namespace, metadata: {name: a}}' }]";
    let Some(node) = Running::new("cp1", "") else { return };
    let due = || {
        settings::confirmed_or_direct(&node.host, &store::load(&node.host).unwrap())
            .unwrap()
            .setup
            .manifests
            .len()
    };
    node.apply(MANIFEST);
    assert_eq!(due(), 0);
    node.confirm_elsewhere(MANIFEST, NodeEdit::default());
    assert_eq!(due(), 1);
}

#[test]
fn stale_secrets_file_is_refused_even_after_its_key_was_retired() {
    let Some(node) = Running::new("cp1", ENCRYPTED) else { return };
    change_ledger(&node, |ledger| ledger.add_keys([key(1)]));
    node.confirm_elsewhere("", NodeEdit::default());
    let compare_with = |keys| {
        let (mut role, config) = node.render("");
        role.setup.encryption = Encryption { encrypts: true, keys };
        compare(&node.host, &node.facts(), &NodeConfig::new(role, config.network), Scope::default())
            .unwrap()
            .comparison
    };
    let refused = compare_with(vec![key(1)]);
    assert!(
        refused.class == Class::NotPossible
            && refused.changes[0].note.as_ref().unwrap().contains("kindling secrets fetch")
    );
    let refused = compare_with(vec![key(1), secrets().components.encryption_keys[0].clone()]);
    assert!(
        refused.class == Class::NotPossible && refused.changes[0].note.as_ref().unwrap().contains("retired")
    );
    // After that remedy the file has both keys, and the retired one stays out of the API server.
    assert_eq!(compare_with(vec![secrets().components.encryption_keys[0].clone(), key(1)]).changes, []);
}

#[test]
fn preview_names_a_mount_and_a_file_that_the_change_removes() {
    let Some(node) = Running::new("cp1", "files = [{ name = 'policy.yaml', content = 'a' }]") else { return };
    let mut role = current_role(&node.host).unwrap();
    role.host.disks =
        node.render("nodes.cp1.disks = [{ mount = '/var/mnt/data', serial = 'data' }]").0.host.disks;
    node.host.put(ROLE_FILE, &role.with_lowest_version().to_toml());
    let removals = node.compare("files = []").removals;
    assert!(
        removals[0].starts_with("mount /var/mnt/data on cp1") && removals[1].contains("policy.yaml"),
        "{removals:?}"
    );
}

#[test]
fn worker_that_the_file_lacks_keeps_its_serving_certificates() {
    let settings =
        "security.kubelet_certificates = true\nnodes.w2 = { role = 'worker', address = '10.0.0.22/24' }";
    let Some(node) = Running::new("cp1", settings) else { return };
    let (mut role, config) = node.render("");
    role.setup.kubelets.retain(|name, _| name.as_str() != "w2");
    let planned =
        compare(&node.host, &node.facts(), &NodeConfig::new(role, config.network), Scope::default()).unwrap();
    planned.transition.write_files(&node.host).unwrap();
    assert!(current_role(&node.host).unwrap().setup.kubelets.keys().any(|name| name.as_str() == "w2"));
}

#[test]
fn node_refuses_to_drop_the_key_that_the_secrets_are_stored_with() {
    let Some(node) = Running::new("cp1", ENCRYPTED) else { return };
    let (mut role, config) = node.render("");
    let data = json!({ "version": "1", "encryption-key": role.setup.encryption.write_key() });
    let record = json!({ "metadata": { "name": "kindling-setup", "uid": "1" }, "data": data });
    node.host
        .cluster
        .borrow_mut()
        .answers
        .insert("/api/v1/namespaces/kube-system/configmaps/kindling-setup".into(), record);
    role.setup.encryption.keys = vec![key(1)];
    let config = NodeConfig::new(role, config.network);
    let approved = compare(&node.host, &node.facts(), &config, Scope::default()).unwrap().comparison.changes;
    node.request(&Staged { config, approved, ..node.staged("") }).unwrap();
    assert!(node.finish(true).unwrap().message.contains("Secrets may still be stored with"));
}

#[test]
fn version_switch_renders_the_current_settings_with_the_real_kubeadm() {
    use node::rollout::node::version_switch;
    let Some(node) = Running::new("cp1", "security.audit_log = true") else { return };
    let (host, mut version) = (&node.host, node.spec().kubernetes().unwrap().version);
    version.patch += 1;
    host.put("/usr/lib/os-release", "IMAGE_VERSION=previous\n");
    version_switch::prepare(host, "next", version).unwrap();
    node.apply("security.audit_log = false\napi_server_args.event-ttl = '2h'");
    host.put("/usr/lib/os-release", "IMAGE_VERSION=next\n");
    version_switch::finish(host).unwrap();
    let manifest = host.text(model::paths::API_SERVER_MANIFEST).unwrap();
    assert!(
        !manifest.contains("audit")
            && manifest.contains("--event-ttl=2h")
            && manifest.contains(&format!(":{version}")),
        "{manifest}"
    );
    assert!(host.text(model::paths::KUBEADM_FLAGS).unwrap().contains("--node-ip="));
}
