//! How machines ask each other who forms their cluster, how each answers from its disk, and the note in a Kubernetes cluster
//! that it is made.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use super::admin_client::AdminClient;
use super::objects::{ConfigMap, Metadata};
use super::paths::KUBE_SYSTEM;
use super::read::{Reader, parse};
use super::write::Writer;
use crate::Host;
use crate::kube::{Credentials, KubeError, Method, Request, Server};
use model::formation::{Answer, Formation, PATH, Question, Voter};
use model::role::types::DnsName;

/// The deadline of a question whose answer is first kept on the disk, which may be slow.
pub const TIMEOUT: Duration = Duration::from_secs(5);
/// The deadline of a question that asks for nothing new: many machines may be off.
const STATE_TIMEOUT: Duration = Duration::from_secs(2);
/// A new random number at each reading (random(4)).
const RANDOM: &str = "/proc/sys/kernel/random/uuid";

const NAME: &str = "kindling-formation";
const MADE_BY: &str = "madeBy";
const TOKEN: &str = "token";

/// The note in the cluster that it has what it gets once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Made {
    /// The control plane that made it.
    pub by: String,
    /// The token of the formation.
    pub token: String,
}

/// The note, where it is written already.
pub fn made(api: &AdminClient<'_>) -> Result<Option<Made>, KubeError> {
    let note = api.find_config_map(KUBE_SYSTEM, NAME)?;
    Ok(note.map(|mut note| {
        let mut take = |key| note.data.remove(key).unwrap_or_default();
        Made { by: take(MADE_BY), token: take(TOKEN) }
    }))
}

pub fn note_made(api: &AdminClient<'_>, by: &DnsName, formation: &Formation) -> Result<(), KubeError> {
    let data = [(MADE_BY, by.to_string()), (TOKEN, formation.token.clone())];
    let data = data.map(|(key, value)| (key.to_owned(), value)).into();
    api.create_if_absent(&ConfigMap { metadata: Metadata::new(Some(KUBE_SYSTEM), NAME), data })
}

/// What is known of a machine by asking it.
#[derive(Debug, Clone, PartialEq)]
pub enum Heard {
    Answer(Box<Answer>),
    /// Its port takes connections, but gives no proper answer: an agent runs there, and may answer yet.
    Mute,
    /// The machine is off or out of reach, or no agent runs.
    Silent,
}

/// Asks the agent at this address. A certificate that is refused is an error: neither an answer nor silence.
pub fn ask(
    host: &dyn Host,
    ca: &str,
    credentials: &Credentials,
    address: SocketAddr,
    question: &Question,
) -> Result<Heard, KubeError> {
    let server = Server { ca: ca.to_owned(), address, name: None };
    let body: Value = serde_json::to_value(question).expect("a bootstrap request serializes to JSON");
    let request = Request { method: Method::Post, path: PATH, body: Some(&body) };
    let timeout = if *question == Question::State { STATE_TIMEOUT } else { TIMEOUT };
    match host.request(&server, credentials, &request, timeout) {
        Ok(text) => Ok(parse(PATH, &text).map_or(Heard::Mute, |answer| Heard::Answer(Box::new(answer)))),
        Err(KubeError::Status { .. } | KubeError::Answer { .. }) => Ok(Heard::Mute),
        Err(KubeError::Unreachable { .. }) if host.accepts(server.address, STATE_TIMEOUT / 2) => {
            Ok(Heard::Mute)
        }
        Err(KubeError::Unreachable { .. }) => Ok(Heard::Silent),
        Err(
            error @ (KubeError::Untrusted { .. }
            | KubeError::Ended { .. }
            | KubeError::Clock { .. }
            | KubeError::NoRoute(_)
            | KubeError::Client(_)),
        ) => Err(error),
    }
}

/// Answers a question from the file of this machine's votes, on which the answer is before it is given.
pub fn hear(host: &dyn Host, file: &Path, question: &Question) -> io::Result<Voter> {
    let known = host.read(file)?.map(|text| serde_json::from_slice::<Voter>(&text)).transpose()?;
    let is_new = known.is_none();
    let mut voter = match known {
        Some(voter) => voter,
        None => {
            let mark = host.read(RANDOM.as_ref())?.ok_or(io::ErrorKind::NotFound)?;
            Voter::new(String::from_utf8_lossy(&mark).trim().to_owned())
        }
    };
    if voter.hear(question) || is_new {
        let text = serde_json::to_vec(&voter).expect("the voter state serializes to JSON");
        host.write(file, &text, 0o644)?;
    }
    Ok(voter)
}
