//! What the tests of the operator's side share.
#![allow(dead_code)] // each test file uses a part

#[path = "here.rs"]
pub mod here;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use model::pki::{KeyPairPem, Pair};
use model::role::types::Secret;
use model::text::input::Source;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, PKCS_ED25519};
use time::OffsetDateTime;
use time::macros::datetime;
use workstation::project::cluster_file::Cluster;
use workstation::project::new;
use workstation::project::secrets::Secrets;
use workstation::project::seeds::hypervisor::{self, Target};
use workstation::project::seeds::{self, Output, RenderError};

/// The clock of the tests.
pub const NOW: OffsetDateTime = datetime!(2026-01-31 12:00 UTC);

/// Real keys, made once per test run: none are kept in the repository.
pub static REAL: LazyLock<Secrets> = LazyLock::new(|| Secrets::generate(NOW).unwrap());

const CERTIFICATE: &str = "CERTIFICATE";
const PUBLIC_KEY: &str = "PUBLIC KEY";

/// PEM for golden files, the same in every run. A private key has only its name in it.
fn pem(label: &str, name: &str) -> String {
    // PKCS#8 of Ed25519 (RFC 8410, section 7), and a number that everybody knows.
    const HEAD: [u8; 16] = [48, 46, 2, 1, 0, 48, 5, 6, 3, 43, 101, 112, 4, 34, 4, 32];
    let block = |label: &str, der: &[u8]| {
        format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(der))
    };
    let key = || {
        KeyPair::from_pkcs8_pem_and_sign_algo(
            &block("PRIVATE KEY", &[&HEAD[..], &[7; 32]].concat()),
            &PKCS_ED25519,
        )
        .unwrap()
    };
    match label {
        CERTIFICATE => {
            let mut params = CertificateParams::default();
            params.distinguished_name = DistinguishedName::new();
            params.distinguished_name.push(DnType::CommonName, name);
            params.serial_number = Some(1.into());
            params.self_signed(&key()).unwrap().pem()
        }
        PUBLIC_KEY => key().public_key_pem(),
        _ => {
            let text = format!("no key, only {name}");
            // An octet string (X.690, section 8.7).
            block(label, &[&[4, u8::try_from(text.len()).unwrap()], text.as_bytes()].concat())
        }
    }
}

/// Secrets for golden files, plainly no real ones.
pub fn dummies() -> Secrets {
    let pair = |what: &str| Pair {
        certificate: pem(CERTIFICATE, what).parse().unwrap(),
        key: pem("PRIVATE KEY", what).parse().unwrap(),
    };
    Secrets {
        token: "abcdef.0123456789abcdef".parse().unwrap(),
        token_made: NOW,
        vrrp_password: Secret::new("dummyvrr"),
        stats_password: Secret::new("dummystats"),
        ca: pair("kubernetes"),
        front_proxy_ca: pair("front-proxy-ca"),
        etcd_ca: pair("etcd-ca"),
        service_account: KeyPairPem {
            public: pem(PUBLIC_KEY, "sa").parse().unwrap(),
            key: pem("PRIVATE KEY", "sa").parse().unwrap(),
        },
        admin: pair("admin"),
        recipients: Vec::new(),
        token_ends: None,
        registries: [("harbor.kang.org".to_owned(), Secret::new("dummyharbor"))].into(),
        s3_key: None,
        issuers: Vec::new(),
        rotation: None,
        retired: Default::default(),
        proxy_password: None,
        node_api: None,
        components: Default::default(),
    }
}

/// A cluster file that `kindling new` offers.
pub fn example(name: &str) -> Cluster {
    let (_, text) = new::EXAMPLES.iter().find(|(known, _)| *known == name).unwrap();
    cluster(text)
}

pub fn cluster(text: &str) -> Cluster {
    Cluster::parse(Source::new("cluster.toml", text)).unwrap_or_else(|report| panic!("{report}")).0
}

/// A folder of its own, removed at the end.
pub struct Scratch(
    pub PathBuf,
    #[expect(dead_code, reason = "removes the directory when dropped")] tempfile::TempDir,
);

impl Scratch {
    pub fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        Self(directory.path().to_owned(), directory)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    pub fn write(&self, name: &str, text: &str) -> PathBuf {
        fs::write(self.path(name), text).unwrap();
        self.path(name)
    }
}

/// Golden files are to be written anew (`BLESS=1 cargo test`), for the difference to be read.
pub fn bless() -> bool {
    std::env::var_os("BLESS").is_some()
}

/// Compares with a golden file.
pub fn assert_golden(path: &Path, text: &str) {
    if bless() {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let expected = fs::read_to_string(path).unwrap_or_default();
    assert!(text == expected, "{} differs; `BLESS=1 cargo test` writes it anew:\n{text}", path.display());
}

pub fn data(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/cluster").join(name)
}

/// Whether a tool succeeded, with its standard output and standard error; `None` where the tool is missing, which is reported.
pub fn run(tool: &str, args: &[&str]) -> Option<(bool, String)> {
    match Command::new(tool).args(args).output() {
        Ok(output) => {
            let text = [output.stdout, output.stderr].concat();
            Some((output.status.success(), String::from_utf8_lossy(&text).into_owned()))
        }
        Err(error) => {
            here::skip(&format!("{tool} cannot be run here: {error}"));
            None
        }
    }
}

/// A secret as texts may have it: plain, escaped for JSON, TOML and YAML, in base64 wherever it begins, in hex, as a part of a URL;
/// of PEM each line and the body.
pub fn forms(secret: &str) -> Vec<String> {
    let secret = secret.trim_end();
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let mut forms = vec![
        secret.to_owned(),
        serde_json::Value::from(secret).to_string().trim_matches('"').to_owned(),
        hex(secret.as_bytes()),
        secret.bytes().map(|byte| format!("%{byte:02X}")).collect(),
    ];
    let lines: Vec<&str> = secret.lines().filter(|line| !line.starts_with("-----")).collect();
    if lines.len() > 1 {
        let body = lines.concat();
        forms.extend([hex(&STANDARD.decode(&body).unwrap()), body]);
        forms.extend(lines.into_iter().filter(|line| line.len() >= 40).map(str::to_owned));
    }
    for before in 0..3 {
        let encoded = STANDARD.encode([&vec![b'x'; before], secret.as_bytes()].concat());
        let whole = (before * 8).div_ceil(6)..(before + secret.len()) * 8 / 6;
        forms.push(encoded[whole].to_owned());
    }
    forms
}

/// Merges tables key by key, and replaces any other value.
fn merge(into: &mut toml::Table, from: toml::Table) {
    for (key, value) in from {
        match (into.get_mut(&key), value) {
            (Some(toml::Value::Table(into)), toml::Value::Table(from)) => merge(into, from),
            (_, value) => {
                into.insert(key, value);
            }
        }
    }
}

pub fn cluster_file(parts: &[&str]) -> String {
    let mut whole = toml::Table::new();
    for part in parts {
        merge(&mut whole, part.parse().unwrap_or_else(|error| panic!("{error}\n{part}")));
    }
    whole.to_string()
}

/// Collects the seeds or, with a `target`, the hypervisor's files.
pub fn rendered(
    cluster: &Cluster,
    secrets: &Secrets,
    only: Option<&str>,
    target: Option<Target>,
) -> Result<Vec<Output>, RenderError> {
    let mut all = Vec::new();
    let collect = |output| {
        all.push(output);
        Ok(())
    };
    match target {
        Some(target) => hypervisor::for_each_output(cluster, secrets, only, target, collect),
        None => seeds::for_each_output(cluster, secrets, only, collect),
    }?;
    Ok(all)
}
