//! `kindling render --node`: a node that comes later gets a token that the cluster makes, or is told why not.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Output};
use std::sync::Arc;
use std::thread::JoinHandle;

use crate::support::*;
use model::pki::{Leaf, Pair, issue};
use model::role::NodeSpec;
use model::role::types::Timestamp;
use model::text::input::Source;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection, StreamOwned};
use time::{Duration, OffsetDateTime};
use workstation::project::secrets::Secrets;

/// The TLS of an API server that wants a client's certificate.
pub fn tls(ca: &Pair) -> Arc<ServerConfig> {
    let names = ["kubernetes".to_owned(), "10.0.0.10".to_owned()];
    let leaf = Leaf {
        common_name: "kube-apiserver",
        organization: None,
        names: &names,
        server: true,
        life: Duration::days(1),
    };
    let pair = issue(ca, &leaf, OffsetDateTime::now_utc()).unwrap();
    let certificate = CertificateDer::from_pem_slice(pair.certificate.as_bytes()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(pair.key.expose().as_bytes()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(ca.certificate.as_bytes()).unwrap()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let clients =
        WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build().unwrap();
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(clients)
        .with_single_cert(vec![certificate], key)
        .unwrap();
    Arc::new(config)
}

/// An API server for the creation of one token; its thread ends with that request.
fn api(ca: &Pair, status: &'static str) -> (SocketAddr, JoinHandle<String>) {
    let config = tls(ca);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let thread = std::thread::spawn(move || {
        // The cluster has no ConfigMap `kindling-setup`, so it has never rotated a key.
        let mut first = StreamOwned::new(
            ServerConnection::new(config.clone()).unwrap(),
            asked_within_a_minute(&listener),
        );
        assert!(first.read(&mut [0; 4096]).unwrap() > 0);
        write!(first, "HTTP/1.1 404 Not Found\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{{}}")
            .unwrap();
        first.flush().unwrap();
        let stream = asked_within_a_minute(&listener);
        let mut stream = StreamOwned::new(ServerConnection::new(config).unwrap(), stream);
        let mut asked = String::new();
        let mut bytes = [0; 4096];
        let ends = |asked: &str| {
            asked
                .split_once("\r\n\r\n")
                .is_some_and(|(_, body)| body.ends_with("}}") || body.ends_with("\"}"))
        };
        while !ends(&asked) {
            let n = stream.read(&mut bytes).unwrap();
            assert!(n > 0, "the request ended early: {asked}");
            asked.push_str(std::str::from_utf8(&bytes[..n]).unwrap());
        }
        let body = r#"{"message":"not today"}"#;
        write!(stream, "HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
        stream.conn.send_close_notify();
        stream.flush().unwrap();
        asked
    });
    (address, thread)
}

/// A command that never asks must fail the test, not stop it.
pub fn asked_within_a_minute(listener: &TcpListener) -> TcpStream {
    let minute = std::time::Duration::from_secs(60);
    listener.set_nonblocking(true).unwrap();
    let begun = std::time::Instant::now();
    loop {
        match listener.accept() {
            Ok((stream, _)) => {
                stream.set_nonblocking(false).unwrap();
                stream.set_read_timeout(Some(minute)).unwrap();
                return stream;
            }
            Err(error) => assert!(begun.elapsed() < minute, "no request came: {error}"),
        }
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
}

/// A folder with a cluster file and secrets whose token was made so long ago.
pub fn folder(made: Duration) -> (Scratch, Secrets) {
    let scratch = Scratch::new();
    let secrets = Secrets::generate(OffsetDateTime::now_utc()).unwrap();
    let old = Secrets { token_made: OffsetDateTime::now_utc() - made, ..secrets.clone() };
    // This machine, as inet_aton(3) reads it. No server answers there: port 9 is that of a service that no machine has any more.
    let text = "version = 1\nname = \"later\"\nkubernetes = \"v1.32.3\"\n[endpoint]\nby = \"external\"\n\
                host = \"127.1\"\nport = 9\n[network]\ngateway = \"10.0.0.2\"\n[nodes]\n\
                cp1 = { role = \"control-plane\", address = \"10.0.0.11/24\" }\n\
                w9 = { role = \"worker\", address = \"10.0.0.29/24\" }\n";
    scratch.write("cluster.toml", text);
    let path = scratch.write("secrets.toml", old.to_toml().expose());
    use std::os::unix::fs::PermissionsExt;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600)).unwrap();
    (scratch, secrets)
}

fn render(scratch: &Scratch, args: &[&str]) -> (Output, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_kindling"))
        .args(["render", "--node", "w9"])
        .args(args)
        .current_dir(&scratch.0)
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
    (output, said)
}

fn role(scratch: &Scratch) -> NodeSpec {
    let text = std::fs::read_to_string(scratch.path("seeds/w9/role.toml")).unwrap();
    NodeSpec::parse(Source::new("role.toml", text)).unwrap_or_else(|r| panic!("{r}")).0
}

#[test]
fn the_cluster_makes_a_token_although_that_of_the_secrets_has_expired() {
    let (scratch, secrets) = folder(Duration::days(9));
    let (address, asked) = api(&secrets.ca, "201 Created");
    let (output, said) = render(&scratch, &["--server", &format!("https://{address}")]);
    assert!(output.status.success(), "{said}");
    let asked = asked.join().unwrap();
    assert!(asked.starts_with("POST /api/v1/namespaces/kube-system/secrets HTTP/1.1\r\n"), "{asked}");
    let body: serde_json::Value = serde_json::from_str(asked.split_once("\r\n\r\n").unwrap().1).unwrap();

    let spec = role(&scratch);
    let kubernetes = spec.kubernetes().unwrap();
    let (id, secret) = kubernetes.token.expose().split_once('.').unwrap();
    assert_ne!(kubernetes.token, secrets.token);
    assert_eq!(body["type"], "bootstrap.kubernetes.io/token");
    assert_eq!(body["metadata"]["name"], format!("bootstrap-token-{id}"));
    let data = &body["stringData"];
    assert_eq!((data["token-id"].as_str(), data["token-secret"].as_str()), (Some(id), Some(secret)));
    assert_eq!(data["auth-extra-groups"], "system:bootstrappers:kubeadm:default-node-token");
    assert_eq!(data["usage-bootstrap-authentication"], "true");
    assert_eq!(data["expiration"], kubernetes.token_expires.unwrap().to_string());
    let Timestamp(end) = kubernetes.token_expires.unwrap();
    let left = end - OffsetDateTime::now_utc();
    assert!(left > Duration::hours(23) && left <= Duration::hours(24), "{left}");
    assert!(!said.contains(secret), "the token was shown: {said}");
}

#[test]
fn a_cluster_that_refuses_or_is_another_one_leaves_no_seed() {
    let (scratch, secrets) = folder(Duration::ZERO);
    let (address, asked) = api(&secrets.ca, "403 Forbidden");
    let (output, said) = render(&scratch, &["--server", &format!("https://{address}")]);
    asked.join().unwrap();
    assert_eq!(output.status.code(), Some(78), "{said}");
    assert!(said.contains("cannot create a bootstrap token") && said.contains("not today"), "{said}");

    let (other, _) = api(&secrets.etcd_ca, "201 Created");
    let (output, said) = render(&scratch, &["--server", &format!("https://{other}")]);
    assert_eq!(output.status.code(), Some(78), "{said}");
    assert!(said.contains("does not belong to this cluster"), "{said}");
    assert!(!scratch.path("seeds").exists());
}

#[test]
fn without_an_answer_of_the_cluster_a_good_token_of_the_secrets_is_taken_and_an_expired_one_never() {
    let (scratch, secrets) = folder(Duration::hours(1));
    let (output, said) = render(&scratch, &[]);
    assert!(output.status.success(), "{said}");
    assert!(said.contains("cannot reach the API server at 127.1:9"), "{said}");
    assert!(
        said.contains("the seed of w9 uses the bootstrap token from the secrets file, which expires at"),
        "{said}"
    );
    assert_eq!(role(&scratch).kubernetes().unwrap().token, secrets.token);

    let (scratch, _) = folder(Duration::hours(25));
    let (output, said) = render(&scratch, &[]);
    assert_eq!(output.status.code(), Some(78), "{said}");
    assert!(said.contains("the bootstrap token in the secrets file expired at"), "{said}");
    assert!(said.contains("--server") && said.contains("`kindling secrets renew`"), "{said}");
    assert!(!scratch.path("seeds").exists());
}

#[test]
fn fallback_token_comes_with_a_warning_if_the_cluster_deletes_it() {
    let (scratch, _) = folder(Duration::hours(1));
    let path = scratch.path("cluster.toml");
    let file = std::fs::read_to_string(&path).unwrap();
    std::fs::write(path, file + "\n[security]\ndelete_bootstrap_tokens = true\n").unwrap();
    let (output, said) = render(&scratch, &[]);
    assert!(output.status.success() && said.contains("is deleted once all nodes have joined"), "{said}");
}
