//! Decides which VMs and data disks belong to a cluster.
//!
//! The cluster's ID is a digest of its name and of the service account key that it had at its first deployment. That key
//! is random, and every colleague has it. The secrets file and the ledger keep the fingerprint of each key that a
//! rotation has dropped, so the ID is still recognized afterwards, and no file has to store it.

use std::collections::BTreeSet;

use super::mark::ClusterId;
use super::vm::{Listing, Vm};
use crate::project::secrets::Secrets;
use model::identity::fingerprint;
use model::role::types::ClusterName;

/// The IDs that a cluster may have on a hypervisor: one for each key that it has or had.
#[derive(Debug, Clone)]
pub struct Lineage {
    current: ClusterId,
    all: BTreeSet<ClusterId>,
}

impl Lineage {
    pub fn of(cluster: &ClusterName, secrets: &Secrets) -> Self {
        let key = fingerprint(&secrets.service_account.public).expect("the secrets are validated");
        let known = &secrets.key_set().trusted | &secrets.other_fingerprints();
        let all = known.iter().map(|it| ClusterId::of(cluster, it)).collect();
        Self { current: ClusterId::of(cluster, &key), all }
    }

    pub fn contains(&self, id: &ClusterId) -> bool {
        self.all.contains(id)
    }

    /// Returns the name of the node if this cluster owns the VM.
    pub fn node_of<'v>(&self, vm: &'v Vm) -> Option<&'v str> {
        let mark = vm.mark.as_ref()?;
        (self.contains(&mark.cluster) && mark.uuid == vm.uuid).then_some(&mark.node)
    }

    /// Returns the ID for new VMs: the one that the cluster's data disks and VMs already have.
    pub fn id_in(&self, listing: &Listing) -> ClusterId {
        let marks = listing.vms.iter().filter_map(|vm| Some(&vm.mark.as_ref()?.cluster));
        let mut used = listing.data_disks.iter().map(|it| &it.cluster).chain(marks);
        used.find(|it| self.contains(it)).unwrap_or(&self.current).clone()
    }
}
