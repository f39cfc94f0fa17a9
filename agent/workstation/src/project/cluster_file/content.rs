//! Reads the tables whose content is inline or in a separate file: `[[files]]`, `[[manifests]]` and `[[containerd]]`.

use std::path::{Path, PathBuf};

use schemars::{JsonSchema, Schema};
use serde_json::{Value, json};

use host::input_file;
use model::config::UNKNOWN_PASSWORD;
use model::role::manifest::{MAX_MANIFEST_BYTES, Manifest, Mode};
use model::role::setup::File;
use model::role::types::{Encoded, FileName, Multiline};
use model::text::input::Section;
use model::text::yaml;

/// Starts the names of the files and manifests that Kindling generates.
pub const RESERVED_PREFIX: &str = "kindling-";
/// The limit for all of `[[files]]` together. The secret files have the same limit.
pub const MAX_FILES_BYTES: usize = 384 << 10;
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
            content: content.trim_start_matches('\u{feff}').replace("\r\n", "\n"),
        })
    }

    fn error(&self, s: &Section<'_, '_>, what: impl std::fmt::Display, remedy: &str) {
        match &self.source {
            Some(path) => s.error("source", format!("{} {what}", path.display()), remedy),
            None => s.error("content", format!("the text {what}"), remedy),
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
    read: impl Fn(&mut Section<'_, '_>, &mut Vec<FileName>) -> Option<(usize, T)>,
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

pub fn manifests(root: &mut Section<'_, '_>, reading: Reading<'_>) -> Vec<Manifest> {
    read_all(root, ("manifests", MAX_COMPRESSED_MANIFESTS_BYTES), reading, |s, names| {
        let mode = s.optional("mode", "use \"once\" or \"sync\"").unwrap_or_default();
        let ManifestTable { content, mode } =
            ManifestTable { content: Content::read(s, reading, names, false)?, mode };
        if !reading.lenient {
            check_objects(s, &content);
        }
        let manifest = Manifest::new(content.name, mode, &content.content);
        Some((manifest.encoded.expose().len() / 4 * 3, manifest))
    })
}

fn check_objects(s: &Section<'_, '_>, manifest: &Content) {
    const REMEDY: &str =
        "use plain Kubernetes objects, such as the output of `helm template` or `kubectl kustomize`";
    let documents: Vec<Value> = match yaml::read_all(&manifest.content) {
        Ok(documents) => documents,
        Err(error) => return manifest.error(s, error, REMEDY),
    };
    let objects = Vec::from_iter(
        documents
            .iter()
            .flat_map(|it| it["items"].as_array().map_or(std::slice::from_ref(it), Vec::as_slice)),
    );
    if objects.is_empty() {
        manifest.error(s, "contains no object", REMEDY);
    }
    for (number, object) in (1..).zip(objects) {
        let is_missing = |path: &&str| !path.split('.').fold(object, |value, key| &value[key]).is_string();
        if let Some(field) = ["apiVersion", "kind", "metadata.name"].into_iter().find(is_missing) {
            manifest.error(s, format!("has no `{field}` in object {number}"), REMEDY);
        }
    }
}
