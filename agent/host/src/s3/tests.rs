//! Tests uploads against a loopback server that fails in scripted ways.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::mpsc;

use super::*;
use model::role::types::Secret;

const CREATED: &str = r#"<InitiateMultipartUploadResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><UploadId>1</UploadId></InitiateMultipartUploadResult>"#;
const COMPLETED: &str = "<CompleteMultipartUploadResult></CompleteMultipartUploadResult>";

/// Uploads `size` bytes to a server that sends `responses` in order. Returns the result and each request's method.
fn upload(size: u64, responses: &[(u16, &'static str)]) -> (Result<(), StepError>, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let ((methods, seen), responses) = (mpsc::channel(), responses.to_vec());
    std::thread::spawn(move || {
        for ((status, text), stream) in responses.into_iter().zip(listener.incoming()) {
            let mut stream = BufReader::new(stream.unwrap());
            let head: Vec<String> =
                (&mut stream).lines().map(Result::unwrap).take_while(|it| !it.is_empty()).collect();
            let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name));
            let mut body = vec![0; header("content-length: ").map_or(0, |it| it.parse().unwrap())];
            stream.read_exact(&mut body).unwrap();
            // A bucket with Object Lock rejects an upload without a checksum.
            let has_checksum = header("content-md5: ") == Some(&STANDARD.encode(Md5::digest(&body)));
            let status = if body.is_empty() || has_checksum { status } else { 400 };
            methods.send(head[0].split(' ').next().unwrap().to_owned()).unwrap();
            write!(stream.get_mut(), "HTTP/1.1 {status} X\r\nConnection: close\r\nETag: a\r\n\r\n{text}")
                .unwrap();
        }
    });
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let path = temporary.path().join("file");
    File::create(&path).unwrap().set_len(size).unwrap();
    let to = S3 {
        endpoint: format!("http://{address}"),
        bucket: "a".into(),
        region: "b".into(),
        ca: None,
        access_key: "c".into(),
        secret_key: Some(Secret::new("d")),
    };
    let result = put(&to, "etcd.db", &path);
    (result, seen.try_iter().collect::<Vec<_>>().join(" "))
}

#[test]
fn failed_part_is_sent_again_with_its_checksum() {
    let (result, requests) =
        upload(PART_BYTES + 1, &[(200, CREATED), (200, ""), (503, ""), (200, ""), (200, COMPLETED)]);
    assert!(result.is_ok(), "{result:?}");
    assert_eq!(requests, "POST PUT PUT PUT POST");
}

#[test]
fn cut_off_completion_is_not_a_success() {
    let responses = [
        (200, CREATED),
        (200, ""),
        (200, ""),
        (200, "<?xml?>  "),
        (404, "<Code>NoSuchUpload</Code>"),
        (204, ""),
    ];
    let (result, requests) = upload(PART_BYTES + 1, &responses);
    assert!(result.unwrap_err().cause.contains("NoSuchUpload"));
    assert_eq!(requests, "POST PUT PUT POST POST DELETE");
}

#[test]
fn denied_upload_is_not_retried() {
    let (result, requests) = upload(1, &[(403, "<Error><Code>AccessDenied</Code></Error>"), (200, "")]);
    assert!(result.unwrap_err().cause.ends_with("HTTP 403 AccessDenied"));
    assert_eq!(requests, "PUT");
}
