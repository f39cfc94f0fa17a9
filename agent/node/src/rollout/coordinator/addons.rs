//! Updates the cluster's add-ons at the end of an upgrade or rollback, when every node has their container images.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;

use super::cluster_view::{ClusterView, retryable};
use super::context::Coordinator;
use crate::system::facts::Facts;
use crate::system::image::running;
use crate::system::kubeadm_upgrade::Upgrade;
use crate::system::{addons, files};
use host::api::kubeadm_addons::KubeadmAddon;
use host::api::objects::{ConfigMap, Metadata, Patch};
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::api::write::Writer;
use host::error::StepError;
use model::digest::sha256;

/// The ConfigMap in `kube-system` that records, for each add-on, the SHA-256 of the manifest that was last applied.
const APPLIED: &str = "kindling-addons";

impl Coordinator<'_> {
    pub(super) fn update_addons(&self, view: &ClusterView<'_>) -> Result<(), StepError> {
        let plan = &view.upgrade_state.upgrade_spec.plan;
        // The manifests and kubeadm come from the coordinator's own image.
        if running(self.host).is_none_or(|image| plan.image() != Some(&image.version)) {
            return Ok(());
        }
        if plan.changes_kubernetes() {
            self.update_kubeadm_addons(view)?;
        }
        self.role.kubernetes.images.addons.iter().try_for_each(|name| self.update_addon(view, name))
    }

    /// Updates kube-proxy and CoreDNS if they still have the version from before the rollout: in a rollback, or if the
    /// node that ran `kubeadm upgrade apply` was lost meanwhile.
    fn update_kubeadm_addons(&self, view: &ClusterView<'_>) -> Result<(), StepError> {
        let plan = &view.upgrade_state.upgrade_spec.plan;
        let template =
            KubeadmAddon::KubeProxy.pod_template(view.client).map_err(retryable)?.unwrap_or_default();
        let image = template["spec"]["containers"][0]["image"].as_str().unwrap_or_default();
        if !image.ends_with(&format!(":{}", plan.from())) {
            return Ok(());
        }
        let (host, spec, facts) = (self.host, self.spec, &Facts::of_system(self.spec, self.host));
        view.lock.keep()?;
        Upgrade { host, spec, facts, to: plan.kubernetes, program: &["kubeadm"] }
            .update_addons(view.client, &plan.id)
    }

    /// Applies the add-on's manifest if the image has a new one. An add-on that the operator has removed stays removed.
    fn update_addon(&self, view: &ClusterView<'_>, name: &str) -> Result<(), StepError> {
        let template = addons::template(self.host, name)?;
        let digest = sha256(template.as_bytes());
        let record = view.client.find_config_map(KUBE_SYSTEM, APPLIED).map_err(retryable)?;
        let applied = record.and_then(|mut record| record.data.remove(name));
        if applied.as_ref() == Some(&digest) {
            return Ok(());
        }
        let kubernetes =
            addons::with_running_backend(view.client, &self.role.kubernetes).map_err(retryable)?;
        let manifest = addons::render(name, &template, &kubernetes);
        files::write(self.host, &manifest)?;
        let path = addons::rendered_path(name);
        let kubectl = |args: &[&str]| -> Result<String, StepError> {
            let command = addons::kubectl(self.spec, args);
            let result = view
                .lock
                .fence(|meanwhile| self.host.run_watched(&command, Duration::from_secs(1), meanwhile));
            let output = result?.map_err(|error| {
                StepError::transient(
                    format!("cannot update the add-on {name}: {error}"),
                    "wait for the automatic retry",
                )
            })?;
            Ok(output.stdout)
        };
        let live = kubectl(&["get", "-f", &path, "--ignore-not-found", "--output=json"])?;
        match compare(&model::render::substitute(&template, &self.role.kubernetes), &live) {
            Installed::No => return Ok(()),
            // Without a record, applying the same version again would only undo the operator's edits.
            Installed::SameImages if applied.is_none() => {}
            _ => {
                log::info!("updating the add-on {name}");
                kubectl(&addons::apply(&path))?;
            }
        }
        let empty = ConfigMap { metadata: Metadata::new(Some(KUBE_SYSTEM), APPLIED), data: BTreeMap::new() };
        let patch = Patch { data: [(name.to_owned(), Some(digest))].into(), ..Patch::default() };
        let record = view.client.create_if_absent(&empty);
        record.and_then(|()| view.client.patch_config_map(KUBE_SYSTEM, APPLIED, &patch)).map_err(retryable)
    }
}

#[derive(Debug, PartialEq)]
enum Installed {
    No,
    SameImages,
    OtherImages,
}

/// Compares an add-on's manifest with `live`, the JSON that `kubectl get` prints for the objects in that manifest.
fn compare(manifest: &str, live: &str) -> Installed {
    let live: Value = serde_json::from_str(live).unwrap_or_default();
    let objects = live["items"].as_array().map_or(std::slice::from_ref(&live), Vec::as_slice);
    let pod_specs = objects.iter().map(|object| &object["spec"]["template"]["spec"]);
    let containers = pod_specs.flat_map(|spec| [&spec["initContainers"], &spec["containers"]]);
    let running: Vec<&str> =
        containers.filter_map(Value::as_array).flatten().filter_map(|it| it["image"].as_str()).collect();
    let lines = manifest.lines().map(|line| line.trim_start_matches([' ', '-']));
    let wanted: Vec<&str> =
        lines.filter_map(|line| Some(line.strip_prefix("image:")?.trim().trim_matches('"'))).collect();
    if live.is_null() || objects.is_empty() || (running.is_empty() && !wanted.is_empty()) {
        Installed::No
    } else if wanted.iter().all(|image| running.contains(image)) {
        Installed::SameImages
    } else {
        Installed::OtherImages
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn addon_counts_as_removed_once_its_workload_is_gone() {
        let manifest = "kind: DaemonSet\ncontainers:\n  - name: a\n    image: example/a:2\n";
        let namespace = json!({ "kind": "Namespace" });
        let with_image = |image: &str| {
            let workload =
                json!({ "spec": { "template": { "spec": { "containers": [{ "image": image }] } } } });
            json!({ "items": [namespace, workload] }).to_string()
        };
        assert_eq!(compare(manifest, ""), Installed::No);
        assert_eq!(compare(manifest, &namespace.to_string()), Installed::No);
        assert_eq!(compare(manifest, &with_image("example/a:1")), Installed::OtherImages);
        assert_eq!(compare(manifest, &with_image("example/a:2")), Installed::SameImages);
    }
}
