//! An upgrade as this node sees it: the plan in the cluster, and the other slot of its disk.

use serde_json::json;

use super::Fake;
use super::cluster::{Answer, Refusal, metadata, patch};
use crate::Host;
use crate::kube::Request;

const STAGED: &str = "/var/lib/kindling/slot";
/// What the loader takes at the next boot.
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

    /// The version that the next boot takes.
    pub fn armed(&self) -> Option<String> {
        self.text(ARMED)
    }

    pub(super) fn slot(&self, args: &[String], half: bool) -> Result<String, String> {
        let words: Vec<&str> = args.iter().map(String::as_str).collect();
        match words[..] {
            ["stage", folder] => {
                let names = self.list(folder.as_ref()).unwrap_or_default();
                let kernel = names.iter().find(|name| name.ends_with(".efi")).ok_or("no kernel")?;
                // Container images of an operator's own, far more than kubeadm's.
                if let Some(name) = names.iter().find_map(|name| name.strip_suffix(".images.tar.gz")) {
                    self.leave(&format!("/var/lib/kindling/images/{name}-1.tar"), "half of it");
                    self.free.set(0);
                } else if !half {
                    self.leave(&format!("{STAGED}/{kernel}"), "a kernel\n");
                }
            }
            ["arm"] => {
                let names = self.list(STAGED.as_ref()).unwrap_or_default();
                let kernel = names.first().ok_or("no version is staged")?;
                self.put(ARMED, kernel.trim_start_matches("kindling_").trim_end_matches(".efi"));
                if !half {
                    self.drop_file(&format!("{STAGED}/{kernel}"));
                }
            }
            // The version before is always there.
            ["has", _] => {}
            ["back", version] => self.put(ARMED, version),
            ["run", "kubeadm", "upgrade", verb, ..] => return self.upgrade_kubeadm(verb == "apply", half),
            _ => return Err(format!("the fake knows no kindling-slot {words:?}")),
        }
        Ok(String::new())
    }

    fn upgrade_kubeadm(&self, applies: bool, half: bool) -> Result<String, String> {
        // Only once.
        if let Some(message) = self.kubeadm_fails.borrow_mut().remove("upgrade") {
            return Err(message);
        }
        let is_control_plane = self.has("/etc/kubernetes/pki/ca.key");
        if is_control_plane && !self.is_whole(API_SERVER) {
            // It would take this machine for a worker, and succeed.
            return Err("the fake's control plane was upgraded as a worker".into());
        }
        if half && is_control_plane {
            // Between its two renames.
            self.drop_file(API_SERVER);
            return Ok(String::new());
        }
        if applies {
            self.cluster.borrow_mut().kubernetes = Some("v1.37.2".parse().expect("a version"));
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
