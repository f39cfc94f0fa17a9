//! Describes the systemd units and the image store of each container runtime.

use model::paths::unit;
use model::role::types::RuntimeName;

/// Returns the systemd units that the container runtime needs but that are disabled in the node image. Each unit is
/// listed before its dependencies.
pub fn units(runtime: RuntimeName) -> &'static [&'static str] {
    match runtime {
        RuntimeName::Containerd => &[],
        RuntimeName::Docker => unit::ALL_OF_DOCKER,
        RuntimeName::Crio => &[unit::CRIO],
    }
}

/// Whether the runtime uses containerd's image store, which holds the preloaded images. CRI-O has a separate
/// store and pulls its images.
pub fn uses_containerd_store(runtime: RuntimeName) -> bool {
    match runtime {
        RuntimeName::Containerd | RuntimeName::Docker => true,
        RuntimeName::Crio => false,
    }
}
