//! Describes the systemd units and the image store of each container runtime.

use model::paths::unit;
use model::role::types::RuntimeName;

/// Returns the container runtime's systemd units that the node image does not enable by default. A unit comes before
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
