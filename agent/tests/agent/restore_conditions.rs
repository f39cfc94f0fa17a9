//! Tests a restore after the encryption keys or the pod CIDRs have changed, and that of a foreign snapshot.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use crypto_secretbox::XSalsa20Poly1305;
use crypto_secretbox::aead::{Aead, KeyInit};
use host::fake::{Cut, Fake, FakeDatabase};
use model::paths::{ENCRYPTION_BEFORE, RESTORING};
use model::role::types::PrivateKey;
use model::role::{NodeSpec, Role, S3};
use model::snapshot_keys::{OpenError, SealedKeys};
use model::status::State;
use node::backup::copy::copy;
use node::backup::pod_network::{adapt_or_reboot, schedule_check};
use node::backup::restore::{Restore, finish};
use node::system::snapshots::take::Snapshotter;
use serde_json::json;

use crate::ledger::key;
use crate::snapshots::control_plane;
use crate::support::{machine, run, spec};

const CONFIG: &str = "/etc/kubernetes/pki/encryption.yaml";
const SNAPSHOT: &str = "/root/snapshot/etcd.db";

const OLD: usize = 1;
const NEW: usize = 2;

fn config(number: usize) -> String {
    let (name, secret) = (key(number).name(), key(number).encoded);
    format!(
        "resources:\n- resources: [secrets]\n  providers:\n  - secretbox: {{keys: [{{name: {name}, secret: '{}'}}]}}\n",
        secret.expose()
    )
}

/// Returns a line of a fake snapshot: a Secret that specifies the key `named`, and that `actual` has encrypted.
fn stored_secret(named: usize, actual: usize) -> String {
    format!("/registry/secrets/default/s{named} {}\n", STANDARD.encode(encrypted(named, actual, b"k8s\0")))
}

fn encrypted(named: usize, actual: usize, value: &[u8]) -> Vec<u8> {
    let cipher =
        XSalsa20Poly1305::new_from_slice(&STANDARD.decode(key(actual).encoded.expose()).unwrap()).unwrap();
    let (prefix, nonce) = (format!("k8s:enc:secretbox:v1:{}:", key(named).name()), [7; 24]);
    [prefix.as_bytes(), &nonce, &cipher.encrypt(&nonce.into(), value).unwrap()].concat()
}

/// Returns a line of a fake snapshot: an encrypted ConfigMap of `kube-system` with one entry.
fn stored_config_map(name: &str, key: &str, text: &str) -> String {
    let field = |number: u8, bytes: &[u8]| {
        [&[number << 3 | 2, bytes.len() as u8 | 0x80, (bytes.len() >> 7) as u8], bytes].concat()
    };
    let entry = [field(1, key.as_bytes()), field(2, text.as_bytes())].concat();
    let object = [field(1, &field(1, name.as_bytes())), field(2, &entry)].concat();
    let value = [b"k8s\0".to_vec(), field(1, &field(2, b"ConfigMap")), field(2, &object)].concat();
    format!("/registry/configmaps/kube-system/{name} {}\n", STANDARD.encode(encrypted(NEW, NEW, &value)))
}

/// Returns a control plane node that has only the key [`NEW`], and a snapshot that also uses the key [`OLD`].
fn rotated() -> (Fake, NodeSpec) {
    let (host, mut spec) = (control_plane(), spec("cp1"));
    let Role::ControlPlane(role) = &mut spec.role else { unreachable!() };
    role.arguments.api_server_args.insert("encryption-provider-config".into(), CONFIG.into());
    host.put(CONFIG, &config(NEW));
    host.put(SNAPSHOT, &(stored_secret(OLD, OLD) + &stored_secret(NEW, NEW)));
    (host, spec)
}

fn restore<'a>(host: &'a Fake, spec: &'a NodeSpec) -> Restore<'a> {
    Restore { host, spec, snapshot: Path::new(SNAPSHOT), keys: None, fenced: &[] }
}

#[test]
fn snapshot_is_refused_until_its_encryption_key_is_supplied() {
    let (host, spec) = rotated();
    let before = host.disk.borrow().clone();
    let error = restore(&host, &spec).run(&mut |_| {}).unwrap_err();
    assert!(
        error.cause.ends_with(&format!("does not have: secretbox/{}", key(OLD).name()))
            && *host.disk.borrow() == before,
        "{error}"
    );
    host.put("/root/keys", &config(OLD));
    let plan = Restore { keys: Some(Path::new("/root/keys")), ..restore(&host, &spec) }.plan().unwrap();
    assert!(
        plan.contains("encrypted again with the current key") && !plan.contains(key(OLD).encoded.expose()),
        "{plan}"
    );
}

#[test]
fn snapshot_is_refused_if_a_value_does_not_decrypt_or_encryption_is_off() {
    let (host, encrypting) = rotated();
    host.put(SNAPSHOT, &stored_secret(NEW, OLD));
    let error = restore(&host, &encrypting).plan().unwrap_err();
    assert!(
        error.cause.contains("1 value(s) do not decrypt") && error.cause.contains("default/s2"),
        "{error}"
    );
    host.put(SNAPSHOT, &stored_secret(NEW, NEW));
    assert!(restore(&host, &encrypting).verify().unwrap().contains("1 decrypt"));
    assert!(restore(&host, &spec("cp1")).plan().unwrap_err().remedy.contains("encrypt_secrets = true"));
}

#[test]
fn bare_file_of_another_cluster_or_version_is_refused_without_force() {
    let (host, spec) = rotated();
    let own_ca: &str = &spec.ca;
    for (name, version, ca, refusal) in [
        ("test", "v1.37.2", "", None),
        ("test", "v1.36.3", "", None),
        ("kubernetes", "v1.37.2", own_ca, None),
        ("kubernetes", "v1.37.2", "another CA", Some("belongs to cluster kubernetes")),
        ("other", "v1.37.2", own_ca, Some("belongs to cluster other")),
        ("test", "v1.38.0", "", Some("was taken with Kubernetes v1.38.0")),
        ("test", "v1.35.4", "", Some("was taken with Kubernetes v1.35.4")),
    ] {
        let config = format!("clusterName: {name}\nkubernetesVersion: {version}\n");
        let kubeadm = stored_config_map("kubeadm-config", "ClusterConfiguration", &config);
        host.put(SNAPSHOT, &(kubeadm + &stored_config_map("kube-root-ca.crt", "ca.crt", ca)));
        let [checked, forced] = [false, true].map(|force| restore(&host, &spec).check_origin(force));
        let Some(refusal) = refusal else {
            assert_eq!(checked, Ok(None), "{config}");
            continue;
        };
        let error = checked.unwrap_err();
        assert!(error.cause.contains(refusal) && error.remedy.contains("--force"), "{error}");
        assert!(forced.unwrap().unwrap().contains(refusal));
    }
    host.put(SNAPSHOT, &stored_secret(NEW, NEW));
    assert!(restore(&host, &spec).check_origin(false).unwrap().unwrap().contains("were not checked"));
}

#[test]
fn copy_off_the_node_has_no_readable_key_and_restores_after_a_rotation() {
    let (host, mut spec) = rotated();
    let [endpoint, bucket, region, access_key] = ["https://s3.test", "a", "b", "c"].map(str::to_owned);
    spec.snapshots.s3 = Some(S3 { endpoint, bucket, region, ca: None, access_key, secret_key: None });
    host.put(CONFIG, &config(OLD));
    let taken = Snapshotter { host: &host, spec: &spec }.take().unwrap().directory;
    host.put(&format!("{}/etcd.db", taken.display()), &stored_secret(OLD, OLD));
    assert_eq!(copy(&host, &spec), Ok(1));
    let copied = Path::new("/fake/s3/test/cp1").join(taken.file_name().unwrap());
    assert_eq!(host::Host::list(&host, &copied).unwrap(), ["encryption.sealed", "etcd.db", "record.json"]);
    let sealed = host.text(&format!("{}/encryption.sealed", copied.display())).unwrap();
    assert!(!sealed.contains(key(OLD).encoded.expose()));
    let other_key = &spec.control_plane().unwrap().pki.etcd_ca_key;
    assert_eq!(SealedKeys::open(&sealed, other_key).unwrap_err(), OpenError::Foreign);
    host.put(CONFIG, &config(NEW));
    let plan = Restore { snapshot: &copied, ..restore(&host, &spec) }.plan().unwrap();
    assert!(plan.contains("1 decrypt"), "{plan}");
}

/// The key in the fixture was generated for it, and protects nothing.
#[test]
fn sealed_keys_of_version_1_open_and_a_newer_version_is_refused() {
    let fixture: serde_json::Value =
        serde_json::from_str(include_str!("../data/apply/sealed-keys-1.json")).unwrap();
    let (mut file, ca_key) =
        (fixture["file"].clone(), fixture["ca_key"].as_str().unwrap().parse::<PrivateKey>().unwrap());
    assert_eq!(SealedKeys::open(&file.to_string(), &ca_key).unwrap().expose(), "resources: []\n");
    file["version"] = 2.into();
    assert_eq!(SealedKeys::open(&file.to_string(), &ca_key).unwrap_err(), OpenError::Format);
}

#[test]
fn retired_key_in_the_ledger_restores_a_snapshot() {
    let (host, spec) = rotated();
    node::system::ledger::store::update(&host, |stored| stored.ledger.add_keys([key(OLD)])).unwrap();
    assert!(restore(&host, &spec).plan().unwrap().contains("2 decrypt"));
}

#[test]
fn old_key_stays_installed_until_the_data_is_rewritten_even_after_a_power_cut() {
    let (first, spec) = rotated();
    first.put("/root/snapshot/encryption.yaml", &config(OLD));
    first.database.replace(Some(FakeDatabase { quota: 1 << 30, secrets: vec![false], ..Default::default() }));
    for (n, cut) in (1..).flat_map(|n| [(n, Cut::Before), (n, Cut::After)]) {
        let host = first.clone();
        host.cut_power_at(n, cut);
        let is_complete = restore(&host, &spec).run(&mut |_| {}).is_ok();
        let is_rewritten = || host.database.borrow().as_ref().unwrap().secrets[0];
        host.boot();
        let installed = host.text(CONFIG).unwrap();
        if host.text(RESTORING).is_some() && !is_rewritten() {
            assert!(
                installed.find(&key(NEW).name()).unwrap() < installed.find(&key(OLD).name()).unwrap(),
                "{n}"
            );
        }
        if !finish(&host, &spec, &mut |_| {}).unwrap() && !is_rewritten() {
            restore(&host, &spec).run(&mut |_| {}).unwrap();
        }
        assert_eq!((host.text(CONFIG), host.text(ENCRYPTION_BEFORE)), (Some(config(NEW)), None), "{n}");
        if is_complete {
            break;
        }
    }
}

#[test]
fn node_reboots_once_if_a_restore_changed_its_pod_cidr() {
    let (host, spec) = (machine("w1"), spec("w1"));
    assert_eq!(run(&spec, &host).state, State::Done);
    // Only the bridge's address shows the old CIDR once flanneld has started with the new one.
    host.real.set(Some(|_, command| {
        let bridge = "2: cni0    inet 10.244.1.1/24 brd 10.244.1.255 scope global cni0";
        (command.program == "ip").then(|| Ok(bridge.into()))
    }));
    let reboots = |cidr: Option<&str>| {
        let node = json!({ "metadata": { "name": "w1", "uid": "1" }, "spec": { "podCIDR": cidr } });
        host.cluster.borrow_mut().answers.insert("/api/v1/nodes/w1".into(), node);
        host.log.take();
        adapt_or_reboot(&host, &spec).unwrap() && host.log.take().contains(&"run systemctl reboot".to_owned())
    };
    schedule_check(&host).unwrap();
    assert!(!reboots(Some("10.244.1.0/24")));
    host.put("/run/flannel/subnet.env", "FLANNEL_SUBNET=10.244.2.1/24\n");
    schedule_check(&host).unwrap();
    assert_eq!([None, Some("10.244.2.0/24"), Some("10.244.2.0/24")].map(reboots), [false, true, false]);
}

#[test]
fn flanneld_is_restarted_once_after_a_restore() {
    let (host, spec) = (machine("w1"), spec("w1"));
    assert_eq!(run(&spec, &host).state, State::Done);
    host.put("/run/flannel/subnet.env", "FLANNEL_SUBNET=10.244.1.1/24\n");
    let node = json!({ "metadata": { "name": "w1", "uid": "1" }, "spec": { "podCIDR": "10.244.1.0/24" } });
    host.cluster.borrow_mut().answers.insert("/api/v1/nodes/w1".into(), node);
    schedule_check(&host).unwrap();
    let restarts = || {
        host.log.take();
        assert!(!adapt_or_reboot(&host, &spec).unwrap());
        host.log
            .take()
            .iter()
            .any(|line| line.starts_with("run crictl stop") && line.contains("kube-flannel"))
    };
    assert_eq!([restarts(), restarts()], [true, false]);
}
