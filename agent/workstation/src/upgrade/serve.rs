//! Serves the files of an image to the nodes over HTTP.
//!
//! TLS is not needed, because the nodes verify each file's digest and the image contains no secrets.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use host::error::StepError;

const MAX_REQUEST_BYTES: u64 = 8 << 10;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Serves `files` from `folder` until this process exits, and returns the base URL.
///
/// The server listens on the local address that routes to `node`.
pub fn serve(folder: &Path, mut files: Vec<String>, node: IpAddr) -> Result<String, StepError> {
    let failed = |error: io::Error| {
        StepError::transient(
            format!("cannot serve {}: {error}", folder.display()),
            "publish the directory on a web server, and pass its URL",
        )
    };
    // Connecting a UDP socket sends no packet. It only makes the kernel choose the source address.
    let socket = UdpSocket::bind("0.0.0.0:0").map_err(failed)?;
    socket.connect((node, 9)).map_err(failed)?;
    let address = socket.local_addr().map_err(failed)?.ip();
    if address.is_loopback() {
        return Err(StepError::permanent(
            "the nodes cannot download the image from this workstation, which connects to the cluster through a forwarded port",
            "publish the directory on a web server that the nodes can reach, and pass its URL",
        ));
    }
    let listener = TcpListener::bind(SocketAddr::new(address, 0)).map_err(failed)?;
    let url = format!("http://{}", listener.local_addr().map_err(failed)?);
    files.push("SHA256SUMS".to_owned());
    let shared: Arc<(PathBuf, Vec<String>)> = Arc::new((folder.to_owned(), files));
    std::thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            let shared = Arc::clone(&shared);
            std::thread::spawn(move || {
                // Ignore errors: a node retries an interrupted download.
                let _ = answer(&connection, &shared.0, &shared.1);
            });
        }
    });
    Ok(url)
}

/// Handles one `GET /NAME HTTP/1.1` request. The connection is not reused.
fn answer(mut connection: &TcpStream, folder: &Path, files: &[String]) -> io::Result<()> {
    connection.set_read_timeout(Some(TIMEOUT))?;
    connection.set_write_timeout(Some(TIMEOUT))?;
    let mut lines = BufReader::new(connection.take(MAX_REQUEST_BYTES)).lines();
    let first = lines.next().transpose()?.unwrap_or_default();
    while lines.next().transpose()?.is_some_and(|line| !line.is_empty()) {}
    let name = first.strip_prefix("GET /").and_then(|rest| rest.split(' ').next()).unwrap_or_default();
    // Serve only listed names, to prevent path traversal.
    let Some(name) = files.iter().find(|file| *file == name) else {
        return connection
            .write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
    };
    let mut file = File::open(folder.join(name))?;
    let length = file.metadata()?.len();
    write!(connection, "HTTP/1.1 200 OK\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n")?;
    io::copy(&mut file, &mut connection).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;
    use host::download::{download, sha256};

    #[test]
    fn only_listed_files_are_served() {
        let folder = std::env::temp_dir().join(format!("kindling-serve-{}", std::process::id()));
        std::fs::create_dir_all(&folder).expect("a folder");
        let content = "x".repeat(3 << 20);
        std::fs::write(folder.join("a.raw"), &content).expect("write");
        std::fs::write(folder.join("other"), "secret").expect("write");
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let of = folder.clone();
        std::thread::spawn(move || {
            for connection in listener.incoming().flatten() {
                let _ = answer(&connection, &of, &["a.raw".to_owned()]);
            }
        });
        let to = folder.join("fetched/a.raw");
        download(&format!("{url}/a.raw"), &sha256(content.as_bytes()), &to, u64::MAX).expect("it is served");
        assert_eq!(std::fs::read_to_string(&to).expect("the file"), content);
        let error =
            download(&format!("{url}/other"), "", &folder.join("b"), u64::MAX).expect_err("it is in no list");
        assert!(error.cause.contains("404"), "{error}");
        let error =
            download(&format!("{url}/a.raw"), "0", &folder.join("b"), u64::MAX).expect_err("another digest");
        assert!(!error.retry && !folder.join("b").exists(), "{error}");
        std::fs::remove_dir_all(folder).expect("remove");
    }
}
