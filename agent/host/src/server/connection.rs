//! Serves one connection within its deadline: the TLS handshake, the request and the response.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::StatusCode;
use hyper::body::{Bytes, Frame, Incoming, SizeHint};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::TlsAcceptor;

use super::handler::{Output, Request, Runner};
use super::options::Options;
use super::progress::Progress;

/// The size limit of the request line and the headers.
const MAX_HEADER_BYTES: usize = 8 << 10;
/// The size limit of a connection's read buffer and of its write buffer.
const MAX_BUFFER_BYTES: usize = 64 << 10;

pub struct Connection {
    pub client: SocketAddr,
    pub is_peer: Arc<AtomicBool>,
    pub options: Arc<Options>,
    pub handlers: Runner,
    pub progress: Progress,
}

impl Connection {
    pub async fn serve(self, stream: TcpStream) {
        let mut deadline = Instant::now() + self.options.timeout;
        // An error affects only this client, which sees the closed connection.
        let mut exchange = pin!(self.exchange(stream));
        while timeout_at(deadline, &mut exchange).await.is_err() {
            match self.progress.latest().map(|latest| latest + self.options.timeout) {
                Some(extended) if extended > deadline => deadline = extended,
                _ => return,
            }
        }
    }

    async fn exchange(&self, stream: TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let Some(tls) = &self.options.tls else {
            return self.serve_http(stream, None).await;
        };
        let acceptor = TlsAcceptor::from(tls().map_err(io::Error::other)?);
        let stream = acceptor.accept(stream).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).map(|it| it.to_vec());
        self.serve_http(stream, certificate.as_deref()).await
    }

    async fn serve_http(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        certificate: Option<&[u8]>,
    ) -> io::Result<()> {
        let service = service_fn(|request| async move {
            let output = self.handle(request, certificate).await.unwrap_or_else(Output::empty);
            let (status, content_type) = (output.status, output.content_type);
            let mut response = hyper::Response::new(ResponseBody { output, progress: self.progress.clone() });
            *response.status_mut() = status;
            response
                .headers_mut()
                .extend(content_type.map(|name| (CONTENT_TYPE, HeaderValue::from_static(name))));
            Ok::<_, Infallible>(response)
        });
        http1::Builder::new()
            .keep_alive(false)
            // A client may shut down its sending side after the request.
            .half_close(true)
            .max_header_size(MAX_HEADER_BYTES)
            .max_buf_size(MAX_BUFFER_BYTES)
            // The connection's deadline covers the headers.
            .header_read_timeout(None)
            .serve_connection(TokioIo::new(stream), service)
            .await
            .map_err(io::Error::other)
    }

    async fn handle(
        &self,
        request: hyper::Request<Incoming>,
        certificate: Option<&[u8]>,
    ) -> Result<Output, StatusCode> {
        // A connection gains priority only now, so that idle connections never have it.
        let privileged =
            self.options.privileged.as_ref().zip(certificate).and_then(|(of, certificate)| of(certificate));
        self.is_peer.fetch_or(privileged.as_ref().is_some_and(|it| it.is_peer), Ordering::Relaxed);
        let max_body_bytes = privileged.map_or(self.options.max_body_bytes, |it| it.max_body_bytes);
        let (head, body) = request.into_parts();
        let body = match Limited::new(body, max_body_bytes).collect().await {
            Ok(body) => body.to_bytes().into(),
            Err(error) if error.is::<LengthLimitError>() => return Err(StatusCode::PAYLOAD_TOO_LARGE),
            Err(_) => return Err(StatusCode::BAD_REQUEST),
        };
        let request = Request {
            method: head.method,
            path: head.uri.path().to_owned(),
            body,
            client: self.client,
            certificate: certificate.map(<[u8]>::to_vec),
        };
        self.handlers.run(request).await.map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)
    }
}

/// Passes a handler's output to hyper, which polls for the next chunk only if the client has accepted earlier ones.
struct ResponseBody {
    output: Output,
    progress: Progress,
}

impl hyper::body::Body for ResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if self.is_end_stream() {
            return Poll::Ready(None);
        }
        let Some(chunk) = ready!(self.output.chunks.poll_recv(context)) else {
            return Poll::Ready(Some(Err(io::ErrorKind::UnexpectedEof.into())));
        };
        match &mut self.output.remaining_bytes {
            Some(remaining) => *remaining -= chunk.len() as u64,
            None if chunk.is_empty() => return Poll::Ready(None),
            None => {}
        }
        if self.output.is_download {
            self.progress.record();
        }
        Poll::Ready(Some(Ok(Frame::data(chunk.into()))))
    }

    fn is_end_stream(&self) -> bool {
        self.output.remaining_bytes == Some(0)
    }

    /// hyper derives `Content-Length` from this, which lets the client detect a truncated response.
    fn size_hint(&self) -> SizeHint {
        self.output.remaining_bytes.map(SizeHint::with_exact).unwrap_or_default()
    }
}
