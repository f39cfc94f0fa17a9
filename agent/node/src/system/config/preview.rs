//! Generates the static pod manifests and the kubelet's configuration with dry runs of kubeadm.
//!
//! The result is what `kubeadm upgrade` and `kubeadm join` would write, whatever the Kubernetes version.
//!
//! Each `kindling apply` needs the same result up to three times, and kubeadm takes seconds. Results are therefore cached
//! in /run: kubeadm changes only with a reboot.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};

use super::read_json;
use crate::system::files;
use crate::system::kubeadm::describe_failure;
use host::error::StepError;
use host::{Command, Host, read_text};
use model::config::change::differing;
use model::config::keys::flatten;
use model::digest::sha256;
use model::file_spec::FileSpec;
use model::paths::{
    KUBEADM_FLAGS, KUBEADM_PREVIEW_CACHE, KUBEADM_PREVIEWS, KUBELET_CONFIG, KUBELET_INSTANCE_CONFIG,
    KUBELET_PATCH, PATCHES, PKI,
};
use model::render::{self, Environment};
use model::role::{Kubernetes, NodeSpec};
use model::text::yaml;

const MAX_CACHED_PREVIEWS: usize = 16;
const REMEDY: &str =
    "if an upgrade is unfinished, finish it or roll it back. Otherwise, fix the cause that kubeadm reports";

/// The generated files, by name without the extension.
pub struct Preview(BTreeMap<String, String>);

impl Preview {
    pub fn generate(
        host: &dyn Host,
        spec: &NodeSpec,
        kubernetes: &Kubernetes,
        env: &Environment,
    ) -> Result<Self, StepError> {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let patches = patches(host, kubernetes)?;
        let inputs = json!([render::kubeadm_preview(spec, kubernetes, env, "", ""), patches]);
        let cached = format!("{KUBEADM_PREVIEW_CACHE}/{}.json", sha256(inputs.to_string()));
        if let Ok(Some(found)) = read_json(host, &cached) {
            return Ok(Self(found));
        }
        let directory =
            format!("{KUBEADM_PREVIEWS}/{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let result = Self::generate_in(host, spec, kubernetes, env, &patches, &directory);
        let preview = files::remove(host, &directory).and(result)?;
        if let Err(error) = preview.store(host, &cached) {
            log::debug!("cannot cache the dry run of kubeadm: {error}");
        }
        Ok(preview)
    }

    fn store(&self, host: &dyn Host, path: &str) -> Result<(), StepError> {
        if list(host, KUBEADM_PREVIEW_CACHE.as_ref())?.len() >= MAX_CACHED_PREVIEWS {
            files::remove(host, KUBEADM_PREVIEW_CACHE)?;
        }
        files::write(host, &FileSpec::secret(path, json!(self.0).to_string())).map(drop)
    }

    fn generate_in(
        host: &dyn Host,
        spec: &NodeSpec,
        kubernetes: &Kubernetes,
        env: &Environment,
        patch_files: &BTreeMap<String, String>,
        directory: &str,
    ) -> Result<Self, StepError> {
        let [config, patches, certificates, output] =
            ["kubeadm.yaml", "patches", "pki", "output"].map(|name| format!("{directory}/{name}"));
        let text = render::kubeadm_preview(spec, kubernetes, env, &patches, &certificates);
        files::write(host, &FileSpec::secret(&config, text))?;
        let copies = patch_files
            .iter()
            .map(|(path, text)| FileSpec::secret(path.replacen(PATCHES, &patches, 1), text));
        files::write_all(host, &Vec::from_iter(copies))?;
        // Older versions of kubeadm need the directory to exist.
        files::write(host, &FileSpec::secret(format!("{output}/.keep"), ""))?;
        let phases = [
            ("kubelet-start", true),
            ("control-plane all", spec.control_plane().is_some()),
            ("etcd local", spec.has_etcd()),
        ];
        for (phase, _) in phases.into_iter().filter(|(_, is_needed)| *is_needed) {
            let line = format!(
                "KUBEADM_INIT_DRYRUN_DIR={output} kubeadm init phase {phase} --dry-run --config={config}"
            );
            host.run(&Command::query("env", line.split(' ')))
                .map_err(|error| StepError::permanent(describe_failure(&error, "dry run", ""), REMEDY))?;
        }
        let mut found = BTreeMap::new();
        collect(host, output.as_ref(), &mut found)?;
        Ok(Self(found.into_iter().map(|(name, text)| (name, text.replace(&certificates, PKI))).collect()))
    }

    /// Returns the manifest of a control plane component.
    pub fn manifest(&self, name: &str) -> Result<&str, StepError> {
        let missing = || {
            StepError::permanent(format!("the dry run of kubeadm did not generate the file {name}"), REMEDY)
        };
        self.0.get(name).map(String::as_str).ok_or_else(missing)
    }

    /// Returns the kubelet's files by path. Unlike [`Self::kubelet`], this also suits a node whose files another version
    /// of kubeadm has written. `current` is its KubeletConfiguration.
    pub fn kubelet_files(&self, current: &str) -> Result<Vec<(&'static str, String)>, StepError> {
        let config = with_detected(self.manifest("config")?, current, &["resolvConf:"]);
        let flags = self.manifest("kubeadm-flags")?.to_owned();
        let instance = self.0.get("instance-config").map(|text| (KUBELET_INSTANCE_CONFIG, text.clone()));
        Ok([(KUBELET_CONFIG, config), (KUBEADM_FLAGS, flags)].into_iter().chain(instance).collect())
    }

    /// Returns the KubeletConfiguration, with the fields that kubeadm detects on each node taken from `current`.
    pub fn kubelet(&self, current: &str) -> Result<String, StepError> {
        Ok(with_detected(self.manifest("config")?, current, &["resolvConf:", "containerRuntimeEndpoint:"]))
    }
}

fn with_detected(generated: &str, current: &str, fields: &[&str]) -> String {
    let source =
        if yaml::read::<Value>(current).is_ok_and(|it| it.is_object()) { current } else { generated };
    let is_detected = |line: &&str| fields.iter().any(|field| line.starts_with(field));
    let lines = generated.lines().filter(|line| !is_detected(line)).chain(source.lines().filter(is_detected));
    lines.map(|line| format!("{line}\n")).collect()
}

fn list(host: &dyn Host, directory: &Path) -> Result<Vec<String>, StepError> {
    host.list(directory).map_err(|error| StepError::file("read", directory, &error))
}

/// Returns this node's kubeadm patches by path, with the patch of the kubelet settings replaced.
fn patches(host: &dyn Host, kubernetes: &Kubernetes) -> Result<BTreeMap<String, String>, StepError> {
    let mut patches = BTreeMap::new();
    for path in list(host, PATCHES.as_ref())?.iter().map(|name| format!("{PATCHES}/{name}")) {
        patches.insert(path.clone(), read_text(host, &path)?);
    }
    patches.insert(KUBELET_PATCH.into(), render::kubelet_patch(kubernetes));
    Ok(patches.into_iter().filter_map(|(path, text)| Some((path, text?))).collect())
}

/// Older versions of kubeadm write each run into a new subdirectory.
fn collect(host: &dyn Host, directory: &Path, found: &mut BTreeMap<String, String>) -> Result<(), StepError> {
    for name in list(host, directory)? {
        if let Some(stem) = name.strip_suffix(".yaml").or(name.strip_suffix(".env")) {
            found.extend(read_text(host, directory.join(&name))?.map(|text| (stem.to_owned(), text)));
        } else if !name.contains('.') {
            collect(host, &directory.join(name), found)?;
        }
    }
    Ok(())
}

/// Returns the paths of the fields that differ between two KubeletConfigurations.
pub fn differing_kubelet_fields(current: &str, wanted: &str) -> Vec<String> {
    // kubeadm writes zero values for unset fields, and the set of those fields depends on its version.
    let unset = [json!("0s"), json!("")];
    let [current, wanted] = [current, wanted].map(|text| {
        let mut fields = flatten(yaml::read(text).unwrap_or_default());
        fields.retain(|_, value| !unset.contains(value));
        fields
    });
    differing(&current, &wanted).map(|(path, ..)| path.clone()).collect()
}
