//! Authenticates, authorizes, limits and audits each request to the node API.

mod pools;

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::net::TcpListener;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde::Serialize;

use host::error::StepError;
use host::server::{self, Body, Options, Privileges, Request, Response, Sink, StatusCode, tls};
use model::node_api::call::{Call, LogEvent};
use model::node_api::config::Config;
use model::node_api::operator::{Access, Operator};
use model::node_api::{Id, MAX_REQUEST_BYTES, MAX_UPLOAD_PART_BYTES, Refusal};
use model::pki::Pair;
use pools::{Pool, Running};

pub use pools::MAX_REQUESTS_PER_POOL;

/// The journal message ID of the audit records.
const AUDIT_MESSAGE_ID: &str = "7f0c5d1be2a94c6f8a3d41b6c9e07a52";
/// The time limit of a request, and the idle timeout of a log stream.
const TIMEOUT: Duration = Duration::from_secs(60);
const FILE_PART_BYTES: u64 = 64 << 10;
const MAX_CONNECTIONS: usize = 64;

/// Sends one event of a log stream. Fails if the client is gone or its credential was revoked.
pub type EventSink<'a> = &'a dyn Fn(LogEvent) -> io::Result<()>;

pub type LogProducer = Box<dyn FnOnce(EventSink<'_>) -> io::Result<()>>;

pub enum Reply {
    Json(serde_json::Value),
    Metrics(String),
    File(Box<dyn Read + Send>),
    Logs(LogProducer),
}

/// Serves the calls that the gate has admitted.
pub trait Backend: Send + Sync + 'static {
    /// For [`Call::Revoke`], `config` already lists the credentials, and the backend must save it.
    fn serve(&self, call: Call, operator: &Operator, config: &Config) -> Result<Reply, StepError>;

    /// Returns the revocations that the node has learned in other ways than by [`Call::Revoke`].
    fn revoked(&self) -> BTreeSet<Id> {
        BTreeSet::new()
    }
}

struct Gate {
    config: Mutex<Config>,
    /// Held while a revocation is saved, so that an older list never overwrites a newer one.
    revoking: Mutex<()>,
    running: Mutex<Running>,
    backend: Box<dyn Backend>,
}

/// Serves the API on `listener` from background threads until the process exits.
pub fn start(listener: TcpListener, config: Config, backend: impl Backend) -> io::Result<()> {
    let pair = Pair { certificate: config.certificate.clone(), key: config.key.clone() };
    let tls = Arc::new(tls::config_for(&pair, Some(&config.client_cas())).map_err(io::Error::other)?);
    let gate = Arc::new(Gate {
        config: Mutex::new(config),
        revoking: Mutex::default(),
        running: Mutex::default(),
        backend: Box::new(backend),
    });
    let filter = Arc::clone(&gate);
    // A viewer's comparison contains the cluster's files and manifests.
    let privileges = move |certificate: &[u8]| {
        let operator = Operator::of_certificate(certificate)?;
        (operator.role >= Access::Viewer && filter.check_not_revoked(&operator).is_ok()).then_some(
            Privileges { is_peer: operator.role >= Access::Admin, max_body_bytes: MAX_UPLOAD_PART_BYTES },
        )
    };
    let options = Options {
        name: "node-api",
        timeout: TIMEOUT,
        max_body_bytes: MAX_REQUEST_BYTES,
        privileged: Some(Box::new(privileges)),
        max_connections: MAX_CONNECTIONS,
        peers: BTreeSet::new(),
        tls: Some(Box::new(move || Ok(Arc::clone(&tls)))),
    };
    server::start(listener, options, move |request| {
        Ok(gate.handle(request).unwrap_or_else(|Refusal { status, problem }| Response {
            status: StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
            ..json(&problem)
        }))
    })
}

impl Gate {
    fn handle(self: &Arc<Self>, request: Request) -> Result<Response, Refusal> {
        let operator =
            request.certificate.as_deref().and_then(Operator::of_certificate).ok_or_else(|| {
                Refusal::new(
                    401,
                    "the client certificate identifies no operator",
                    "create a credential with `kindling operator add`",
                )
            })?;
        let call = Call::parse(request.method.as_str(), &request.path, request.body)?;
        let learned = self.backend.revoked();
        lock(&self.config).revoked.extend(learned);
        let admitted = self.admit(&operator, &call);
        if let Some(change) = call.change() {
            let verdict = admitted
                .as_ref()
                .err()
                .map(|it| format!("; refused: {}", it.problem.cause))
                .unwrap_or_default();
            log::info!(
                MESSAGE_ID = AUDIT_MESSAGE_ID, KINDLING_OPERATOR = operator.name.as_str();
                "{operator} at {} requested {change}{verdict}", request.client.ip()
            );
        }
        let permit = admitted?;
        let _revoking = match &call {
            Call::Revoke(ids) => Some(self.revoke(ids)),
            _ => None,
        };
        let config = lock(&self.config).clone();
        let reply = self.backend.serve(call, &operator, &config);
        let reply = reply
            .map_err(|error| Refusal::new(if error.retry { 500 } else { 409 }, error.cause, error.remedy))?;
        let stream = |content_type, produce| Response {
            status: StatusCode::OK,
            content_type: Some(content_type),
            body: Body::Stream(produce),
        };
        Ok(match reply {
            Reply::Json(value) => json(&value),
            Reply::Metrics(text) => {
                Response { content_type: Some("text/plain; version=0.0.4"), ..Response::ok(text) }
            }
            Reply::File(file) => stream(
                "application/octet-stream",
                Box::new(move |send| permit.send_file(&operator, file, send)),
            ),
            Reply::Logs(produce) => stream(
                "application/x-ndjson",
                Box::new(move |send| permit.send_logs(&operator, produce, send)),
            ),
        })
    }

    fn revoke(&self, ids: &BTreeSet<Id>) -> MutexGuard<'_, ()> {
        lock(&self.config).revoked.extend(ids.iter().cloned());
        lock(&self.revoking)
    }

    fn check_not_revoked(&self, operator: &Operator) -> Result<(), Refusal> {
        if !lock(&self.config).revoked.contains(&operator.id) {
            return Ok(());
        }
        Err(Refusal::new(
            401,
            format!("the credential {} of {} has been revoked", operator.id, operator.name),
            "ask the owner of the secrets file for a new credential from `kindling operator add`",
        ))
    }

    fn admit(self: &Arc<Self>, operator: &Operator, call: &Call) -> Result<Permit, Refusal> {
        self.check_not_revoked(operator)?;
        if !call.is_allowed_for(operator.role) {
            return Err(Refusal::new(
                403,
                format!(
                    "{} has the role {}, but this call needs the role {}",
                    operator.name,
                    operator.role.name(),
                    call.required_access().name()
                ),
                "pass a credential with that role to --credential",
            ));
        }
        let pool = match call {
            Call::Logs(request) if request.follow => Pool::Followers,
            Call::Logs(_) => Pool::Logs,
            _ => Pool::Role(operator.role.max(Access::Viewer)),
        };
        let id = lock(&self.running).add(pool, Instant::now())?;
        Ok(Permit { gate: Arc::clone(self), id })
    }
}

/// Counts a request against its pool until it is dropped.
struct Permit {
    gate: Arc<Gate>,
    id: u64,
}

/// A revocation ends both kinds of stream.
impl Permit {
    fn send_file(self, operator: &Operator, mut file: impl Read, send: Sink<'_>) -> io::Result<()> {
        while self.gate.check_not_revoked(operator).is_ok() {
            let mut part = Vec::new();
            if file.by_ref().take(FILE_PART_BYTES).read_to_end(&mut part)? == 0 {
                return Ok(());
            }
            send(part)?;
        }
        Err(io::ErrorKind::PermissionDenied.into())
    }

    fn send_logs(self, operator: &Operator, produce: LogProducer, send: Sink<'_>) -> io::Result<()> {
        let check =
            || self.gate.check_not_revoked(operator).and_then(|()| lock(&self.gate.running).check(self.id));
        let result = produce(&|event| {
            if check().is_ok() {
                send(json_line(&event))
            } else {
                Err(io::ErrorKind::PermissionDenied.into())
            }
        });
        check().map_or_else(|refusal| send(json_line(&LogEvent::Failed(refusal.problem))), |()| result)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        lock(&self.gate.running).remove(self.id);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn json(value: &impl Serialize) -> Response {
    Response { content_type: Some("application/json"), ..Response::ok(json_line(value)) }
}

fn json_line(value: &impl Serialize) -> Vec<u8> {
    format!("{}\n", serde_json::json!(value)).into_bytes()
}
