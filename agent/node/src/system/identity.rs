//! Prevents a node that has joined one cluster from applying a seed that belongs to a different cluster.
//!
//! The agent refuses such a seed. Background tasks, such as etcd snapshots and certificate renewal, continue with the
//! role file that was last applied.

use host::error::StepError;
use host::role_file::complete;
use host::{Host, exists, read_text};
use model::identity::{Identity, Mismatch, Part, fingerprint};
use model::paths::{ACCEPTED_ROLE_FILE, CA_FILE, ETCD_MEMBER, ETCD_PKI, KUBELET_CONF, PKI, STATUS_FILE};
use model::role::NodeSpec;
use model::status::{Status, step_id};
use model::text::input::Source;

const REMEDY: &str = "to keep this node in its current cluster: (1) restore that cluster's secrets.toml from a \
                      backup, or recreate it with `kindling secrets recover`; (2) run `kindling render`; (3) boot \
                      the node with the new seed. To move the node to the other cluster instead, replace the \
                      node's disk with a fresh copy of the image, and boot the node with the other cluster's seed. If the node has missed a key rotation, run `kindling node renew-certs NODE`. Nothing was \
                      changed on this node";

/// Fails if this node has joined a cluster and `spec` belongs to a different cluster.
pub fn check(host: &dyn Host, spec: &NodeSpec) -> Result<(), StepError> {
    let Some(Mismatch { part, ours, theirs }) = of_node(host)?.mismatch(&Identity::of_spec(spec)) else {
        return Ok(());
    };
    let cause =
        format!("the seed belongs to another cluster: its {part} is {theirs}, but this node's is {ours}");
    Err(StepError::permanent(cause, REMEDY))
}

/// Whether this node has joined a cluster and `spec` belongs to a different cluster.
pub fn is_foreign(host: &dyn Host, spec: &NodeSpec) -> Result<bool, StepError> {
    Ok(of_node(host)?.mismatch(&Identity::of_spec(spec)).is_some())
}

/// Whether this node has joined a cluster whose CA has another fingerprint.
pub fn is_foreign_ca(host: &dyn Host, fingerprint: &str) -> Result<bool, StepError> {
    Ok(of_node(host)?.get(Part::Ca).is_some_and(|own| own != fingerprint))
}

/// Returns the node configuration that this node should use. This is normally `spec`.
///
/// If `spec` belongs to another cluster, returns the configuration from the role file that was last applied, or fails
/// if that file is unusable. This fallback keeps etcd snapshots, certificate renewal and etcd split-brain detection
/// working while the wrong seed is attached.
pub fn accepted(host: &dyn Host, spec: NodeSpec) -> Result<NodeSpec, StepError> {
    let Err(refusal) = check(host, &spec) else { return Ok(spec) };
    let Some(text) = read_text(host, ACCEPTED_ROLE_FILE)? else { return Err(refusal) };
    let Ok((mut previous, _)) = NodeSpec::parse(Source::new(ACCEPTED_ROLE_FILE, text)) else {
        return Err(refusal);
    };
    if !complete(&mut previous, host).is_empty() || check(host, &previous).is_err() {
        return Err(refusal);
    }
    super::console::warn(&format!("{}; using the previous role file", refusal.cause));
    Ok(previous)
}

/// Returns the identity of the cluster that this node has joined: the fingerprints of the cluster's CAs and service
/// account key. The identity is empty if the node has not joined.
fn of_node(host: &dyn Host) -> Result<Identity, StepError> {
    let status = read(host, STATUS_FILE)?.and_then(|text| Status::read(text.as_bytes()).ok());
    let mut identity = Identity::default();
    if !has_joined(host, status.as_ref())? {
        return Ok(identity);
    }
    // A partly written file has no fingerprint, so a seed is allowed to repair it.
    let in_file = |path: &str| read(host, path).map(|text| fingerprint(&text?));
    for part in Part::ALL {
        let [public, private] = part.files().map(|name| format!("{PKI}/{name}"));
        // The status record may lack the fingerprint: load balancers and older agents do not record it.
        let mut known = status.as_ref().and_then(|status| status.joined.get(part.keys()[0]).cloned());
        let outside_kubeadm = match part {
            Part::Ca => Some(CA_FILE.to_owned()),
            Part::EtcdCa => Some(format!("{ETCD_PKI}/ca.crt")),
            Part::FrontProxyCa | Part::ServiceAccount => None,
        };
        for path in [public].into_iter().chain(outside_kubeadm) {
            if known.is_none() {
                known = in_file(&path)?;
            }
        }
        // Always include the private key on disk, even if the status record has a different fingerprint: this file
        // may be the key's last copy.
        for fingerprint in known.into_iter().chain(in_file(&private)?) {
            identity.add_fingerprint(part, fingerprint);
        }
    }
    Ok(identity)
}

fn has_joined(host: &dyn Host, status: Option<&Status>) -> Result<bool, StepError> {
    let steps = || status.iter().flat_map(|status| &status.steps);
    // A load balancer has no join step. It belongs to its cluster once its ready step has completed.
    let was_ready = steps().any(|step| step.id == step_id::READY && step.completed);
    if was_ready || status.is_some_and(Status::has_joined) {
        return Ok(true);
    }
    // The status record may have been lost, so a kubelet kubeconfig or etcd data also shows that the node has joined.
    // These files do not count while a join is unfinished.
    let joins = [step_id::INIT, step_id::JOIN, step_id::ETCD];
    let is_joining =
        steps().any(|step| joins.contains(&step.id.as_str()) && step.begun > 0 && !step.completed);
    Ok(!is_joining && (exists(host, KUBELET_CONF)? || exists(host, ETCD_MEMBER)?))
}

/// Reads a file as text. Invalid UTF-8, which a power failure can leave in a file, is replaced with U+FFFD.
fn read(host: &dyn Host, path: &str) -> Result<Option<String>, StepError> {
    let bytes = host.read(path.as_ref()).map_err(|error| StepError::file("read", path.as_ref(), &error))?;
    Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}
