//! Parses and encodes the requests of the node API, and defines the role that each request needs.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::operation::{Operation, OperationRequest, SERVICES};
use super::operator::Access;
use super::probe::Target;
use super::{Id, MAX_REQUEST_BYTES, Refusal};
use crate::config::{CompareRequest, MAX_CONFIG_BYTES, Staged};
use crate::ledger::sealed::Sealed;
use crate::role::types::Secret;
use crate::text::hidden::shown;
use crate::update::Offer;

/// The files of a snapshot directory, which are the only files that can be uploaded or downloaded.
pub const SNAPSHOT_DATA: &str = "etcd.db";
pub const SNAPSHOT_KEYS: &str = "encryption.yaml";
pub const SNAPSHOT_SEALED_KEYS: &str = "encryption.sealed";
pub const SNAPSHOT_RECORD: &str = "record.json";
pub const SNAPSHOT_FILES: [&str; 4] = [SNAPSHOT_DATA, SNAPSHOT_KEYS, SNAPSHOT_SEALED_KEYS, SNAPSHOT_RECORD];
/// Ends the name of a snapshot of the data that a restore or a rejoin has replaced.
pub const REPLACED_SUFFIX: &str = "-replaced";

pub const MAX_LOG_LINES: u32 = 100_000;
const VERSION_REMEDY: &str = "use the `kindling` version that the node's image was baked with";

/// What a GET request reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum View {
    Status,
    /// The agent's whole status record.
    Record,
    Services,
    Containers,
    Certs,
    Slots,
    Disk,
    /// What uses the space in /var.
    Usage,
    Network,
    Snapshots,
    Etcd,
    Versions,
    /// The role file without its secrets.
    Config,
    /// The current or last trial of a configuration change.
    Trial,
    /// The summary of the node's ledger.
    Ledger,
    /// The running operations.
    Operations,
    /// The etcd data that a restore has replaced, or was about to replace.
    PreviousData,
    /// The size of each file of the uploaded update.
    Update,
    /// The keys that have signed the tokens of the pods.
    PodTokens,
    Clock,
}

impl View {
    pub const ALL: [Self; 20] = [
        Self::Status,
        Self::Record,
        Self::Services,
        Self::Containers,
        Self::Certs,
        Self::Slots,
        Self::Disk,
        Self::Usage,
        Self::Network,
        Self::Snapshots,
        Self::Etcd,
        Self::Versions,
        Self::Config,
        Self::Trial,
        Self::Ledger,
        Self::Operations,
        Self::PreviousData,
        Self::Update,
        Self::PodTokens,
        Self::Clock,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Status => "status",
            Self::Record => "record",
            Self::Services => "services",
            Self::Containers => "containers",
            Self::Certs => "certs",
            Self::Slots => "slots",
            Self::Disk => "disk",
            Self::Usage => "usage",
            Self::Network => "network",
            Self::Snapshots => "snapshots",
            Self::Etcd => "etcd",
            Self::Versions => "versions",
            Self::Config => "config",
            Self::Trial => "trial",
            Self::Ledger => "ledger",
            Self::Operations => "operations",
            Self::PreviousData => "previous-data",
            Self::Update => "update",
            Self::PodTokens => "pod-tokens",
            Self::Clock => "clock",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum LogSource {
    Journal,
    Kernel,
    Kubeadm,
    /// The API server's audit log.
    Audit,
    Unit(String),
    /// `name` is a container's name, or the start of its ID. `previous` selects the last instance that exited.
    Container {
        name: String,
        previous: bool,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LogRequest {
    pub source: LogSource,
    /// How many of the most recent lines to send.
    pub lines: u32,
    /// The maximum age of a line. It is relative, because the node's clock may be wrong.
    pub since_secs: Option<u64>,
    pub follow: bool,
}

/// One JSON line in the response to a [`LogRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LogEvent {
    Line(String),
    /// Sent while there is no output, so that both sides notice a dead connection.
    Idle,
    Failed(super::Problem),
}

/// A valid request. It has no `Debug`, because an upload contains secrets.
#[derive(Clone, PartialEq, Eq)]
pub enum Call {
    Get(View),
    Metrics,
    Logs(LogRequest),
    /// The client chooses the ID, so that it can repeat the request without repeating the operation.
    Start(Id, OperationRequest),
    Progress(Id),
    Cancel(Id),
    Upload {
        id: Id,
        file: &'static str,
        offset: u64,
        bytes: Vec<u8>,
    },
    DiscardUpload(Id),
    /// Stores a part of one file of an `update` directory, for an upgrade that the node cannot download.
    UploadUpdate {
        file: String,
        offset: u64,
        bytes: Vec<u8>,
    },
    DiscardUpdate,
    /// Returns the names of the files that the node needs of an update, and changes nothing.
    SelectFiles(Offer),
    /// Reads one file of a snapshot that [`View::Snapshots`] lists.
    Download {
        snapshot: String,
        file: &'static str,
    },
    /// Streams a new snapshot from the node's etcd member, in the format of etcd's JSON gateway. Nothing is stored.
    FetchSnapshot,
    /// Tests a name, a TCP port or a URL from the node.
    Probe(Target),
    Revoke(BTreeSet<Id>),
    /// Compares the node with a configuration, and changes nothing.
    Compare(Box<CompareRequest>),
    Stage(Box<Staged>),
    /// Confirms the trial of this revision.
    Confirm(String),
    /// Makes the node check for a rollout now, instead of within the next minute.
    Wake,
    /// Merges a ledger into the node's ledger. The response is the result, which is also sealed.
    MergeLedger(Sealed),
    /// Gives the node the URL of an update with its user name and password, which the rollout plan omits.
    SetSource(Secret),
}

impl Call {
    pub fn parse(method: &str, path: &str, body: Vec<u8>) -> Result<Self, Refusal> {
        let unknown = || {
            Refusal::new(
                404,
                format!("the node API has no call {}", shown(&format!("{method} {path}"))),
                VERSION_REMEDY,
            )
        };
        let id = |text: &str| text.parse::<Id>().map_err(invalid);
        let snapshot_file =
            |name: &str| SNAPSHOT_FILES.into_iter().find(|known| *known == name).ok_or_else(unknown);
        let offset = |text: &str| text.parse().map_err(|_| invalid("the offset is not a number"));
        let segments: Vec<&str> = path.strip_prefix('/').ok_or_else(unknown)?.split('/').collect();
        let call = match (method, segments.as_slice()) {
            ("GET", ["metrics"]) => Self::Metrics,
            ("GET", ["v1", name]) => {
                Self::Get(View::ALL.into_iter().find(|view| view.name() == *name).ok_or_else(unknown)?)
            }
            ("POST", ["v1", "logs"]) => Self::Logs(json(&body)?),
            ("PUT", ["v1", "operations", name]) => Self::Start(id(name)?, json(&body)?),
            ("GET", ["v1", "operations", name]) => Self::Progress(id(name)?),
            ("DELETE", ["v1", "operations", name]) => Self::Cancel(id(name)?),
            ("PUT", ["v1", "uploads", name, file, at]) => {
                Self::Upload { id: id(name)?, file: snapshot_file(file)?, offset: offset(at)?, bytes: body }
            }
            ("DELETE", ["v1", "uploads", name]) => Self::DiscardUpload(id(name)?),
            ("PUT", ["v1", "update", file, at]) => {
                Self::UploadUpdate { file: (*file).to_owned(), offset: offset(at)?, bytes: body }
            }
            ("DELETE", ["v1", "update"]) => Self::DiscardUpdate,
            ("POST", ["v1", "update", "select"]) => Self::SelectFiles(json_within(&body, MAX_CONFIG_BYTES)?),
            ("POST", ["v1", "downloads", file]) => {
                Self::Download { snapshot: json(&body)?, file: snapshot_file(file)? }
            }
            ("POST", ["v1", "etcd", "snapshot"]) => Self::FetchSnapshot,
            ("POST", ["v1", "probe"]) => Self::Probe(json(&body)?),
            ("POST", ["v1", "revocations"]) => Self::Revoke(json(&body)?),
            ("POST", ["v1", "config", "compare"]) => Self::Compare(json_within(&body, MAX_CONFIG_BYTES)?),
            ("PUT", ["v1", "config", "staged"]) => Self::Stage(json_within(&body, MAX_CONFIG_BYTES)?),
            ("POST", ["v1", "config", "confirm"]) => Self::Confirm(json(&body)?),
            ("POST", ["v1", "rollout", "wake"]) => Self::Wake,
            ("PUT", ["v1", "rollout", "source"]) => Self::SetSource(json(&body)?),
            ("POST", ["v1", "ledger"]) => Self::MergeLedger(json_within(&body, MAX_CONFIG_BYTES)?),
            _ => return Err(unknown()),
        };
        call.validate().map(|()| call)
    }

    /// Checks the values that become arguments of a command on the node.
    fn validate(&self) -> Result<(), Refusal> {
        match self {
            Self::Logs(LogRequest { lines, .. }) if *lines > MAX_LOG_LINES => Err(Refusal::new(
                400,
                format!("a request can read at most {MAX_LOG_LINES} log lines"),
                "request fewer lines",
            )),
            Self::Logs(LogRequest {
                source: LogSource::Unit(name) | LogSource::Container { name, .. },
                ..
            }) if !is_plain_name(name) => Err(Refusal::new(
                400,
                "the unit or container name is invalid",
                "pass a name from `kindling node services` or `kindling node containers`",
            )),
            Self::Start(_, OperationRequest { operation: Operation::Restart { service, .. }, .. })
                if !SERVICES.contains(&service.as_str()) =>
            {
                Err(Refusal::new(
                    400,
                    "this service cannot be restarted",
                    format!("choose one of {}", SERVICES.join(", ")),
                ))
            }
            Self::UploadUpdate { file, .. } if !is_plain_name(&file.replace(['+', '~'], "-")) => {
                Err(invalid("the name of the update's file is invalid"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the method, the path and the body.
    pub fn encode(&self) -> (&'static str, String, Vec<u8>) {
        fn body(value: &impl Serialize) -> Vec<u8> {
            serde_json::to_vec(value).expect("a request serializes to JSON")
        }
        match self {
            Self::Get(view) => ("GET", format!("/v1/{}", view.name()), Vec::new()),
            Self::Metrics => ("GET", "/metrics".into(), Vec::new()),
            Self::Logs(request) => ("POST", "/v1/logs".into(), body(request)),
            Self::Start(id, request) => ("PUT", format!("/v1/operations/{id}"), body(request)),
            Self::Progress(id) => ("GET", format!("/v1/operations/{id}"), Vec::new()),
            Self::Upload { id, file, offset, bytes } => {
                ("PUT", format!("/v1/uploads/{id}/{file}/{offset}"), bytes.clone())
            }
            Self::DiscardUpload(id) => ("DELETE", format!("/v1/uploads/{id}"), Vec::new()),
            Self::UploadUpdate { file, offset, bytes } => {
                ("PUT", format!("/v1/update/{file}/{offset}"), bytes.clone())
            }
            Self::DiscardUpdate => ("DELETE", "/v1/update".into(), Vec::new()),
            Self::SelectFiles(offer) => ("POST", "/v1/update/select".into(), body(offer)),
            Self::Download { snapshot, file } => ("POST", format!("/v1/downloads/{file}"), body(snapshot)),
            Self::FetchSnapshot => ("POST", "/v1/etcd/snapshot".into(), Vec::new()),
            Self::Probe(target) => ("POST", "/v1/probe".into(), body(target)),
            Self::Revoke(ids) => ("POST", "/v1/revocations".into(), body(ids)),
            Self::Compare(request) => ("POST", "/v1/config/compare".into(), body(request)),
            Self::Stage(staged) => ("PUT", "/v1/config/staged".into(), body(staged)),
            Self::Confirm(revision) => ("POST", "/v1/config/confirm".into(), body(revision)),
            Self::Wake => ("POST", "/v1/rollout/wake".into(), Vec::new()),
            Self::Cancel(id) => ("DELETE", format!("/v1/operations/{id}"), Vec::new()),
            Self::SetSource(url) => ("PUT", "/v1/rollout/source".into(), body(url)),
            Self::MergeLedger(ledger) => ("POST", "/v1/ledger".into(), body(ledger)),
        }
    }

    pub fn is_allowed_for(&self, role: Access) -> bool {
        role >= self.required_access() || (role == Access::Backup && self.is_part_of_a_backup())
    }

    /// A snapshot's plain encryption keys would disclose its Secrets. Its sealed keys need the secrets file.
    fn is_part_of_a_backup(&self) -> bool {
        match self {
            Self::Download { file, .. } => *file != SNAPSHOT_KEYS,
            _ => matches!(self, Self::FetchSnapshot | Self::Get(View::Snapshots)),
        }
    }

    /// Returns the lowest role that may make this call, other than [`Access::Backup`].
    pub fn required_access(&self) -> Access {
        match self {
            // With passwords or keys in the request, the result would show whether they are right.
            Self::Compare(request) if request.scope.without_secrets && request.config.keys.is_none() => {
                Access::Viewer
            }
            Self::Revoke(_) | Self::MergeLedger(_) => Access::Owner,
            Self::Get(View::Config | View::Operations | View::Update)
            | Self::Cancel(_)
            | Self::SetSource(_)
            | Self::Logs(_)
            | Self::Start(..)
            | Self::Progress(_)
            | Self::Upload { .. }
            | Self::Download { .. }
            | Self::FetchSnapshot
            | Self::Probe(_)
            | Self::Compare(_)
            | Self::Stage(_)
            | Self::Confirm(_)
            | Self::Wake
            | Self::UploadUpdate { .. }
            | Self::DiscardUpdate
            | Self::SelectFiles(_)
            | Self::DiscardUpload(_) => Access::Admin,
            Self::Get(_) | Self::Metrics => Access::Viewer,
        }
    }

    /// Describes a change, a download or a probe for the audit log. Returns `None` for any other call.
    pub fn change(&self) -> Option<String> {
        match self {
            Self::Get(_)
            | Self::Metrics
            | Self::Logs(_)
            | Self::Progress(_)
            | Self::Compare(_)
            | Self::SelectFiles(_)
            | Self::Wake => None,
            Self::Stage(staged) => {
                let keys = Vec::from_iter(staged.approved.iter().map(|change| &change.key));
                Some(format!("staging of configuration {:?}, which changes {keys:?}", staged.revision))
            }
            Self::Confirm(revision) => Some(format!("confirmation of configuration {revision:?}")),
            Self::Start(id, request) => Some(format!("operation {id}: {}", serde_json::json!(request))),
            Self::Upload { id, file, offset, bytes } => {
                Some(format!("upload {id}: {} bytes of {file} at offset {offset}", bytes.len()))
            }
            Self::Download { snapshot, file } => {
                Some(format!("download of {file} from snapshot {snapshot:?}"))
            }
            Self::FetchSnapshot => Some("download of a new snapshot".into()),
            Self::Probe(target) => Some(format!("a probe of {target}")),
            // An update has hundreds of parts.
            Self::UploadUpdate { file, offset, .. } => {
                (*offset == 0).then(|| format!("upload of the update's file {file}"))
            }
            Self::DiscardUpdate => Some("removal of the uploaded update".into()),
            Self::Cancel(id) => Some(format!("cancellation of operation {id}")),
            Self::SetSource(_) => Some("storage of the update server's password".into()),
            Self::MergeLedger(_) => Some("an exchange of the ledger".into()),
            Self::DiscardUpload(id) => Some(format!("removal of upload {id}")),
            Self::Revoke(ids) => Some(format!("revocation of the credentials {}", serde_json::json!(ids))),
        }
    }
}

/// Whether a name cannot be mistaken for an option, a path or a pattern.
fn is_plain_name(name: &str) -> bool {
    name.len() <= 255
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.@:".contains(&b))
}

fn json<T: DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    json_within(body, MAX_REQUEST_BYTES)
}

fn json_within<T: DeserializeOwned>(body: &[u8], max_bytes: usize) -> Result<T, Refusal> {
    if body.len() > max_bytes {
        return Err(Refusal::new(
            413,
            format!("the request is larger than {} KiB", max_bytes >> 10),
            "send a smaller request",
        ));
    }
    serde_json::from_slice(body).map_err(invalid)
}

fn invalid(why: impl ToString) -> Refusal {
    Refusal::new(400, format!("invalid request: {}", shown(&why.to_string())), VERSION_REMEDY)
}
