//! Downloads a new snapshot from an etcd member: directly, or through the node API.
//!
//! The direct path needs only etcd's CA, which is in the secrets file: neither the agent nor an API server.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;

use crate::client::node_api::Fleet;
use crate::project::cluster_file::{Cluster, Node};
use crate::project::secrets::Secrets;
use host::api::admin_client::client_certificate;
use host::api::etcd::Etcd;
use host::linux::Linux;
use host::retry::Reason;
use host::snapshot_checksum::Verifier;
use model::error::{CliError, Diagnostic, Exit};
use model::node_api::call::Call;
use model::pki::Pair;
use model::ports;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Once its input files are loaded, this command exits with 1 after any error.
pub fn failed(error: impl Diagnostic) -> CliError {
    CliError::new(Exit::Failed, error.to_string(), error.remedy().unwrap_or_default())
}

/// The nodes that run an etcd member, or only the specified nodes.
pub fn members<'c>(cluster: &'c Cluster, only: &[String]) -> Result<Vec<&'c Node>, CliError> {
    let role = cluster.etcd_role();
    for name in only {
        if cluster.named(name).map_err(failed)?.role != role {
            let remedy = format!("specify a node with the role {role}");
            return Err(CliError::new(Exit::Failed, format!("{name} does not run an etcd member"), remedy));
        }
    }
    Ok(cluster.with_role(role).filter(|it| only.is_empty() || only.contains(&it.name.to_string())).collect())
}

/// The name of an etcd member's node, and the snapshot that it is sending.
pub type Stream = (String, Box<dyn Read>);

/// Starts a download from the first node whose etcd member has quorum.
pub fn open_by_node_api(fleet: &Fleet, only: &[String]) -> Result<Stream, CliError> {
    let mut errors = Vec::new();
    for node in members(&fleet.cluster, only)? {
        match fleet.send(node, &Call::FetchSnapshot) {
            Ok(response) => return Ok((node.name.to_string(), Box::new(response))),
            Err(error) => errors.push(error),
        }
    }
    let cause = Vec::from_iter(errors.iter().map(ToString::to_string)).join("; ");
    let remedy = errors.iter().min_by_key(|it| it.is_unanswered()).map(|it| it.remedy.clone());
    Err(CliError::new(
        Exit::Failed,
        format!("no etcd member has sent a snapshot: {cause}"),
        remedy.unwrap_or_default(),
    ))
}

/// Starts a download from the first etcd member that has quorum.
pub fn open(cluster: &Cluster, secrets: &Secrets, only: &[String]) -> Result<Stream, CliError> {
    let certificate = secrets.etcd_ca.certificate.with(secrets.trusted().etcd_ca.as_ref());
    let (host, ca) = (Linux::default(), &Pair { certificate, key: secrets.etcd_ca.key.clone() });
    let identity = client_certificate(&host, ca, "kindling", None).map_err(failed)?;
    let etcd = Etcd::with(&host, &ca.certificate, identity, REQUEST_TIMEOUT);
    let mut silent: Vec<Reason> = Vec::new();
    for node in members(cluster, only)? {
        match etcd.snapshot(node.address.ip()) {
            Ok(stream) => return Ok((node.name.to_string(), Box::new(stream))),
            Err(error) => {
                silent.push(Reason::from(error).reworded(|error| format!("{}: {error}", node.name)));
            }
        }
    }
    let here = format!(
        "run this command from a host that can reach port {} on the etcd members; if etcd has lost quorum, use a snapshot stored on one of the nodes, which `kindling snapshot list` lists",
        ports::ETCD_CLIENT
    );
    let Reason { text, remedy } = Reason::all(&silent);
    let remedy = remedy.unwrap_or(here);
    Err(CliError::new(Exit::Failed, format!("cannot reach an etcd member that has quorum: {text}"), remedy))
}

/// Writes what a member sends. Returns the size.
pub fn save(answer: impl Read, to: &mut File) -> io::Result<u64> {
    let mut to = BufWriter::new(to);
    let bytes = copy(answer, &mut to)?;
    to.flush()?;
    Ok(bytes)
}

/// A part of the response, in the format of etcd's JSON gateway.
#[derive(Deserialize)]
struct Line {
    result: Part,
}

#[derive(Deserialize)]
struct Part {
    /// Base64.
    #[serde(default)]
    blob: String,
}

/// Copies the parts, and checks them by the hash at their end.
fn copy(answer: impl Read, to: &mut impl Write) -> io::Result<u64> {
    let mut verifier = Verifier::default();
    let mut bytes = 0;
    for line in serde_json::Deserializer::from_reader(BufReader::new(answer)).into_iter::<Line>() {
        let part = STANDARD.decode(line?.result.blob).map_err(io::Error::other)?;
        to.write_all(&part)?;
        bytes += part.len() as u64;
        verifier.write_all(&part)?;
    }
    if !verifier.is_valid() {
        return Err(io::Error::other(
            "the snapshot download is incomplete: try again, or select another etcd member with --node",
        ));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use aws_lc_rs::digest::{SHA256, digest};
    use serde_json::json;

    /// What a member sends of these data, in parts of so many bytes.
    fn sent(data: &[u8], part: usize) -> String {
        let whole = [data, digest(&SHA256, data).as_ref()].concat();
        let line = |part: &[u8]| {
            json!({ "result": { "remaining_bytes": "1", "blob": STANDARD.encode(part) } }).to_string() + "\n"
        };
        whole.chunks(part).map(line).collect()
    }

    #[test]
    fn a_snapshot_is_whole_or_it_is_an_error() {
        let data: Vec<u8> = (0..=255).cycle().take(5000).collect();
        for part in [7, 32, 33, 4096, 9000] {
            let mut written = Vec::new();
            copy(sent(&data, part).as_bytes(), &mut written).expect("it is whole");
            assert_eq!(written[..data.len()], data);
        }
        let all = sent(&data, 1000);
        let cut = all.lines().take(3).collect::<Vec<_>>().join("\n");
        let other = all.replacen("AAEC", "AAED", 1);
        let refused = r#"{"error":{"code":14,"message":"lost"}}"#.to_owned();
        for wrong in [cut, other, refused, String::new()] {
            assert!(copy(wrong.as_bytes(), &mut Vec::new()).is_err(), "{wrong:.80}");
        }
    }
}
