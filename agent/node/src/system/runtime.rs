//! Properties of the container runtimes.

use model::paths::unit;
use model::role::types::RuntimeName;

/// The units that the image leaves off, and that this runtime needs: what needs another comes first.
pub fn units(runtime: RuntimeName) -> &'static [&'static str] {
    match runtime {
        RuntimeName::Containerd => &[],
        RuntimeName::Docker => unit::ALL_OF_DOCKER,
        RuntimeName::Crio => &[unit::CRIO],
    }
}

/// Whether the runtime uses containerd's image store, which holds the preloaded images. CRI-O has a separate store, and pulls.
pub fn uses_containerd_store(runtime: RuntimeName) -> bool {
    match runtime {
        RuntimeName::Containerd | RuntimeName::Docker => true,
        RuntimeName::Crio => false,
    }
}
