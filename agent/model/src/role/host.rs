//! The role file's `[host]` table: the operating system settings of a node that runs a kubelet.

use std::collections::{BTreeMap, BTreeSet};

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use super::setup::File;
use super::shared::{Disk, kernel};
use crate::text::input::Section;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema), schemars(deny_unknown_fields, default))]
pub struct HostSettings {
    /// Whether the kubelet runs with `--cloud-provider=external`.
    pub external_cloud_provider: bool,
    /// Whether the kubelet requests its serving certificate from the cluster.
    pub kubelet_certificates: bool,
    /// Whether only root may read the kubelet's configuration.
    pub file_modes: bool,
    /// Additional kernel modules.
    pub kernel_modules: BTreeSet<String>,
    /// Additional sysctls.
    pub sysctls: BTreeMap<String, String>,
    /// The TOML fragments that are merged into containerd's configuration, in order.
    pub containerd: Vec<File>,
    /// The data disks.
    pub disks: Vec<Disk>,
}

impl HostSettings {
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn read(mut s: Section<'_, '_>, remedy: &str) -> Self {
        let settings = Self {
            external_cloud_provider: s.optional("external_cloud_provider", remedy).unwrap_or_default(),
            kubelet_certificates: s.optional("kubelet_certificates", remedy).unwrap_or_default(),
            file_modes: s.optional("file_modes", remedy).unwrap_or_default(),
            kernel_modules: kernel::modules(&mut s),
            sysctls: kernel::sysctls(&mut s),
            containerd: s.optional("containerd", remedy).unwrap_or_default(),
            disks: Disk::read_all(&mut s),
        };
        if settings.containerd.iter().any(|file| file.encoded.expose().parse::<toml::Table>().is_err()) {
            s.error("containerd", "a fragment is not valid TOML", remedy);
        }
        s.finish();
        settings
    }
}
