//! The stored formats: version 2 of the secrets file, and version 1 of the node API's file.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;

use super::Site;
use crate::support::{NOW, REAL, assert_golden, data, dummies, example};
use model::node_api::config::Config;
use model::text::input::Source;
use workstation::project::secrets::Secrets;
use workstation::project::seeds::node_api::{admin_credential, config};

/// The derived keys are part of the format: if they changed, no existing node would trust its workstation.
#[test]
fn secrets_of_version_2_always_derive_the_same_node_file() {
    let first = Secrets { node_api: None, components: Default::default(), ..REAL.clone() }
        .to_toml()
        .expose()
        .replace("version = 1", "version = 2");
    let table = fs::read_to_string(data("../node-api/secrets-2.toml")).unwrap();
    let parse = |text: &str| Secrets::parse(Source::new("secrets.toml", text), None, NOW);
    assert!(parse(&first).unwrap_err().to_string().contains("node_api"));
    let read = parse(&(first + &table)).unwrap().0;
    let secrets = Secrets { node_api: parse(read.to_toml().expose()).unwrap().0.node_api, ..dummies() };
    let (cluster, path) = (example("lecture"), data("../node-api/node-api-1.toml"));
    let config = config(&cluster, &secrets, cluster.node("node1").unwrap()).unwrap().unwrap();
    assert_golden(&path, config.to_toml().expose());
    assert_eq!(Config::parse(Source::new(&path, fs::read_to_string(&path).unwrap())).unwrap(), config);
    assert_eq!(config.revoked.len(), 1);
}

#[test]
fn one_command_adds_the_node_api_to_secrets_of_version_1() {
    let Some(site) = Site::with_nodes(&[]) else { return };
    let read = |name| fs::read_to_string(site.directory.path(name)).unwrap();
    let (second, role) = (read("secrets.toml"), read("seeds/master1/role.toml"));
    site.directory
        .write("secrets.toml", Secrets { node_api: None, ..site.secrets.clone() }.to_toml().expose());
    site.expect("render", 0, "kindling secrets add-node-api");
    // A released image reads the same role file, with or without the node API.
    assert!(read("seeds/master1/role.toml") == role && !read("seeds/master1/user-data").contains("node-api"));
    site.expect("operator list", 78, "kindling secrets add-node-api");
    site.expect("secrets add-node-api --dry-run", 0, "nothing was changed");
    site.expect("secrets add-node-api", 0, "added the keys");
    site.expect("secrets add-node-api", 0, "already has");
    assert!(read("secrets.toml") == second);
}

#[test]
fn credential_is_valid_whatever_the_clock_shows() {
    let credential = admin_credential(&REAL).unwrap().unwrap();
    let chain: Vec<_> =
        CertificateDer::pem_slice_iter(credential.expose().as_bytes()).map(Result::unwrap).collect();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(chain[1].clone()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
    for years in [0, 30, 300] {
        let now = UnixTime::since_unix_epoch(Duration::from_secs(years * 365 * 86_400));
        verifier.verify_client_cert(&chain[0], &chain[1..], now).unwrap();
    }
}
