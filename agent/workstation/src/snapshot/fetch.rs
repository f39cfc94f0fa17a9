//! `kindling snapshot fetch`: a copy of a cluster's whole state, taken from the workstation.
//!
//! A member of etcd sends it to whoever has a certificate of etcd's own CA, which is in the secrets. So it needs no shell, no agent and no
//! API server, and the copy is where the machines are not.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use aws_lc_rs::digest::{Context as Hash, SHA256, SHA256_OUTPUT_LEN};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap_complete::ArgValueCompleter;
use serde::Deserialize;
use serde_json::json;
use time::OffsetDateTime;

use crate::cli::{Context, Inputs};
use crate::cluster_file::{Cluster, Node};
use crate::commands::load_with;
use crate::files;
use crate::help::shell;
use crate::secrets::{Expired, Secrets};
use host::api::admin_client::client_certificate;
use host::api::etcd::Etcd;
use host::kube::{Kube, KubeError, Method, Request, Server};
use host::linux::Linux;
use host::retry::Reason;
use model::ports;
use model::role::types::Timestamp;
use model::status::exit;

/// The time for the whole of it: a database has 8 GiB at most.
const LONG: Duration = Duration::from_secs(3600);
const ASK: Duration = Duration::from_secs(10);

#[derive(clap::Subcommand)]
pub enum Command {
    /// Copy the cluster's data to this machine: a file for `kindling restore` (workstation)
    Fetch(Fetch),
}

#[derive(clap::Args)]
pub struct Fetch {
    #[command(flatten)]
    inputs: Inputs,
    /// The machine whose member is asked; default: the first one that takes part in a majority
    #[arg(long, add = ArgValueCompleter::new(shell::nodes))]
    node: Option<String>,
    /// The new file; default: CLUSTER-TIME.db here
    out: Option<PathBuf>,
}

impl Command {
    pub fn run(self, cx: &Context) -> u8 {
        let Self::Fetch(Fetch { inputs, node, out }) = self;
        let (cluster, secrets) =
            match load_with(&inputs.cluster, &cx.secrets(&inputs.secrets), Expired::Token) {
                Ok(both) => both,
                Err(code) => return code,
            };
        let fetched = find(&cluster, &secrets, node.as_deref()).and_then(|(name, member)| {
            let out = out.unwrap_or_else(|| default_name(&cluster));
            let begun = Instant::now();
            let mut bytes = 0;
            let remedy = "specify a different output file, or remove the existing file";
            files::write_new_by(&out, 0o600, remedy, |file| {
                bytes = save(&member, file)?;
                Ok(())
            })
            .map_err(|error| error.to_string())?;
            let seconds = begun.elapsed().as_secs();
            Ok(format!(
                "{}: downloaded {} MiB from {name} in {seconds} s; the snapshot contains all of the cluster's Secrets",
                out.display(),
                bytes >> 20
            ))
        });
        match fetched {
            Ok(said) => {
                println!("{said}");
                exit::DONE
            }
            Err(error) => {
                eprintln!("kindling: {error}");
                exit::FAILED
            }
        }
    }
}

fn default_name(cluster: &Cluster) -> PathBuf {
    format!("{}-{}.db", cluster.name, Timestamp(OffsetDateTime::now_utc()).in_a_name()).into()
}

/// The nodes that run an etcd member, or only the specified node.
fn members<'c>(cluster: &'c Cluster, only: Option<&str>) -> Result<Vec<&'c Node>, String> {
    let role = cluster.etcd_role();
    let Some(name) = only else { return Ok(cluster.with_role(role).collect()) };
    let node = cluster.named(name).map_err(|error| error.to_string())?;
    if node.role != role {
        return Err(format!(
            "{name} does not run an etcd member\n  remedy: specify a node with the role {role}"
        ));
    }
    Ok(vec![node])
}

/// A client of the first etcd member that has quorum: a member without quorum may lack the newest writes.
fn find(cluster: &Cluster, secrets: &Secrets, only: Option<&str>) -> Result<(String, Kube), String> {
    let (host, ca) = (Linux::default(), &secrets.etcd_ca);
    let identity = client_certificate(&host, ca, "kindling", None).map_err(|error| error.to_string())?;
    let etcd = Etcd::with(&host, &ca.certificate, identity.clone(), ASK);
    let mut silent: Vec<Reason> = Vec::new();
    for node in members(cluster, only)? {
        let address = node.address.ip();
        let member = etcd.answers(address).and_then(|()| {
            Kube::new(Server::at(&ca.certificate, address, ports::ETCD_CLIENT), identity.clone(), ASK)
        });
        match member {
            Ok(member) => return Ok((node.name.to_string(), member)),
            Err(error) => {
                silent.push(Reason::from(error).reworded(|error| format!("{}: {error}", node.name)));
            }
        }
    }
    let here = format!(
        "run this command from a host that can reach port {} on the etcd members; if etcd has lost quorum, use a snapshot stored on one of the nodes (with a shell on the node: `kindling snapshot list`)",
        ports::ETCD_CLIENT
    );
    let Reason { text, remedy } = Reason::all(&silent);
    let remedy = remedy.unwrap_or(here);
    Err(format!("cannot reach an etcd member that has quorum: {text}\n  remedy: {remedy}"))
}

/// Writes what a member sends. Returns the size.
fn save(member: &Kube, to: &mut File) -> io::Result<u64> {
    let request = Request { method: Method::Post, path: "/v3/maintenance/snapshot", body: Some(&json!({})) };
    let answer =
        member.stream(&request, LONG).map_err(|error: KubeError| io::Error::other(error.to_string()))?;
    let mut to = BufWriter::new(to);
    let bytes = copy(answer, &mut to)?;
    to.flush()?;
    Ok(bytes)
}

/// A part of the answer, as etcd's JSON gateway writes it.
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
    let mut hash = Hash::new(&SHA256);
    // The last bytes may be the hash.
    let mut held: Vec<u8> = Vec::new();
    let mut bytes = 0;
    for line in serde_json::Deserializer::from_reader(BufReader::new(answer)).into_iter::<Line>() {
        let part = STANDARD.decode(line?.result.blob).map_err(io::Error::other)?;
        to.write_all(&part)?;
        bytes += part.len() as u64;
        held.extend(part);
        let data = held.len().saturating_sub(SHA256_OUTPUT_LEN);
        hash.update(&held[..data]);
        held.drain(..data);
    }
    if bytes <= SHA256_OUTPUT_LEN as u64 || hash.finish().as_ref() != held {
        return Err(io::Error::other(
            "the snapshot download is incomplete: try again, or select another etcd member with --node",
        ));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use aws_lc_rs::digest::digest;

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
