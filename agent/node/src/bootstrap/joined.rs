//! What a machine keeps from its join on: recorded at the join, and compared by preflight before anything is written.

use std::collections::BTreeMap;

use super::steps::preflight::{Finding, Weight};
use model::cri_socket::socket;
use model::identity::{Identity, Part};
use model::role::NodeSpec;

/// `kindling reset` goes by the role file: with the new values it would take another Node out of the cluster.
const REMEDY: &str = "put the old value back in cluster.toml, render this node's seed again and boot with it; a new value \
                      needs a new node: after that run `kindling reset`, and boot from a fresh disk with the new seed";

/// One setting that cannot change after the join.
struct Fixed {
    /// The name in the record, which later versions read.
    key: &'static str,
    /// The name in a message.
    name: &'static str,
    value: String,
}

/// All that this machine must keep. Versions, add-ons, peers and the VIP's settings may change.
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
            fixed("pods", "the pod network", networking.pods.to_string()),
            fixed("services", "the service network", networking.services.to_string()),
            fixed("dns_domain", "the cluster's DNS domain", networking.dns_domain.to_string()),
            fixed("endpoint", "the endpoint", spec.control_plane_endpoint()),
            fixed("runtime_socket", "the container runtime's socket", socket(kubernetes.runtime).to_owned()),
        ]);
    }
    all
}

/// The record of a machine that has joined with this role file. `crate::system::identity` compares the fingerprints.
pub fn record(spec: &NodeSpec) -> BTreeMap<String, String> {
    let identity = Identity::of_spec(spec);
    let fingerprint = |part: Part| Some((part.keys()[0].to_owned(), identity.get(part)?.to_owned()));
    let settings = fixed(spec).into_iter().map(|fixed| (fixed.key.to_owned(), fixed.value));
    settings.chain(Part::ALL.into_iter().filter_map(fingerprint)).collect()
}

/// A finding for each setting that differs from the record. What the record does not have is not compared.
pub fn changes(spec: &NodeSpec, record: &BTreeMap<String, String>) -> Vec<Finding> {
    let finding = |Fixed { key, name, value }: Fixed| {
        let before = record.get(key).filter(|before| **before != value)?;
        Some(Finding {
            message: format!("{name} was {before} when this node joined, and is {value} now"),
            remedy: REMEDY.to_owned(),
            weight: Weight::Lasting,
        })
    };
    fixed(spec).into_iter().filter_map(finding).collect()
}
