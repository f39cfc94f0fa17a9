//! Gives one reader texts that nobody would write. READER says which; `tests/fuzz/run` has their names.
//!
//! libFuzzer looks for a panic, for more memory and for more time than the script allows. What a reader accepted is used as
//! its command would use it, so that a later step does not find fault with it.
#![no_main]

use std::sync::LazyLock;

use host::api::control_planes;
use host::api::kubeconfig::{Kubeconfig, host_and_port};
use libfuzzer_sys::fuzz_target;
use model::node_api::call::Call;
use model::role::NodeSpec;
use model::role::types::{Certificate, Certificates, PrivateKey, PublicKey};
use model::status::ConsoleLine;
use model::text::input::{Report, Source};
use model::user_data::UserData;
use node::bootstrap::assumed_facts::assumed;
use node::bootstrap::plan::plan;
use time::macros::datetime;
use workstation::project::cluster_file::Cluster;
use workstation::project::secrets::Secrets;
use workstation::project::seeds::{self, seed::Seed};
use workstation::report::{Shape, of_record, svg};

static READER: LazyLock<String> = LazyLock::new(|| std::env::var("READER").expect("READER names one"));
static SECRETS: LazyLock<Secrets> =
    LazyLock::new(|| Secrets::generate(datetime!(2026-01-31 12:00 UTC)).expect("keys can be made"));

/// A report is printed whatever is in it, and has a bounded length.
fn told(report: &Report) {
    assert!(report.to_string().len() < 1 << 20 && report.records().len() <= 101);
}

fn cluster_file(text: &str) {
    let cluster = match Cluster::parse(Source::new("cluster.toml", text)) {
        Ok((cluster, report)) => {
            told(&report);
            cluster
        }
        Err(report) => return told(&report),
    };
    // The rest takes its time with each machine.
    for node in cluster.nodes.iter().take(3) {
        let mut secrets = SECRETS.clone();
        let logins = cluster.registries.iter().filter(|registry| registry.username.is_some());
        secrets.registries =
            logins.map(|registry| (registry.host.clone(), SECRETS.stats_password.clone())).collect();
        let role = seeds::role_file(&cluster, &secrets, node);
        Seed::new(&cluster, node, &role, None);
        role_file(&role.to_toml(), true);
    }
}

fn role_file(text: &str, is_rendered: bool) {
    match NodeSpec::parse(Source::new("role.toml", text)) {
        Ok((spec, report)) => {
            told(&report);
            plan(&spec, &assumed(&spec));
        }
        Err(report) => {
            assert!(!is_rendered, "the agent refuses what `render` wrote: {report}");
            told(&report);
        }
    }
}

fn pem(text: &str) {
    fn same<T: std::str::FromStr + std::ops::Deref<Target = str>>(text: &str) {
        if let Ok(read) = text.parse::<T>() {
            assert_eq!(read.parse::<T>().ok().as_deref(), Some(&*read), "it is written as it is read");
            assert!(!read.contains("PRIVATE"));
        }
    }
    same::<Certificate>(text);
    same::<Certificates>(text);
    same::<PublicKey>(text);
    if let Ok(key) = text.parse::<PrivateKey>() {
        assert_eq!(key.expose().parse::<PrivateKey>().ok(), Some(key));
    }
}

/// Parses `METHOD PATH BODY` as a request to the node API.
fn request(text: &str) {
    let mut parts = text.splitn(3, ' ');
    let [method, path, body] = [(); 3].map(|()| parts.next().unwrap_or_default());
    match Call::parse(method, path, body.into()) {
        Ok(call) => {
            let (method, path, body) = call.encode();
            assert!(!path.contains("..") && !call.change().unwrap_or_default().contains('\n'));
            assert!(Call::parse(method, &path, body) == Ok(call));
        }
        Err(refusal) => assert!((400..500).contains(&refusal.status) && !refusal.problem.cause.contains('\n')),
    }
}

fuzz_target!(|bytes: &[u8]| {
    let text = String::from_utf8_lossy(bytes);
    match READER.as_str() {
        "cluster" => cluster_file(&text),
        "role" => role_file(&text, false),
        "secrets" => {
            let read = Secrets::parse(Source::new("secrets.toml", &*text), None, datetime!(2026-01-31 12:00 UTC));
            let (Ok((_, report)) | Err(report)) = read;
            told(&report);
        }
        "record" => {
            if let Some(document) = of_record(bytes) {
                svg(&document, Shape::Narrow);
            }
        }
        "console" => {
            for line in text.lines().filter_map(ConsoleLine::parse) {
                assert!(!line.to_string().contains('\u{1b}'));
            }
        }
        "kubeconfig" => drop(Kubeconfig::parse(&text)),
        "url" => drop(host_and_port(&text)),
        "endpoints" => {
            if let Ok(list) = serde_json::from_slice(bytes) {
                control_planes::read(&list);
            }
        }
        "request" => request(&text),
        "pem" => pem(&text),
        "user-data" => {
            drop(UserData::parse(bytes).map(|it| it.file(model::paths::ROLE_FILE)));
            assert!(node::system::redact::redact(bytes).is_none_or(|it| it.len() == bytes.len()));
        }
        other => panic!("no reader is called {other}"),
    }
});
