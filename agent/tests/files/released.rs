//! The files of every release still open, and the command lines of the last release still work.
//!
//! tests/released/README.md explains how the fixtures were recorded.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use model::role::types::{ProxyKind, RuntimeName};
use model::role::{NodeSpec, RoleFile};

use model::text::input::{Problem, Severity, Source};
use serde_json::Value;
use time::OffsetDateTime;
use workstation::project::cluster_file::Cluster;
use workstation::project::secrets::sealed::SecretsFile;
use workstation::project::secrets::{Expired, Secrets};
use workstation::project::seeds;

use crate::json::root;
use crate::support::{Scratch, cluster, here};

const RELEASES: [&str; 5] = ["faf0e18", "121c2fb", "e6286544", "21dc7198", "a24548a8"];
const LAST_RELEASE: &str = RELEASES[RELEASES.len() - 1];
/// The changelog lists these, which served only nodes of 0.3.0 or earlier.
const REMOVED: [&str; 4] =
    ["image build --update-xz", "upgrade --snapshot 1", "rollout resume --snapshot 1", "UPDATE_XZ"];

fn recorded_lines(name: &str) -> Vec<String> {
    text(&fixture(LAST_RELEASE, name)).lines().filter(|it| !REMOVED.contains(it)).map(str::to_owned).collect()
}

fn fixture(release: &str, name: &str) -> PathBuf {
    root().join("agent/tests/data/released").join(release).join(name)
}

fn text(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The demo of release faf0e18 ran Kubernetes 1.20. A cluster file with an unsupported version is an error in any format.
fn with_supported_version(path: &Path) -> String {
    text(path).replace("kubernetes = \"v1.20.2\"", "kubernetes = \"v1.32.3\"")
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    let entries: Vec<_> = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(!entries.is_empty(), "{} is empty", directory.display());
    entries
}

fn spec(text: &str) -> NodeSpec {
    NodeSpec::parse(Source::new("role.toml", text)).unwrap_or_else(|report| panic!("{report}")).0
}

fn role_file(text: &str) -> RoleFile {
    RoleFile::parse(Source::new("role.toml", text)).unwrap_or_else(|report| panic!("{report}")).0
}

fn table(text: &str) -> toml::Table {
    text.parse().unwrap()
}

/// Parses a secrets file at the time it was created, because its token and certificates expire.
fn secrets(path: &Path, cluster: Option<&Cluster>) -> Secrets {
    let made = table(&text(path))["token"]["made"].to_string();
    let now = OffsetDateTime::parse(&made, &time::format_description::well_known::Rfc3339).unwrap();
    Secrets::parse(Source::new(path, text(path)), cluster, now).unwrap_or_else(|report| panic!("{report}")).0
}

/// Every role file that a release rendered, or scrubbed on a node.
fn role_files(release: &str) -> Vec<PathBuf> {
    let mut directories = entries(&fixture(release, "clusters"));
    directories.push(fixture(release, "nodes"));
    let files = directories.iter().flat_map(|directory| entries(directory));
    files.filter(|path| path.to_str().unwrap().ends_with(".role.toml")).collect()
}

#[test]
fn released_role_files_mean_the_same_as_those_rendered_today() {
    for release in RELEASES {
        for directory in entries(&fixture(release, "clusters")) {
            let cluster = cluster(&with_supported_version(&directory.join("cluster.toml")));
            let own = Some(directory.join("secrets.toml")).filter(|path| path.exists());
            let secrets = secrets(&own.unwrap_or_else(|| fixture(release, "secrets.toml")), Some(&cluster));
            for node in &cluster.nodes {
                let path = directory.join(format!("{}.role.toml", node.name));
                let released = spec(&with_supported_version(&path));
                let mut today = spec(&seeds::role_file(&cluster, &secrets, node).to_toml());
                // The first shape has the proxy's kind only on the nodes that run it.
                if release == "faf0e18" && today.proxy().is_none() && today.endpoint.proxy == ProxyKind::Nginx
                {
                    today.endpoint.proxy = ProxyKind::Haproxy;
                }
                if release == "e6286544" {
                    remove_metallb_selectors(&mut today);
                }
                assert_eq!(released, today, "{}", path.display());
            }
        }
    }
}

/// e6286544 let nodes of any subnet announce a LoadBalancer address, which was a fault.
fn remove_metallb_selectors(spec: &mut NodeSpec) {
    let model::role::Role::ControlPlane(role) = &mut spec.role else { return };
    for manifest in role.setup.manifests.iter_mut().filter(|it| it.name.to_string() == "kindling-metallb") {
        let text = manifest.text().unwrap();
        let (before, _) = text.split_once("  nodeSelectors:").unwrap_or((&text, ""));
        *manifest = model::role::manifest::Manifest::new(manifest.name.clone(), manifest.mode, before);
    }
}

#[test]
fn released_cluster_files_keep_their_mac_addresses() {
    for release in RELEASES {
        for directory in entries(&fixture(release, "clusters")) {
            let cluster = cluster(&with_supported_version(&directory.join("cluster.toml")));
            if text(&directory.join("cluster.toml")).contains("\ninterface =") {
                continue;
            }
            for node in &cluster.nodes {
                let path = directory.join(format!("{}.network-config", node.name));
                assert!(text(&path).contains(&node.mac.to_string()), "{}", path.display());
            }
        }
    }
}

/// The agent rewrites the role file when it scrubs it and when it upgrades Kubernetes.
#[test]
fn a_rewritten_role_file_keeps_the_shape_that_the_previous_agent_reads() {
    for path in RELEASES.into_iter().flat_map(role_files) {
        let original = text(&path);
        assert_eq!(spec(&original).name.as_str(), table(&original)["name"].as_str().unwrap());
        let file = role_file(&original);
        assert_eq!(table(&file.to_toml()), table(&original), "{}", path.display());

        let keys = |text: &str| key_paths(&crate::json::to_json(text));
        let scrubbed = keys(&file.scrub().to_toml());
        let added: Vec<_> = scrubbed.difference(&keys(&original)).cloned().collect();
        assert!(added.iter().all(|key| key == ".scrubbed"), "{}: {added:?}", path.display());
    }
}

fn first_shape(node: &str) -> String {
    text(&fixture("faf0e18", &format!("clusters/optional-keys/{node}.role.toml")))
}

fn replaced(text: &str, from: &str, to: &str) -> String {
    assert!(text.contains(from), "{from}");
    text.replacen(from, to, 1)
}

#[test]
fn values_that_only_the_first_release_accepted_are_kept_with_a_warning() {
    for (from, to) in [
        ("event-ttl = \"24h\"", "enable-admission-plugins = \"AlwaysPullImages\""),
        ("event-ttl = \"24h\"", "audit-log-path = \"/var/log/audit.log\""),
        ("leader-elect-renew-deadline = \"40s\"", "node-cidr-mask-size = \"25\""),
        ("pods = \"10.32.0.0/16\"", "pods = \"240.0.0.0/16\""),
        ("host = \"docker.io\"", "host = \"registry-1.docker.io\""),
        ("token_ttl_hours = 0", "token_ttl_hours = 100000"),
        ("kubernetes = \"v1.32.3\"", "kubernetes = \"v1.31.9\""),
    ] {
        let old = replaced(&first_shape("cp1"), from, to);
        let (_, report) =
            NodeSpec::parse(Source::new("role.toml", &old)).unwrap_or_else(|report| panic!("{report}"));
        assert!(report.problems.iter().any(|problem| problem.severity == Severity::Warning), "{to}");
        assert_eq!(table(&role_file(&old).to_toml()), table(&old), "{to}");

        let current = RoleFile { shape: model::role::Shape::Current, ..role_file(&old) }.to_toml();
        assert!(NodeSpec::parse(Source::new("role.toml", current)).is_err(), "{to}");
    }
}

#[test]
fn malformed_values_are_errors_in_the_first_shape_too() {
    for (from, to, key) in [
        ("event-ttl = \"24h\"", "event-ttl = 24", "control_plane.api_server_args.event-ttl"),
        ("event-ttl = \"24h\"", "--event-ttl = \"24h\"", "control_plane.api_server_args.--event-ttl"),
        ("host = \"docker.io\"", "host = \"../docker.io\"", "registries[0].host"),
        ("first = false", "first = \"no\"", "control_plane.first"),
        ("token_ttl_hours = 0", "token_ttl = 0", "control_plane.token_ttl"),
        ("kind = \"nginx\"", "kind = \"envoy\"", "proxy.kind"),
        ("by = \"stacked\"", "by = \"stacked\"\nproxy = \"nginx\"", "proxy.kind"),
    ] {
        let report =
            NodeSpec::parse(Source::new("role.toml", replaced(&first_shape("cp1"), from, to))).unwrap_err();
        let is_reported = |problem: &Problem| problem.key == key && problem.severity == Severity::Error;
        assert!(report.problems.iter().any(is_reported), "{to}: {report}");
    }
}

#[test]
fn a_mirror_keeps_the_tls_settings_that_it_inherited_in_the_first_shape() {
    let old = replaced(&first_shape("w1"), "host = \"docker.io\"", "host = \"docker.io\"\ninsecure = true");
    let spec = spec(&old);
    let kubernetes = spec.kubernetes().unwrap();
    assert_eq!(kubernetes.runtime, RuntimeName::Containerd);
    let mirror = kubernetes.registries.iter().find(|registry| registry.host == "mirror.example.org");
    assert!(mirror.is_some_and(|mirror| mirror.insecure));
    assert_eq!(table(&role_file(&old).to_toml()), table(&old));
}

#[test]
fn released_secrets_open_whole() {
    for release in RELEASES {
        for name in ["secrets.toml", "clusters/optional-keys/secrets.toml"] {
            let path = fixture(release, name);
            assert_eq!(
                table(secrets(&path, None).to_toml().expose()),
                table(&text(&path)),
                "{}",
                path.display()
            );
        }
        // Git does not keep the mode that both files need.
        let scratch = Scratch::new();
        let [encrypted, identity] = ["secrets.toml.age", "age-identity.txt"].map(|name| {
            fs::copy(fixture(release, name), scratch.path(name)).unwrap();
            fs::set_permissions(scratch.path(name), fs::Permissions::from_mode(0o600)).unwrap();
            scratch.path(name)
        });
        let now = secrets(&fixture(release, "secrets.toml"), None).token_made + time::Duration::HOUR;
        let opened =
            Secrets::load_with(&SecretsFile::new(&encrypted, Some(identity)), None, now, Expired::Refused);
        assert_eq!(opened.unwrap_or_else(|report| panic!("{report}")).0.recipients.len(), 1);
    }
}

#[test]
fn released_command_lines_are_accepted() {
    let all = recorded_lines("command-lines.txt");
    assert!(all.len() > 100);
    // The parser checks the arguments before `--help`, and the command does not run.
    let is_refused = |line: &&String| {
        let output =
            Command::new(env!("CARGO_BIN_EXE_kindling")).args(line.split(' ')).arg("--help").output();
        !output.unwrap().status.success()
    };
    assert_eq!(all.iter().filter(is_refused).collect::<Vec<_>>(), [""; 0]);
}

fn key_paths(value: &Value) -> BTreeSet<String> {
    let below = |prefix: &str, value| {
        key_paths(value).iter().map(|path| format!("{prefix}{path}")).collect::<Vec<_>>()
    };
    match value {
        Value::Object(map) => map
            .iter()
            .flat_map(|(key, value)| [vec![format!(".{key}")], below(&format!(".{key}"), value)].concat())
            .collect(),
        Value::Array(items) => items.iter().flat_map(|item| below("[]", item)).collect(),
        _ => BTreeSet::new(),
    }
}

#[test]
fn released_exit_codes_and_json_keys_are_unchanged() {
    #[derive(serde::Deserialize)]
    struct Recorded {
        command: String,
        exit_code: i32,
        keys: BTreeSet<String>,
    }
    // The examples' addresses may exist outside.
    let isolated = || {
        let mut command = Command::new("unshare");
        command.args(["--net", "--map-root-user"]);
        command
    };
    if !isolated().arg("true").status().is_ok_and(|status| status.success()) {
        return here::skip("`unshare --net --map-root-user` does not work here");
    }
    let scratch = Scratch::new();
    scratch.write("broken.toml", "version = 1\nname = 5\n[nodes]\n");
    let results: Vec<Recorded> = serde_json::from_str(&text(&fixture(LAST_RELEASE, "results.json"))).unwrap();
    assert!(results.len() > 30);
    for Recorded { command, exit_code, keys } in results {
        let mut run = isolated();
        run.arg(env!("CARGO_BIN_EXE_kindling")).args(command.split(' ')).current_dir(&scratch.0);
        let output = run.output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        // The changelog lists `new` among the commands that succeed if they are repeated.
        let exit_code = if command == "new . --example lecture" { 0 } else { exit_code };
        assert_eq!(output.status.code(), Some(exit_code), "kindling {command}\n{stderr}");
        if !keys.is_empty() {
            let today = key_paths(&serde_json::from_slice(&output.stdout).unwrap());
            assert_eq!(keys.difference(&today).collect::<Vec<_>>(), [""; 0], "kindling {command}");
        }
    }
}

#[test]
fn released_make_targets_and_bake_options_exist() {
    let makefile = text(&root().join("Makefile"));
    let help = Command::new(root().join("image/bake")).arg("--help").output().unwrap().stdout;
    let help = String::from_utf8(help).unwrap();
    // The user docs never showed the targets that selected a group of test suites.
    for target in recorded_lines("make-targets.txt").iter().filter(|it| !it.starts_with("e2e")) {
        assert!(makefile.contains(&format!("\n{target}:")), "make {target}");
    }
    for option in recorded_lines("bake-options.txt") {
        assert!(help.contains(&format!("\n  {option}=")), "{option}=");
    }
}
