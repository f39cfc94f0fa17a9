//! Finds the files that the flags refer to in the copy of /etc/kubernetes, and gives them their paths on a new node.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use serde_json::{Value, json};

use super::notes::Notes;
use crate::client::kubernetes::json::{entries, text};
use crate::project::cluster_file::{is_standard_file, paths_in_flag};
use crate::project::files::{self, FileError};
use host::input_file;
use model::paths::{COMPONENT_FILES, KUBERNETES, SCHEDULER_CONF};
use model::role::encryption;
use model::role::types::Secret;
use model::text::yaml;

/// The directory beside the cluster file for the files without secrets.
pub const FILES: &str = "files";

/// The fields in which admission, authorization and scheduler configurations and kubeconfigs refer to another file.
const REFERENCES: [&str; 7] = [
    "certificate-authority",
    "client-certificate",
    "client-key",
    "kubeConfigFile",
    "kubeconfig",
    "path",
    "tokenFile",
];
/// A file that a flag or a field with one of these names refers to is secret, whatever its content.
const SECRET_REFERENCES: [&str; 4] = [encryption::FLAG, "token-auth-file", "client-key", "tokenFile"];
/// The kinds of configuration that have no field for a credential.
const PUBLIC_KINDS: [&str; 11] = [
    "AdmissionConfiguration",
    "AuthenticationConfiguration",
    "AuthorizationConfiguration",
    "Configuration",
    "EgressSelectorConfiguration",
    "KubeSchedulerConfiguration",
    "PodSecurityConfiguration",
    "Policy",
    "ResourceQuotaConfiguration",
    "TracingConfiguration",
    "WebhookAdmissionConfiguration",
];
/// Even those kinds may have a credential in a comment, a URL or a plugin's settings.
const SECRET_MARKERS: [&str; 9] =
    ["private key", "keydata", "key-data", "password", "token:", "token\"", "token=", "secret:", "secret\""];

pub struct Files {
    copy: PathBuf,
    /// By the path on an old node.
    carried: BTreeMap<PathBuf, File>,
}

struct File {
    name: String,
    text: Secret,
    is_secret: bool,
}

impl Files {
    pub fn new(copy: &Path) -> Self {
        Self { copy: copy.into(), carried: BTreeMap::new() }
    }

    /// Returns the flag's value with the new path of each file.
    pub fn carry_flag(
        &mut self,
        about: &str,
        flag: &str,
        value: &str,
        pod: &Value,
        notes: &mut Notes,
    ) -> String {
        paths_in_flag(flag, value).into_iter().fold(value.to_owned(), |value, path| {
            value.replacen(path, &self.carry(about, flag, path.as_ref(), pod, notes), 1)
        })
    }

    /// `path` is the file's path in `pod`, and `reference` is the flag or the field that has it.
    fn carry(&mut self, about: &str, reference: &str, path: &Path, pod: &Value, notes: &mut Notes) -> String {
        let path = &normalized(path);
        let old = path.display().to_string();
        if is_standard_file(&old) || old == SCHEDULER_CONF {
            return old;
        }
        let on_node = normalized(&host_path(pod, path));
        if let Some(file) = self.carried.get(&on_node) {
            return format!("{COMPONENT_FILES}/{}", file.name);
        }
        // A file from outside /etc/kubernetes is expected at the top of the copy.
        let base = on_node.file_name().unwrap_or_default();
        let source = self.copy.join(on_node.strip_prefix(KUBERNETES).unwrap_or(base.as_ref()));
        let mut content = match input_file::read_text(&source) {
            Ok(content) => content,
            Err(error) => {
                let remedy = format!("copy {} from a control plane node to that path", on_node.display());
                notes.refuse(about, &format!("cannot read {}: {error}", source.display()), &remedy);
                return old;
            }
        };
        let base = base.to_string_lossy();
        let names = (1..).map(|n| if n == 1 { base.to_string() } else { format!("{n}-{base}") });
        let name = names
            .into_iter()
            .find(|name| self.carried.values().all(|it| it.name != *name))
            .expect("the names are endless");
        let is_secret = SECRET_REFERENCES.contains(&reference) || !is_public(&content);
        // The entry also ends a cycle of references.
        self.carried.insert(on_node.clone(), File { name: name.clone(), text: Secret::new(""), is_secret });
        if let Ok(mut document) = yaml::read::<Value>(&content) {
            let (original, mut moved) = (document.clone(), Vec::new());
            visit(&mut document, &mut |field, value| match value.as_str().filter(|it| !it.is_empty()) {
                _ if ["kms", "uds"].contains(&field) => notes.refuse(
                    about,
                    "the file needs a plugin on the control plane nodes, which the node image does not run",
                    "switch the cluster to a configuration without a KMS plugin or a Konnectivity server",
                ),
                Some(nested)
                    if REFERENCES.contains(&field) && (field != "path" || original["plugins"].is_array()) =>
                {
                    let new = self.carry(about, field, &path.with_file_name("").join(nested), pod, notes);
                    moved.push((nested.to_owned(), new.clone()));
                    *value = new.into();
                }
                _ => {}
            });
            match with_paths(&content, &moved, &document) {
                Some(text) => content = text,
                None => notes.refuse(
                    about,
                    &format!("cannot replace the paths in {}", source.display()),
                    "in that copy, write each path on one line, without escapes or aliases",
                ),
            }
        }
        self.carried.insert(on_node, File { name: name.clone(), text: Secret::new(content), is_secret });
        format!("{COMPONENT_FILES}/{name}")
    }

    /// Returns the `[[files]]` of the cluster file.
    pub fn tables(&self) -> Value {
        let table = |it: &File| {
            if it.is_secret {
                json!({ "name": it.name, "secret": true })
            } else {
                json!({ "source": format!("{FILES}/{}", it.name) })
            }
        };
        json!(Some(Vec::from_iter(self.carried.values().map(table))).filter(|it| !it.is_empty()))
    }

    pub fn secrets(&self) -> BTreeMap<String, Secret> {
        self.carried.values().filter(|it| it.is_secret).map(|it| (it.name.clone(), it.text.clone())).collect()
    }

    /// Returns each file without secrets, with its path in the cluster directory.
    pub fn public(&self) -> impl Iterator<Item = (PathBuf, &str)> {
        self.carried
            .values()
            .filter(|it| !it.is_secret)
            .map(|it| (Path::new(FILES).join(&it.name), it.text.expose()))
    }

    pub fn write_public(&self, directory: &Path) -> Result<(), FileError> {
        self.public().try_for_each(|(path, text)| {
            files::create_private_directory(&directory.join(FILES))?;
            files::write(&directory.join(path), text.as_bytes(), 0o644).map(drop)
        })
    }
}

/// A file is secret unless it has only certificates and public keys, or a kind of configuration without credentials.
fn is_public(content: &str) -> bool {
    let lowercase = content.to_lowercase();
    let has_login = |url: &str| url.split(['/', ' ', '\n']).next().is_some_and(|host| host.contains('@'));
    if SECRET_MARKERS.iter().any(|it| lowercase.contains(it)) || content.split("://").skip(1).any(has_login) {
        return false;
    }
    match yaml::read::<Value>(content) {
        Ok(document) if document.is_object() => PUBLIC_KINDS.contains(&text(&document["kind"])),
        _ => has_only_public_blocks(content),
    }
}

fn has_only_public_blocks(content: &str) -> bool {
    let mut is_inside = false;
    content.lines().map(str::trim).all(|line| match line {
        "-----BEGIN CERTIFICATE-----" | "-----BEGIN PUBLIC KEY-----" => {
            !std::mem::replace(&mut is_inside, true)
        }
        "-----END CERTIFICATE-----" | "-----END PUBLIC KEY-----" => std::mem::take(&mut is_inside),
        line => is_inside || line.is_empty(),
    })
}

/// Replaces each moved path in `content`, so that the text reads as `wanted`, and changes nothing else.
///
/// Writing the parsed document would change its meaning: Kubernetes reads YAML 1.1, in which `yes` is a boolean.
fn with_paths(content: &str, moved: &[(String, String)], wanted: &Value) -> Option<String> {
    let distance = |text: &str| Some(differences(&yaml::read(text).ok()?, wanted));
    let mut result = content.to_owned();
    for (old, new) in moved {
        let before = distance(&result)?;
        let candidates = result.match_indices(old.as_str());
        let mut edited = candidates.map(|(at, _)| [&result[..at], new, &result[at + old.len()..]].concat());
        if let Some(text) = edited.find(|text| distance(text).is_some_and(|it| it < before)) {
            result = text;
        }
    }
    if distance(&result)? == 0 {
        return Some(result);
    }
    // JSON may escape a slash, and has only one meaning.
    serde_json::from_str::<Value>(content).is_ok().then(|| format!("{wanted:#}\n"))
}

/// Counts the values in which two documents differ.
fn differences(one: &Value, other: &Value) -> usize {
    match (one, other) {
        (Value::Object(one), Value::Object(_)) => {
            one.iter().map(|(key, one)| differences(one, &other[key])).sum()
        }
        (Value::Array(one), Value::Array(other)) if one.len() == other.len() => {
            one.iter().zip(other).map(|(one, other)| differences(one, other)).sum()
        }
        _ => usize::from(one != other),
    }
}

/// Resolves each `..`, so that a path from the cluster cannot lead out of the copy.
fn normalized(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::from("/"), |mut result, part| {
        if part == Component::ParentDir {
            result.pop();
        } else {
            result.push(part);
        }
        result
    })
}

/// Returns the path on the node of a file in the pod's first container.
fn host_path(pod: &Value, path: &Path) -> PathBuf {
    let mounts = entries(&pod["spec"]["containers"][0]["volumeMounts"]).iter().filter_map(|mount| {
        let rest = path.strip_prefix(text(&mount["mountPath"])).ok()?;
        let volume = entries(&pod["spec"]["volumes"]).iter().find(|it| it["name"] == mount["name"])?;
        Some((rest.components().count(), Path::new(volume["hostPath"]["path"].as_str()?).join(rest)))
    });
    mounts.min().map_or(path.into(), |(_, path)| path)
}

/// Calls `each` for every field of a document.
fn visit(value: &mut Value, each: &mut dyn FnMut(&str, &mut Value)) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| visit(item, each)),
        Value::Object(fields) => fields.iter_mut().for_each(|(field, value)| {
            each(field, value);
            visit(value, each);
        }),
        _ => {}
    }
}
