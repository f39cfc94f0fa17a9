//! Simulates an upgrade on the fake host: the upgrade ConfigMap, the inactive A/B slot and `kubeadm upgrade`.

use serde_json::json;

use super::Fake;
use super::cluster::{Answer, Refusal, metadata, patch};
use crate::Host;
use crate::kube::Request;
use model::role::components::etcd_minor;

const STAGED: &str = "/var/lib/kindling/slot";
/// The file in which the fake host stores the image version that the boot loader will start at the next boot.
const ARMED: &str = "/boot/armed";
const API_SERVER: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";

impl Fake {
    pub(super) fn upgrade(&self, request: &Request<'_>) -> Answer {
        let mut cluster = self.cluster.borrow_mut();
        let data = cluster.upgrade.as_mut().ok_or(Refusal::Status(404))?;
        patch(data, request);
        Ok(json!({ "metadata": metadata("kindling-upgrade"), "data": data }).to_string())
    }

    /// Returns the image version that is selected for the next boot, or `None` if no version has been selected.
    pub fn armed(&self) -> Option<String> {
        self.text(ARMED)
    }

    pub(super) fn slot(&self, args: &[String], half: bool) -> Result<String, String> {
        let words: Vec<&str> = args.iter().map(String::as_str).collect();
        match words[..] {
            ["stage", directory, "--verified"] => {
                let names = self.list(directory.as_ref()).unwrap_or_default();
                let kernel =
                    names.iter().find(|name| name.ends_with(".efi")).ok_or("the update has no kernel")?;
                // Simulate a full disk: the update includes the operator's container images, which are far larger than
                // kubeadm's.
                if let Some(name) = names.iter().find_map(|name| name.strip_suffix(".images.tar.gz")) {
                    self.leave(&format!("/var/lib/kindling/images/{name}-1.tar"), "half of it");
                    self.free.set(0);
                } else if !half {
                    self.leave(&format!("{STAGED}/{kernel}"), "a kernel\n");
                }
            }
            ["arm"] => {
                let names = self.list(STAGED.as_ref()).unwrap_or_default();
                let kernel = names.first().ok_or("no image version is staged in the inactive slot")?;
                self.put(ARMED, kernel.trim_start_matches("kindling_").trim_end_matches(".efi"));
                if !half {
                    self.drop_file(&format!("{STAGED}/{kernel}"));
                }
            }
            // In the fake, the previous image is always still on disk.
            ["has", _] => {}
            ["back", version] => self.put(ARMED, version),
            ["run", "kubeadm", "upgrade", verb, ..] => return self.upgrade_kubeadm(verb == "apply", half),
            _ => return Err(format!("the fake host does not implement kindling-slot {words:?}")),
        }
        Ok(String::new())
    }

    /// Simulates `env KUBEADM_INIT_DRYRUN_DIR=DIRECTORY kubeadm init phase PHASE ... --dry-run --config=FILE`.
    pub(super) fn dry_run(&self, args: &[String]) -> Result<String, String> {
        let value =
            |prefix| args.iter().find_map(|it| it.strip_prefix(prefix)).ok_or("not a dry run of kubeadm");
        let (directory, config) =
            (value("KUBEADM_INIT_DRYRUN_DIR=")?, self.text(value("--config=")?).unwrap_or_default());
        let version =
            config.lines().find_map(|it| it.strip_prefix("kubernetesVersion: ")).unwrap_or_default();
        let put = |name: &str, text: &str| self.put(&format!("{directory}/{name}"), text);
        let manifest = |name: &str, tag: &str| put(&format!("{name}.yaml"), &self.component(name, tag));
        match args[4].as_str() {
            "kubelet-start" => {
                put("config.yaml", "kind: KubeletConfiguration\n");
                put(
                    "kubeadm-flags.env",
                    &format!("KUBELET_KUBEADM_ARGS=\"--of={}\"\n", self.kubeadm_version()),
                );
            }
            "etcd" => manifest("etcd", &format!("3.{}.0-0", etcd_minor(self.kubeadm_version()))),
            _ => ["kube-apiserver", "kube-controller-manager", "kube-scheduler"]
                .into_iter()
                .for_each(|name| manifest(name, version.trim_matches('"'))),
        }
        Ok(String::new())
    }

    pub(super) fn upgrade_kubeadm(&self, applies: bool, half: bool) -> Result<String, String> {
        // An injected failure applies to one run only.
        if let Some(message) = self.kubeadm_fails.borrow_mut().remove("upgrade") {
            return Err(message);
        }
        let is_control_plane = self.has("/etc/kubernetes/pki/ca.key");
        if is_control_plane && !self.is_whole(API_SERVER) {
            // Without the API server manifest, the real kubeadm would treat this node as a worker and report success.
            return Err("kubeadm would upgrade this control plane node as a worker: its API server manifest is missing or incomplete".into());
        }
        if half && is_control_plane {
            // Simulate a power loss after kubeadm has moved the old manifest away and before it has installed the new
            // manifest.
            self.drop_file(API_SERVER);
            return Ok(String::new());
        }
        if applies {
            self.cluster.borrow_mut().kubernetes = Some("v1.37.2".parse().expect("v1.37.2 should parse"));
        }
        Ok(String::new())
    }
}
