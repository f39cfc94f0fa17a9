//! Records the settings that cannot change after a node has joined.
//!
//! On later runs, the preflight checks compare the role file with the recorded settings before anything is written.

use std::collections::BTreeMap;

use super::steps::preflight::{Finding, Severity};
use model::cri_socket::socket;
use model::identity::{Identity, Part};
use model::role::NodeSpec;

/// The remedy for a setting that was changed after the node joined.
///
/// The operator must restore the previous value before removing the node. The reset reads the role file to
/// identify the Node to remove. With a changed value, the reset could remove the wrong Node.
const REMEDY: &str = "restore the previous value in cluster.toml, render this node's seed again and boot with that seed. \
                      Changing the value requires rebuilding the node: (1) boot with the previous value; (2) run `kindling node remove NODE`; (3) boot a fresh copy of the image with a seed that has the new value";

/// The remedy for a disk that joined under another name. A clone looks like a renamed node, but [`REMEDY`] would start a
/// second copy of the original node, and then remove the original.
fn other_name_remedy(before: &str) -> String {
    format!(
        "if this VM is a clone of {before}, power it off, and boot a fresh copy of the image with this seed; do not boot the clone as {before}, and do not remove {before}. \
         Only if this VM is {before} itself, {REMEDY}"
    )
}

/// A setting that cannot change after the node has joined the cluster.
struct Fixed {
    /// The key under which the setting is stored on disk. Later agent versions read this key, so it must not change.
    key: &'static str,
    /// The setting's name in error messages.
    name: &'static str,
    value: String,
}

/// Returns the settings that cannot change after the node has joined. Versions, add-ons, the list of other nodes and
/// VIP settings may change, so they are not included.
fn fixed(spec: &NodeSpec) -> Vec<Fixed> {
    let fixed = |key, name, value| Fixed { key, name, value };
    let mut all = vec![
        fixed("name", "the node's name", spec.name.to_string()),
        fixed("role", "the node's role", spec.role_name().to_string()),
        fixed("address", "the node's address", spec.network.address.label()),
    ];
    if let Some(kubernetes) = spec.kubernetes() {
        let networking = &kubernetes.networking;
        let ipv6 = spec.network.address6.map(|address| address.ip().to_string());
        all.extend(ipv6.map(|address| fixed("address6", "the node's IPv6 address", address)));
        all.extend([
            fixed("pods", "the pod CIDR", networking.pod_cidrs()),
            fixed("services", "the service CIDR", networking.service_cidrs()),
            fixed("dns_domain", "the cluster's DNS domain", networking.dns_domain.to_string()),
            fixed("endpoint", "the control plane endpoint", spec.control_plane_endpoint()),
            fixed("runtime_socket", "the container runtime's socket", socket(kubernetes.runtime).to_owned()),
        ]);
    }
    all
}

/// Returns the values to store on disk when a node joins:
/// - The settings that cannot change afterwards.
/// - The fingerprints that identify the node's cluster. On later runs, `crate::system::identity` uses the stored
///   fingerprints to detect a role file from a different cluster.
pub fn record(spec: &NodeSpec) -> BTreeMap<String, String> {
    let identity = Identity::of_spec(spec);
    let fingerprint = |part: Part| Some((part.keys()[0].to_owned(), identity.get(part)?.to_owned()));
    let settings = fixed(spec).into_iter().map(|fixed| (fixed.key.to_owned(), fixed.value));
    settings.chain(Part::ALL.into_iter().filter_map(fingerprint)).collect()
}

/// Returns a preflight error for each setting in `spec` that has changed since the node joined. `record` holds the
/// values stored at the join. A setting that is missing from `record` is not compared.
pub fn changes(spec: &NodeSpec, record: &BTreeMap<String, String>) -> Vec<Finding> {
    let other_name = record.get("name").filter(|before| *before != spec.name.as_str());
    let remedy = other_name.map_or_else(|| REMEDY.to_owned(), |before| other_name_remedy(before));
    let finding = |Fixed { key, name, value }: Fixed| {
        let before = record.get(key).filter(|before| **before != value)?;
        Some(Finding {
            message: format!("{name} has changed from {before} to {value} since this node joined"),
            remedy: remedy.clone(),
            weight: Severity::Permanent,
        })
    };
    fixed(spec).into_iter().filter_map(finding).collect()
}
