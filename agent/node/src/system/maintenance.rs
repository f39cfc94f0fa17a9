//! Cordons a node until its next boot. The node uncordons itself, so this also works if the workstation is gone by then.

use host::api::objects::{Node, Patch};
use host::api::read::Reader;
use host::api::write::Writer;
use host::kube::KubeError;
use host::{Host, readable_text};

/// The Node annotation with the ID of the boot in which the node was cordoned.
const CORDONED_IN_BOOT: &str = "kindling/cordoned-in-boot";

pub fn boot_id(host: &dyn Host) -> String {
    readable_text(host, "/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}

/// A Node that an operator has cordoned is not marked, and therefore stays cordoned.
pub fn cordon(api: &impl Writer, node: &Node, boot_id: &str) -> Result<(), KubeError> {
    if node.spec.unschedulable && !node.metadata.annotations.contains_key(CORDONED_IN_BOOT) {
        return Ok(());
    }
    api.patch_node(node.name(), &patch(Some(boot_id)))
}

/// Reverts [`cordon`], unless it happened in the boot `current_boot`. Returns whether the Node was changed.
pub fn uncordon(api: &impl Writer, name: &str, current_boot: Option<&str>) -> Result<bool, KubeError> {
    if !needs_uncordon(api, name, current_boot)? {
        return Ok(false);
    }
    api.patch_node(name, &patch(None)).map(|()| true)
}

/// Whether [`uncordon`] would change the Node.
pub fn needs_uncordon(api: &impl Reader, name: &str, current_boot: Option<&str>) -> Result<bool, KubeError> {
    let marked = api.find_node(name)?.and_then(|mut node| node.metadata.annotations.remove(CORDONED_IN_BOOT));
    Ok(marked.is_some() && marked.as_deref() != current_boot)
}

fn patch(boot_id: Option<&str>) -> Patch {
    Patch::annotations([(CORDONED_IN_BOOT.to_owned(), boot_id.map(str::to_owned))])
        .with_unschedulable(Some(boot_id.is_some()))
}
