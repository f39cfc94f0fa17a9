//! `[[manifests]]`: what `check` accepts and refuses, and the text that the nodes receive.
//!
//! tests/system/test_getting_started.py applies the same files, and real Helm output, to a cluster.

use std::fs;

use model::role::manifest::documents;
use model::text::input::Source;
use workstation::project::cluster_file::Cluster;

use crate::json::root;
use crate::support::Scratch;

const OBJECT: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: a\n";

/// Returns the text for the nodes, or `None` if the file is refused, and the report.
fn deliver(text: &str, keys: &str) -> (Option<String>, String) {
    let scratch = Scratch::new();
    scratch.write("m.yaml", text);
    let single = fs::read_to_string(root().join("examples/single.toml")).unwrap();
    let file = format!("{single}\n[[manifests]]\nsource = \"m.yaml\"\n{keys}\n");
    match Cluster::parse(Source::new(scratch.path("cluster.toml"), file)) {
        Ok((cluster, report)) => (cluster.setup.manifests[0].text(), report.to_string()),
        Err(report) => (None, report.to_string()),
    }
}

/// Returns `NAMESPACE/NAME` for each object.
fn objects(text: &str) -> Vec<String> {
    let names = |document: documents::Document<'_>| {
        Vec::from_iter(
            document
                .objects()
                .iter()
                .map(|it| format!("{}/{}", it.namespace().unwrap_or(""), it.name().unwrap())),
        )
    };
    documents::parse(text).flat_map(|document| names(document.unwrap())).collect()
}

fn hook(name: &str, events: &str) -> String {
    format!(
        "---\napiVersion: batch/v1\nkind: Job\nmetadata:\n  name: {name}\n  annotations:\n    \"helm.sh/hook\": {events}\n"
    )
}

#[test]
fn what_kubectl_accepts_is_delivered_unchanged_or_in_the_namespace() {
    let files = Vec::from_iter(
        fs::read_dir(root().join("agent/tests/data/manifests")).unwrap().map(|it| it.unwrap().path()),
    );
    assert!(files.len() >= 8);
    for path in files {
        let (text, stem) = (fs::read_to_string(&path).unwrap(), path.file_stem().unwrap().to_str().unwrap());
        let (delivered, report) = deliver(&text, "");
        let without_null_list = text.trim_start_matches("apiVersion: v1\nkind: List\nitems: null\n");
        assert_eq!(delivered.as_deref(), Some(without_null_list), "{report}");
        let expected =
            Vec::from_iter((1..=text.matches(stem).count()).map(|n| format!("kube-system/{stem}-{n}")));
        assert_eq!(objects(&deliver(&text, "namespace = \"kube-system\"").0.unwrap()), expected);
    }
}

#[test]
fn only_installation_hooks_are_delivered() {
    let hooks = [
        ("a", "pre-delete"),
        ("b", "test"),
        ("c", "post-upgrade,pre-rollback"),
        ("d", "pre-upgrade, Pre-Install"),
        ("e", "post-install"),
    ];
    let text = OBJECT.to_owned()
        + &String::from_iter(hooks.map(|(name, events)| hook(&format!("hook-{name}"), events)));
    let (delivered, report) = deliver(&text, "");
    assert_eq!(objects(&delivered.unwrap()), ["/a", "/hook-d", "/hook-e"]);
    assert!(
        report.contains("will not be applied: Job hook-a (pre-delete), Job hook-b (test), Job hook-c"),
        "{report}"
    );
    assert!(
        !report.contains("runs again")
            && deliver(&text, "mode = \"sync\"").1.contains("runs again after each deletion: Job hook-d")
    );
    assert!(deliver(&hook("a", "pre-delete"), "").1.contains("contains no object to install"));
}

#[test]
fn the_namespace_changes_nothing_else() {
    let text = format!("{OBJECT}data: {{mode: 0644, flag: yes}} # kept\n---\n{OBJECT}  namespace: other\n");
    let (delivered, report) = deliver(&text, "namespace = \"no\"");
    assert_eq!(
        delivered.unwrap(),
        format!("---\n{}", text.replacen("  name:", "  namespace: \"no\"\n  name:", 1))
    );
    assert!(report.contains("nor an earlier one creates the namespace no"), "{report}");
    let with_namespace = format!("{}---\n{text}", OBJECT.replace("ConfigMap", "Namespace"));
    assert!(!deliver(&with_namespace, "namespace = \"a\"").1.contains("creates the namespace"));
    for name in ["a.b", "A", "\\\"", ""] {
        assert_eq!(deliver(OBJECT, &format!("namespace = \"{name}\"")).0, None, "{name}");
    }
}

#[test]
fn a_private_key_is_reported_and_not_quoted() {
    let secret = OBJECT.replace("ConfigMap", "Secret");
    for data in
        ["stringData: {k: '-----BEGIN PRIVATE KEY-----'}", "data: {k: LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0t}"]
    {
        let (delivered, report) = deliver(&format!("{secret}{data}\n"), "");
        assert!(
            delivered.is_some()
                && report.contains("contains private keys: Secret a")
                && !report.contains("BEGIN"),
            "{report}"
        );
    }
}

#[test]
fn mistakes_and_input_beyond_the_limits_are_refused_with_their_line() {
    let doubling = String::from_iter((1..40).map(|n| format!("k{n}: &a{n} [*a{0}, *a{0}]\n", n - 1)));
    let anchors = String::from_iter((0..100_002).map(|n| format!("&a{n} x,")));
    let chain = String::from_iter((1..200).map(|n| format!("k{n}: &a{n} [*a{}]\n", n - 1)));
    for (tail, expected) in [
        (OBJECT.to_owned(), "repeats a top-level key at line 5"),
        ("---\na: [\n".into(), "did not find expected node content) at line 7"),
        ("data: *none\n".into(), "alias without an earlier anchor in its document at line 5"),
        (format!("--- {}", "{a: b}\n"), "has a second document"),
        ("---\nkind: Secret\n".into(), "has no `apiVersion` in object 2, in the document at line 6"),
        (format!("data: {}", "[".repeat(100_000)), "100 levels of nesting at line 5"),
        (format!("k0: &a0 x\n{chain}"), "100 levels of nesting at line 105"),
        (
            format!("data: [{}]", "x,".repeat(1_000_000)),
            "1000000 keys and values, with aliases expanded, at line 5",
        ),
        (format!("data: [{anchors}]"), "100000 anchors at line 5"),
        (format!("k0: &a0 x\n{doubling}"), "1000000 keys and values, with aliases expanded, at line"),
        (
            format!("a: &a {}\nb: [{}]\n", "x".repeat(70_000), "*a, ".repeat(30_000)),
            "16 MiB, with aliases expanded, at line 6",
        ),
    ] {
        let (delivered, report) = deliver(&format!("{OBJECT}{tail}"), "");
        assert!(delivered.is_none() && report.contains(expected), "{expected}: {report}");
    }
}

#[test]
fn object_that_is_too_large_for_kubernetes_is_refused() {
    let (secret, other) = (OBJECT.replace("ConfigMap", "Secret"), OBJECT.replace("ConfigMap", "Other"));
    let [half, encoded] = ["x".repeat(512 << 10), "eHh4".repeat(349_525)];
    for (text, expected) in [
        (format!("{OBJECT}data: {{a: {half}, b: {half}}}"), None),
        (
            format!("{OBJECT}data: {{a: {half}, b: {half}x}}"),
            Some("1025 KiB of data, and Kubernetes allows 1024"),
        ),
        (format!("{OBJECT}data: {{a: xx}}\nbinaryData: {{b: {encoded}}}"), Some("ConfigMap a")),
        (format!("{secret}data: {{a: {encoded}eA==}}"), None),
        (format!("{secret}data: {{a: {encoded}}}\nstringData: {{a: {half}}}"), None),
        (format!("{secret}data: {{a: {encoded}}}\nstringData: {{b: xx}}"), Some("Secret a")),
        (format!("{OBJECT}  annotations: {{a: {half}}}"), Some("513 KiB of annotations")),
        (format!("{other}data: {{a: {encoded}}}"), None),
        (format!("{other}spec: [&a {encoded}, *a, *a]"), Some("Kubernetes allows 3072 KiB")),
    ] {
        let (delivered, report) = deliver(&text, "");
        assert_eq!(delivered.is_none(), expected.is_some(), "{report}");
        assert!(report.contains(expected.unwrap_or_default()), "{report}");
    }
}
