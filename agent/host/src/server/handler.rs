//! Defines the handler interface, and runs handlers and file reads in threads, so that they may block.

use std::fs::File;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::sync::Arc;

use hyper::{Method, StatusCode};
use tokio::sync::{Semaphore, mpsc, oneshot};

/// The size of one read from a file.
const CHUNK_BYTES: u64 = 64 << 10;
/// The number of chunks that are read ahead of the client.
const READ_AHEAD_CHUNKS: usize = 2;

/// A complete request. It does not implement `Debug`, because the body may contain secrets.
pub struct Request {
    pub method: Method,
    /// The path without the query. It is neither percent-decoded nor normalized.
    pub path: String,
    pub body: Vec<u8>,
    pub client: SocketAddr,
    /// The client's verified certificate in DER format.
    pub certificate: Option<Vec<u8>>,
}

pub struct Response {
    pub status: StatusCode,
    pub content_type: Option<&'static str>,
    pub body: Body,
}

pub enum Body {
    Bytes(Vec<u8>),
    /// A newly opened regular file, which is streamed.
    File(File),
    /// A body of unknown length. If the function fails, the client sees a truncated response.
    Stream(Box<dyn FnOnce(Sink<'_>) -> io::Result<()>>),
}

/// Sends one part of a stream. Blocks while the client is slow, and fails once the connection is closed.
pub type Sink<'a> = &'a dyn Fn(Vec<u8>) -> io::Result<()>;

impl Response {
    pub fn ok(bytes: impl Into<Vec<u8>>) -> Self {
        Self { status: StatusCode::OK, content_type: None, body: Body::Bytes(bytes.into()) }
    }

    pub fn file(file: File) -> Self {
        Self { status: StatusCode::OK, content_type: None, body: Body::File(file) }
    }

    pub fn empty(status: StatusCode) -> Self {
        Self { status, content_type: None, body: Body::Bytes(Vec::new()) }
    }
}

/// A response whose body arrives from the handler's thread.
pub struct Output {
    pub status: StatusCode,
    pub content_type: Option<&'static str>,
    pub is_download: bool,
    /// `None` for a stream, which ends with an empty chunk.
    pub remaining_bytes: Option<u64>,
    /// Closes before `remaining_bytes` have arrived if a file cannot be read.
    pub chunks: mpsc::Receiver<Vec<u8>>,
}

impl Output {
    pub fn empty(status: StatusCode) -> Self {
        Self {
            status,
            content_type: None,
            is_download: false,
            remaining_bytes: Some(0),
            chunks: mpsc::channel(1).1,
        }
    }
}

/// Runs a handler in a bounded number of threads.
#[derive(Clone)]
pub struct Runner {
    thread_name: &'static str,
    /// A blocked handler outlives its connection, so the connection limit does not bound the threads.
    threads: Arc<Semaphore>,
    handler: Arc<dyn Fn(Request) -> io::Result<Response> + Send + Sync>,
}

impl Runner {
    pub fn new(
        thread_name: &'static str,
        max_threads: usize,
        handler: impl Fn(Request) -> io::Result<Response> + Send + Sync + 'static,
    ) -> Self {
        Self { thread_name, threads: Arc::new(Semaphore::new(max_threads)), handler: Arc::new(handler) }
    }

    pub async fn run(&self, request: Request) -> io::Result<Output> {
        let permit = Arc::clone(&self.threads).acquire_owned().await.map_err(io::Error::other)?;
        let handler = Arc::clone(&self.handler);
        let (sender, receiver) = oneshot::channel();
        // Tokio's `spawn_blocking` panics if it cannot start a thread, and a panic aborts a release build.
        std::thread::Builder::new().name(self.thread_name.into()).spawn(move || {
            let _permit = permit;
            // After an error, the connection sees a closed channel.
            let _ = handler(request).and_then(|response| send(response, sender));
        })?;
        receiver.await.map_err(io::Error::other)
    }
}

/// Passes `response` to its connection. Blocks until the whole body is queued or the connection is closed.
fn send(response: Response, connection: oneshot::Sender<Output>) -> io::Result<()> {
    let (length, is_download) = match &response.body {
        Body::Bytes(bytes) => (Some(bytes.len() as u64), false),
        Body::File(file) => (Some(regular_file_length(file)?), true),
        Body::Stream(_) => (None, true),
    };
    let (sender, chunks) = mpsc::channel(READ_AHEAD_CHUNKS);
    // If the connection is closed, this drops `chunks`, and the first chunk fails.
    let _ = connection.send(Output {
        status: response.status,
        content_type: response.content_type,
        is_download,
        remaining_bytes: length,
        chunks,
    });
    let send_chunk = |chunk| sender.blocking_send(chunk).map_err(|_| io::ErrorKind::BrokenPipe.into());
    match response.body {
        Body::Bytes(bytes) => send_chunk(bytes),
        Body::Stream(produce) => {
            produce(&|chunk| if chunk.is_empty() { Ok(()) } else { send_chunk(chunk) })?;
            send_chunk(Vec::new())
        }
        Body::File(mut file) => {
            let mut remaining = length.unwrap_or(0);
            while remaining > 0 {
                let size = remaining.min(CHUNK_BYTES);
                let mut chunk = vec![0; size as usize];
                file.read_exact(&mut chunk)?;
                send_chunk(chunk)?;
                remaining -= size;
            }
            Ok(())
        }
    }
}

fn regular_file_length(file: &File) -> io::Result<u64> {
    let metadata = file.metadata()?;
    if metadata.is_file() { Ok(metadata.len()) } else { Err(io::ErrorKind::InvalidInput.into()) }
}
