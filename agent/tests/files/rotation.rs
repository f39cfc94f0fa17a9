//! The phases of a key rotation in the secrets file and in the seeds, and the formats that a rotation stores.

use std::fs;

use time::Duration;

use crate::cli::Workstation;
use crate::support::{NOW, REAL, assert_golden, data, dummies, example, run};
use model::config::key_change::Fingerprints;
use model::identity::{Part, fingerprint};
use model::node_api::config::Config;
use model::pki::{self, KeyType, chain};
use model::role::RoleFile;
use model::role::types::Secret;
use model::text::input::Source;
use workstation::project::secrets::rotation::{Phase, Rotation};
use workstation::project::secrets::{Expired, Secrets};
use workstation::project::seeds;
use workstation::rotation::start::{Key, Request};

const ALL: Request<'_> =
    Request { keys: &[], same_key: false, key_type: Some(KeyType::Ecdsa), certificate: None, key: None };

fn started(request: &Request<'_>, secrets: &Secrets) -> Secrets {
    request.prepare(secrets, NOW).unwrap().add_to(secrets.clone(), NOW).unwrap()
}

/// Returns the secrets in each remaining phase, and after the last one. Each is read back from its text.
fn phases(secrets: Secrets) -> Vec<Secrets> {
    let next = |it: &Secrets| it.rotation.is_some().then(|| it.clone().advanced(NOW).unwrap());
    let stored = |it: Secrets| {
        let (read, _) =
            Secrets::parse(Source::new("secrets.toml", it.to_toml().expose()), None, NOW).unwrap();
        assert!(read.to_toml() == it.to_toml());
        read
    };
    std::iter::successors(Some(secrets), next).map(stored).collect()
}

/// The keys of a control plane node that has these secrets.
fn keys(secrets: &Secrets) -> Fingerprints {
    let cluster = example("stacked");
    let pki = seeds::role_file(&cluster, secrets, &cluster.nodes[0]).pki;
    let api = seeds::node_api::config(&cluster, secrets, &cluster.nodes[0]).unwrap().unwrap();
    Fingerprints {
        signers: pki.signers().into_iter().chain(fingerprint(&api.ca)).collect(),
        trusted: &pki.fingerprints() | &api.fingerprints(),
        retired: secrets.dropped_fingerprints(),
    }
}

/// During a rollout, some nodes are in one phase and the others in the next.
fn assert_neighbors_trust_each_other(states: &[Secrets]) {
    for pair in states.windows(2) {
        let [one, next] = [&pair[0], &pair[1]].map(keys);
        assert!(one.signers.is_subset(&next.trusted) && next.signers.is_subset(&one.trusted));
        assert!(one.check_change_to(&next, false).is_ok());
        assert!(pair.iter().all(|it| chain::is_signed_by(&pair[1].admin.certificate, &it.server_trust())));
    }
}

#[test]
fn each_phase_accepts_the_next_and_the_last_one_drops_every_previous_key() {
    let states = [vec![REAL.clone()], phases(started(&ALL, &REAL))].concat();
    assert_eq!(states.len(), 6);
    assert_neighbors_trust_each_other(&states);
    let [first, last] = [&states[0], &states[5]].map(keys);
    assert!(
        last.trusted.len() == 5 && last.trusted.is_disjoint(&first.trusted) && last.retired == first.trusted
    );
    assert!(last.check_change_to(&first, true).is_err(), "the leaked file must not bring its keys back");
    assert_eq!(KeyType::of(&states[5].ca.key), KeyType::Ecdsa);
}

#[test]
fn one_key_is_rotated_alone() {
    for (key, count) in
        [(Key::Ca, 2), (Key::FrontProxyCa, 1), (Key::EtcdCa, 1), (Key::ServiceAccount, 1), (Key::NodeApi, 1)]
    {
        let last = phases(started(&Request { keys: &[key], ..ALL }, &REAL)).pop().unwrap();
        assert_eq!(keys(&REAL).trusted.difference(&keys(&last).trusted).count(), count, "{key:?}");
    }
}

#[test]
fn reversal_from_each_phase_ends_with_the_previous_keys() {
    for state in phases(started(&ALL, &REAL)).into_iter().take(3) {
        let states = [vec![state.clone()], phases(state.reverted(NOW).unwrap())].concat();
        assert_neighbors_trust_each_other(&states);
        assert_eq!(keys(states.last().unwrap()).trusted, keys(&REAL).trusted);
    }
}

#[test]
fn expired_cas_are_renewed_for_the_same_keys() {
    let later = NOW + Duration::days(3700);
    assert!(ALL.prepare(&REAL, later).is_err_and(|error| error.json().to_string().contains("--same-key")));
    let renewed =
        Request { same_key: true, ..ALL }.prepare(&REAL, later).unwrap().add_to(REAL.clone(), later).unwrap();
    assert_eq!(renewed.identity(), REAL.identity());
    assert!(Part::CAS.iter().all(|part| pki::check_authority(renewed.authority(*part), later).is_empty()));
    assert!(chain::is_signed_by(&REAL.admin.certificate, &renewed.ca.certificate));
}

#[test]
fn company_ca_is_imported_with_its_chain_and_openssl_verifies_its_certificates() {
    let Some(workstation) = Workstation::with_seeds() else { return };
    let directory = &workstation.0;
    let shell = |script: &str| {
        let (is_ok, output) =
            run("sh", &["-ec", &format!("umask 077; cd {}; {script}", directory.0.display())]).unwrap();
        assert!(is_ok, "{output}");
    };
    shell(
        "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=Root -keyout root.key -out root.crt
        openssl ecparam -genkey -name prime256v1 -out ca.key
        openssl req -x509 -key ca.key -CA root.crt -CAkey root.key -subj /DC=org/DC=example/CN=Kubernetes -out own.crt
        cat own.crt root.crt >ca.crt; cat root.crt own.crt >reversed.crt",
    );
    let rotate = |files: &str| format!("secrets rotate-identity ca --dry-run {files}");
    workstation.expect(
        &rotate("--certificate reversed.crt --key ca.key"),
        78,
        "list the CA's own certificate first",
    );
    workstation.expect(&rotate("--certificate ca.crt --key root.key"), 78, "root.key");
    workstation.expect(&rotate("--certificate ca.crt"), 2, "needs its private key");

    let (certificate, key) = (directory.path("ca.crt"), directory.path("ca.key"));
    let request = Request { keys: &[Key::Ca], certificate: Some(&certificate), key: Some(&key), ..ALL };
    let now = time::OffsetDateTime::now_utc();
    let mut secrets = Secrets::generate(now).unwrap();
    secrets = request.prepare(&secrets, now).unwrap().add_to(secrets, now).unwrap();
    while secrets.rotation.is_some() {
        secrets = secrets.advanced(now).unwrap();
    }
    let (secrets, _) =
        Secrets::parse(Source::new("secrets.toml", secrets.to_toml().expose()), None, now).unwrap();
    directory.write("admin.crt", &secrets.admin.certificate);
    directory.write("trusted.crt", &secrets.server_trust());
    shell("openssl verify -CAfile trusted.crt admin.crt");
    let renewal = Request { same_key: true, ..ALL }.prepare(&secrets, now);
    assert!(renewal.is_err_and(|error| error.cause().contains("only its issuer can renew")));
}

/// The fixture holds no real key, so its tables are appended to generated secrets.
#[test]
fn secrets_of_version_4_are_read_whole() {
    let tables = fs::read_to_string(data("../rotation/secrets-4.toml")).unwrap();
    let parse = |version: &str| {
        let text = REAL.to_toml().expose().replacen("version = 3", version, 1) + &tables;
        Secrets::parse_with(Source::new("secrets.toml", text), None, NOW, Expired::Refused).map(|it| it.0)
    };
    assert!(parse("version = 3").unwrap_err().to_string().contains("version = 4"));
    let written: toml::Table = parse("version = 4").unwrap().to_toml().expose().parse().unwrap();
    for (name, table) in tables.parse::<toml::Table>().unwrap() {
        assert_eq!(written[&name], table);
    }
}

#[test]
fn role_file_4_and_node_api_file_2_are_read_whole() {
    let text = fs::read_to_string(data("../rotation/cluster.toml")).unwrap();
    let (cluster, other) = (crate::support::cluster(&text), dummies());
    let mut node_api = REAL.node_api.clone().unwrap();
    node_api.key = Secret::new("1".repeat(64));
    let rotation = Rotation {
        phase: Phase::Trust,
        is_reverted: false,
        cas: Default::default(),
        service_account: None,
        node_api: Some(Secret::new("2".repeat(64))),
    };
    let mut secrets =
        Secrets { node_api: Some(node_api), proxy_password: Some(Secret::new("dummyproxy")), ..dummies() };
    let mut role = seeds::role_file(&cluster, &secrets, &cluster.nodes[0]);
    role.pki.ca_chain = Some(other.admin.certificate.parse().unwrap());
    role.pki.trusted.ca = Some(other.admin.certificate.clone());
    role.pki.trusted.sa_public = Some(other.service_account.public);
    let path = data("../rotation/role-4.toml");
    assert_golden(&path, &role.to_toml());
    assert_eq!(
        (role.version, RoleFile::parse(Source::new(&path, fs::read_to_string(&path).unwrap())).unwrap().0),
        (4, role)
    );

    secrets.rotation = Some(rotation);
    let config = seeds::node_api::config(&cluster, &secrets, &cluster.nodes[0]).unwrap().unwrap();
    let path = data("../rotation/node-api-2.toml");
    assert_golden(&path, config.to_toml().expose());
    assert_eq!(
        (config.version, Config::parse(Source::new(&path, fs::read_to_string(&path).unwrap())).unwrap()),
        (2, config)
    );
}
