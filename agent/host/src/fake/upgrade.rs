//! Simulates an upgrade on the fake host: the upgrade ConfigMap, the inactive A/B slot and `kubeadm upgrade`.

use serde_json::json;

use super::Fake;
use super::cluster::{Answer, Refusal, metadata, patch};
use crate::Host;
use crate::kube::Request;

const STAGED: &str = "/var/lib/kindling/slot";
/// The file in which the fake host stores the image version that the boot loader will start at the next boot.
const ARMED: &str = "/boot/armed";
const API_SERVER: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";
const ETCD: &str = "/etc/kubernetes/manifests/etcd.yaml";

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

    fn upgrade_kubeadm(&self, applies: bool, half: bool) -> Result<String, String> {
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
        if is_control_plane {
            for (path, name, tag) in [(API_SERVER, "kube-apiserver", "v1.37.2"), (ETCD, "etcd", "3.7.0-0")] {
                let text = self.text(path).unwrap_or_default();
                let old = text.lines().find(|line| line.contains("image: ")).unwrap_or_default();
                self.leave_private(
                    path,
                    &text.replace(old, &format!("    image: registry.k8s.io/{name}:{tag}")),
                );
            }
        }
        Ok(String::new())
    }
}
