//! Preloaded images: pinned against the kubelet's garbage collection. Archives that are not in the store yet are imported
//! in the background, so that Ready does not wait for them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use host::error::StepError;
use host::{Command, Host, read_text, readable_text};
use model::paths::{ARCHIVES, IMPORTED_ARCHIVES, PRELOADED_IMAGES};

/// The label that makes containerd's CRI plugin report an image as pinned
/// (<https://kubernetes.io/docs/concepts/architecture/garbage-collection/#container-image-lifecycle>).
pub const PIN: &str = "io.cri-containerd.pinned=pinned";
/// ctr removes a label without a value.
const NO_PIN: &str = "io.cri-containerd.pinned=";
/// The label of an image that came with a version of the system, baked in or by an update.
const OF_SYSTEM: &str = "kindling/system=true";
/// What the names of an update's archives begin with.
const OF_UPDATE: &str = "kindling_";

fn ctr<'a>(args: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    ["--namespace=k8s.io", "images"].into_iter().chain(args).map(str::to_owned).collect()
}

/// A name in the store. An image has several, with one digest.
struct Stored {
    name: String,
    digest: String,
    pinned: bool,
    of_system: bool,
}

fn stored(host: &dyn Host) -> Result<Vec<Stored>, StepError> {
    let output = host.run(&Command::query("ctr", ctr(["ls"])))?;
    Ok(output
        .stdout
        .lines()
        .skip(1)
        .filter_map(|line| {
            let mut columns = line.split_whitespace();
            let (name, digest) = (columns.next()?.to_owned(), columns.nth(1)?.to_owned());
            let labels = columns.last().unwrap_or_default();
            let has = |wanted| labels.split(',').any(|label| label == wanted);
            Some(Stored { name, digest, pinned: has(PIN), of_system: has(OF_SYSTEM) })
        })
        .collect())
}

pub fn label(host: &dyn Host, name: &str, label: &str) -> Result<(), StepError> {
    host.run(&Command::new("ctr", ctr(["label", name, label])))?;
    Ok(())
}

/// Leaves the container images of earlier versions of the system to the kubelet's garbage collection; each upgrade would else take more of
/// /var for good. Those of the running version stay pinned for the way back, and so do the operator's own.
pub fn unpin_earlier(host: &dyn Host) -> Result<(), StepError> {
    let (stored, wanted) = (stored(host)?, preloaded(host));
    // Without the list the running version's images are not known from earlier ones.
    if wanted.is_empty() {
        return Ok(());
    }
    // First, so that an update which comes again is imported and pinned again.
    let imported = read_text(host, IMPORTED_ARCHIVES)?.unwrap_or_default();
    let own = imported.split_inclusive('\n').filter(|name| !name.starts_with(OF_UPDATE));
    note_imported(host, &own.collect::<String>())?;
    for image in &stored {
        let names = || stored.iter().filter(|other| other.digest == image.digest);
        let runs = names().any(|it| wanted.contains(&it.name));
        if runs && !image.of_system {
            label(host, &image.name, OF_SYSTEM)?;
        } else if !runs && image.pinned && names().any(|it| it.of_system) {
            label(host, &image.name, NO_PIN)?;
        }
    }
    Ok(())
}

fn note_imported(host: &dyn Host, names: &str) -> Result<(), StepError> {
    let path = Path::new(IMPORTED_ARCHIVES);
    host.write(path, names.as_bytes(), 0o644).map_err(|e| StepError::file("write", path, &e))
}

/// The names of the images that were baked in.
pub fn preloaded(host: &dyn Host) -> Vec<String> {
    #[derive(serde::Deserialize)]
    struct Image {
        name: String,
    }
    let list =
        readable_text(host, PRELOADED_IMAGES).and_then(|text| serde_json::from_str::<Vec<Image>>(&text).ok());
    list.into_iter().flatten().map(|image| image.name).collect()
}

pub fn unpinned(host: &dyn Host) -> Result<(Vec<String>, Vec<String>), StepError> {
    let stored = stored(host)?;
    let wanted = preloaded(host);
    let missing = wanted.iter().filter(|w| !stored.iter().any(|it| it.name == **w)).cloned().collect();
    let unpinned =
        stored.into_iter().filter(|it| !it.pinned && wanted.contains(&it.name)).map(|it| it.name).collect();
    Ok((unpinned, missing))
}

pub fn new_archives(host: &dyn Host) -> Result<Vec<String>, StepError> {
    let folder = Path::new(ARCHIVES);
    let imported = read_text(host, IMPORTED_ARCHIVES)?.unwrap_or_default();
    let names = host.list(folder).map_err(|e| StepError::file("read", folder, &e))?;
    Ok(names.into_iter().filter(|n| n.ends_with(".tar") && !imported.lines().any(|l| l == n)).collect())
}

/// The index of an OCI archive.
#[derive(serde::Deserialize)]
struct Index {
    manifests: Vec<Descriptor>,
}

#[derive(serde::Deserialize)]
struct Descriptor {
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

/// The image's name in an OCI archive, for ctr's `--base-name`: without it containerd takes a reference that is only a tag
/// for no name (<https://github.com/opencontainers/image-spec/blob/main/annotations.md>).
fn base_name(host: &dyn Host, path: &str) -> Option<String> {
    let index =
        host.run(&Command::query("tar", ["--extract", "--to-stdout", "--file", path, "index.json"])).ok()?;
    let index: Index = serde_json::from_str(&index.stdout).ok()?;
    let annotations = &index.manifests.first()?.annotations;
    if annotations.contains_key("io.containerd.image.name") {
        return None;
    }
    let (name, _) = annotations.get("org.opencontainers.image.ref.name")?.rsplit_once(':')?;
    name.contains('/').then(|| name.to_owned())
}

/// Imports what is new in [`ARCHIVES`], also what comes meanwhile; run by the background unit. An archive that cannot
/// be imported does not stop the others.
pub fn import(host: &dyn Host) -> Result<Vec<String>, StepError> {
    let (mut done, mut failed) = (Vec::new(), Vec::new());
    let next = |tried: &[String]| -> Result<Option<String>, StepError> {
        Ok(new_archives(host)?.into_iter().find(|name| !tried.contains(name)))
    };
    let mut tried = Vec::new();
    while let Some(name) = next(&tried)? {
        tried.push(name.clone());
        match import_one(host, &name) {
            Ok(()) => done.push(name),
            Err(error) => failed.push(format!("{name}: {}", error.cause)),
        }
    }
    if failed.is_empty() {
        return Ok(done);
    }
    Err(StepError::transient(
        failed.join("; "),
        "bring the archive again, as `docker save` or `ctr images export` writes it",
    ))
}

fn import_one(host: &dyn Host, name: &str) -> Result<(), StepError> {
    let path = PathBuf::from(ARCHIVES).join(name).display().to_string();
    let before = stored(host)?;
    let base = base_name(host, &path);
    // Unpacked alone, as the bake leaves them: only ctr itself (--local) can leave the packed layers out.
    let args = ["import", "--local", "--discard-unpacked-layers"]
        .into_iter()
        .chain(base.iter().flat_map(|base| ["--base-name", base]))
        .chain([path.as_str()]);
    let output = host.run(&Command::new("ctr", ctr(args)).timeout(std::time::Duration::from_secs(1800)))?;
    // An import that a power cut ended has left names that are not new any more; ctr prints all that it unpacks, and has no
    // other form of it.
    let printed: Vec<&str> = output
        .stdout
        .lines()
        .filter_map(|line| line.strip_prefix("unpacking ")?.split_whitespace().next())
        .collect();
    let came = |it: &Stored| printed.contains(&&*it.name) || !before.iter().any(|old| old.name == it.name);
    for image in stored(host)?.into_iter().filter(came) {
        if name.starts_with(OF_UPDATE) && !image.of_system {
            label(host, &image.name, OF_SYSTEM)?;
        }
        if !image.pinned {
            label(host, &image.name, PIN)?;
        }
    }
    // containerd syncs no layer of an import, and an archive that is recorded here is not imported again.
    host.sync();
    let imported = read_text(host, IMPORTED_ARCHIVES)?.unwrap_or_default() + name + "\n";
    note_imported(host, &imported)
}
