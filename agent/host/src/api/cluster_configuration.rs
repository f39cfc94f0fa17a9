//! kubeadm's ClusterConfiguration, which it keeps in the cluster.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::objects::{ConfigMap, Patch};
use super::paths::{KUBE_SYSTEM, KUBEADM_CONFIG};
use super::read::Reader;
use super::write::Writer;
use crate::kube::KubeError;
use model::render::ETCD_QUOTA;
use model::role::components::Component;
use model::role::types::KubernetesVersion;
use model::text::yaml;

const KEY: &str = "ClusterConfiguration";

/// Reads the `kubeadm-config` ConfigMap.
pub fn read(api: &impl Reader) -> Result<ConfigMap, KubeError> {
    api.read(KUBEADM_CONFIG)
}

/// Like [`read`], but returns `None` if the ConfigMap does not exist.
pub fn find(api: &impl Reader) -> Result<Option<ConfigMap>, KubeError> {
    api.find(KUBEADM_CONFIG)
}

/// Sets the Kubernetes version in `config_map`, which [`read`] has returned, and keeps all other settings.
pub fn set_version(
    api: &impl Writer,
    config_map: &ConfigMap,
    version: KubernetesVersion,
) -> Result<(), KubeError> {
    const FIELD: &str = "kubernetesVersion:";
    let lines = config_map.data.get(KEY).into_iter().flat_map(|text| text.lines());
    let text = lines
        .map(|it| if it.starts_with(FIELD) { format!("{FIELD} {version}\n") } else { format!("{it}\n") });
    let patch = Patch { data: [(KEY.to_owned(), Some(text.collect()))].into(), ..Patch::default() };
    api.patch_config_map(KUBE_SYSTEM, "kubeadm-config", &patch)
}

/// The fields of the ClusterConfiguration that Kindling reads
/// (kubernetes/cmd/kubeadm/app/apis/kubeadm/v1beta4/types.go).
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterConfiguration {
    pub cluster_name: Option<String>,
    /// The version of the cluster, which `kubeadm upgrade apply` writes anew.
    pub kubernetes_version: Option<String>,
    pub image_repository: Option<String>,
    dns: Addon,
    proxy: Addon,
    etcd: Etcd,
    api_server: ComponentSettings,
    controller_manager: ComponentSettings,
    scheduler: ComponentSettings,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
struct Addon {
    disabled: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
struct Etcd {
    external: Option<IgnoredAny>,
    local: ComponentSettings,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ComponentSettings {
    extra_args: Vec<Argument>,
    extra_envs: Vec<Argument>,
    extra_volumes: Vec<Argument>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
struct Argument {
    name: String,
    value: String,
}

impl ClusterConfiguration {
    /// Reads the ClusterConfiguration in a ConfigMap; `None` where there is none that can be read.
    pub fn of(config_map: &ConfigMap) -> Option<Self> {
        yaml::read(config_map.data.get(KEY)?).ok()
    }

    /// The cluster's version without a suffix such as `-rc.1`, which does not matter for compatibility.
    pub fn version(&self) -> Option<KubernetesVersion> {
        KubernetesVersion::of_program(self.kubernetes_version.as_ref()?)
    }

    pub fn has_dns(&self) -> bool {
        !self.dns.disabled
    }

    pub fn has_kube_proxy(&self) -> bool {
        !self.proxy.disabled
    }

    /// The size in bytes at which etcd takes no more writes, where a flag or the machines of an external etcd set it.
    pub fn etcd_quota(&self) -> Option<u64> {
        if self.has_external_etcd() {
            return Some(ETCD_QUOTA);
        }
        let flag = self.etcd.local.extra_args.iter().find(|flag| flag.name == "quota-backend-bytes");
        flag?.value.parse().ok()
    }

    /// The flags that kubeadm gives a component beside its own.
    pub fn flags(&self, component: Component) -> BTreeMap<String, String> {
        let flags = self.component(component).extra_args.iter();
        flags.map(|flag| (flag.name.clone(), flag.value.clone())).collect()
    }

    /// Whether the component's `extraEnvs` has a variable with this name.
    pub fn has_variable(&self, component: Component, name: &str) -> bool {
        self.component(component).extra_envs.iter().any(|variable| variable.name == name)
    }

    /// Whether the component's `extraVolumes` has a volume with this name.
    pub fn has_volume(&self, component: Component, name: &str) -> bool {
        self.component(component).extra_volumes.iter().any(|volume| volume.name == name)
    }

    fn component(&self, component: Component) -> &ComponentSettings {
        match component {
            Component::ApiServer => &self.api_server,
            Component::ControllerManager => &self.controller_manager,
            Component::Scheduler => &self.scheduler,
            Component::Etcd => &self.etcd.local,
        }
    }

    pub fn has_external_etcd(&self) -> bool {
        self.etcd.external.is_some()
    }
}
