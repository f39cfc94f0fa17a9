//! Lets cloud-init reapply a seed (the node's cloud-init data) that this node has booted with before.
//!
//! The seed contains the role file, which is the agent's configuration. cloud-init writes the role file only once for
//! each instance ID, and identical seeds have the same instance ID.
//!
//! Suppose that the agent rejects a new seed, and the operator reverts to the previous seed. Without this module,
//! cloud-init would skip the previous seed as already applied, and the rejected role file would stay in place.

use std::path::Path;

use crate::system::files::remove;
use host::error::StepError;
use host::{Host, read_text};
use model::paths::{SEED_ID, SEED_IS_READ};

const INSTANCES: &str = "/var/lib/cloud/instances";
/// The subdirectory of each instance directory in which cloud-init records which of its modules have already run.
const SEMAPHORES: &str = "sem";

/// Makes cloud-init treat every previous seed as not yet applied. To do so, removes the "already applied" marker files
/// of every cloud-init instance ID except the current ID.
pub fn forget(host: &dyn Host) -> Result<(), StepError> {
    let current = read_text(host, SEED_ID)?.unwrap_or_default();
    let instances = Path::new(INSTANCES);
    let ids = host.list(instances).map_err(|error| StepError::file("read", instances, &error))?;
    // Applying the current seed again would revert the Kubernetes version that an upgrade wrote to the role file.
    if !ids.iter().any(|id| id == current.trim()) {
        return Ok(());
    }
    let synced =
        Path::new(SEED_IS_READ).file_name().expect("the path of a marker file should end in a file name");
    for id in ids.iter().filter(|id| *id != current.trim()) {
        remove(host, instances.join(id).join(synced))?;
        remove(host, instances.join(id).join(SEMAPHORES))?;
    }
    // Flush the removals to disk, because the operator may power cycle the node next.
    if ids.len() > 1 {
        host.sync();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_previous_seeds_are_applied_again() {
        let host = host::fake::Fake::new();
        let semaphore = |id: &str| format!("{INSTANCES}/{id}/sem/config_write_files");
        let remaining = || ["first", "second"].map(|id| host.text(&semaphore(id)).is_some());
        host.put(&semaphore("first"), "");
        host.put(&semaphore("second"), "");
        forget(&host).unwrap();
        assert_eq!(remaining(), [true, true], "the current instance is unknown");
        host.put(SEED_ID, "second\n");
        forget(&host).unwrap();
        assert_eq!(remaining(), [false, true]);
    }
}
