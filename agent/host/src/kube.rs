//! A small client for the Kubernetes API: only the cluster's CA is trusted, the address is given (no
//! resolver is asked), and every request has a deadline.

use std::io::{self, BufRead, BufReader, Read};
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::ControlFlow;
use std::time::Duration;

use flate2::read::MultiGzDecoder;
use reqwest::blocking::{Client, RequestBuilder, Response};
use reqwest::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE, DATE};
use serde_json::Value;
use time::format_description::well_known::Rfc2822;
use time::{Date, OffsetDateTime};

use crate::api::paths::VERSION;
use crate::route::{self, Failure, NoRoute, Target};
use model::pki::end_of;
use model::text::hidden::shown;

/// The maximum size of a response that is read into memory. A list is requested in pages that fit.
const MAX_RESPONSE_BYTES: u64 = 128 << 20;
const TOO_LARGE: &str = "the response is larger than";

pub use model::health::NOSPACE_REMEDY;

/// The identity of a client.
#[derive(Clone, Debug, PartialEq)]
pub enum Credentials {
    Anonymous,
    /// A bootstrap token.
    Bearer(model::role::types::Secret),
    /// A client certificate and its key in one PEM text.
    Certificate(model::role::types::Secret),
}

/// The method of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Get,
    Post,
    Put,
    /// A JSON merge patch (RFC 7396).
    Patch,
    Delete,
}

/// A request with a body in JSON, or none.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub method: Method,
    pub path: &'a str,
    pub body: Option<&'a Value>,
}

impl<'a> Request<'a> {
    pub fn get(path: &'a str) -> Self {
        Self { method: Method::Get, path, body: None }
    }
}

/// One API server, or whatever answers in its place.
#[derive(Clone, Debug, PartialEq)]
pub struct Server {
    /// The CA's certificate, PEM.
    pub ca: String,
    /// Where to connect to.
    pub address: SocketAddr,
    /// The name that the server's certificate must hold; the address itself where `None`.
    pub name: Option<String>,
}

impl Server {
    pub fn at(ca: &str, ip: Ipv4Addr, port: u16) -> Self {
        Self { ca: ca.to_owned(), address: SocketAddr::from((ip, port)), name: None }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum KubeError {
    /// No server responds at the address (yet).
    #[error("{address} is not responding: {reason}")]
    Unreachable { address: Target, reason: String, timed_out: bool },
    /// A server responds, but not with a certificate of this cluster's CA.
    #[error("{address} does not belong to this cluster: {reason}")]
    Untrusted { address: Target, reason: String },
    /// The server's certificate has expired, or this host's clock is ahead. A client cannot tell which.
    #[error(
        "the certificate of {address} is not valid according to this host's clock: either it expired on {on}, or the clock is ahead"
    )]
    Ended { address: Target, on: Date },
    /// The server cannot be verified: its certificate is not valid yet at this machine's time, or the whole cluster's
    /// life is over by it.
    #[error("the certificate of {address} is not valid according to this host's clock: {reason}")]
    Clock { address: Target, reason: String },
    #[error("{address} returned HTTP {status} for {path}: {message}")]
    Status { address: Target, status: u16, path: String, message: String },
    /// The response is not JSON, or lacks a required field.
    #[error("unexpected response from {path}: {reason}")]
    Answer { path: String, reason: String },
    /// The workstation's proxy or local cluster has failed.
    #[error(transparent)]
    NoRoute(NoRoute),
    #[error("{0}")]
    Client(String),
}

impl KubeError {
    pub fn status(&self) -> Option<u16> {
        match self {
            Self::Status { status, .. } => Some(*status),
            _ => None,
        }
    }

    pub fn is_not_found(&self) -> bool {
        self.status() == Some(404)
    }

    /// Whether the object already exists, or a precondition such as its `resourceVersion` or UID does not match.
    pub fn is_conflict(&self) -> bool {
        self.status() == Some(409)
    }

    /// Whether the server rejected the credentials (HTTP 401) or denied access (HTTP 403).
    pub fn is_denied(&self) -> bool {
        matches!(self.status(), Some(401 | 403))
    }

    pub fn too_large(path: &str) -> Self {
        Self::Answer {
            path: path.to_owned(),
            reason: format!("{TOO_LARGE} {} MiB", MAX_RESPONSE_BYTES >> 20),
        }
    }

    pub fn is_too_large(&self) -> bool {
        matches!(self, Self::Answer { reason, .. } if reason.starts_with(TOO_LARGE))
    }

    /// Whether etcd has rejected a write because of its quota.
    pub fn is_etcd_full(&self) -> bool {
        matches!(self, Self::Status { message, .. } if message.contains("database space exceeded"))
    }

    /// The remedy for a certificate or clock error, or for a full etcd; `None` if the remedy depends on the request.
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Untrusted { .. } => Some(
                "boot all nodes with seeds from the same `kindling render`, or choose a different endpoint. After a key rotation, use the new files",
            ),
            Self::Ended { .. } => Some(
                "compare the clocks with `kindling node status`. If they are correct, run `kindling node restart kindling NODE` for the server's node, or reboot it, to renew its certificates",
            ),
            Self::Clock { .. } => Some(
                "set NTP servers in [network] ntp, or give the VMs the hypervisor's clock in UTC; to check for clock skew, run `kindling node status`",
            ),
            Self::NoRoute(error) => Some(error.remedy),
            _ if self.is_etcd_full() => Some(NOSPACE_REMEDY),
            _ => None,
        }
    }

    /// Whether the request cost no server any work: the connection was refused, or taken and closed by a load balancer
    /// that has no server. A server that answers too slowly had work.
    pub fn reached_nobody(&self) -> bool {
        matches!(self, Self::Unreachable { timed_out: false, .. })
    }
}

#[derive(Clone)]
pub struct Kube {
    client: Client,
    /// The deadline of a request that has none of its own.
    timeout: Duration,
    target: Target,
    /// The host and the port in each request's URL.
    authority: String,
    ca: String,
    bearer: Option<model::role::types::Secret>,
}

impl Kube {
    /// `timeout` bounds each request as a whole; the connection alone has half of it.
    pub fn new(server: Server, credentials: Credentials, timeout: Duration) -> Result<Self, KubeError> {
        Self::at(server.address.into(), server.name.as_deref(), &server.ca, credentials, timeout)
    }

    /// Like [`Self::new`], for a target that may be a host name which only a proxy can resolve.
    pub fn at(
        target: Target,
        name: Option<&str>,
        ca: &str,
        credentials: Credentials,
        timeout: Duration,
    ) -> Result<Self, KubeError> {
        let broken = |error: reqwest::Error| KubeError::Client(root_cause(&error));
        let routed = target.clone();
        let mut builder = route::to_cluster(Client::builder(), move |_| Some(routed.clone()))
            .tls_certs_only(reqwest::Certificate::from_pem_bundle(ca.as_bytes()).map_err(broken)?)
            // A kubelet's proxied response could otherwise send this client, with its credentials, to any address.
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(timeout / 2)
            .timeout(timeout)
            .user_agent(concat!("kindling/", env!("CARGO_PKG_VERSION")));
        if let (Some(name), Target::Address(address)) = (name, &target) {
            builder = builder.resolve(name, *address);
        }
        let authority = name.map_or_else(|| target.to_string(), |name| format!("{name}:{}", target.port()));
        let mut bearer = None;
        match credentials {
            Credentials::Anonymous => {}
            Credentials::Bearer(token) => bearer = Some(token),
            Credentials::Certificate(pem) => {
                // reqwest's own error may quote the PEM, so it is not passed on
                let identity = reqwest::Identity::from_pem(pem.expose().as_bytes()).map_err(|_| {
                    KubeError::Client("cannot parse the client certificate or its key".into())
                })?;
                builder = builder.identity(identity);
            }
        }
        Ok(Self {
            client: builder.build().map_err(broken)?,
            timeout,
            target,
            authority,
            ca: ca.to_owned(),
            bearer,
        })
    }

    /// The same client with another deadline for its requests; that of a connection stays.
    pub fn within(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    fn url(&self, path: &str) -> String {
        format!("https://{}{path}", self.authority)
    }

    pub fn get(&self, path: &str) -> Result<String, KubeError> {
        self.send(&Request::get(path))
    }

    /// The server's clock, to the second, as each of its answers has it (RFC 9110, section 6.6.1).
    pub fn clock(&self) -> Result<OffsetDateTime, KubeError> {
        let answer = self.client.get(self.url(VERSION)).send().map_err(|error| self.classify(&error))?;
        let date = answer.headers().get(DATE).and_then(|date| date.to_str().ok());
        date.and_then(|text| OffsetDateTime::parse(text, &Rfc2822).ok()).ok_or_else(|| KubeError::Answer {
            path: VERSION.to_owned(),
            reason: "no valid Date header".to_owned(),
        })
    }

    /// The body of a 2xx answer.
    pub fn send(&self, what: &Request<'_>) -> Result<String, KubeError> {
        // The API server compresses only large responses, such as a page of Nodes.
        let request = self.build(what, self.timeout).header(ACCEPT_ENCODING, "gzip");
        self.body(what.path, self.execute(what.path, request)?)
    }

    /// Sends a watch request, and calls `on_event` with each event until it returns `Break` or the server ends the watch.
    pub fn watch(
        &self,
        path: &str,
        timeout: Duration,
        on_event: &mut dyn FnMut(&str) -> ControlFlow<()>,
    ) -> Result<(), KubeError> {
        let response = self.stream(&Request::get(path), timeout)?.take(MAX_RESPONSE_BYTES);
        for line in BufReader::new(response).lines() {
            if on_event(&line.map_err(|error| self.interrupted(&error))?).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn body(&self, path: &str, response: Response) -> Result<String, KubeError> {
        let mut bytes = Vec::new();
        let is_compressed = response.headers().get(CONTENT_ENCODING).is_some_and(|name| name == "gzip");
        let reader: Box<dyn Read> =
            if is_compressed { Box::new(MultiGzDecoder::new(response)) } else { Box::new(response) };
        reader
            .take(MAX_RESPONSE_BYTES + 1)
            .read_to_end(&mut bytes)
            .map_err(|error| self.interrupted(&error))?;
        if bytes.len() as u64 > MAX_RESPONSE_BYTES {
            return Err(KubeError::too_large(path));
        }
        Ok(String::from_utf8(bytes).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into()))
    }

    /// Converts an error that occurred while a response body was being read.
    fn interrupted(&self, error: &io::Error) -> KubeError {
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(inner) => self.classify(inner),
            None => self.unreachable(shown(&error.to_string()), error.kind() == io::ErrorKind::TimedOut),
        }
    }

    fn unreachable(&self, reason: String, timed_out: bool) -> KubeError {
        match route::diagnose(&self.target, reason) {
            Failure::Target(reason) => {
                KubeError::Unreachable { address: self.target.clone(), reason, timed_out }
            }
            Failure::Route(error) => KubeError::NoRoute(error),
        }
    }

    /// The body of a 2xx answer, read as it comes; `timeout` bounds all of it.
    pub fn stream(
        &self,
        what: &Request<'_>,
        timeout: Duration,
    ) -> Result<impl Read + Send + use<>, KubeError> {
        self.execute(what.path, self.build(what, timeout))
    }

    fn build(&self, what: &Request<'_>, timeout: Duration) -> RequestBuilder {
        let url = self.url(what.path);
        log::debug!("{:?} {url}", what.method);
        let mut request = match what.method {
            Method::Get => self.client.get(url),
            Method::Post => self.client.post(url),
            Method::Put => self.client.put(url),
            Method::Patch => self.client.patch(url).header(CONTENT_TYPE, "application/merge-patch+json"),
            Method::Delete => self.client.delete(url),
        };
        request = request.timeout(timeout);
        if let Some(token) = &self.bearer {
            request = request.bearer_auth(token.expose());
        }
        if let Some(body) = what.body {
            request = request.json(body);
        }
        request
    }

    /// Sends the request for `path`. Fails unless the response has a 2xx status.
    fn execute(&self, path: &str, request: RequestBuilder) -> Result<Response, KubeError> {
        let response = request.send().map_err(|error| self.classify(&error))?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let body = self.body(path, response)?;
        let message = serde_json::from_str(&body)
            .map_or_else(|_| status.canonical_reason().unwrap_or("").to_owned(), Refusal::words);
        Err(KubeError::Status {
            address: self.target.clone(),
            status: status.as_u16(),
            path: path.to_owned(),
            message: shown(&message),
        })
    }

    fn classify(&self, error: &reqwest::Error) -> KubeError {
        let reason = shown(&root_cause(error));
        let address = self.target.clone();
        let Some(why) = refused_certificate(error) else {
            return self.unreachable(reason, error.is_timeout());
        };
        match ended(why, &self.ca) {
            Some(end) => KubeError::Ended { address, on: end.date() },
            None if is_of_another_time(why) => KubeError::Clock { address, reason },
            None => KubeError::Untrusted { address, reason },
        }
    }
}

/// A Status of the API, or an error of etcd's gateway.
#[derive(serde::Deserialize)]
struct Refusal {
    message: String,
    /// An object in the API, a list in etcd.
    #[serde(default)]
    details: serde_json::Value,
}

impl Refusal {
    /// The message, and the causes that it leaves out: only they name the budget that forbids an eviction.
    fn words(self) -> String {
        let causes = self.details["causes"].as_array().into_iter().flatten();
        let more =
            causes.filter_map(|cause| cause["message"].as_str()).filter(|it| !self.message.contains(it));
        [self.message.as_str()].into_iter().chain(more).collect::<Vec<_>>().join(" ")
    }
}

/// Why the server's certificate was refused, if it was.
pub fn refused_certificate(error: &reqwest::Error) -> Option<&rustls::CertificateError> {
    match tls_error(error)? {
        rustls::Error::InvalidCertificate(why) => Some(why),
        _ => None,
    }
}

pub fn tls_error(error: &reqwest::Error) -> Option<&rustls::Error> {
    let mut next = std::error::Error::source(error);
    while let Some(error) = next {
        if let Some(error) = error.downcast_ref() {
            return Some(error);
        }
        // An io::Error, which may stand in another one, names not what it wraps as its source, but that one's.
        next = match error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref) {
            Some(wrapped) => Some(wrapped),
            None => error.source(),
        };
    }
    None
}

/// The time at which a refused certificate ended; `None` where it was refused for another reason, or where even its CA has
/// ended by this machine's clock, which is then more likely wrong.
pub fn ended(why: &rustls::CertificateError, ca: &str) -> Option<OffsetDateTime> {
    let rustls::CertificateError::ExpiredContext { time, not_after } = why else { return None };
    let date = |seconds: u64| OffsetDateTime::from_unix_timestamp(i64::try_from(seconds).ok()?).ok();
    let (now, end) = (date(time.as_secs())?, date(not_after.as_secs())?);
    end_of(ca).is_none_or(|ca| now < ca).then_some(end)
}

fn is_of_another_time(why: &rustls::CertificateError) -> bool {
    use rustls::CertificateError as Why;
    matches!(
        why,
        Why::Expired | Why::ExpiredContext { .. } | Why::NotValidYet | Why::NotValidYetContext { .. }
    )
}

/// Returns the innermost cause of a failed request. The outer ones only name the layers of the HTTP library.
pub fn root_cause(error: &reqwest::Error) -> String {
    match std::iter::successors(std::error::Error::source(error), |it| (*it).source()).last() {
        _ if error.is_timeout() => "timed out".into(),
        Some(cause) => without_os_code(cause),
        None => {
            error.status().map_or_else(|| "the request is invalid".into(), |status| format!("HTTP {status}"))
        }
    }
}

/// Formats an error without a suffix such as ` (os error 111)`.
pub fn without_os_code(error: impl ToString) -> String {
    let text = error.to_string();
    text.split_once(" (os error ").map_or(text.as_str(), |(cause, _)| cause).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_has_each_of_its_causes_once() {
        let words = |body: &str| serde_json::from_str(body).map(Refusal::words).expect("a refusal");
        let budget = r#"{"message":"Cannot evict pod.","details":{"causes":[{"message":"The disruption budget db needs 1"}]}}"#;
        assert_eq!(words(budget), "Cannot evict pod. The disruption budget db needs 1");
        let invalid = r#"{"message":"a is invalid: too long","details":{"causes":[{"message":"too long"}]}}"#;
        assert_eq!(words(invalid), "a is invalid: too long");
        assert_eq!(words(r#"{"message":"etcdserver: no leader","details":[]}"#), "etcdserver: no leader");
    }
}
