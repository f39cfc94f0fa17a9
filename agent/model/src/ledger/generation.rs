//! A confirmed configuration of the cluster, and how a control plane node takes over its settings.

use serde::{Deserialize, Serialize};

use crate::config::NodeConfig;
use crate::config::network::NodeNetwork;
use crate::role::encryption::Encryption;
use crate::role::{RoleFile, Shape};
use crate::text::input::{Report, Source};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Generation {
    pub number: u64,
    /// The ID of the rollout, which is also the key of its entry in the history.
    pub id: String,
    /// When the rollout started, in seconds since the epoch.
    pub time: u64,
    /// The configuration of one control plane node, without the encryption keys.
    pub config: NodeConfig,
    /// The names of the keys in the API servers' configuration.
    pub keys: Vec<String>,
    pub write_key: Option<String>,
}

impl Generation {
    /// The number is 0 until [`super::Ledger::confirm`] assigns one.
    pub fn new(id: &str, time: u64, mut role: RoleFile, network: NodeNetwork) -> Self {
        let encryption = std::mem::take(&mut role.setup.encryption);
        Self {
            number: 0,
            id: id.to_owned(),
            time,
            config: NodeConfig::new(role, network),
            keys: encryption.names(),
            write_key: encryption.write_key(),
        }
    }

    /// Orders generations. Two have the same number only if the control plane nodes were separated.
    pub(super) fn rank(&self) -> (u64, u64, &str, &str) {
        (self.number, self.time, &self.id, self.config.role.expose())
    }

    /// Returns the role file with its encryption keys, which are taken from `available`. Destroyed keys are left out.
    pub fn role(&self, available: &Encryption) -> Result<RoleFile, Report> {
        let (mut role, _) = RoleFile::parse(Source::new("applied configuration", self.config.role.expose()))?;
        role.setup.encryption = available.select(&self.keys, self.write_key.as_deref()).unwrap_or_default();
        Ok(role)
    }
}

impl RoleFile {
    /// Returns this control plane node's role file with the cluster-wide settings of another one, `applied`.
    ///
    /// The node keeps its identity, its credentials, its Kubernetes version and its per-node settings. It also keeps its
    /// sysctls and kernel modules, because the role file does not show which of those are per-node.
    pub fn with_cluster_settings_of(mut self, applied: &Self) -> Self {
        let own_address = self.hosts.get(&self.name).copied();
        self.hosts.clone_from(&applied.hosts);
        self.hosts.extend(own_address.map(|address| (self.name.clone(), address)));
        self.network.time = applied.network.time.clone();
        self.network.proxies = applied.network.proxies.clone();
        self.network.site = applied.network.site.clone();
        self.host.external_cloud_provider = applied.host.external_cloud_provider;
        self.host.kubelet_certificates = applied.host.kubelet_certificates;
        self.host.file_modes = applied.host.file_modes;
        self.host.containerd.clone_from(&applied.host.containerd);
        if let Some((own, applied)) = self.control_plane.as_mut().zip(applied.control_plane.as_ref()) {
            (own.settings, own.arguments) = (applied.settings.clone(), applied.arguments.clone());
        }
        if let Some((own, applied)) = self.vrrp.as_mut().zip(applied.vrrp.as_ref()) {
            own.settings = applied.settings;
        }
        if let Some((own, other)) = self.proxy.as_mut().zip(applied.proxy.as_ref()) {
            own.stats_password.clone_from(&other.stats_password);
            self.endpoint.proxy = applied.endpoint.proxy;
        }
        Self {
            shape: Shape::Current,
            adopted: self.adopted && applied.adopted,
            images: applied.images.clone(),
            flannel: applied.flannel,
            deadlines: applied.deadlines,
            snapshots: applied.snapshots.clone(),
            kubelet: applied.kubelet.clone(),
            setup: applied.setup.clone(),
            registries: applied.registries.clone(),
            etcd: applied.etcd.clone(),
            ..self
        }
        .with_lowest_version()
    }
}
