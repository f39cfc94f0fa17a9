//! Files from any server, each known by its digest before.

use std::fs::{DirBuilder, File};
use std::io::{self, Read, Write};
use std::path::Path;
use std::time::Duration;

use aws_lc_rs::digest::{Context, SHA256};
use reqwest::blocking::{Client, Response};

use crate::error::StepError;
use crate::kube::root_cause;
use crate::{atomic, route};
use model::digest::hex;
use model::text::hidden::shown;
use model::text::url::without_credentials;

/// The start of a URL for [`download`] whose remainder is the path of a local file.
pub const FILE_SCHEME: &str = "file://";
/// The most that one file takes.
const TIMEOUT: Duration = Duration::from_secs(3600);
const CHUNK: usize = 1 << 20;
/// The most bytes that wait for the disk: whoever else syncs a file, etcd above all, waits for them too.
const UNSYNCED: u64 = 16 << 20;

/// Writes what the URL leads to into a new file. The file comes to be only with this SHA-256, in hexadecimal, so the server's certificate
/// needs not be trusted. No more than `room` bytes are written, however many the server sends.
pub fn download(url: &str, digest: &str, to: &Path, room: u64) -> Result<(), StepError> {
    let failed = |error: &dyn std::fmt::Display| {
        StepError::transient(
            format!("cannot download {}: {}", without_credentials(url), shown(&error.to_string())),
            "check that the server is reachable from this node",
        )
    };
    let mut answer: Box<dyn Read> = match url.strip_prefix(FILE_SCHEME) {
        Some(path) => {
            Box::new(File::open(path).map_err(|error| StepError::file("read", path.as_ref(), &error))?)
        }
        None => {
            let client = Client::builder()
                .no_proxy()
                .tls_danger_accept_invalid_certs(true)
                .connect_timeout(Duration::from_secs(10))
                .timeout(TIMEOUT)
                .build();
            let answer =
                client.and_then(|client| client.get(url).send()).and_then(Response::error_for_status);
            Box::new(answer.map_err(|error| failed(&root_cause(&error)))?)
        }
    };
    let unwritten = |error: &io::Error| StepError::file("write", to, error);
    DirBuilder::new().recursive(true).create(atomic::directory_of(to)).map_err(|error| unwritten(&error))?;
    let mut context = Context::new(&SHA256);
    let mut broken = None;
    let written = atomic::write_new_by(to, 0o644, |file| {
        let mut give_up = |error| {
            broken = Some(error);
            io::Error::from(io::ErrorKind::InvalidData)
        };
        let (mut chunk, mut bytes, mut synced) = (vec![0; CHUNK], 0, 0);
        loop {
            let read = answer.read(&mut chunk).map_err(|error| give_up(failed(&error)))?;
            if read == 0 {
                break;
            }
            bytes += read as u64;
            fits(url, bytes, room).map_err(&mut give_up)?;
            context.update(&chunk[..read]);
            file.write_all(&chunk[..read])?;
            if bytes - synced >= UNSYNCED {
                file.sync_data()?;
                synced = bytes;
            }
        }
        check(url, digest, &hex(context.finish().as_ref())).map_err(give_up)
    });
    match (written, broken) {
        (_, Some(error)) => Err(error),
        (written, None) => written.map_err(|error| unwritten(&error)),
    }
}

/// Reads a short text. The server must have a certificate that this machine trusts, unless `anybody` may have written the text: its
/// digest is known, or nothing is trusted to it.
pub fn read(url: &str, anybody: bool, timeout: Duration) -> Result<String, StepError> {
    let response = get(url, anybody, timeout).and_then(Response::error_for_status);
    let bytes = body(url, response)?;
    String::from_utf8(bytes).map_err(|error| unreadable(url, &error))
}

/// Like [`read`], for a binary file that may not exist. Object stores respond with HTTP 403 for a missing file.
pub fn read_optional(url: &str, anybody: bool, timeout: Duration) -> Result<Option<Vec<u8>>, StepError> {
    match get(url, anybody, timeout) {
        Ok(response) if [403, 404].contains(&response.status().as_u16()) => Ok(None),
        response => body(url, response.and_then(Response::error_for_status)).map(Some),
    }
}

fn get(url: &str, anybody: bool, timeout: Duration) -> reqwest::Result<Response> {
    let builder = route::to_server(Client::builder(), url);
    builder.tls_danger_accept_invalid_certs(anybody).timeout(timeout).build()?.get(url).send()
}

fn body(url: &str, response: reqwest::Result<Response>) -> Result<Vec<u8>, StepError> {
    let response = response.map_err(|error| {
        route::failure_of_route(url, &error).unwrap_or_else(|| unreadable(url, &root_cause(&error)))
    })?;
    let mut bytes = Vec::new();
    response.take(CHUNK as u64).read_to_end(&mut bytes).map_err(|error| unreadable(url, &error))?;
    Ok(bytes)
}

fn unreadable(url: &str, error: &dyn std::fmt::Display) -> StepError {
    StepError::transient(
        format!("cannot download {}: {}", without_credentials(url), shown(&error.to_string())),
        "check that this host can reach the server and trusts its TLS certificate",
    )
}

pub(crate) fn fits(url: &str, bytes: u64, room: u64) -> Result<(), StepError> {
    let url = without_credentials(url);
    if bytes <= room {
        return Ok(());
    }
    Err(StepError::permanent(
        format!(
            "not enough disk space to download {url}: the file is larger than the {} MiB available",
            room >> 20
        ),
        "give the node a larger disk, then reboot the node to grow /var; `kindling node disk NODE` shows the disk usage",
    ))
}

/// Fails if a file does not have the expected digest.
pub fn check(url: &str, expected: &str, found: &str) -> Result<(), StepError> {
    let url = without_credentials(url);
    if found == expected {
        return Ok(());
    }
    Err(StepError::permanent(
        format!(
            "checksum mismatch: {url} has changed since the upgrade started, or is damaged: its SHA-256 is {found}, expected {}",
            shown(expected)
        ),
        "on the host that has the `update` directory, run `sha256sum --check SHA256SUMS` in that directory. If a file fails that check, copy the file again and run `kindling rollout resume SOURCE`. Otherwise, run `kindling upgrade SOURCE`, which reads the current files",
    ))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_server_that_sends_too_much_does_not_fill_the_disk() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}/image", listener.local_addr().expect("its address"));
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept()?;
            let _request = stream.read(&mut [0; 4096])?;
            stream.write_all(b"HTTP/1.0 200 OK\r\n\r\n")?;
            io::copy(&mut io::repeat(0).take(64 << 20), &mut stream)
        });
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let folder = temporary.path().to_owned();
        let error = download(&url, "", &folder.join("image"), 2 << 20).expect_err("too much");
        assert!(error.cause.contains("larger than the 2 MiB") && !error.retry, "{error}");
        std::fs::remove_dir(folder).expect("nothing of it stays");
    }
}
