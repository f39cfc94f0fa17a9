//! Reads and restores the operator's settings in the workloads that `kubeadm upgrade` replaces.
//!
//! kubeadm keeps CoreDNS's replica count, the Corefile and kube-proxy's ConfigMap. It resets everything else
//! (`cmd/kubeadm/app/phases/addons` in Kubernetes).

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::objects::{DaemonSet, Deployment};
use super::paths::{self, KUBE_SYSTEM};
use super::read::Reader;
use super::write::{Writer, send};
use crate::kube::{KubeError, Method};

/// The fields that Kindling restores: the JSON pointer of an object in the pod template, and the names of its fields.
pub const KEPT_FIELDS: [(&str, &[&str]); 3] = [
    ("/metadata", &["annotations", "labels"]),
    ("/spec", &["affinity", "nodeSelector", "priorityClassName", "tolerations", "topologySpreadConstraints"]),
    ("/spec/containers/0", &["resources"]),
];
const TEMPLATE: &str = "/spec/template";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum KubeadmAddon {
    Coredns,
    KubeProxy,
}

impl KubeadmAddon {
    pub const ALL: [Self; 2] = [Self::Coredns, Self::KubeProxy];

    /// The name of the workload, which is also the name of kubeadm's subcommand for it.
    pub fn name(self) -> &'static str {
        self.phase().trim_start_matches("addon/")
    }

    /// The phase of `kubeadm upgrade` that replaces the workload.
    pub fn phase(self) -> &'static str {
        match self {
            Self::Coredns => "addon/coredns",
            Self::KubeProxy => "addon/kube-proxy",
        }
    }

    pub fn path(self) -> String {
        match self {
            Self::Coredns => paths::object::<Deployment>(Some(KUBE_SYSTEM), self.name()),
            Self::KubeProxy => paths::object::<DaemonSet>(Some(KUBE_SYSTEM), self.name()),
        }
    }

    /// Reads the workload's pod template. Returns `None` if the operator has removed the workload.
    pub fn pod_template(self, api: &impl Reader) -> Result<Option<Value>, KubeError> {
        Ok(api
            .find::<Value>(&self.path())?
            .map(|object| object.pointer(TEMPLATE).cloned().unwrap_or_default()))
    }

    /// Sets the workload's [`KEPT_FIELDS`] to their values in the pod template `saved`.
    pub fn restore(self, api: &impl Writer, saved: &Value) -> Result<(), KubeError> {
        let Some(current) = api.find::<Value>(&self.path())? else { return Ok(()) };
        let restored = with_kept_fields(current.clone(), saved);
        if restored == current { Ok(()) } else { send(api, Method::Put, &self.path(), Some(&restored)) }
    }
}

fn with_kept_fields(mut workload: Value, saved: &Value) -> Value {
    for (parent, names) in KEPT_FIELDS {
        let target: Option<&mut Map<String, Value>> =
            workload.pointer_mut(&format!("{TEMPLATE}{parent}")).and_then(Value::as_object_mut);
        let (Some(target), Some(source)) = (target, saved.pointer(parent)) else { continue };
        for name in names {
            match source.get(name) {
                Some(value) => target.insert((*name).to_owned(), value.clone()),
                None => target.remove(*name),
            };
        }
    }
    workload
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn changed_and_deleted_settings_are_restored_but_the_new_image_stays() {
        let saved = json!({ "spec": {
            "nodeSelector": { "pool": "dns" },
            "containers": [{ "image": "old", "resources": { "limits": { "memory": "1Gi" } } }],
        } });
        let replaced = json!({ "spec": { "template": { "spec": {
            "affinity": { "podAntiAffinity": {} },
            "nodeSelector": { "kubernetes.io/os": "linux" },
            "containers": [{ "image": "new", "resources": { "limits": { "memory": "170Mi" } } }],
        } } } });
        let mut expected = saved.clone();
        expected["spec"]["containers"][0]["image"] = "new".into();
        assert_eq!(with_kept_fields(replaced, &saved)["spec"]["template"], expected);
    }
}
