//! Changes a control plane node's Kubernetes version during its boot into another image.
//!
//! Before the kubelet starts, the image's own kubeadm renders the static pod manifests and the kubelet's configuration.
//! The same happens if the node returns to its previous image, whether the boot loader or a rollback sends it there. An
//! image that does not boot has therefore changed nothing.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::fallback;
use super::role_version::{record_version, recorded_version};
use crate::system::config::preview::Preview;
use crate::system::config::{current_role, read_json, spec_of, write_json};
use crate::system::facts::Facts;
use crate::system::image::running;
use crate::system::kubeadm::environment;
use crate::system::kubeadm_files::components_of;
use crate::system::systemd::{self, Action};
use crate::system::{control_planes, files, manifest};
use host::api::etcd::Etcd;
use host::error::StepError;
use host::{Host, exists, read_text};
use model::config::FirstVersion;
use model::file_spec::FileSpec;
use model::paths::{
    ETCD_DATA, ETCD_MANIFEST, KUBELET_CONFIG, MANIFESTS, SLOT_KEPT, UPGRADING, VERSION_SWITCH, unit,
};
use model::role::components::Component;
use model::role::etcd_version::EtcdVersion;
use model::role::types::KubernetesVersion;
use model::role::{NodeSpec, RoleFile};

/// The content of [`VERSION_SWITCH`]. The agents of both images read it.
#[derive(Serialize, Deserialize)]
pub struct Switch {
    version: FirstVersion,
    previous: Side,
    next: Side,
    /// The tag of the etcd image that ran with the previous image.
    etcd: Option<String>,
    /// The image for which the files are rendered. `None` while they change.
    rendered: Option<String>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Side {
    image: String,
    kubernetes: KubernetesVersion,
}

/// Records that the node gets the version `kubernetes` when it boots `image`.
pub fn prepare(host: &dyn Host, image: &str, kubernetes: KubernetesVersion) -> Result<(), StepError> {
    let current = running(host).map(|it| it.version).unwrap_or_default();
    let switch = Switch {
        version: FirstVersion,
        previous: Side { image: current.clone(), kubernetes: recorded_version(host)? },
        next: Side { image: image.to_owned(), kubernetes },
        etcd: read_text(host, ETCD_MANIFEST)?.and_then(|text| manifest::tag(&text)),
        rendered: Some(current),
    };
    write_json(host, VERSION_SWITCH, &switch)
}

/// Prepares a rollback to `image`. If release 0.5.0 has upgraded the node, that image's agent renders nothing at its boot.
/// The versions then differ only in their patch, so this image's kubeadm can render the manifests.
pub fn prepare_return(host: &dyn Host, image: &str, kubernetes: KubernetesVersion) -> Result<(), StepError> {
    if read_json::<Switch>(host, VERSION_SWITCH)?.is_some_and(|it| it.previous.image == image) {
        return Ok(());
    }
    Rendered::new(host, kubernetes)?.write_kubernetes_manifests()?;
    // That agent would restore the newer version from this file.
    files::remove(host, SLOT_KEPT)?;
    record_version(host, kubernetes)
}

/// Returns the record and the running image's side of it, if the files are not rendered for that image.
fn pending(host: &dyn Host) -> Result<Option<(Switch, Side)>, StepError> {
    let Some(switch) = read_json::<Switch>(host, VERSION_SWITCH)? else { return Ok(None) };
    let image = running(host).map(|it| it.version).filter(|it| Some(it) != switch.rendered.as_ref());
    let side =
        [&switch.previous, &switch.next].into_iter().find(|it| Some(&it.image) == image.as_ref()).cloned();
    Ok(side.map(|side| (switch, side)))
}

/// Fails until [`finish`] has run. The kubelet must not start with the files of another version.
pub fn check_finished(host: &dyn Host) -> Result<(), StepError> {
    match pending(host) {
        Ok(Some((_, side))) => Err(StepError::transient(
            format!("the agent has not configured this node for Kubernetes {} yet", side.kubernetes),
            "wait for the agent. If it fails, run `kindling node status NODE`",
        )),
        _ => Ok(()),
    }
}

/// Renders the files of the running image's version if they are due, and then starts the kubelet. Safe to repeat.
pub fn finish(host: &dyn Host) -> Result<(), StepError> {
    let Some((switch, side)) = pending(host)? else { return Ok(()) };
    log::info!("configuring the control plane and the kubelet for Kubernetes {}", side.kubernetes);
    let rendered = Rendered::new(host, side.kubernetes)?;
    let switch = Switch { rendered: None, ..switch };
    write_json(host, VERSION_SWITCH, &switch)?;
    let is_return = side.image == switch.previous.image;
    if rendered.spec.has_etcd() {
        rendered.write_etcd_manifest(switch.etcd.as_deref().filter(|_| is_return))?;
    }
    rendered.write_kubernetes_manifests()?;
    let config = read_text(host, KUBELET_CONFIG)?.unwrap_or_default();
    for (path, text) in rendered.preview.kubelet_files(&config)? {
        fallback::replace(host, path, text)?;
    }
    if is_return {
        fallback::remove_checkpoints(host)?;
    }
    record_version(host, side.kubernetes)?;
    write_json(host, VERSION_SWITCH, &Switch { rendered: Some(side.image), ..switch })?;
    // The starts that `check_finished` has refused are no restart loop.
    host.run(&systemd::command(Action::ResetFailed, unit::KUBELET))?;
    host.run(&systemd::command(Action::QueueRestart, unit::KUBELET))?;
    Ok(())
}

/// Renders each manifest that an interrupted `kubeadm upgrade` has left missing or incomplete.
///
/// If a manifest differs from its own, kubeadm moves it away before it installs the new one. Without its API server
/// manifest, this node could not read its task, and kubeadm would treat the node as a worker.
pub fn restore_manifests(host: &dyn Host) -> Result<(), StepError> {
    if !exists(host, UPGRADING)? {
        return Ok(());
    }
    let role = current_role(host)?;
    for name in components_of(&spec_of(host, &role, false)?) {
        if !read_text(host, path_of(name))?.is_some_and(|text| manifest::is_complete(&text)) {
            log::info!("the manifest of {name} is missing or incomplete: rendering it again");
            Rendered::new(host, role.kubernetes)?.write_manifest(name)?;
        }
    }
    Ok(())
}

fn path_of(component: &str) -> PathBuf {
    Path::new(MANIFESTS).join(format!("{component}.yaml"))
}

/// What kubeadm generates for this node's settings and one Kubernetes version.
pub(super) struct Rendered<'a> {
    host: &'a dyn Host,
    spec: NodeSpec,
    preview: Preview,
}

impl<'a> Rendered<'a> {
    pub(super) fn new(host: &'a dyn Host, version: KubernetesVersion) -> Result<Self, StepError> {
        let emulated = host::emulated::here();
        let spec = spec_of(host, &RoleFile { kubernetes: version, ..current_role(host)? }, emulated)?;
        let kubernetes = spec.kubernetes().expect("a control plane node should have Kubernetes settings");
        let facts = Facts { emulated, ..Facts::of_system(&spec, host) };
        // A failure must be retried, because the kubelet waits for these files.
        let preview = Preview::generate(host, &spec, kubernetes, &environment(&spec, kubernetes, &facts))
            .map_err(|error| StepError { retry: true, ..error })?;
        Ok(Self { host, spec, preview })
    }

    fn write_manifest(&self, name: &str) -> Result<(), StepError> {
        files::write(self.host, &FileSpec::secret(path_of(name), self.preview.manifest(name)?)).map(drop)
    }

    /// Writes the manifests of all components except etcd.
    pub(super) fn write_kubernetes_manifests(&self) -> Result<(), StepError> {
        components_of(&self.spec)
            .filter(|name| *name != Component::Etcd.name())
            .try_for_each(|it| self.write_manifest(it))
    }

    /// Like kubeadm, keeps a member that is newer than kubeadm's default, or whose version is unknown. The exception is
    /// a return to `previous_tag`, if that version can still use the data.
    fn write_etcd_manifest(&self, previous_tag: Option<&str>) -> Result<(), StepError> {
        let name = Component::Etcd.name();
        let text = self.preview.manifest(name)?;
        let wanted = manifest::etcd_version(text);
        let Some(tag) = previous_tag else {
            let current = read_text(self.host, ETCD_MANIFEST)?.and_then(|it| manifest::etcd_version(&it));
            return if current.is_some() && current <= wanted { self.write_manifest(name) } else { Ok(()) };
        };
        // The flags in the manifest depend on the minor version.
        let previous = EtcdVersion::read(tag).filter(|it| Some(it.minor) == wanted.map(|it| it.minor));
        match manifest::with_tag(text, tag) {
            Some((_, text)) if previous.is_some_and(|it| self.can_use_data(it)) => {
                files::write(self.host, &FileSpec::secret(ETCD_MANIFEST, text)).map(drop)
            }
            _ => {
                log::warn!("etcd keeps its version, because {tag} may be too old for its data");
                Ok(())
            }
        }
    }

    /// Once all members have run a new minor version, etcd raises its cluster version, and older minor versions exit at
    /// their start. This member may have stopped before it stored that change, so the other members are asked too.
    fn can_use_data(&self, version: EtcdVersion) -> bool {
        let (host, spec) = (self.host, &self.spec);
        let stored = host.read_etcd_version(&Path::new(ETCD_DATA).join("member/snap/db"));
        let etcd = spec.control_plane().and_then(|role| Etcd::of_control_plane(host, role).ok());
        let peers = control_planes::etcd_peers(host, spec).unwrap_or_default();
        let reported = peers.into_iter().find_map(|at| etcd.as_ref()?.cluster_version(at).ok());
        stored.ok().max(reported).is_some_and(|it| it.minor <= version.minor)
    }
}
