//! Downloads a new snapshot directly from an etcd member.
//!
//! This needs only a certificate from etcd's CA, which is in the secrets file: neither the agent nor an API server.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::json;

use crate::project::cluster_file::{Cluster, Node};
use crate::project::secrets::Secrets;
use host::api::admin_client::client_certificate;
use host::api::etcd::Etcd;
use host::kube::{Kube, KubeError, Method, Request, Server};
use host::linux::Linux;
use host::retry::Reason;
use host::snapshot_checksum::Verifier;
use model::error::{CliError, Diagnostic, Exit};
use model::pki::Pair;
use model::ports;

/// The time for the whole of it: a database has 8 GiB at most.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(3600);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Once its input files are loaded, this command exits with 1 after any error.
pub fn failed(error: impl Diagnostic) -> CliError {
    CliError::new(Exit::Failed, error.to_string(), error.remedy().unwrap_or_default())
}

/// The nodes that run an etcd member, or only the specified node.
pub fn members<'c>(cluster: &'c Cluster, only: Option<&str>) -> Result<Vec<&'c Node>, CliError> {
    let role = cluster.etcd_role();
    let Some(name) = only else { return Ok(cluster.with_role(role).collect()) };
    let node = cluster.named(name).map_err(failed)?;
    if node.role != role {
        let remedy = format!("specify a node with the role {role}");
        return Err(CliError::new(Exit::Failed, format!("{name} does not run an etcd member"), remedy));
    }
    Ok(vec![node])
}

/// A client of the first etcd member that has quorum: a member without quorum may lack the newest writes.
pub fn find(cluster: &Cluster, secrets: &Secrets, only: Option<&str>) -> Result<(String, Kube), CliError> {
    let certificate = secrets.etcd_ca.certificate.with(secrets.trusted().etcd_ca.as_ref());
    let (host, ca) = (Linux::default(), &Pair { certificate, key: secrets.etcd_ca.key.clone() });
    let identity = client_certificate(&host, ca, "kindling", None).map_err(failed)?;
    let etcd = Etcd::with(&host, &ca.certificate, identity.clone(), REQUEST_TIMEOUT);
    let mut silent: Vec<Reason> = Vec::new();
    for node in members(cluster, only)? {
        let address = node.address.ip();
        let member = etcd.answers(address).and_then(|()| {
            Kube::new(
                Server::at(&ca.certificate, address, ports::ETCD_CLIENT),
                identity.clone(),
                REQUEST_TIMEOUT,
            )
        });
        match member {
            Ok(member) => return Ok((node.name.to_string(), member)),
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
pub fn save(member: &Kube, to: &mut File) -> io::Result<u64> {
    let request = Request { method: Method::Post, path: "/v3/maintenance/snapshot", body: Some(&json!({})) };
    let answer = member
        .stream(&request, DOWNLOAD_TIMEOUT)
        .map_err(|error: KubeError| io::Error::other(error.to_string()))?;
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
