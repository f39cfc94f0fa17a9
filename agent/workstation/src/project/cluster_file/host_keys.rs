//! The operating system settings that the cluster file accepts both at its top level and for one node.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde_json::json;

use super::content::{self, FragmentTable, Reading};
use model::role::host::HostSettings;
use model::role::setup::File;
use model::role::shared::kernel;
use model::text::input::Section;

#[derive(Debug, Clone, Default, JsonSchema)]
pub struct HostKeys {
    /// Kernel modules to load at boot, on nodes that run a kubelet. A node's list adds to the top-level list.
    #[schemars(with = "Option<Vec<String>>", example = ["dm_crypt"], extend("default" = [], "x-source" = "modules-load.d(5)"))]
    pub kernel_modules: BTreeSet<String>,

    /// Kernel parameters, on nodes that run a kubelet. A node's values override the top-level values. A node in a
    /// system container sets only those below `net`.
    #[schemars(default, example = json!({ "vm.max_map_count": 262144 }), extend(
        "additionalProperties" = { "type": ["string", "integer", "object"] }, "x-source" = "sysctl.d(5)"
    ))]
    pub sysctls: BTreeMap<String, String>,

    /// TOML fragments that are merged into containerd's configuration. They apply key by key, a node's after the
    /// top-level ones. Use the plugin names of the image's containerd; before an upgrade from containerd 1 to 2, list
    /// a fragment for each. Each list may have 64 KiB.
    #[schemars(with = "Option<Vec<FragmentTable>>")]
    pub containerd: Vec<File>,
}

impl HostKeys {
    pub fn read(s: &mut Section<'_, '_>, reading: Reading<'_>) -> Self {
        Self {
            kernel_modules: kernel::modules(s),
            sysctls: kernel::sysctls(s),
            containerd: content::containerd(s, reading),
        }
    }

    pub fn add_to(&self, mut settings: HostSettings) -> HostSettings {
        settings.kernel_modules.extend(self.kernel_modules.clone());
        settings.sysctls.extend(self.sysctls.clone());
        settings.containerd.extend(self.containerd.clone());
        settings
    }
}
