//! A node that has joined refuses a seed with another cluster identity, and changes nothing.

use std::path::Path;
use std::sync::LazyLock;

use crate::support::{authority, cloud_init, cluster, machine, run, secrets, spec};
use host::Host;
use host::fake::{Disk, Fake};
use model::identity::{Part, fingerprint};
use model::paths::{ACCEPTED_ROLE_FILE, ROLE_FILE, STATUS_FILE};
use model::pki::Pair;
use model::role::{NodeSpec, Role};
use model::status::State;
use model::text::input::Source;
use node::reset::Reset;
use node::system::identity::accepted;
use time::OffsetDateTime;
use workstation::project::secrets::Secrets;
use workstation::project::seeds;

const CA_KEY: &str = "/etc/kubernetes/pki/ca.key";
/// Each kind of node, and the parts of the identity in its seed.
const NODES: [(&str, &[Part]); 6] = [
    ("cp1", &Part::ALL),
    ("cp2", &Part::ALL),
    ("xcp2", &Part::ALL),
    ("etcd1", &[Part::Ca, Part::EtcdCa]),
    ("w1", &[Part::Ca]),
    ("ha1", &[Part::Ca]),
];

static OTHER: LazyLock<Secrets> = LazyLock::new(|| Secrets::generate(OffsetDateTime::now_utc()).unwrap());

/// The cluster's secrets with one part replaced.
fn secrets_with_other(part: Part) -> Secrets {
    let (own, other) = (secrets().clone(), OTHER.clone());
    match part {
        Part::Ca => Secrets { ca: other.ca, ..own },
        Part::FrontProxyCa => Secrets { front_proxy_ca: other.front_proxy_ca, ..own },
        Part::EtcdCa => Secrets { etcd_ca: other.etcd_ca, ..own },
        Part::ServiceAccount => Secrets { service_account: other.service_account, ..own },
    }
}

/// Reboots with a seed of these secrets: cloud-init replaces the role file.
fn boot_with(host: &Fake, node: &str, secrets: &Secrets) -> NodeSpec {
    let cluster = cluster(node, "haproxy");
    let text =
        seeds::role_file(&cluster, secrets, cluster.node(node.trim_start_matches('x')).unwrap()).to_toml();
    host.put(ROLE_FILE, &text);
    NodeSpec::parse(Source::new(ROLE_FILE, text)).unwrap_or_else(|report| panic!("{report}")).0
}

fn joined(node: &str) -> Fake {
    let host = machine(node);
    assert_eq!(run(&spec(node), &host).state, State::Done, "{node}");
    host
}

/// Removes what the released agent did not write.
fn as_joined_by_the_previous_agent(host: &Fake) {
    let mut record: serde_json::Value = serde_json::from_str(&host.text(STATUS_FILE).unwrap()).unwrap();
    if let Some(joined) = record.get_mut("joined").and_then(|joined| joined.as_object_mut()) {
        joined.retain(|_, value| !value.as_str().unwrap().starts_with("sha256:"));
    }
    host.put(STATUS_FILE, &record.to_string());
    host.remove(Path::new(ACCEPTED_ROLE_FILE)).unwrap();
}

fn disk_without_status(host: &Fake) -> Disk {
    let mut disk = host.disk.borrow().clone();
    disk.files.remove(Path::new(STATUS_FILE));
    disk
}

fn assert_refused(host: &Fake, seed: &NodeSpec, part: Part, case: &str) {
    let before = disk_without_status(host);
    // Twice: the record of the first refusal must not let the second run through.
    for _ in 0..2 {
        let failure = run(seed, host).failure.unwrap_or_else(|| panic!("{case}: the {part} was accepted"));
        assert_eq!((failure.step.as_str(), failure.retry), ("preflight", false), "{case}: {failure:?}");
        let cause = format!("the seed belongs to another cluster: its {part} is sha256:");
        assert!(failure.cause.starts_with(&cause), "{case}: {failure:?}");
        assert!(failure.remedy.contains("from a backup"), "{case}: {failure:?}");
        assert!(disk_without_status(host) == before, "{case}: the disk changed");
    }
}

#[test]
fn joined_node_refuses_another_identity_and_changes_nothing() {
    for (node, parts) in NODES {
        for previous_agent in [false, true] {
            let (host, case) = (joined(node), format!("{node}, previous agent: {previous_agent}"));
            if previous_agent {
                as_joined_by_the_previous_agent(&host);
            }
            for part in parts {
                assert_refused(&host, &boot_with(&host, node, &secrets_with_other(*part)), *part, &case);
            }
            cloud_init(&host, node);
            let status = run(&spec(node), &host);
            assert_eq!(status.state, State::Done, "{case}: {:?}", status.failure);
            assert!(host.text(ACCEPTED_ROLE_FILE).is_some(), "{case}");
        }
    }
}

#[test]
fn fingerprints_are_recorded_at_the_join_and_outlive_the_files() {
    let host = machine("cp1");
    let status = run(&spec("cp1"), &host);
    // The previous agent reads this record: same version, and only more strings under `joined`.
    assert_eq!(status.version, 1);
    assert_eq!(status.joined.get("ca"), fingerprint(&secrets().ca.certificate).as_ref());
    host.remove(Path::new("/etc/kubernetes/pki")).unwrap();
    for part in Part::ALL {
        assert_refused(&host, &boot_with(&host, "cp1", &secrets_with_other(part)), part, "no PKI directory");
    }
}

#[test]
fn lost_status_record_does_not_admit_another_identity() {
    for node in ["cp1", "w1", "etcd1"] {
        let host = joined(node);
        host.remove(Path::new(STATUS_FILE)).unwrap();
        if node == "etcd1" {
            // The fake host has no directories: a file stands for etcd's.
            host.put(model::paths::ETCD_MEMBER, "");
        }
        assert_refused(&host, &boot_with(&host, node, &OTHER), Part::Ca, node);
    }
}

#[test]
fn ca_key_is_never_replaced_but_a_torn_one_is_repaired() {
    let host = joined("cp1");
    let mut edited = spec("cp1");
    let Role::ControlPlane(role) = &mut edited.role else { panic!("cp1 is a control plane node") };
    role.pki.ca_key = OTHER.ca.key.clone();
    assert_refused(&host, &edited, Part::Ca, "the right certificate with another key");

    host.put(CA_KEY, authority(OffsetDateTime::now_utc()).key.expose());
    assert_refused(&host, &spec("cp1"), Part::Ca, "another key on the disk");

    host.put(CA_KEY, &secrets().ca.key.expose()[..60]);
    assert_eq!(run(&spec("cp1"), &host).state, State::Done);
    assert_eq!(host.text(CA_KEY).as_deref(), Some(secrets().ca.key.expose()));
}

#[test]
fn reissued_ca_certificate_and_rotated_secrets_are_accepted() {
    let host = joined("ha1");
    let key = rcgen::KeyPair::from_pem(secrets().ca.key.expose()).unwrap();
    let certificate = rcgen::CertificateParams::default().self_signed(&key).unwrap().pem();
    let rotated = secrets().clone().rotated(OffsetDateTime::now_utc()).unwrap();
    let ca = Pair { certificate: certificate.parse().unwrap(), ..rotated.ca.clone() };
    let status = run(&boot_with(&host, "ha1", &Secrets { ca, ..rotated }), &host);
    assert_eq!(status.state, State::Done, "{:?}", status.failure);
}

#[test]
fn node_that_has_not_joined_accepts_another_identity() {
    let host = machine("w1");
    host.cluster_is_up.set(false);
    assert_eq!(run(&boot_with(&host, "w1", &OTHER), &host).failure.unwrap().step, "join");
    cloud_init(&host, "w1");
    host.cluster_is_up.set(true);
    assert_eq!(run(&spec("w1"), &host).state, State::Done);
}

/// The timers and the split-brain guard get their spec from `accepted`.
#[test]
fn other_commands_use_the_previous_role_file_while_a_seed_is_refused() {
    for (node, _) in NODES {
        let host = joined(node);
        let seed = boot_with(&host, node, &OTHER);
        run(&seed, &host);
        let used = accepted(&host, seed.clone()).unwrap_or_else(|error| panic!("{node}: {error}"));
        assert_eq!(used.ca, secrets().ca.certificate, "{node}");
        // With an external etcd, the replaced role file was the only other file with this key.
        match &used.role {
            Role::ControlPlane(role) => assert_eq!(role.pki.etcd_authority(), secrets().etcd_ca, "{node}"),
            Role::Etcd(role) => assert_eq!(role.authority(), secrets().etcd_ca),
            Role::Worker(_) | Role::LoadBalancer(_) => {}
        }
        as_joined_by_the_previous_agent(&host);
        assert!(accepted(&host, seed).is_err_and(|error| !error.retry), "{node}");
    }
}

#[test]
fn reset_node_accepts_another_identity() {
    for (node, _) in NODES {
        let host = joined(node);
        let seed = boot_with(&host, node, &OTHER);
        let reset = Reset { force: true, kubeconfig: None, role_file: ROLE_FILE.into() };
        reset
            .run(&accepted(&host, seed).unwrap(), &host, &mut |_| {})
            .unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(host.text(ACCEPTED_ROLE_FILE), None, "{node}");
        let status = run(&boot_with(&host, node, &OTHER), &host);
        assert!(status.failure.is_none_or(|failure| failure.step != "preflight"), "{node}");
        assert_eq!(host.text("/etc/kindling/ca.crt").as_deref(), Some(&*OTHER.ca.certificate), "{node}");
    }
}
