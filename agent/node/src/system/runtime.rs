//! Describes the systemd units and the image store of each container runtime.

use model::paths::unit;
use model::role::types::RuntimeName;

/// Returns the systemd units of `runtime` that are disabled by default in the node image. Each unit is listed before
/// the units that it depends on.
pub fn units(runtime: RuntimeName) -> &'static [&'static str] {
    match runtime {
        RuntimeName::Containerd => &[],
        RuntimeName::Docker => unit::ALL_OF_DOCKER,
        RuntimeName::Crio => &[unit::CRIO],
    }
}

/// Whether `runtime` uses containerd's image store, which holds the container images that are preloaded on the node.
/// CRI-O has a separate store, so it pulls every image from a registry.
pub fn uses_containerd_store(runtime: RuntimeName) -> bool {
    match runtime {
        RuntimeName::Containerd | RuntimeName::Docker => true,
        RuntimeName::Crio => false,
    }
}
