//! Records the settings that cannot change after a node has joined.
//!
//! Preflight compares the role file with this record before anything is written.

use std::collections::BTreeMap;

use super::steps::preflight::{Finding, Weight};
use model::cri_socket::socket;
use model::identity::{Identity, Part};
use model::role::NodeSpec;

/// The old value must be restored first, because `kindling reset` reads the role file. With the new values it would
/// remove a different Node from the cluster.
const REMEDY: &str = "restore the previous value in cluster.toml, render this node's seed again and boot with that seed; \
                      to change the value, recreate the node afterwards: run `kindling reset`, then boot from a new disk with the new seed";

/// One setting that cannot change after the join.
struct Fixed {
    /// The key in the stored record. Later agent versions read it, so it must not change.
    key: &'static str,
    /// The setting's name in error messages.
    name: &'static str,
    value: String,
}

/// Returns the settings that cannot change after the join. Versions, add-ons, peers and VIP settings may change.
fn fixed(spec: &NodeSpec) -> Vec<Fixed> {
    let fixed = |key, name, value| Fixed { key, name, value };
    let mut all = vec![
        fixed("name", "the node's name", spec.name.to_string()),
        fixed("role", "the node's role", spec.role_name().to_string()),
        fixed("address", "the node's address", spec.address().to_string()),
    ];
    if let Some(kubernetes) = spec.kubernetes() {
        let networking = &kubernetes.networking;
        all.extend([
            fixed("pods", "the pod CIDR", networking.pods.to_string()),
            fixed("services", "the service CIDR", networking.services.to_string()),
            fixed("dns_domain", "the cluster's DNS domain", networking.dns_domain.to_string()),
            fixed("endpoint", "the endpoint", spec.control_plane_endpoint()),
            fixed("runtime_socket", "the container runtime's socket", socket(kubernetes.runtime).to_owned()),
        ]);
    }
    all
}

/// Returns the record to store when a node joins: its fixed settings and its identity fingerprints.
/// `crate::system::identity` compares the fingerprints.
pub fn record(spec: &NodeSpec) -> BTreeMap<String, String> {
    let identity = Identity::of_spec(spec);
    let fingerprint = |part: Part| Some((part.keys()[0].to_owned(), identity.get(part)?.to_owned()));
    let settings = fixed(spec).into_iter().map(|fixed| (fixed.key.to_owned(), fixed.value));
    settings.chain(Part::ALL.into_iter().filter_map(fingerprint)).collect()
}

/// Returns a finding for each setting that differs from the record. Settings missing from the record are skipped.
pub fn changes(spec: &NodeSpec, record: &BTreeMap<String, String>) -> Vec<Finding> {
    let finding = |Fixed { key, name, value }: Fixed| {
        let before = record.get(key).filter(|before| **before != value)?;
        Some(Finding {
            message: format!("{name} has changed from {before} to {value} since this node joined"),
            remedy: REMEDY.to_owned(),
            weight: Weight::Lasting,
        })
    };
    fixed(spec).into_iter().filter_map(finding).collect()
}
