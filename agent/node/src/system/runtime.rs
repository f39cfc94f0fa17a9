//! Describes the systemd units and the image store of each container runtime.

use model::paths::unit;
use model::role::types::RuntimeName;

/// Returns the units that the runtime needs and that the node image leaves disabled. A unit is listed before
/// the units that it depends on.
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
