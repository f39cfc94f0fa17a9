//! Compares the cluster-wide ConfigMaps with a control plane node's settings.
//!
//! kubeadm configures joining and upgraded nodes from its ConfigMaps, so outdated ones would undo an applied change.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::kube_proxy::KubeProxy;
use super::preview::{Preview, differing_kubelet_fields};
use crate::system::api::api_error;
use crate::system::kubeadm_upgrade::cluster_version;
use crate::system::manifests;
use host::api::admin_client::AdminClient;
use host::api::flannel;
use host::api::objects::{ConfigMap, Metadata, Patch};
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::api::setup_record::{self, ADDONS, ADOPTED, ENCRYPTION_KEY};
use host::api::write::Writer;
use host::error::StepError;
use model::config::change::{Change, Class, Difference};
use model::config::rules;
use model::paths::{CA_WITH_CHAIN, SIGNING_CA};
use model::render::{self, Environment};
use model::role::shared::FlannelBackend;
use model::role::types::KubernetesVersion;
use model::role::{ControlPlaneRole, Kubernetes, NodeSettings, NodeSpec};
use model::text::yaml;

/// The lists in the ClusterConfiguration that the cluster file determines. All other fields keep their values.
const MANAGED_LISTS: [&str; 9] = [
    "apiServer.extraVolumes",
    "controllerManager.extraVolumes",
    "scheduler.extraVolumes",
    "apiServer.certSANs",
    "apiServer.extraArgs",
    "controllerManager.extraArgs",
    "scheduler.extraArgs",
    "etcd.local.extraArgs",
    "etcd.external.endpoints",
];
/// The name of the ConfigMap, and its key.
const KUBEADM_CONFIG: (&str, &str) = ("kubeadm-config", "ClusterConfiguration");
const FLANNEL_NOTE: &str = "a rollout would split the pod network. During planned downtime, set `Backend` with `kubectl -n kube-flannel edit configmap kube-flannel-cfg`, then run `kubectl -n kube-flannel delete pods --all` and `kindling reboot`";

pub struct ClusterObjects<'a> {
    pub client: &'a AdminClient<'a>,
    pub spec: &'a NodeSpec,
    pub role: &'a ControlPlaneRole,
    pub env: &'a Environment,
}

/// The new text for one key of a ConfigMap, with the fields that change.
struct Update {
    name: &'static str,
    key: &'static str,
    text: String,
    fields: Vec<String>,
}

impl ClusterObjects<'_> {
    pub fn compare(&self) -> Result<Vec<Change>, StepError> {
        let change = |it: Update| {
            Change::drift(format!("ConfigMap {KUBE_SYSTEM}/{}", it.name), Class::Reload, it.fields)
        };
        Ok(self.updates()?.into_iter().map(change).chain(self.flannel()?).chain(self.setup()?).collect())
    }

    /// Compares `wanted`, the version in the cluster file, with the version that the cluster runs.
    pub fn compare_version(&self, wanted: KubernetesVersion) -> Result<Option<Change>, StepError> {
        let running = cluster_version(self.client)?;
        let difference = Difference::Value { from: json!(running), to: json!(wanted) };
        let note = Some(rules::UPGRADE.into());
        Ok((running != wanted).then(|| Change {
            key: "kubernetes".into(),
            class: Class::NotPossible,
            difference,
            note,
        }))
    }

    /// Lists the objects that applying the manifests would delete.
    pub fn removals(&self) -> Result<Vec<String>, StepError> {
        manifests::deletions(&setup_record::read(self.client).map_err(api_error)?, &self.role.setup.manifests)
    }

    /// Whether kubeadm's ConfigMap gives the control plane components other directories or CA files than the settings
    /// and the keys do. A rotation changes the CA files without a new generation.
    pub fn refers_to_other_files(&self) -> Result<bool, StepError> {
        let (stored, wanted) = (self.read(KUBEADM_CONFIG.0, KUBEADM_CONFIG.1)?, self.kubeadm()?);
        Ok(wanted.fields.iter().any(|field| field.ends_with("Volumes"))
            || [SIGNING_CA, CA_WITH_CHAIN]
                .iter()
                .any(|path| stored.contains(path) != wanted.text.contains(path)))
    }

    /// Whether kubeadm's ConfigMap still describes the nodes from before Kindling, although the last one has left.
    pub fn ends_adoption(&self, record: &setup_record::Record) -> bool {
        record.contains_key(ADOPTED) && !self.spec.adopted
    }

    pub fn deleted_addons(&self, record: &setup_record::Record) -> Result<Vec<&'static str>, StepError> {
        let (wanted, has_kube_proxy) =
            (&self.role.kubernetes.images.addons, self.role.setup.kube_proxy.enabled);
        host::api::addons::deleted(self.client, record, wanted, has_kube_proxy).map_err(api_error)
    }

    /// Compares what the coordinator updates besides kubeadm's ConfigMaps.
    fn setup(&self) -> Result<Vec<Change>, StepError> {
        let (setup, record) = (&self.role.setup, setup_record::read(self.client).map_err(api_error)?);
        let has_other_key = record.get(ENCRYPTION_KEY) != setup.encryption.write_key().as_ref()
            || setup_record::is_rewrite_pending(&record);
        let (installed, addons) = (setup_record::list(&record, ADDONS), &self.role.kubernetes.images.addons);
        let is_missing = |name: &&String| installed.as_ref().is_some_and(|it| !it.contains(name));
        let deleted = self.deleted_addons(&record)?;
        let found = [
            ("add-ons", addons.iter().filter(is_missing).cloned().collect()),
            ("deleted add-ons", deleted.into_iter().map(String::from).collect()),
            (
                "the adopted cluster",
                Vec::from_iter(self.ends_adoption(&record).then(|| "the end of the migration".to_owned())),
            ),
            ("stored Secrets", Vec::from_iter(has_other_key.then(|| "the encryption key".to_owned()))),
            ("kube-proxy", KubeProxy::read(self.client, setup)?.differing_fields()?),
            ("applied manifests", manifests::pending(&record, &setup.manifests)?),
        ];
        Ok(found
            .into_iter()
            .filter(|it| !it.1.is_empty())
            .map(|(key, fields)| Change::drift(key, Class::Reload, fields))
            .collect())
    }

    pub fn update(&self) -> Result<(), StepError> {
        self.updates()?.into_iter().try_for_each(|Update { name, key, text, .. }| {
            let patch = Patch { data: [(key.to_owned(), Some(text))].into(), ..Patch::default() };
            self.client.patch_config_map(KUBE_SYSTEM, name, &patch).map_err(api_error)
        })
    }

    /// Creates kubeadm's ConfigMap, unless it exists.
    pub fn create_kubeadm_config(&self) -> Result<(), StepError> {
        let text = render::document_of(render::cluster_configuration(self.spec, self.role, self.env));
        let metadata = Metadata::new(Some(KUBE_SYSTEM), KUBEADM_CONFIG.0);
        let data = [(KUBEADM_CONFIG.1.into(), text)].into();
        self.client.create_if_absent(&ConfigMap { metadata, data }).map_err(api_error)
    }

    fn updates(&self) -> Result<Vec<Update>, StepError> {
        Ok([self.kubeadm()?, self.kubelet()?].into_iter().filter(|it| !it.fields.is_empty()).collect())
    }

    fn read(&self, name: &str, key: &str) -> Result<String, StepError> {
        Ok(self.client.config_map(KUBE_SYSTEM, name).map_err(api_error)?.data.remove(key).unwrap_or_default())
    }

    fn kubeadm(&self) -> Result<Update, StepError> {
        let (name, key) = KUBEADM_CONFIG;
        let invalid = || {
            StepError::permanent(
                "the ConfigMap kube-system/kubeadm-config has no valid ClusterConfiguration",
                "correct it with `kubectl -n kube-system edit configmap kubeadm-config`",
            )
        };
        let mut stored: Value =
            yaml::read(&self.read(name, key)?).ok().filter(Value::is_object).ok_or_else(invalid)?;
        let wanted = render::document_of(render::cluster_configuration(self.spec, self.role, self.env));
        let wanted: Value = yaml::read(&wanted).expect("Kindling renders valid YAML");
        let mut fields = Vec::new();
        let ends_adoption = self.ends_adoption(&setup_record::read(self.client).map_err(api_error)?);
        if ends_adoption && stored["clusterName"] != wanted["clusterName"] {
            stored["clusterName"] = wanted["clusterName"].clone();
            fields.push("clusterName".into());
        }
        for path in MANAGED_LISTS {
            let list = |config: &Value| {
                path.split('.').fold(config, |value, key| &value[key]).as_array().cloned().unwrap_or_default()
            };
            let set = |entries: &[Value]| BTreeSet::from_iter(entries.iter().map(canonical));
            let kept = list(&stored)
                .into_iter()
                .filter(|it| path.ends_with("Volumes") && !is_managed_volume(it) && !ends_adoption);
            let entries = Vec::from_iter(kept.chain(list(&wanted)));
            if set(&list(&stored)) != set(&entries) {
                let field = path.split('.').try_fold(&mut stored, |value, key| {
                    (value.is_object() || value.is_null()).then(|| &mut value[key])
                });
                *field.ok_or_else(invalid)? = entries.into();
                fields.push(path.to_owned());
            }
        }
        if let Some(is_enabled) = KubeProxy::read(self.client, &self.role.setup)?.is_enabled()
            && (stored["proxy"]["disabled"] == true) == is_enabled
        {
            stored["proxy"] = serde_json::json!({ "disabled": !is_enabled });
            fields.push("proxy.disabled".into());
        }
        Ok(Update { name, key, text: render::document_of(stored), fields })
    }

    fn kubelet(&self) -> Result<Update, StepError> {
        let (name, key) = ("kubelet-config", "kubelet");
        let shared = Kubernetes { node: NodeSettings::default(), ..self.role.kubernetes.clone() };
        let stored = self.read(name, key)?;
        let text = Preview::generate(self.client.host(), self.spec, &shared, self.env)?.kubelet(&stored)?;
        Ok(Update { name, key, fields: differing_kubelet_fields(&stored, &text), text })
    }

    fn flannel(&self) -> Result<Option<Change>, StepError> {
        let Kubernetes { flannel: wanted, images, .. } = &self.role.kubernetes;
        let running = flannel::running(self.client).map_err(api_error)?;
        let Some(running) = running.filter(|_| images.has_addon("flannel")) else {
            return Ok(None);
        };
        let field = match wanted.backend {
            backend if backend != running.backend => "backend",
            FlannelBackend::Vxlan if wanted.vxlan_port != running.vxlan_port => "vxlan_port",
            _ => return Ok(None),
        };
        let [from, to] = [running, *wanted].map(|it| serde_json::json!(it)[field].take());
        let (key, difference) = (format!("flannel.{field}"), Difference::Value { from, to });
        Ok(Some(Change { key, class: Class::NotPossible, difference, note: Some(FLANNEL_NOTE.into()) }))
    }
}

/// Returns a text that is equal for equal list entries, whatever the order of their keys.
fn canonical(entry: &Value) -> String {
    entry.as_str().map_or_else(|| format!("{}={}", entry["name"], entry["value"]), str::to_owned)
}

/// Whether a volume or a volume mount comes from the cluster file, and not from a manual edit.
pub fn is_managed_volume(entry: &Value) -> bool {
    entry["name"].as_str().is_some_and(|name| name.starts_with(render::VOLUME_PREFIX))
}
