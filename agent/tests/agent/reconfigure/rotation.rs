//! What a control plane node's ledger keeps through a change of its keys.

use super::*;
use crate::ledger::key;
use crate::rotation::{recovered, started};
use host::api::admin_client::AdminClient;
use host::api::setup_record;
use model::ledger::key_record::KeyRecord;
use model::paths::{LEDGER_IDENTITY, NODE_API_STATE};
use node::system::kubeadm_files::LEAVES;
use node::system::ledger::store;
use node::system::reconcile::{Cause, reconcile};
use workstation::client::keys::Keys;
use workstation::project::seeds::node_api;
use workstation::rotation::start::Key;

impl Running {
    fn change_keys(&self, secrets: &Secrets, force: bool) -> Result<(), StepError> {
        // The fake kubeadm's certificates and kubeconfigs are abbreviated, and cannot be replaced.
        let is_leaf = |path: &std::path::Path| {
            LEAVES.iter().any(|name| path.ends_with(format!("{name}.crt")))
                || path.starts_with("/var/lib/kubelet/pki")
                || (path.starts_with("/etc/kubernetes") && path.extension().is_some_and(|it| it == "conf"))
        };
        self.host.disk.borrow_mut().files.retain(|path, _| !is_leaf(path));
        let cluster = &self.cluster("");
        let config =
            Keys { force, ..Keys::new(cluster, secrets) }.config(cluster.node(self.name).unwrap()).unwrap();
        compare(&self.host, &self.facts(), &config, Scope::default())?.transition.write_files(&self.host)
    }
}

fn advanced(secrets: Secrets) -> Secrets {
    secrets.advanced(time::OffsetDateTime::now_utc()).unwrap()
}

#[test]
fn forced_rotation_keeps_the_ledger_and_brings_no_key_back() {
    let Some(node) = Running::new("cp1", "") else { return };
    let cluster = node.cluster("");
    let api = node_api::config(&cluster, secrets(), cluster.node("cp1").unwrap()).unwrap().unwrap();
    node.host.put(NODE_API_STATE, api.to_toml().expose());
    store::update(&node.host, |it| it.ledger.add_keys([key(1)])).unwrap();
    let trust = started(&[Key::Ca], secrets());
    let sign = advanced(advanced(trust.clone()));
    [&trust, &sign].into_iter().for_each(|phase| node.change_keys(phase, false).unwrap());

    let replacement = started(&[Key::Ca], &recovered(&sign));
    assert!(node.change_keys(&replacement, false).unwrap_err().remedy.contains("--force"));
    node.change_keys(&replacement, true).unwrap();
    let ledger = store::update(&node.host, |_| {}).unwrap().ledger;
    assert!(ledger.keys.contains_key(&key(1).name()));
    assert_eq!(ledger.identity.dropped, &secrets().key_set().signers - &sign.key_set().signers);
    assert!(node.change_keys(&sign, true).unwrap_err().cause.contains("dropped"));
    // The agent of release 0.4.0 reads and rewrites this file after a rollback.
    assert!(
        !node.host.text(LEDGER).unwrap().contains("identity") && node.host.text(LEDGER_IDENTITY).is_some()
    );
}

#[test]
fn restore_changes_the_copy_in_etcd_and_never_the_ledger() {
    let Some(node) = Running::new("cp1", "addons = []\nkube_proxy.enabled = false") else { return };
    node.host.cluster.borrow_mut().derived = Some(BTreeMap::new());
    let (host, spec) = (&node.host, &node.spec());
    let client = &AdminClient::own_first(host, spec, spec.control_plane().unwrap()).unwrap();
    let published = |cause| {
        reconcile(client, spec, cause, &mut |_| Ok(())).unwrap();
        setup_record::identity(&setup_record::read(client).unwrap()).unwrap()
    };
    let trust = started(&[Key::ServiceAccount], secrets());
    let earlier = trust.propose(&KeyRecord::default(), false).unwrap();
    let reverted = trust.reverted(time::OffsetDateTime::now_utc()).unwrap().propose(&earlier, false).unwrap();
    // This node's ledger may be behind, so only a restore takes anything out of the copy.
    setup_record::set_identity(client, &earlier).unwrap();
    assert_eq!(published(Cause::Check), earlier);
    assert!(published(Cause::Restore).is_empty());

    store::update(host, |it| it.ledger.identity.merge(reverted.clone())).unwrap();
    for cause in [Cause::Check, Cause::Restore] {
        setup_record::set_identity(client, &earlier).unwrap();
        assert_eq!(
            (published(cause), store::load(host).unwrap().ledger.identity),
            (reverted.clone(), reverted.clone())
        );
    }
}
