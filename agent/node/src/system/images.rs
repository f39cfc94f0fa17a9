//! Imports container images into containerd, and pins them to protect them from the kubelet's garbage collection.
//!
//! Image archives (.tar files) that are added to the node are imported in the background, so that the node can become
//! Ready without waiting for the import.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use super::writeback::Writeback;
use host::error::StepError;
use host::{Command, Host, Output, read_text, readable_text};
use model::paths::{ARCHIVES, IMPORTED_ARCHIVES, PRELOADED_IMAGES};
use model::role::NodeSpec;
use model::role::components::Component;
use model::update::ContainerImage;

/// The label that makes containerd's CRI plugin report an image as pinned
/// (<https://kubernetes.io/docs/concepts/architecture/garbage-collection/#container-image-lifecycle>).
pub const PIN: &str = "io.cri-containerd.pinned=pinned";
/// The label argument that unpins an image: ctr removes a label whose value is empty.
const NO_PIN: &str = "io.cri-containerd.pinned=";
/// The containerd label for container images that belong to a node image. Such an image is either baked into the node
/// image or delivered with a node image update.
const SYSTEM_LABEL: &str = "kindling/system=true";
/// The file name prefix of the container image archives that are delivered with a node image update.
const UPDATE_ARCHIVE_PREFIX: &str = "kindling_";
/// Makes containerd sync each layer before it records the layer as unpacked. Older releases of ctr lack this flag.
const SYNC_LAYERS: &str = "--sync-fs";

fn ctr<'a>(args: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    ["--namespace=k8s.io", "images"].into_iter().chain(args).map(str::to_owned).collect()
}

/// An image reference in containerd's store. One image can have several references with the same digest.
struct Stored {
    name: String,
    digest: String,
    pinned: bool,
    is_system: bool,
}

impl Stored {
    fn is_complete(&self, image: &ContainerImage) -> bool {
        (self.pinned || self.is_system)
            && self.name == image.name
            && Some(&self.digest) == image.digest.as_ref()
    }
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
            Some(Stored { name, digest, pinned: has(PIN), is_system: has(SYSTEM_LABEL) })
        })
        .collect())
}

pub fn label(host: &dyn Host, name: &str, label: &str) -> Result<(), StepError> {
    host.run(&Command::new("ctr", ctr(["label", name, label])))?;
    Ok(())
}

/// Unpins the container images of previous node images, so that the kubelet can garbage-collect them.
/// Otherwise each upgrade would permanently use more of /var.
///
/// This function runs before an upgrade stages a new node image. The container images of the running node image stay
/// pinned, because a rollback of that upgrade needs them. Images that the operator imported also stay pinned.
pub fn unpin_previous(host: &dyn Host) -> Result<(), StepError> {
    let (stored, wanted) = (stored(host)?, preloaded(host));
    // Without the list of preloaded images, the running version's images cannot be identified.
    if wanted.is_empty() {
        return Ok(());
    }
    // First remove the archives that updates delivered from the list of imported archives. If an update is repeated,
    // its images are then imported and pinned again.
    let imported = read_text(host, IMPORTED_ARCHIVES)?.unwrap_or_default();
    let own = imported.split_inclusive('\n').filter(|name| !name.starts_with(UPDATE_ARCHIVE_PREFIX));
    record_imported(host, &own.collect::<String>())?;
    for image in &stored {
        let names = || stored.iter().filter(|other| other.digest == image.digest);
        let runs = names().any(|it| wanted.contains(&it.name));
        if runs && !image.is_system {
            label(host, &image.name, SYSTEM_LABEL)?;
        } else if !runs && image.pinned && names().any(|it| it.is_system) {
            label(host, &image.name, NO_PIN)?;
        }
    }
    Ok(())
}

/// Returns the names of the container images of previous node images that no Docker container uses.
///
/// Docker 26 does not list an image without packed layers, so the kubelet never collects these images.
pub fn forgotten_by_docker(host: &dyn Host) -> Result<Vec<String>, StepError> {
    let (stored, wanted) = (stored(host)?, preloaded(host));
    let used =
        host.run(&Command::query("docker", ["ps", "--all", "--no-trunc", "--format={{.Image}}"]))?.stdout;
    let is_used =
        |it: &Stored| used.lines().any(|line| line.ends_with(&it.digest) || it.name.ends_with(line));
    let is_forgotten = |image: &&Stored| {
        let mut names = stored.iter().filter(|other| other.digest == image.digest);
        names.clone().any(|it| it.is_system)
            && !names.any(|it| it.pinned || wanted.contains(&it.name) || is_used(it))
    };
    Ok(stored.iter().filter(is_forgotten).map(|it| it.name.clone()).collect())
}

/// Removes an image reference, and waits until containerd has freed the layers that nothing else uses.
pub fn remove(host: &dyn Host, name: &str) -> Result<(), StepError> {
    Ok(host.run(&Command::new("ctr", ctr(["remove", "--sync", name]))).map(drop)?)
}

fn record_imported(host: &dyn Host, names: &str) -> Result<(), StepError> {
    let path = Path::new(IMPORTED_ARCHIVES);
    host.write(path, names.as_bytes(), 0o644).map_err(|e| StepError::file("write", path, &e))
}

/// Whether a node with this role can run the image `name`. Only kubeadm's own images are known to belong to one role.
pub fn is_for_role(spec: &NodeSpec, name: &str) -> bool {
    let Some(kubernetes) = spec.kubernetes() else { return false };
    let is_image_of =
        |component| name.starts_with(&format!("{}/{component}:", kubernetes.images.repository()));
    spec.control_plane().is_some()
        || ![Component::ApiServer, Component::ControllerManager, Component::Scheduler, Component::Etcd]
            .map(Component::name)
            .into_iter()
            .any(is_image_of)
}

/// Returns those of `images` that the store lacks, or has with other content. An image without one of Kindling's labels
/// counts as lacking, because a power cut may have interrupted its import.
pub fn lacking<'i>(
    host: &dyn Host,
    mut images: Vec<&'i ContainerImage>,
) -> Result<Vec<&'i ContainerImage>, StepError> {
    if !images.is_empty() {
        let stored = stored(host)?;
        images.retain(|image| !stored.iter().any(|it| it.is_complete(image)));
    }
    Ok(images)
}

/// Pins those of `images` that the store has. An earlier update may have unpinned them.
pub fn pin_present(host: &dyn Host, images: &[&ContainerImage]) -> Result<(), StepError> {
    if images.is_empty() {
        return Ok(());
    }
    let stored = stored(host)?;
    let mut unpinned =
        stored.iter().filter(|it| !it.pinned && images.iter().any(|image| it.is_complete(image)));
    unpinned.try_for_each(|it| label(host, &it.name, PIN))
}

/// Returns the names of the container images that are baked into the node image.
pub fn preloaded(host: &dyn Host) -> Vec<String> {
    let list = readable_text(host, PRELOADED_IMAGES)
        .and_then(|text| serde_json::from_str::<Vec<ContainerImage>>(&text).ok());
    list.into_iter().flatten().map(|image| image.name).collect()
}

pub fn names(host: &dyn Host) -> Result<BTreeSet<String>, StepError> {
    Ok(stored(host)?.into_iter().map(|it| it.name).collect())
}

/// Returns the names of the pinned images, and the digests under which a runtime may list them instead.
pub fn pinned(host: &dyn Host) -> Result<BTreeSet<String>, StepError> {
    Ok(stored(host)?.into_iter().filter(|it| it.pinned).flat_map(|it| [it.name, it.digest]).collect())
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
    let directory = Path::new(ARCHIVES);
    let imported = read_text(host, IMPORTED_ARCHIVES)?.unwrap_or_default();
    let names = host.list(directory).map_err(|e| StepError::file("read", directory, &e))?;
    Ok(names.into_iter().filter(|n| n.ends_with(".tar") && !imported.lines().any(|l| l == n)).collect())
}

/// The `index.json` file of an OCI image archive.
#[derive(serde::Deserialize)]
struct Index {
    manifests: Vec<Descriptor>,
}

#[derive(serde::Deserialize)]
struct Descriptor {
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

/// Returns the image name in an OCI archive, without its tag, for use with `ctr images import --base-name`.
///
/// The name comes from the archive's `org.opencontainers.image.ref.name` annotation. Without `--base-name`, containerd
/// treats that annotation as a tag, not as a full image name
/// (<https://github.com/opencontainers/image-spec/blob/main/annotations.md>).
///
/// Returns `None` if the archive has no full image name, or already has an `io.containerd.image.name` annotation.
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

/// Imports each container image archive in [`ARCHIVES`] that has not been imported yet. Returns the file names of the
/// imported archives.
///
/// Archives that are added while this function runs are imported too. If one import fails, the remaining archives are
/// still imported. A systemd unit runs this function in the background.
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
        "run `kindling node disk NODE` to check for a full disk. If an archive is damaged, recreate the archive, then bake the image again with `kindling image build`",
    ))
}

fn import_one(host: &dyn Host, name: &str) -> Result<(), StepError> {
    import_file(host, &format!("{ARCHIVES}/{name}"), name.starts_with(UPDATE_ARCHIVE_PREFIX), &|| Ok(()))?;
    let imported = read_text(host, IMPORTED_ARCHIVES)?.unwrap_or_default() + name + "\n";
    record_imported(host, &imported)
}

/// Imports and pins the images in one archive. `is_system` is set if they belong to a node image. The import stops as soon
/// as `check` fails.
pub fn import_file(
    host: &dyn Host,
    path: &str,
    is_system: bool,
    check: &dyn Fn() -> Result<(), StepError>,
) -> Result<(), StepError> {
    let before = stored(host)?;
    let base = base_name(host, path);
    let help = host.run(&Command::query("ctr", ["images", "import", "--help"]))?.stdout;
    // Keep only the unpacked layers, as for the images baked into the node image. ctr can discard the packed layers
    // only with --local.
    let args = ["import", "--local", "--discard-unpacked-layers"]
        .into_iter()
        .chain(base.iter().flat_map(|base| ["--base-name", base]))
        .chain(help.contains(SYNC_LAYERS).then_some(SYNC_LAYERS))
        .chain([path]);
    let command = Command::new("ctr", ctr(args)).timeout(Duration::from_secs(1800));
    let output = run_import(&Writeback { host, device: None, check }, command)?;
    // Sync before labelling the images or recording the archive, because they are then never imported again.
    host.sync();
    // After an import that a power failure interrupted, the image names are already in the store, so comparing with
    // `before` misses them. ctr prints every image that it unpacks, and has no structured output for this.
    let printed: Vec<&str> = output
        .stdout
        .lines()
        .filter_map(|line| line.strip_prefix("unpacking ")?.split_whitespace().next())
        .collect();
    let is_new = |it: &Stored| printed.contains(&&*it.name) || !before.iter().any(|old| old.name == it.name);
    for image in stored(host)?.into_iter().filter(is_new) {
        if is_system && !image.is_system {
            label(host, &image.name, SYSTEM_LABEL)?;
        }
        if !image.pinned {
            label(host, &image.name, PIN)?;
        }
    }
    Ok(())
}

/// Runs a command that imports images. If it is killed, frees the disk space of the partial import.
///
/// ctr protects an import with a lease that has a random ID and expires after 24 hours. A pull that has started meanwhile
/// has the same kind of lease, so it may fail too. The kubelet then retries it.
pub fn run_import(writeback: &Writeback<'_>, command: Command) -> Result<Output, StepError> {
    let host = writeback.host;
    let delete = |id: &str| Command::new("ctr", ["--namespace=k8s.io", "leases", "delete", "--sync", id]);
    let expiring = || -> Result<BTreeSet<String>, StepError> {
        let list = host.run(&Command::query("ctr", ["--namespace=k8s.io", "leases", "list"]))?.stdout;
        let lines = list.lines().filter(|line| line.contains("containerd.io/gc.expire="));
        Ok(lines.filter_map(|line| line.split_whitespace().next()).map(str::to_owned).collect())
    };
    let before = expiring()?;
    let delete_new = || -> Result<(), StepError> {
        expiring()?.difference(&before).try_for_each(|id| Ok(host.run(&delete(id)).map(drop)?))
    };
    writeback.run(command, &|| {
        if let Err(error) = delete_new() {
            log::warn!("the partial import uses disk space for up to 24 hours: {error}");
        }
    })
}
