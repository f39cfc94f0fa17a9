//! Uploads files to an S3 bucket. `rusty_s3` signs the requests.

pub mod download;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use reqwest::Certificate;
use reqwest::blocking::Client;
use rusty_s3::actions::CreateMultipartUpload;
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};

use crate::error::StepError;
use crate::kube::root_cause;
use model::role::S3;
use model::text::hidden::shown;

/// The size of one part of a multipart upload, which is held in memory. S3 accepts up to 10,000 parts.
const PART_BYTES: u64 = 16 << 20;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);
const MAX_RESPONSE_BYTES: u64 = 64 << 10;
/// The delays before each retry of a failed request.
const RETRY_DELAYS_SECS: [u64; 4] = [1, 2, 4, 8];
const REMEDY: &str =
    "check the endpoint, bucket and access key in [snapshots.s3], and that the node's clock is correct";

struct Store {
    client: Client,
    bucket: Bucket,
    key: Credentials,
}

struct Response {
    etag: String,
    text: String,
}

/// A failed request, and whether sending it again may succeed.
struct Failure {
    error: StepError,
    is_temporary: bool,
}

/// Uploads the file `path` as the object `name`.
pub fn put(to: &S3, name: &str, path: &Path) -> Result<(), StepError> {
    let unreadable = |error: io::Error| StepError::file("read", path, &error);
    let file = File::open(path).map_err(unreadable)?;
    let size = file.metadata().map_err(unreadable)?.len();
    let next_part = || {
        let mut part = Vec::new();
        (&file).take(PART_BYTES).read_to_end(&mut part).map(|_| part).map_err(unreadable)
    };
    let store = Store::new(to)?;
    let (bucket, key) = (&store.bucket, Some(&store.key));
    if size <= PART_BYTES {
        return store.send(bucket.put_object(key, name), &next_part()?, "").map(drop);
    }
    let created =
        store.send(bucket.create_multipart_upload(key, name), &[], "</InitiateMultipartUploadResult>")?;
    let created = CreateMultipartUpload::parse_response(&created.text).map_err(|error| {
        StepError::transient(format!("cannot parse the S3 server's response: {error}"), REMEDY)
    })?;
    let id = created.upload_id();
    let upload = || {
        let mut etags = Vec::new();
        for (number, _) in (1u16..).zip(0..size.div_ceil(PART_BYTES)) {
            etags.push(store.send(bucket.upload_part(key, name, number, id), &next_part()?, "")?.etag);
        }
        let complete = || bucket.complete_multipart_upload(key, name, id, etags.iter().map(String::as_str));
        let parts = complete().body().map_err(|error| {
            StepError::transient(format!("cannot list the parts of the upload: {error}"), REMEDY)
        })?;
        // S3 sends the status 200 before it assembles the parts, so only the end of the body shows success.
        store.send(complete(), parts.as_bytes(), "</CompleteMultipartUploadResult>").map(drop)
    };
    upload().inspect_err(|_| {
        // S3 charges for the parts of an unfinished upload.
        let _ = store.send(bucket.abort_multipart_upload(key, name, id), &[], "");
    })
}

impl Store {
    fn new(to: &S3) -> Result<Self, StepError> {
        let wrong = |error: String| StepError::permanent(error, REMEDY);
        let url = to
            .endpoint
            .parse()
            .map_err(|error| wrong(format!("invalid S3 endpoint {}: {error}", to.endpoint)))?;
        let bucket = Bucket::new(url, UrlStyle::Path, to.bucket.clone(), to.region.clone());
        let own = to.ca.as_ref().map(|ca| Certificate::from_pem_bundle(ca.as_bytes())).transpose();
        let own = own.map_err(|error| wrong(format!("invalid CA certificate for the S3 server: {error}")))?;
        let mut client = crate::route::to_server(Client::builder().no_proxy(), &to.endpoint)
            .connect_timeout(Duration::from_secs(10))
            .timeout(REQUEST_TIMEOUT);
        if let Some(own) = own {
            client = client.tls_certs_only(own);
        }
        let secret =
            to.secret_key.as_ref().ok_or_else(|| wrong("the S3 access key has no secret key".into()))?;
        Ok(Self {
            client: client.build().map_err(|error| wrong(error.to_string()))?,
            bucket: bucket.map_err(|error| wrong(error.to_string()))?,
            key: Credentials::new(to.access_key.clone(), secret.expose().to_owned()),
        })
    }

    /// Sends a request, and retries it after a temporary failure. The response must contain `expected`.
    ///
    /// A body is sent with its MD5 checksum. The server verifies that checksum, and a bucket with Object Lock requires it.
    fn send<'a, A: S3Action<'a>>(
        &self,
        mut action: A,
        body: &[u8],
        expected: &str,
    ) -> Result<Response, StepError> {
        let checksum = (!body.is_empty()).then(|| STANDARD.encode(Md5::digest(body)));
        if let Some(checksum) = &checksum {
            action.headers_mut().insert("content-md5", checksum.clone());
        }
        let mut delays = RETRY_DELAYS_SECS.into_iter();
        loop {
            let method = A::METHOD.to_str().parse().expect("S3 actions use valid HTTP methods");
            let mut request = self.client.request(method, action.sign(REQUEST_TIMEOUT)).body(body.to_vec());
            if let Some(checksum) = &checksum {
                request = request.header("content-md5", checksum);
            }
            let failure = match read_response(request.send(), expected) {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            let Some(seconds) = delays.next().filter(|_| failure.is_temporary) else {
                return Err(failure.error);
            };
            log::warn!("{}; retrying in {seconds} s", failure.error.cause);
            std::thread::sleep(Duration::from_secs(seconds));
        }
    }
}

/// Errors omit the URL, because it contains the request's signature.
fn read_response(
    sent: reqwest::Result<reqwest::blocking::Response>,
    expected: &str,
) -> Result<Response, Failure> {
    let temporary =
        |cause: String| Failure { error: StepError::transient(cause, REMEDY), is_temporary: true };
    let response =
        sent.map_err(|error| temporary(format!("the S3 server is not responding: {}", root_cause(&error))))?;
    let status = response.status();
    let etag = response.headers().get("etag").and_then(|it| it.to_str().ok()).unwrap_or_default().to_owned();
    let mut bytes = Vec::new();
    let is_complete = response.take(MAX_RESPONSE_BYTES).read_to_end(&mut bytes).is_ok();
    let text = String::from_utf8_lossy(&bytes).into_owned();
    if !status.is_success() || text.contains("<Error>") {
        // S3 reports both a stalled upload and a body that was damaged in transit with the status 400.
        let is_temporary = !status.is_client_error()
            || [408, 429].contains(&status.as_u16())
            || ["RequestTimeout", "BadDigest"].iter().any(|code| text.contains(code));
        return Err(Failure { error: refused(status.as_str(), &text), is_temporary });
    }
    if !is_complete || !text.contains(expected) {
        return Err(temporary("the S3 server's response was cut off".into()));
    }
    Ok(Response { etag, text })
}

/// Builds the error from S3's XML response: `<Code>AccessDenied</Code><Message>...</Message>`.
fn refused(status: &str, answer: &str) -> StepError {
    let between = |name: &str| {
        let (_, rest) = answer.split_once(&format!("<{name}>"))?;
        Some(rest.split_once("</")?.0)
    };
    let said = [between("Code"), between("Message")].into_iter().flatten().collect::<Vec<_>>().join(": ");
    StepError::transient(format!("the S3 server returned HTTP {status} {}", shown(&said)), REMEDY)
}

#[cfg(test)]
mod tests;
