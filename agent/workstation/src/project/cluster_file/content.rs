//! Reads the tables whose content is inline or in a separate file: `[[files]]`, `[[manifests]]` and `[[containerd]]`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use schemars::{JsonSchema, Schema};
use serde_json::json;

use super::manifest::{self, Prepared};
use super::workload::Workloads;
use host::input_file;
use model::config::UNKNOWN_PASSWORD;
use model::role::manifest::{MAX_MANIFEST_BYTES, Manifest, Mode};
use model::role::setup::File;
use model::role::types::DnsName;
use model::role::types::{Encoded, FileName, Multiline};
use model::text::hidden::BYTE_ORDER_MARK;
use model::text::input::Section;
use model::text::output::short_list;

/// Starts the names of the files and manifests that Kindling generates.
pub const RESERVED_PREFIX: &str = "kindling-";
/// The limit for all of `[[files]]` together. The secret files have the same limit.
pub const MAX_FILES_BYTES: usize = 384 << 10;
const BUILT_IN_NAMESPACES: [&str; 4] = ["default", "kube-node-lease", "kube-public", "kube-system"];
const MAX_FRAGMENTS_BYTES: usize = 64 << 10;
const MAX_COMPRESSED_MANIFESTS_BYTES: usize = 1 << 20;

/// How the cluster file is read.
#[derive(Debug, Clone, Copy)]
pub struct Reading<'a> {
    /// The directory of the cluster file.
    pub directory: &'a Path,
    /// Turns the errors that matter only for configuring nodes into warnings.
    pub lenient: bool,
}

/// The keys that the three tables share.
#[derive(JsonSchema)]
struct Content {
    /// A unique name. It must not start with `kindling-`.
    #[schemars(with = "Option<FileName>", extend("x-default" = "the file name of `source`"))]
    name: FileName,
    /// The file to read, relative to the cluster file. Set either this key or `content`.
    #[schemars(extend("x-default" = "none"))]
    source: Option<PathBuf>,
    /// The text itself, usually a multi-line string.
    #[schemars(with = "Option<String>", extend("x-default" = "none"))]
    content: String,
}

#[derive(JsonSchema)]
#[schemars(deny_unknown_fields, transform = examples("audit.yaml", r#"{"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [{"level": "Metadata"}]}"#))]
pub struct FileTable {
    #[schemars(flatten)]
    content: Content,
    /// Whether the content is in the `[files]` table of the secrets file, under the same name.
    #[schemars(default, example = true, extend("x-example-with" = { "name": "webhook.conf" }))]
    secret: bool,
}

#[derive(JsonSchema)]
#[schemars(deny_unknown_fields, transform = examples("team.yaml", "{apiVersion: v1, kind: Namespace, metadata: {name: team}}"))]
pub struct ManifestTable {
    #[schemars(flatten)]
    content: Content,
    /// When the manifest is applied.
    #[schemars(default, example = &"sync", extend("x-example-with" = { "source": "team.yaml" }))]
    mode: Mode,
    /// The namespace of the objects that specify none. Pass the same name to `helm template --namespace`.
    #[schemars(with = "Option<String>", regex(pattern = r"^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$"), example = &"team", extend("x-default" = "\"default\"", "x-example-with" = { "source": "team.yaml" }))]
    namespace: Option<String>,
}

#[derive(JsonSchema)]
#[schemars(deny_unknown_fields, transform = examples("logging.toml", "debug.level = 'warn'"))]
pub struct FragmentTable {
    #[schemars(flatten)]
    content: Content,
}

/// Gives the shared keys the examples of one table.
fn examples(name: &'static str, text: &'static str) -> impl FnMut(&mut Schema) {
    move |schema| {
        let keys = schema.get_mut("properties").expect("the table has keys");
        for (key, value, companions) in [
            ("name", name, json!({ "content": text })),
            ("content", text, json!({ "name": name })),
            ("source", name, json!({})),
        ] {
            keys[key]["examples"] = json!([value]);
            keys[key]["x-example-with"] = companions;
        }
    }
}

impl Content {
    /// `names` holds the names of the earlier tables. A secret file gets a placeholder as its content.
    fn read(
        s: &mut Section<'_, '_>,
        reading: Reading<'_>,
        names: &mut Vec<FileName>,
        is_secret: bool,
    ) -> Option<Self> {
        const NAME: &str = "set `name` to a plain file name, such as \"policy.yaml\"";
        const SOURCE: &str = "use the path of a UTF-8 text file, relative to the cluster file";
        let source: Option<PathBuf> = s.optional("source", SOURCE);
        let inline: Option<Multiline> =
            s.optional_secret("content", "use a multi-line string between ''' and '''");
        let name: Option<FileName> =
            s.optional("name", NAME).or_else(|| source.as_ref()?.file_name()?.to_str()?.parse().ok());
        s.finish();
        match &name {
            None if !s.has("name") => s.error("name", "missing", NAME),
            Some(name) if name.as_str().starts_with(RESERVED_PREFIX) => {
                s.error("name", format!("names that start with `{RESERVED_PREFIX}` are reserved"), NAME)
            }
            Some(name) if names.contains(name) => {
                s.error("name", format!("the name {name} is used twice"), "give each table its own `name`")
            }
            _ => names.extend(name.clone()),
        }
        let content = match (is_secret, s.has("source"), s.has("content")) {
            (true, false, false) => Ok(UNKNOWN_PASSWORD.to_owned()),
            (true, ..) => Err((
                "secret",
                "a secret file must not have `source` or `content`".to_owned(),
                "move the text to [files] in the secrets file",
            )),
            (_, false, true) => Ok(inline?.0.expose().to_owned()),
            (_, true, false) => {
                let path = reading.directory.join(source.as_ref()?);
                input_file::read_text_within(&path, MAX_MANIFEST_BYTES)
                    .map_err(|error| ("source", format!("cannot read {}: {error}", path.display()), SOURCE))
            }
            _ => Err((
                "source",
                "the table needs exactly one of `source` and `content`".to_owned(),
                "set `source` to a path, or `content` to the text",
            )),
        };
        let content = content.map_err(|(key, message, remedy)| s.error(key, message, remedy)).ok()?;
        // A checkout on Windows must not count as a change.
        Some(Self {
            name: name?,
            source,
            content: content.trim_start_matches(BYTE_ORDER_MARK).replace("\r\n", "\n"),
        })
    }

    fn error(&self, s: &Section<'_, '_>, what: impl std::fmt::Display, remedy: &str) {
        match &self.source {
            Some(path) => s.error("source", format!("{} {what}", path.display()), remedy),
            None => s.error("content", format!("the text {what}"), remedy),
        }
    }

    fn warn(&self, s: &Section<'_, '_>, what: &str, objects: &[String], remedy: &str) {
        let (key, subject) = self
            .source
            .as_ref()
            .map_or(("content", "the text".into()), |it| ("source", it.display().to_string()));
        if !objects.is_empty() {
            s.warning(key, format!("{subject} {what}: {}", short_list(objects)), remedy);
        }
    }

    fn into_file(self, secret: bool) -> File {
        File { name: self.name, secret, encoded: Encoded::new(self.content) }
    }
}

/// Reads the array `key` with `read`, which returns each entry with its size.
fn read_all<T>(
    parent: &mut Section<'_, '_>,
    (key, max_bytes): (&str, usize),
    reading: Reading<'_>,
    mut read: impl FnMut(&mut Section<'_, '_>, &mut Vec<FileName>) -> Option<(usize, T)>,
) -> Vec<T> {
    parent.findings().lenient_if(reading.lenient, || {
        let mut names = Vec::new();
        let (sizes, entries): (Vec<usize>, _) =
            parent.sections(key).iter_mut().filter_map(|s| read(s, &mut names)).unzip();
        let total: usize = sizes.iter().sum();
        if total > max_bytes {
            let message = format!(
                "the entries need {} KiB in a seed, and the limit is {} KiB",
                total.div_ceil(1024),
                max_bytes >> 10
            );
            parent.error(key, message, "remove or shorten some entries");
        }
        entries
    })
}

pub fn files(root: &mut Section<'_, '_>, reading: Reading<'_>) -> Vec<File> {
    read_all(root, ("files", MAX_FILES_BYTES), reading, |s, names| {
        let secret = s.optional("secret", "use true or false").unwrap_or_default();
        let FileTable { content, secret } =
            FileTable { content: Content::read(s, reading, names, secret)?, secret };
        if content.content.contains("PRIVATE KEY-----") {
            content.error(
                s,
                "contains a private key",
                "set secret = true, and move the text to [files] in the secrets file",
            );
        }
        Some((content.content.len(), content.into_file(secret)))
    })
}

pub fn containerd(parent: &mut Section<'_, '_>, reading: Reading<'_>) -> Vec<File> {
    read_all(parent, ("containerd", MAX_FRAGMENTS_BYTES), reading, |s, names| {
        let FragmentTable { content } = FragmentTable { content: Content::read(s, reading, names, false)? };
        match content.content.parse::<toml::Table>() {
            Err(error) => {
                let line = content
                    .content
                    .bytes()
                    .take(error.span().unwrap_or_default().start)
                    .filter(|b| *b == b'\n')
                    .count()
                    + 1;
                content.error(
                    s,
                    format!("is not valid TOML at line {line}"),
                    "use the syntax of containerd's config.toml",
                );
            }
            Ok(table)
                if table.contains_key("root")
                    || table.contains_key("state")
                    || table.get("grpc").is_some_and(|it| it.get("address").is_some()) =>
            {
                content.error(
                    s,
                    "moves containerd's data or socket, on which the preloaded images and the kubelet depend",
                    "remove `root`, `state` and `grpc.address`",
                );
            }
            Ok(_) => {}
        }
        Some((content.content.len(), content.into_file(false)))
    })
}

/// What the workstation's checks need to know about the manifests. The nodes receive none of it.
#[derive(Debug, Default)]
pub struct ManifestFacts {
    /// The names of the manifests that do not set `mode`.
    pub without_mode: BTreeSet<String>,
    pub network_policies: Vec<String>,
    pub has_policy_enforcer: bool,
    pub with_host_ports: Vec<Workloads>,
}

pub fn manifests(
    root: &mut Section<'_, '_>,
    reading: Reading<'_>,
    facts: &mut ManifestFacts,
) -> Vec<Manifest> {
    const NAMESPACE: &str = "use the name of a namespace, such as \"monitoring\"";
    let mut known = BTreeSet::from(BUILT_IN_NAMESPACES.map(str::to_owned));
    read_all(root, ("manifests", MAX_COMPRESSED_MANIFESTS_BYTES), reading, |s, names| {
        let mode = s.optional("mode", "use \"once\" or \"sync\"").unwrap_or_default();
        let namespace = s.optional::<DnsName>("namespace", NAMESPACE).map(|it| it.to_string());
        if namespace.as_ref().is_some_and(|it| it.contains('.')) {
            s.error("namespace", "a namespace cannot contain a dot", NAMESPACE);
        }
        let ManifestTable { content, mode, namespace } =
            ManifestTable { content: Content::read(s, reading, names, false)?, mode, namespace };
        let mut prepared = manifest::prepare(&content.content, namespace.as_deref());
        facts.without_mode.extend((!s.has("mode")).then(|| content.name.to_string()));
        facts
            .network_policies
            .extend(prepared.network_policies.iter().map(|it| format!("{it} in {}", content.name)));
        facts.has_policy_enforcer |= prepared.has_policy_enforcer;
        if !prepared.with_host_ports.is_empty() {
            let key = if content.source.is_some() { "source" } else { "content" };
            facts.with_host_ports.push(Workloads {
                key: s.path_of(key),
                span: s.span_of(key),
                file: content
                    .source
                    .as_ref()
                    .map_or_else(|| content.name.to_string(), |it| it.display().to_string()),
                workloads: std::mem::take(&mut prepared.with_host_ports),
            });
        }
        if !reading.lenient {
            known.append(&mut prepared.namespaces);
            if let Some(name) = namespace.filter(|it| !known.contains(it)) {
                let remedy =
                    "unless the namespace already exists, add a Namespace object in an earlier manifest";
                s.warning(
                    "namespace",
                    format!("neither this manifest nor an earlier one creates the namespace {name}"),
                    remedy,
                );
            }
            report(s, &content, mode, &prepared);
            if !prepared.errors.is_empty() {
                return None;
            }
        }
        let manifest = Manifest::new(content.name, mode, prepared.text.as_ref().unwrap_or(&content.content));
        Some((manifest.encoded.expose().len() / 4 * 3, manifest))
    })
}

fn report(s: &Section<'_, '_>, content: &Content, mode: Mode, prepared: &Prepared) {
    prepared.errors.iter().for_each(|(cause, remedy)| content.error(s, cause, remedy));
    content.warn(
        s,
        "has Helm hooks that are not part of an installation, and will not be applied",
        &prepared.skipped_hooks,
        "to silence this warning, delete these objects; if the chart needs no installation hook, add --no-hooks to `helm template`",
    );
    if mode == Mode::Sync {
        content.warn(
            s,
            "has installation hooks, which \"sync\" runs again after each deletion",
            &prepared.install_jobs,
            "use mode = \"once\", or add --no-hooks to `helm template`",
        );
    }
    content.warn(
        s,
        "contains private keys",
        &prepared.secrets_with_keys,
        "keep this file out of version control, or create these Secrets separately",
    );
}
