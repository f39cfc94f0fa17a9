//! Applies the manifests of the cluster file server-side, and keeps an inventory of their objects.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::api::api_error;
use super::{addons, files};
use host::api::admin_client::AdminClient;
use host::api::lease::Lock;
use host::api::setup_record::{self, MANIFEST, MANIFEST_ERROR, Record};
use host::error::StepError;
use model::file_spec::FileSpec;
use model::paths::RUN_FOLDER;
use model::role::NodeSpec;
use model::role::manifest::documents;
use model::role::manifest::{Manifest, Mode};

const KUBECTL_TIMEOUT: Duration = Duration::from_secs(600);
const MAX_ERROR_CHARS: usize = 600;
const REMEDY: &str = "correct the manifest, and run `kindling apply`";
/// Deleting these would delete data.
const NEVER_DELETED: [&str; 4] = [
    "Namespace",
    "CustomResourceDefinition.apiextensions.k8s.io",
    "PersistentVolume",
    "PersistentVolumeClaim",
];
/// Prints the fields of an [`Object`]. Names can contain spaces.
const OBJECT_TEMPLATE: &str = r#"--output=go-template={{define "o"}}{{.apiVersion}} {{.kind}} {{with .metadata.namespace}}{{.}}{{end}} {{.metadata.name}}{{"\n"}}{{end}}{{if eq .kind "List"}}{{range .items}}{{template "o" .}}{{end}}{{else}}{{template "o" .}}{{end}}"#;

/// The kind with its API group, the namespace or an empty text, and the name.
type Object = (String, String, String);

/// A manifest's entry in the cluster's record. A removed manifest keeps an empty entry, so that a node with outdated
/// settings does not install it again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    sha256: String,
    mode: Mode,
    objects: BTreeSet<Object>,
    /// The objects that have been removed from the manifest, and have not been deleted yet.
    obsolete: BTreeSet<Object>,
}

impl Applied {
    pub fn matches(&self, manifest: &Manifest) -> bool {
        self.mode == manifest.mode
            && !self.sha256.is_empty()
            && (self.mode == Mode::Once || self.sha256 == manifest.sha256)
    }
}

pub fn applied(record: &Record) -> Result<BTreeMap<String, Applied>, StepError> {
    let entries = record.iter().filter_map(|(key, text)| Some((key.strip_prefix(MANIFEST)?, text)));
    let parse = |(name, text): (&str, &String)| {
        serde_json::from_str(text).map(|entry| (name.to_owned(), entry)).map_err(|_| {
            StepError::permanent(
                format!("the cluster's record of the manifest {name} is damaged"),
                "remove the entry with `kubectl -n kube-system edit configmap kindling-setup`",
            )
        })
    };
    entries.map(parse).collect()
}

/// Returns the names of the manifests that must be applied, or whose objects must be deleted.
pub fn pending(record: &Record, wanted: &[Manifest]) -> Result<Vec<String>, StepError> {
    let mut applied = applied(record)?;
    let mut is_current = |it: &Manifest| {
        applied.remove(it.name.as_str()).is_some_and(|entry| entry.matches(it) && entry.obsolete.is_empty())
    };
    let mut names = Vec::from_iter(wanted.iter().filter(|it| !is_current(it)).map(|it| it.name.to_string()));
    names.extend(applied.into_iter().filter(|(_, entry)| *entry != Applied::default()).map(|(name, _)| name));
    Ok(names)
}

/// Describes each object that [`Applier::update`] would delete.
pub fn deletions(record: &Record, wanted: &[Manifest]) -> Result<Vec<String>, StepError> {
    let (mut applied, mut candidates, mut declared) = (applied(record)?, Vec::new(), BTreeSet::new());
    for manifest in wanted {
        let entry = applied.remove(manifest.name.as_str()).unwrap_or_default();
        let keeps_objects =
            entry.matches(manifest) || (entry.mode, manifest.mode) == (Mode::Sync, Mode::Once);
        declared.extend(if keeps_objects { entry.objects.clone() } else { objects_in(manifest)? });
        candidates.push((manifest.name.to_string(), entry));
    }
    // The record has no namespace for a cluster-scoped object, whatever its manifest specifies.
    let is_kept = |(kind, namespace, name): &Object| {
        NEVER_DELETED.contains(&kind.as_str())
            || declared
                .iter()
                .any(|it| (&it.0, &it.2) == (kind, name) && (namespace.is_empty() || it.1 == *namespace))
    };
    let mut found = Vec::new();
    for (manifest, entry) in candidates.into_iter().chain(applied) {
        for (kind, namespace, name) in obsolete(entry, &BTreeSet::new()).into_iter().filter(|it| !is_kept(it))
        {
            let object = if namespace.is_empty() { name } else { format!("{namespace}/{name}") };
            found.push(format!("{kind} {object}, from the manifest {manifest}"));
        }
    }
    Ok(found)
}

/// Reads the objects of a manifest without the API server, which does not know the kinds of a new CRD yet.
fn objects_in(manifest: &Manifest) -> Result<BTreeSet<Object>, StepError> {
    let damaged = || StepError::permanent(format!("cannot parse the manifest {}", manifest.name), REMEDY);
    let (text, mut found) = (manifest.text().ok_or_else(damaged)?, BTreeSet::new());
    for document in documents::parse(&text) {
        let document = document.map_err(|_| damaged())?;
        found.extend(document.objects().iter().filter_map(|it| {
            parse_object(&format!(
                "{} {} {} {}",
                it.api_version?,
                it.kind?,
                it.namespace().unwrap_or("default"),
                it.name()?
            ))
        }));
    }
    Ok(found)
}

pub struct Applier<'a> {
    pub client: &'a AdminClient<'a>,
    pub spec: &'a NodeSpec,
    pub lock: &'a Lock<'a>,
}

impl Applier<'_> {
    fn read(&self) -> Result<BTreeMap<String, Applied>, StepError> {
        applied(&setup_record::read(self.client).map_err(api_error)?)
    }

    fn record(&self, name: &str, entry: &Applied) -> Result<(), StepError> {
        self.lock.check()?;
        setup_record::set(
            self.client,
            &format!("{MANIFEST}{name}"),
            Some(serde_json::json!(entry).to_string()),
        )
        .map_err(api_error)
    }

    /// Brings the cluster to `wanted`: applies what has changed, and then deletes what has been removed.
    pub fn update(&self, wanted: &[Manifest]) -> Result<(), StepError> {
        let (mut applied, mut changed) = (self.read()?, Vec::new());
        for manifest in wanted {
            let entry = applied.remove(manifest.name.as_str()).unwrap_or_default();
            if (entry.mode, manifest.mode) == (Mode::Sync, Mode::Once) {
                self.record(manifest.name.as_str(), &Applied { mode: Mode::Once, ..entry })?;
            } else if !entry.matches(manifest) {
                changed.push(manifest);
            }
        }
        self.apply_all(&changed)?;
        for (name, entry) in applied.into_iter().filter(|(_, entry)| !entry.sha256.is_empty()) {
            self.record(
                &name,
                &Applied { obsolete: obsolete(entry, &BTreeSet::new()), ..Applied::default() },
            )?;
        }
        self.prune()
    }

    /// Continues after an error, because a manifest may depend on a later one, such as the pod network.
    pub fn apply_all(&self, manifests: &[&Manifest]) -> Result<(), StepError> {
        let mut first = Ok(());
        for manifest in manifests {
            let result = self.apply(manifest);
            self.lock.check()?;
            let cause = result.as_ref().err().map(|error| error.cause.clone());
            setup_record::set(self.client, &format!("{MANIFEST_ERROR}{}", manifest.name), cause)
                .map_err(api_error)?;
            first = first.and(result);
        }
        first
    }

    fn apply(&self, manifest: &Manifest) -> Result<(), StepError> {
        let (host, name) = (self.client.host(), manifest.name.as_str());
        let text = manifest.text().ok_or_else(|| {
            StepError::permanent(format!("the manifest {name} in the role file is damaged"), REMEDY)
        })?;
        let before = self.read()?.remove(name).unwrap_or_default();
        let path = format!("{RUN_FOLDER}/manifest-{}-{name}", std::process::id());
        files::write(host, &FileSpec::secret(&path, text))?;
        let printed = self.kubectl(
            name,
            &[addons::apply(&path), vec!["--field-manager=kindling", OBJECT_TEMPLATE]].concat(),
        );
        files::remove(host, &path)?;
        let objects = printed?.lines().filter_map(parse_object).collect();
        if before.matches(manifest) {
            return Ok(());
        }
        log::info!("applied the manifest {name}");
        self.record(
            name,
            &Applied {
                sha256: manifest.sha256.clone(),
                mode: manifest.mode,
                obsolete: obsolete(before, &objects),
                objects,
            },
        )
    }

    /// Deletes the obsolete objects, except those that have moved to another manifest.
    fn prune(&self) -> Result<(), StepError> {
        let applied = self.read()?;
        let is_kept = |object: &Object| {
            NEVER_DELETED.contains(&object.0.as_str())
                || applied.values().any(|it| it.objects.contains(object))
        };
        for (manifest, entry) in applied.iter().filter(|(_, entry)| !entry.obsolete.is_empty()) {
            // A webhook whose server has been deleted would reject the remaining deletions.
            let mut objects = Vec::from_iter(entry.obsolete.iter().filter(|it| !is_kept(it)));
            objects.sort_by_key(|(kind, ..)| !kind.ends_with(".admissionregistration.k8s.io"));
            for (kind, namespace, name) in objects {
                log::info!(
                    "deleting {kind} {namespace}/{name}, which has been removed from the manifest {manifest}"
                );
                let (object, namespace) = (format!("{kind}/{name}"), format!("--namespace={namespace}"));
                match self
                    .kubectl(manifest, &["delete", &object, &namespace, "--ignore-not-found", "--wait=false"])
                {
                    Err(error) if error.cause.contains("doesn't have a resource type") => {}
                    result => drop(result?),
                }
            }
            self.record(manifest, &Applied { obsolete: BTreeSet::new(), ..entry.clone() })?;
        }
        Ok(())
    }

    fn kubectl(&self, manifest: &str, args: &[&str]) -> Result<String, StepError> {
        let command = addons::kubectl(self.spec, args).timeout(KUBECTL_TIMEOUT);
        let ran = self
            .lock
            .fence(|meanwhile| self.client.host().run_watched(&command, Duration::from_secs(1), meanwhile))?;
        ran.map(|output| output.stdout).map_err(|error| {
            let lines = error
                .output()
                .into_iter()
                .flat_map(|it| it.stderr.lines())
                .filter(|line| !line.starts_with("Warning:"));
            let text: String = Vec::from_iter(lines).join("; ").chars().take(MAX_ERROR_CHARS).collect();
            StepError::transient(
                format!("manifest {manifest}: {}", if text.is_empty() { error.to_string() } else { text }),
                REMEDY,
            )
        })
    }
}

fn obsolete(before: Applied, current: &BTreeSet<Object>) -> BTreeSet<Object> {
    let synced = before.objects.into_iter().filter(|_| before.mode == Mode::Sync);
    synced.chain(before.obsolete).filter(|object| !current.contains(object)).collect()
}

fn parse_object(line: &str) -> Option<Object> {
    let [version, kind, namespace, name] = Vec::from_iter(line.splitn(4, ' '))[..] else { return None };
    let kind = version.split_once('/').map_or_else(|| kind.into(), |(group, _)| format!("{kind}.{group}"));
    Some((kind, namespace.into(), name.into()))
}
