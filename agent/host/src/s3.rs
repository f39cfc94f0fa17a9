//! Files in a bucket of S3, or of a server that speaks its protocol. `rusty_s3` signs the requests.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;
use std::time::Duration;

use reqwest::Certificate;
use reqwest::blocking::{Body, Client, RequestBuilder, Response};
use rusty_s3::actions::CreateMultipartUpload;
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};

use crate::error::StepError;
use crate::kube::chain;
use model::role::S3;
use model::text::hidden::shown;

/// The bytes of a request. S3 takes 10 000 parts of a file.
const PART: u64 = 32 << 20;
/// The time for one request.
const TIMEOUT: Duration = Duration::from_secs(600);
/// The most of an answer that is read.
const ANSWER: u64 = 64 << 10;

/// A bucket with the key to it.
struct Store {
    client: Client,
    bucket: Bucket,
    key: Credentials,
}

/// Copies a file into the bucket, under this name.
pub fn put(to: &S3, name: &str, file: &Path) -> Result<(), StepError> {
    let unread = |error: &std::io::Error| StepError::file("read", file, error);
    let size = file.metadata().map_err(|error| unread(&error))?.len();
    let part = |from: u64| -> Result<Body, StepError> {
        let mut file = File::open(file).map_err(|error| unread(&error))?;
        file.seek(SeekFrom::Start(from)).map_err(|error| unread(&error))?;
        let length = PART.min(size - from);
        Ok(Body::sized(file.take(length), length))
    };
    let store = Store::new(to)?;
    let (bucket, key) = (&store.bucket, Some(&store.key));
    if size <= PART {
        return store.send(&bucket.put_object(key, name), |r| Ok(r.body(part(0)?))).map(|_| ());
    }
    let begun = store.send(&bucket.create_multipart_upload(key, name), Ok)?;
    let begun = CreateMultipartUpload::parse_response(&text(begun)).map_err(|error| {
        StepError::transient(format!("cannot parse the S3 server's response: {error}"), REMEDY)
    })?;
    let id = begun.upload_id();
    let copied = (1u16..).zip((0..size).step_by(PART as usize)).map(|(number, from)| {
        let answer = store.send(&bucket.upload_part(key, name, number, id), |r| Ok(r.body(part(from)?)))?;
        let tag = answer.headers().get("etag").and_then(|tag| tag.to_str().ok()).unwrap_or_default();
        Ok(tag.to_owned())
    });
    let done = copied.collect::<Result<Vec<String>, StepError>>().and_then(|tags| {
        let whole = bucket.complete_multipart_upload(key, name, id, tags.iter().map(String::as_str));
        let url = whole.sign(TIMEOUT);
        // S3 answers 200 while it puts the parts together, and may then say that it could not.
        let answer = text(sent(store.client.post(url).body(whole.body()))?);
        if answer.contains("<Error>") { Err(refused("200", &answer)) } else { Ok(()) }
    });
    if done.is_err() {
        // Parts of it would be kept, and paid for.
        let _ = store.send(&bucket.abort_multipart_upload(key, name, id), Ok);
    }
    done
}

const REMEDY: &str =
    "check the endpoint, bucket and access key in [snapshots.s3], and that the node's clock is correct";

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
        let mut client =
            Client::builder().no_proxy().connect_timeout(Duration::from_secs(10)).timeout(TIMEOUT);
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

    fn send<'a, A: S3Action<'a>>(
        &self,
        action: &A,
        fill: impl FnOnce(RequestBuilder) -> Result<RequestBuilder, StepError>,
    ) -> Result<Response, StepError> {
        let method = A::METHOD.to_str().parse().expect("S3 actions use valid HTTP methods");
        sent(fill(self.client.request(method, action.sign(TIMEOUT)))?)
    }
}

/// Errors leave the URL out, as it has the signature.
fn sent(request: RequestBuilder) -> Result<Response, StepError> {
    let answer = request.send().map_err(|error| {
        StepError::transient(
            format!("the S3 server is not responding: {}", chain(&error.without_url())),
            REMEDY,
        )
    })?;
    let status = answer.status();
    if status.is_success() { Ok(answer) } else { Err(refused(status.as_str(), &text(answer))) }
}

fn text(answer: Response) -> String {
    let mut text = Vec::new();
    // What came is shown, or is not what was asked for.
    let _ = answer.take(ANSWER).read_to_end(&mut text);
    String::from_utf8_lossy(&text).into_owned()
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
